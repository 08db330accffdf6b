//! The history's uses of the values in the log.

use super::{History, Kept};
use crate::{Context, Event, Meta, Record, Store};
use copycat_engine::Index;
use copycat_engine::machine::Held;
use copycat_engine::machine::values::Location;

/// The uses that have begun and ended since the store last looked.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    pub(super) begun: Vec<Location>,
    pub(super) ended: Vec<Location>,
}

impl History {
    /// Returns the number of the first change that is in memory. The first one ever has 1.
    pub(super) fn first_number(&self) -> u64 {
        self.extent.dropped + self.shed.count + 1
    }

    pub(super) fn position_of(&self, number: u64) -> Option<usize> {
        usize::try_from(number.checked_sub(self.first_number())?).ok()
    }

    /// Returns the record that the change with a number has replaced.
    pub(crate) fn replaced_by(&self, number: u64) -> Option<&Record> {
        self.kept.from(self.position_of(number)?).next()?.before.as_ref()
    }

    /// Returns the replaced records with the numbers of their changes, from one on.
    pub(crate) fn replaced_from(&self, number: u64) -> impl Iterator<Item = (u64, &Record)> {
        let changes = self.kept.from(self.position_of(number).unwrap_or(0));
        let numbered = (number.max(self.first_number())..).zip(changes);
        numbered.filter_map(|(number, change)| Some((number, change.before.as_ref()?)))
    }

    /// Gives the change with a number the same replaced record, with its value in the log.
    pub(crate) fn replace(&mut self, number: u64, record: Record) {
        let Some(at) = self.position_of(number) else { return };
        self.totals.combine(self.kept[at].totals(self.counts_once), u64::strict_sub);
        self.kept.replace_before(at, record);
        self.totals.combine(self.kept[at].totals(self.counts_once), u64::strict_add);
        self.unlogged -= 1;
    }

    /// Releases an entry that replaced records hold. Their values go into the snapshots instead.
    pub(crate) fn release_entry(&mut self, entry: Index, context: &mut Context<Event>) {
        let holding = self.kept.from(0).enumerate().filter_map(|(at, change)| {
            let old =
                change.before.as_ref().filter(|it| it.is_in_log() && it.version() == entry)?;
            Some((at, old.with(Meta { in_log: false, ..old.meta() })))
        });
        for (at, record) in Vec::from_iter(holding) {
            self.totals.combine(self.kept[at].totals(self.counts_once), u64::strict_sub);
            self.kept.replace_before(at, record);
            self.totals.combine(self.kept[at].totals(self.counts_once), u64::strict_add);
            context.release(Held::at(entry));
        }
        self.shed = self.shed.changed(|mut stub| {
            if stub.held.take_if(|held| *held == entry).is_some() {
                self.totals.combine(stub.totals, u64::strict_sub);
                stub.totals.held = stub.logged.map_or(0, |_| stub.totals.held);
                self.totals.combine(stub.totals, u64::strict_add);
                context.release(Held::at(entry));
            }
            stub
        });
    }

    /// Returns all its uses.
    pub(crate) fn uses(&self) -> impl Iterator<Item = Location> {
        let kept = self.kept.from(0).filter_map(|Kept { before, .. }| before.as_ref()?.location());
        self.shed.uses().chain(kept).chain(self.archive.uses())
    }

    /// Returns whether a replaced value belongs into the log.
    pub(crate) fn has_large(&self) -> bool {
        self.totals.large > 0
    }
}

impl Store {
    /// Passes the history's changes of uses on.
    pub(crate) fn settle_uses(&mut self, context: &mut Context<Event>) {
        let Ledger { begun, ended } = &mut self.history.archive.ledger;
        begun.drain(..).for_each(|at| self.values.add_at(at, context));
        ended.drain(..).for_each(|at| self.values.remove_at(at, context));
    }
}
