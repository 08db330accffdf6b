//! The beginning of a cluster that was restored from a backup.
//!
//! Each server renumbers the backup's snapshot to an index that it derives from its clock, as if
//! entries without effect had followed. So the logs are prefixes of each other. The first leader
//! that commits an entry decides the index. A server with a lower one installs that leader's
//! snapshot. A server with a higher one discards its own first. That is a truncation at a
//! conflict, which takes back nothing committed. So it still votes, but cannot lead without a log.
//!
//! Invariant: the index of a restored snapshot is the only commit index that a later leader may
//! lack. It is never acknowledged without a proof from that leader.

use super::{CompactionMode, Engine, Fatal, Kind, RoleState, encode};
use crate::machine::restored;
use crate::message::SnapshotId;
use crate::sessions::{EndReason, Unregister};
use copycat_protocol::format::legacy::Founding;
use copycat_protocol::{Index, Now};
use copycat_storage::Meta;

/// The maximum number of sessions that one entry ends.
const ENDED: usize = 1024;

impl Engine {
    /// Returns whether nothing is known to be committed after a restored snapshot.
    fn is_at_restore(&self) -> bool {
        let is_marked = || {
            let length = self.storage.snapshot_prefix(4).ok()?.try_into().ok()?;
            let start = 4 + u32::from_le_bytes(length) as usize;
            let front = self.storage.snapshot_prefix(start + restored::FRONT).ok()?;
            front.get(start..).map(restored::is_marked)
        };
        self.storage.meta().origin != 0
            && self.storage.snapshot().is_some_and(|it| it.index == self.commit)
            && is_marked() == Some(true)
    }

    /// Returns an index through which every leader that is not deposed has this server's log.
    pub(super) fn shared_commit(&self) -> Index {
        if self.is_at_restore() { 0 } else { self.commit }
    }

    /// Returns the index after which a restored cluster begins, until it has an id.
    fn founding_index(&self) -> Option<Index> {
        let is_founding = self.storage.meta().origin != 0 && self.configuration().cluster == 0;
        self.storage.snapshot().filter(|_| is_founding).map(|it| it.index)
    }

    /// Gives a cluster that this server founds session ids that no earlier cluster had. Otherwise,
    /// they are plain indexes.
    pub fn offset_sessions(&mut self) {
        self.offsets_sessions = true;
    }

    /// Draws the id of a new cluster.
    pub(super) fn draw_cluster_id(&mut self) -> u128 {
        Founding::id([self.draw(), self.draw()], self.founding_index(), self.offsets_sessions)
    }

    /// Ends the sessions of the backup, since their clients may rely on grants that it lacks. A new
    /// leader logs this before it serves anybody, and before the cluster's id.
    pub(super) fn end_restored_sessions(&mut self, now: Now) {
        let Some(index) = self.founding_index() else { return };
        // Only a state from etcd has no log time. Its leases are meant to outlast the move.
        if self.storage.snapshot().is_some_and(|it| it.time == 0) {
            return;
        }
        if !self.is_resident() {
            return self.become_follower(now, "it cannot end the sessions of the backup yet");
        }
        let open = self.state().sessions().list(0, usize::MAX).into_iter().map(|it| it.session);
        let end = |session| Unregister { session, reason: EndReason::Forgotten, judged_by: 0 };
        let last = index + self.state().sessions().offset;
        let items: Vec<_> = open.filter(|&session| session <= last).map(end).collect();
        for some in items.chunks(ENDED) {
            let data = encode(&some);
            let Ok(at) = self.append_own(now, Kind::Unregister, CompactionMode::Release, data)
            else {
                return self.become_follower(now, "its disk has no room to end old sessions");
            };
            if let Some(leader) = self.leading() {
                leader.initialize = at;
            }
        }
    }

    /// Discards a restored snapshot if a voter's message shows that the cluster begins at a lower
    /// index: by its cluster id, or by contradicting the snapshot. Returns whether it shows that.
    pub(super) fn yield_to_earlier_restore(
        &mut self,
        now: Now,
        cluster: u128,
        contradicts: bool,
    ) -> Result<bool, Fatal> {
        let is_earlier = Founding::of(cluster).restored_at.is_some_and(|index| index < self.commit)
            || contradicts && self.storage.meta().cluster == 0;
        if !is_earlier || !self.is_at_restore() {
            return Ok(false);
        }
        if !matches!(self.role, RoleState::Follower(_)) {
            self.become_follower(now, "the cluster has begun at a lower index");
        }
        let is_reserve = std::mem::replace(&mut self.discard, true);
        let lost = is_reserve || self.storage.meta().lost;
        self.discard_state()?;
        if self.discard {
            // The next message brings another attempt.
            self.discard = is_reserve;
        } else {
            self.storage.set_meta(Meta { lost, committed: 0, ..self.storage.meta().clone() });
        }
        Ok(true)
    }

    /// Returns whether this server has discarded its restored snapshot, and has no other yet.
    pub(super) fn lacks_backup(&self) -> bool {
        self.storage.meta().origin != 0 && self.storage.last_index() == 0
    }

    /// Returns the index after which this leader's cluster begins, or 0 if it was not restored.
    pub(super) fn restored_at(&self) -> Index {
        Founding::of(self.configuration().cluster)
            .restored_at
            .or(self.founding_index())
            .unwrap_or(0)
    }

    /// Returns whether a snapshot may be the restored one of a deposed leader, which must not
    /// replace the entries of its successor. `is_current` says that this term's leader offered it.
    pub(super) fn is_stale_restore(&self, snapshot: SnapshotId, is_current: bool) -> bool {
        let meta = self.storage.meta();
        let is_outdated =
            || snapshot.index > self.commit && Some(snapshot.term) < self.storage.term(self.commit);
        let is_undecided = || {
            self.configuration().is_voter(self.id) && (meta.cluster == 0 || self.is_at_restore())
        };
        meta.origin != 0
            && meta.former.is_none()
            && !is_current
            && (is_outdated() || is_undecided())
    }
}
