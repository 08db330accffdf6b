//! The log time of an idle cluster. Timers run on log time, which only entries advance.

use crate::apply::Applier;
use crate::raft::Raft;
use copycat_protocol::Now;
use std::time::Duration;

/// The longest time without an entry while something is to end by log time, in milliseconds. A
/// backup, or a member that receives the last entry late, may lose this much.
const UNLOGGED_MS: u64 = 60_000;

/// The ticks of one leader.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ticks {
    next_at: Option<Duration>,
}

impl Ticks {
    pub(crate) fn deadline(self) -> Option<Duration> {
        self.next_at
    }

    /// Appends a tick if a timer of the machine, a sweep of idempotency keys or the end of a token
    /// is due, and no other entry is on its way to advance time.
    pub(crate) fn append_if_due(&mut self, raft: &mut Raft, applier: &Applier, now: Now) {
        let Some(state) = applier.resident().filter(|_| raft.is_leader()) else { return };
        self.next_at = None;
        if raft.has_handed_over() {
            return;
        }
        let time = raft.clock.leader_time(now);
        if raft.log.last_index() != raft.applied() {
            return;
        }
        let latest = state.time().saturating_add(UNLOGGED_MS);
        let timer = applier.next_timer().map(|timer| timer.min(latest));
        match timer.into_iter().chain(state.sessions().keys.next_sweep()).min() {
            // On a full disk there is no tick. The next command or the next attempt advances time.
            Some(due) if due <= time => drop(raft.append_tick(now)),
            Some(due) => self.next_at = Some(now.monotonic + Duration::from_millis(due - time)),
            None => {}
        }
    }
}

/// Records the time of an idle log once a second, on any member, while something is to end by it. A
/// restart continues from there. Ticks in the log would do the same, but never let it come to rest.
/// `has_deadline` returns whether something outside of the state is to end by log time.
pub(crate) fn record_idle_time(
    raft: &mut Raft,
    applier: &Applier,
    now: Now,
    has_deadline: impl FnOnce(&Raft) -> bool,
) {
    let Some(state) = applier.resident() else { return };
    // The state ignores entries whose time goes back, and so must the clock.
    raft.clock.raise(state.time(), now);
    let time = raft.clock.estimate(now.monotonic);
    let recorded = raft.log.idle_time().unwrap_or(raft.clock.logged());
    let has_timers = || applier.next_timer().or(state.sessions().keys.next_sweep()).is_some();
    if Duration::from_millis(time.saturating_sub(recorded)) >= raft.log.latency.record_interval()
        && (has_timers() || has_deadline(raft))
    {
        raft.log.set_idle_time(time);
    }
}
