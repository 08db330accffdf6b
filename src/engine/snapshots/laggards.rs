//! The entries that compaction keeps for members that lag.
//!
//! A snapshot takes long to fetch and to install. If the entries after it were dropped meanwhile,
//! the member would need the next snapshot, and never catch up while clients write. So a server
//! keeps the log for the members that it leads or feeds, within a bound on its size.
//!
//! Safety does not depend on this: a member for which nothing is kept is offered a snapshot.

use super::Snapshots;
use crate::raft::{Progress, Raft};
use copycat_protocol::{Index, ServerId};

/// The number of segments that are kept even for a small state.
const SEGMENTS: u64 = 8;
/// The bytes that are kept, as a multiple of the state. A member that can keep up at all gets the
/// state before the log has grown by as much. The rest is for the time of its install.
const STATES: u64 = 2;

/// A member that goes on with entries after an index below the snapshot.
#[derive(Clone, Copy)]
pub(super) struct Laggard {
    id: ServerId,
    has: Index,
}

/// Returns whether a member that fetched the snapshot at an index may still be installing it, and
/// can then go on with entries. It answers nothing during a long install.
pub(super) fn awaits_install(raft: &Raft, id: ServerId, index: Index) -> bool {
    let is_back =
        |member: &Progress| member.match_index >= index && raft.configuration().is_available(id);
    !raft.log.is_full()
        && raft.log.has_entries_from(index + 1)
        && raft.supplied_progress(id).is_some_and(|member| !is_back(member))
}

/// Reports those of the earlier laggards whose entries a compaction has dropped.
pub(super) fn report_left_behind(raft: &mut Raft, laggards: &[Laggard]) {
    for &Laggard { id, has } in laggards {
        if !raft.log.has_entries_from(has + 1) {
            let text =
                format!("server {id} lags too far to keep the log for it, and needs a snapshot");
            raft.outbox.warn(text);
        }
    }
}

impl Snapshots {
    /// Returns the members for which entries are kept. A full disk keeps none.
    pub(super) fn laggards(&self, raft: &Raft) -> impl Iterator<Item = Laggard> {
        let snapshot = if raft.log.is_full() { 0 } else { raft.log.snapshot_index() };
        raft.configuration().members.keys().filter_map(move |&id| {
            let member =
                raft.supplied_progress(id).filter(|member| member.match_index < snapshot)?;
            let can_store = raft.configuration().is_available(id) && !member.is_full;
            let fetched = self.fetched_by(id).or(can_store.then_some(0))?;
            // During a probe, no match may be known.
            let candidates = [fetched.max(member.match_index), member.next_index - 1];
            let has = candidates.into_iter().find(|has| raft.log.has_entries_from(has + 1))?;
            (has < snapshot).then_some(Laggard { id, has })
        })
    }

    /// See [`Engine::compaction_bound`](crate::Engine::compaction_bound).
    pub(crate) fn compaction_bound(&self, raft: &Raft) -> Index {
        let Some(snapshot) = raft.log.snapshot() else { return 0 };
        let segments = raft.log.segments();
        let bytes_through = |index: Index| -> u64 {
            let covered = segments.iter().take_while(|segment| segment.last <= index);
            covered.map(|segment| u64::from(segment.size)).sum()
        };
        let least = SEGMENTS * raft.log.segment_bytes();
        let free = raft.log.free_space().unwrap_or(u64::MAX);
        let is_affordable = |&has: &Index| {
            let most = least.max((snapshot.size + bytes_through(has)) * STATES).min(free / 2);
            bytes_through(snapshot.index) - bytes_through(has) <= most
        };
        let needed = self.laggards(raft).map(|laggard| laggard.has);
        needed.filter(is_affordable).min().unwrap_or(snapshot.index)
    }
}
