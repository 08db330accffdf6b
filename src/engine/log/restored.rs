//! The log of a cluster that was restored from a backup.
//!
//! Each server renumbers the backup's snapshot to an index that it derives from its clock, as if
//! entries without effect had followed. So the logs are prefixes of each other. The first leader
//! that commits an entry decides the index. A server with a lower one installs that leader's
//! snapshot. A server with a higher one discards its own first. That is a truncation at a
//! conflict, which takes back nothing committed. So it still votes, but cannot lead without a log.
//!
//! Invariant: the index of a restored snapshot is the only commit index that a later leader may
//! lack. It is never acknowledged without a proof from that leader.

use super::Log;
use crate::machine::restored;
use copycat_protocol::Index;
use copycat_protocol::format::legacy::Founding;

impl Log {
    /// Returns whether nothing after a restored snapshot is committed, given the commit index.
    pub(crate) fn is_at_restore(&self, commit: Index) -> bool {
        let is_marked = || {
            let length = self.storage.snapshot_prefix(4).ok()?.try_into().ok()?;
            let start = 4 + u32::from_le_bytes(length) as usize;
            let front = self.storage.snapshot_prefix(start + restored::FRONT).ok()?;
            front.get(start..).map(restored::is_marked)
        };
        self.storage.meta().origin != 0
            && self.storage.snapshot().is_some_and(|snapshot| snapshot.index == commit)
            && is_marked() == Some(true)
    }

    /// Returns an index through which every leader that is not deposed has this log.
    pub(crate) fn shared_commit(&self, commit: Index) -> Index {
        if self.is_at_restore(commit) { 0 } else { commit }
    }

    /// Returns the index after which a restored cluster begins, while its id, `cluster`, is 0.
    pub(crate) fn founding_index(&self, cluster: u128) -> Option<Index> {
        let is_founding = self.storage.meta().origin != 0 && cluster == 0;
        self.storage.snapshot().filter(|_| is_founding).map(|snapshot| snapshot.index)
    }

    /// Returns the index after which the cluster with this id begins, or 0 if it was not restored.
    pub(crate) fn restored_at(&self, cluster: u128) -> Index {
        Founding::of(cluster).restored_at.or(self.founding_index(cluster)).unwrap_or(0)
    }

    /// Returns whether the restored snapshot was discarded, and there is no other yet.
    pub(crate) fn lacks_backup(&self) -> bool {
        self.storage.meta().origin != 0 && self.storage.last_index() == 0
    }
}
