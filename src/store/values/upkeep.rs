//! A leader's choice of the values that it logs again.

use super::Values;
use super::batches::Urgency;
use crate::history::History;
use crate::keys::Keys;
use crate::keys::record::Record;
use copycat_engine::machine::Upkeep;
use copycat_protocol::store::values::{Command, Owner};
use std::sync::{Arc, Mutex, PoisonError};

/// The maximum number of values of one upkeep.
const VALUES: usize = 1024;
/// The number of records that one upkeep searches, in about a millisecond.
const SEARCHED: usize = 8192;
/// The bytes that a command takes beside its key and value, at most.
const FRAMING: u64 = 32;
/// The pause after a search that has found nothing to log, in milliseconds.
const PAUSE: u64 = 60_000;

/// The position of a search for large values in memory. It passes the keys, and then the history.
#[derive(Debug)]
struct AdoptionSearch {
    next: Owner,
    has_found: bool,
    /// The log time before which it does not go on.
    at: u64,
}

impl Default for AdoptionSearch {
    fn default() -> Self {
        Self { next: Owner::Key(Vec::new()), has_found: false, at: 0 }
    }
}

/// That position on a leader. It is no part of the state, so an upkeep may change it.
#[derive(Clone, Debug, Default)]
pub(super) struct Adoption {
    search: Arc<Mutex<AdoptionSearch>>,
}

/// The bytes and values that are left for the commands of one upkeep.
struct MoveBudget {
    bytes: u64,
    values: usize,
}

impl MoveBudget {
    /// Counts a value. Returns false if the budget was used up.
    fn take(&mut self, bytes: usize) -> bool {
        let fits = self.bytes > 0 && self.values > 0;
        self.bytes = self.bytes.saturating_sub(bytes as u64);
        self.values = self.values.saturating_sub(1);
        fits
    }
}

impl Values {
    /// Returns the commands that a leader should log for the large values.
    pub(crate) fn wanted_values(
        &self,
        keys: &Keys,
        history: &History,
        upkeep: &Upkeep<'_>,
    ) -> Vec<Command> {
        if let Some(compact) = self.erasing.filter(|_| !self.batches.any_awaits_erasure()) {
            return vec![Command::Moved(compact)];
        }
        let mut budget = MoveBudget { bytes: upkeep.move_bytes, values: VALUES };
        let mut commands = self.wanted_moves(upkeep, &mut budget);
        if self.is_enabled && !upkeep.is_full && keys.sizes().unlogged + history.unlogged() > 0 {
            self.adopt_some(keys, history, upkeep, &mut budget, &mut commands);
        }
        commands
    }

    fn wanted_moves(&self, upkeep: &Upkeep<'_>, budget: &mut MoveBudget) -> Vec<Command> {
        let batches = &self.batches;
        let log = &self.resolver.log;
        let least = match batches.waste > upkeep.dead_bytes {
            _ if upkeep.is_full => Urgency::Fragmented,
            true => Urgency::Sparse,
            false => Urgency::Erasure,
        };
        let survivors = batches.survivors(least);
        let moves = survivors.take_while(|at| budget.take(at.length as usize)).filter_map(|at| {
            let value = match log {
                Some(log) => log.read(&at)?,
                None => {
                    let first = at.offset as usize;
                    let command = upkeep.operation(at.index)?;
                    command.get(first..first + at.length as usize)?.to_vec()
                }
            };
            Some(Command::Move { from: at.index, offset: at.offset, value })
        });
        moves.collect()
    }

    /// Goes on with the search for the values that an earlier release has kept in memory.
    fn adopt_some(
        &self,
        keys: &Keys,
        history: &History,
        upkeep: &Upkeep<'_>,
        budget: &mut MoveBudget,
        commands: &mut Vec<Command>,
    ) {
        let search = &mut *self.adoption.search.lock().unwrap_or_else(PoisonError::into_inner);
        if upkeep.time < search.at {
            return;
        }
        let (key, number) = match &search.next {
            Owner::Key(key) => (Some(key.clone()), 0),
            Owner::Change(number) => (None, *number),
        };
        let current =
            key.iter().flat_map(|key| keys.between(key, None)).map(|record| (None, record));
        let changes = history.replaced_from(number).map(|(number, record)| (Some(number), record));
        let owner = |number: Option<u64>, record: &Record| {
            number.map_or_else(|| Owner::Key(record.key().to_vec()), Owner::Change)
        };
        for (searched, (number, record)) in current.chain(changes).enumerate() {
            let fits = record.bytes() + FRAMING <= upkeep.largest_command;
            let value = record.resident().filter(|_| record.lengths().is_unlogged() && fits);
            if searched >= SEARCHED || value.is_some_and(|value| !budget.take(value.len())) {
                search.next = owner(number, record);
                return;
            }
            search.has_found |= value.is_some();
            let adopt =
                |value: &[u8]| Command::Adopt { owner: owner(number, record), value: value.into() };
            commands.extend(value.map(adopt));
        }
        let at = if search.has_found { 0 } else { upkeep.time + PAUSE };
        *search = AdoptionSearch { at, ..AdoptionSearch::default() };
    }
}
