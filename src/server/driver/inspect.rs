//! Read-only functions of the driver: nothing here changes the engine.

use super::Driver;
use crate::engine::ServerId;
use crate::engine::machine::{Ask, StateMachine};
use crate::inbox::Segment;
use crate::requests::Reply;
use copycat_protocol::access::TokenId;

impl Driver {
    /// Answers a sequential query that does not have to wait. See
    /// [`Engine::query_now`](crate::engine::Engine::query_now).
    pub(crate) fn query_now(&self, index: u64, ask: &Ask) -> Option<Reply> {
        self.engine.query_now(index, ask)
    }

    /// See [`Engine::answer_now`](crate::engine::Engine::answer_now).
    pub(crate) fn answer_now<M: StateMachine>(
        &self,
        index: u64,
        tokens: &[TokenId],
        query: &[u8],
    ) -> Option<(Reply, M::Answer)> {
        self.engine.answer_now::<M>(index, tokens, query)
    }

    /// Returns the state machine, if it may answer a sequential query now.
    pub(crate) fn machine_now<M: StateMachine>(&self) -> Option<&M> {
        self.engine.machine_now()
    }

    /// Returns the state, unless it is lent out.
    pub(crate) fn executor<M: StateMachine>(&self) -> Option<&crate::engine::machine::Executor<M>> {
        self.engine.executor()
    }

    /// Logs that the disk of a member is full, or that it has space again.
    pub(super) fn note_disk_space(&self, member: ServerId, is_full: bool) {
        let id = self.id;
        let storage = self.engine.storage();
        let advice = self.context.monitor.disk_advice(member);
        let mib = |bytes: u64| bytes.div_ceil(1 << 20);
        if !is_full {
            let whose = if member == id {
                "its disk".into()
            } else {
                format!("the disk of server {member}")
            };
            tracing::info!("server {id}: {whose} has free space again");
        } else if member == id && storage.is_denied() {
            tracing::warn!(
                "server {id}: its disk is full: bytes are free, but no log file can be created: \
                 check the inodes (df -i), the quota and the limit of open files"
            );
        } else if member == id {
            tracing::warn!(
                "server {id}: its disk is full: {} MiB are free, too little for the next log \
                 file and the {} MiB that are kept for deletes, snapshots and compaction: {advice}",
                storage.available().unwrap_or(0) >> 20,
                mib(storage.reserve())
            );
        } else {
            tracing::warn!("server {id}: the disk of server {member} is full: {advice}");
        }
    }

    pub(super) fn segments(&self) -> Vec<Segment> {
        let storage = self.engine.storage();
        let durable = storage.snapshot().map_or(0, |s| s.index);
        let global = self.engine.global_index();
        let segments = storage.segments();
        let bound = self.engine.compaction_bound();
        let last = segments.last().map_or(0, |segment| segment.id);
        let pinned_by = |segment: &copycat_storage::SegmentInfo| match () {
            () if segment.id == last => Some("active"),
            () if segment.last > durable => Some("above the snapshot"),
            () if segment.last > bound => Some("needed by a member"),
            () if storage.references_between(segment.first, segment.last) > 0 => {
                Some("referred to by the snapshot")
            }
            () if segment.tombstones > 0 && segment.last > global => Some("above the global index"),
            () => None,
        };
        let segments = segments.into_iter();
        let describe = |info: copycat_storage::SegmentInfo| Segment {
            live: self.engine.live_between(info.first, info.last),
            pinned_by: pinned_by(&info),
            info,
        };
        segments.map(describe).collect()
    }
}
