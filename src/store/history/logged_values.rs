//! The history's uses of the values in the log.

use super::History;
use super::entry::HistoryEntry;
use crate::Event;
use crate::keys::record::Record;
use crate::values::Values;
use copycat_engine::Index;
use copycat_engine::machine::Context;
use copycat_engine::machine::values::Location;

/// The uses that have begun and ended since the store last looked.
#[derive(Clone, Debug, Default)]
pub(super) struct UseChanges {
    pub(super) begun: Vec<Location>,
    pub(super) ended: Vec<Location>,
}

impl History {
    /// Returns the number of the first change that is in memory. The first one ever has 1.
    pub(super) fn first_number(&self) -> u64 {
        self.extent.dropped + self.recent.stubs().count + 1
    }

    pub(super) fn position_of(&self, number: u64) -> Option<usize> {
        usize::try_from(number.checked_sub(self.first_number())?).ok()
    }

    /// Returns the record that the change with a number has replaced.
    pub(crate) fn replaced_by(&self, number: u64) -> Option<&Record> {
        self.log().from(self.position_of(number)?).next()?.before.as_ref()
    }

    /// Returns the replaced records with the numbers of their changes, from one on.
    pub(crate) fn replaced_from(&self, number: u64) -> impl Iterator<Item = (u64, &Record)> {
        let changes = self.log().from(self.position_of(number).unwrap_or(0));
        let numbered = (number.max(self.first_number())..).zip(changes);
        numbered.filter_map(|(number, change)| Some((number, change.before.as_ref()?)))
    }

    /// Gives the change with a number the same replaced record, with its value in the log.
    pub(crate) fn adopt_replaced(&mut self, number: u64, record: Record) {
        if let Some(at) = self.position_of(number) {
            self.recent.adopt_replaced(at, record);
        }
    }

    /// Does the same with the new record of the last change of a key.
    pub(crate) fn adopt_latest(&mut self, like: &Record) {
        self.recent.adopt_latest(like);
    }

    /// Releases an entry that replaced records hold. Their values go into the snapshots instead.
    pub(crate) fn release_entry(&mut self, entry: Index, context: &mut Context<Event>) {
        self.recent.release_entry(entry, context);
    }

    /// Returns the number of replaced records whose values belong into the log, and are not there.
    pub(crate) fn unlogged(&self) -> u64 {
        self.recent.unlogged()
    }

    /// Drops the old versions with some of the values in the log.
    pub(crate) fn erase_archived_values(&mut self, goes: &impl Fn(Location) -> bool) {
        self.archive.erase_values(goes);
    }

    /// Reports the uses that have begun and ended.
    pub(crate) fn settle_uses(&mut self, values: &mut Values, context: &mut Context<Event>) {
        let UseChanges { begun, ended } = &mut self.archive.use_changes;
        begun.drain(..).for_each(|at| values.add_at(at, context));
        ended.drain(..).for_each(|at| values.remove_at(at, context));
    }

    /// Returns all its uses.
    pub(crate) fn uses(&self) -> impl Iterator<Item = Location> {
        let replaced = self
            .log()
            .from(0)
            .filter_map(|HistoryEntry { before, .. }| before.as_ref()?.location());
        self.recent.stubs().uses().chain(replaced).chain(self.archive.uses())
    }

    /// Returns whether a replaced value belongs into the log.
    pub(crate) fn has_large(&self) -> bool {
        self.recent.totals().large > 0
    }
}
