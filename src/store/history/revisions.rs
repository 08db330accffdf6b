//! The extent of the history for the etcd API, whose revisions are the indexes that changed a key.

use super::History;
use copycat_engine::Index;
use copycat_protocol::format::Feature;
use serde::{Deserialize, Serialize};

/// Snapshots contain this type. Invariant: no field is above `latest`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Revisions {
    /// The index of the last change, or else the one at which the history began.
    pub(crate) latest: Index,
    /// The last index whose changes are not kept. The floor may be higher, but no key changed
    /// between the two.
    pub(crate) lost: Index,
    /// The revision of the last compaction through the etcd API.
    pub(crate) compacted: Option<Index>,
}

impl History {
    /// Returns the extent of the cluster's history, of which this server may have only stubs in
    /// part.
    pub(crate) fn replicated_revisions(&self) -> Revisions {
        self.extent.revisions
    }

    pub(crate) fn revisions(&self) -> Revisions {
        let all = self.extent.revisions;
        Revisions { lost: all.lost.max(self.recent.stubs().last.index), ..all }
    }

    /// Makes the floor a revision without events, before which no watch can start.
    pub(super) fn restart_revisions(&mut self) {
        let revisions = &mut self.extent.revisions;
        revisions.latest = self.extent.floor.max(1);
        revisions.lost = revisions.latest - 1;
    }

    /// Hides the states before a revision from the etcd API. Below feature level 6, the next trim
    /// also drops their changes.
    pub(crate) fn compact_revisions(&mut self, revision: Index, level: u32) {
        self.extent.revisions.compacted = Some(revision);
        if !Feature::LongHistory.is_in(level) {
            self.raise_floor(revision.saturating_sub(1));
        }
    }
}
