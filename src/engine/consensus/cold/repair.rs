//! The repair of a damaged entry with another member's copy.
//!
//! Requests that need the entry wait a moment for that, and are then refused. The server goes on,
//! since the others may have damaged entries too, and all together can still be whole. It stops
//! only if it cannot apply an entry without the value, or if its disk reports errors and the others
//! can do without it.

use crate::consensus::{Engine, Fatal};
use copycat_protocol::{Index, Now};
use copycat_storage::{Corrupt, Disk, EntryRef};
use std::collections::BTreeMap;
use std::time::Duration;

/// The number of election timeouts for which requests wait for a repair.
const PATIENCE: u32 = 3;
/// The number of election timeouts between later requests for a copy.
const AGAIN: u32 = 10;
/// The maximum number of entries under repair. Further ones are found again.
const ENTRIES: usize = 64;

#[derive(Clone, Debug)]
struct Repair {
    /// The time until which a copy is expected, and that at which one is next requested.
    expected: Duration,
    ask_at: Duration,
    /// The description of the damage, until its failure is reported.
    text: Option<String>,
}

/// The entries under repair.
#[derive(Clone, Debug, Default)]
pub(in crate::consensus) struct Repairs {
    entries: BTreeMap<Index, Repair>,
    /// The entry that was not applied because it may need one of them, and that one.
    pub(in crate::consensus) stalled: Option<(Index, Index)>,
}

impl Repairs {
    /// Returns whether the repair of an entry is worth a wait.
    pub(in crate::consensus) fn awaits(&self, index: Index, now: Duration) -> bool {
        self.entries.get(&index).is_some_and(|it| now < it.expected)
    }

    /// Returns whether no copy of an entry has come in time.
    pub(in crate::consensus) fn has_failed(&self, index: Index) -> bool {
        self.entries.get(&index).is_some_and(|it| it.text.is_none())
    }
}

impl<D: Disk> Engine<D> {
    fn has_peers(&self) -> bool {
        self.configuration().members.len() > 1
    }

    fn begin_repair(&mut self, now: Duration, damage: &Corrupt) {
        let expected = now + self.election_timeout() * if self.has_peers() { PATIENCE } else { 0 };
        let entries = &mut self.cold.repairs.entries;
        if entries.len() >= ENTRIES {
            // Those that nobody has must not keep out the others.
            entries.retain(|_, it| it.text.is_some());
        }
        if entries.len() < ENTRIES {
            let repair = Repair { expected, ask_at: now, text: Some(damage.to_string()) };
            entries.entry(damage.index).or_insert(repair);
        }
    }

    /// Begins the repair of the damage that a snapshot or a compaction has found. Returns false if
    /// that is not in a held entry, or no copy can be expected.
    pub(in crate::consensus) fn tries_repair(&mut self, damage: &Corrupt) -> bool {
        let is_hopeful = self.cold.elsewhere().is_some()
            && self.has_peers()
            && !damage.is_unreadable()
            && !self.cold.repairs.has_failed(damage.index)
            && self.held().has(damage.index)
            && self.storage.get(damage.index).is_err();
        if is_hopeful {
            self.begin_repair(self.background.now, damage);
        }
        is_hopeful
    }

    /// Begins the repair of the damage that readers have found, and reports those that have failed.
    pub(in crate::consensus) fn note_damage(&mut self, now: Now) -> Result<(), Fatal> {
        let Some(log) = &self.cold.log else { return Ok(()) };
        let (found, now) = (log.take_damage(), now.monotonic);
        for damage in found {
            if damage.is_unreadable() && self.is_dispensable() {
                return Err(damage.into());
            }
            self.begin_repair(now, &damage);
        }
        let entries = self.cold.repairs.entries.values_mut();
        let failed: Vec<_> =
            entries.filter(|it| now >= it.expected).filter_map(|it| it.text.take()).collect();
        for text in failed {
            self.complain("a held entry is damaged, and no member has sent a good copy", text);
        }
        Ok(())
    }

    /// Returns the entries for which the other members are to be asked now. Their copies belong to
    /// [`mend`](Self::mend).
    pub fn damaged(&mut self, now: Now) -> Vec<Index> {
        if self.cold.repairs.entries.is_empty() {
            return Vec::new();
        }
        let (now, timeout) = (now.monotonic, self.election_timeout());
        let mut entries = std::mem::take(&mut self.cold.repairs.entries);
        entries.retain(|&index, _| self.storage.next_entry(index) == Some(index));
        let due = entries.iter_mut().filter(|(_, it)| now >= it.ask_at).map(|(&index, it)| {
            it.ask_at = now + timeout * if now < it.expected { 1 } else { AGAIN };
            index
        });
        let due = due.collect();
        self.cold.repairs.entries = entries;
        due
    }

    /// Repairs a damaged entry with another member's copy. Call [`poll`](Self::poll) afterwards.
    pub fn mend(&mut self, copy: EntryRef<'_>) {
        if self.cold.repairs.entries.contains_key(&copy.index) && self.storage.mend(copy) {
            let text = self.cold.repairs.entries.remove(&copy.index).and_then(|it| it.text);
            let text = text.unwrap_or_else(|| format!("entry {}", copy.index));
            self.complain("damage was repaired with another member's copy", text);
        }
    }

    /// Returns whether the next entry waits for the repair of a value that it may read.
    pub(in crate::consensus) fn is_stalled(&self) -> bool {
        self.cold.repairs.stalled.is_some_and(|(entry, damaged)| {
            entry == self.applied() + 1 && self.cold.repairs.awaits(damaged, self.background.now)
        })
    }
}
