//! The commit index that the disk records from time to time. Raft does not need it. It protects the
//! last copy of committed entries from a leader that servers on older directories have elected.

use super::{Log, Position};
use crate::fatal::Fatal;
use crate::message::WireEntry;
use copycat_protocol::Index;

impl Log {
    /// Returns the index through which the disk records the log as committed. That says nothing
    /// about a log that was lost since.
    pub(crate) fn recorded_commit(&self) -> Index {
        let meta = self.storage.meta();
        if meta.lost { 0 } else { meta.committed }
    }

    /// Returns false if a leader's entry has another term than one that the disk records as
    /// committed. A deposed leader may have such an entry above its commit index, `commit`.
    ///
    /// # Errors
    /// Returns an error if the leader has committed that entry, so that this server's log stays as
    /// it is. Only servers on older copies of their directories elect such a leader.
    pub(crate) fn check_recorded_commit(
        &self,
        entry: Position,
        commit: Index,
    ) -> Result<bool, Fatal> {
        let is_recorded = (1..=self.recorded_commit()).contains(&entry.index);
        let differs = is_recorded && self.term(entry.index).is_some_and(|own| own != entry.term);
        if differs && entry.index <= commit {
            return Err(Fatal::Forgotten(entry.index));
        }
        Ok(!differs)
    }

    /// Compares the whole entry with one that the disk records as committed. The terms may be
    /// equal, because servers on older copies use the same ones again.
    pub(crate) fn compare_with_recorded(&self, entry: &WireEntry) -> Result<(), Fatal> {
        if entry.index <= self.recorded_commit()
            && let Ok(Some(own)) = self.get(entry.index)
            && own != entry.borrow()
        {
            return Err(Fatal::Forgotten(entry.index));
        }
        Ok(())
    }
}
