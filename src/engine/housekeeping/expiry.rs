//! Expiry of sessions that were not kept alive. A session expires only by an entry of a leader.
//!
//! A leader times sessions by log time, which it advances by its monotonic clock. It ends a
//! session only after a majority has confirmed its leadership in a round that began when the
//! session was already overdue, and after all input that had arrived by then was processed: a
//! keep-alive that was on its way counts. The entry names the keep-alive that the decision was
//! based on, and has no effect if a later one is applied before it.
//!
//! A keep-alive that waits for disks or behind a lent entry is answered late, and its client sends
//! the next one only then. So its session is spared for as long again, up to its timeout. That
//! leaves the client at least half of the timeout after the answer. A leader that was suspended
//! spares all sessions alike.
//!
//! A session that is silent for a whole term is charged, at the next election, with the time up to
//! that term's last entry. While there may be such a session, an idle leader logs the time.

use crate::apply::{Applier, Late};
use crate::machine::Replica;
use crate::raft::Raft;
use crate::sessions::{EndReason, Sessions, Unregister};
use copycat_protocol::{CompactionMode, Index, Kind, Now, encode};
use std::ops::RangeInclusive;
use std::time::Duration;

/// Maximum number of sessions ended by one entry.
const ENDED: usize = 1024;

/// A round of heartbeats that must be confirmed before sessions end.
#[derive(Clone, Copy, Debug)]
struct Round {
    number: u64,
    /// The log time, the monotonic time and the applied index at its start.
    time: u64,
    began: Duration,
    applied: Index,
}

/// Entries that were applied late. Times are log times in milliseconds.
#[derive(Clone, Debug)]
struct Delay {
    entries: RangeInclusive<Index>,
    end: u64,
    length: u64,
}

impl Delay {
    fn spares(&self, item: &Unregister, sessions: &Sessions, time: u64) -> bool {
        let is_within = |timeout: u64| time < self.end + self.length.min(timeout);
        self.entries.contains(&item.last_keep_alive)
            && sessions.info(item.session).is_some_and(|info| is_within(info.timeout_ms))
    }
}

/// One leader's progress in ending sessions.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct SessionExpiry {
    round: Option<Round>,
    /// The last entry that ended sessions.
    logged: Index,
    /// The time of the next check.
    check_at: Option<Duration>,
    /// The time before which no round begins, because the last one found only spared sessions.
    paused_until: Duration,
    /// The entries that were late since the last check.
    late: Option<Late>,
    /// Each is kept for its `length`.
    delays: Vec<Delay>,
    /// The time at which the log time is next logged for silent sessions.
    tick_at: Duration,
    /// The entry since which all sessions were kept alive, once that is known.
    all_heard_since: Index,
}

impl SessionExpiry {
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.check_at
    }

    pub(crate) fn note_late(&mut self, late: Late) {
        self.late = Some(late.merge(self.late));
    }

    /// Ends overdue sessions, or starts the round that must be confirmed first. All keep-alives
    /// that had arrived by `drained_at` are in the log; it is `None` while any are waiting.
    pub(crate) fn end_overdue(
        &mut self,
        raft: &mut Raft,
        applier: &Applier,
        now: Now,
        drained_at: Option<Duration>,
    ) {
        // While the state is lent, the requests that clients sent meanwhile are not processed.
        let Some(sessions) = applier.resident().map(Replica::sessions) else { return };
        let Some(since) = raft.as_leader().map(|leader| leader.since) else { return };
        let time = raft.clock.leader_time(now);
        self.check_at = None;
        self.note_delays(time, raft.log.last_index(), now.monotonic.saturating_sub(since));
        // Until the last entry that ended sessions is applied, those sessions still look overdue.
        if !raft.is_ready_leader()
            || raft.has_handed_over()
            || self.logged > raft.applied()
            || now.monotonic < self.paused_until
        {
            return;
        }
        let deadline = sessions.next_deadline();
        if !sessions.has_full() && deadline.is_none_or(|deadline| deadline > time) {
            self.round = None;
            self.check_at = deadline.map(|end| now.monotonic + Duration::from_millis(end - time));
            return;
        }
        let round = *self.round.get_or_insert_with(|| Round {
            number: raft.start_round(now),
            time,
            began: now.monotonic,
            applied: raft.applied(),
        });
        if raft.confirmed_round() < round.number || drained_at < Some(round.began) {
            return;
        }
        let mut items = sessions.to_end(round.time, ENDED);
        // The round proves nothing about a session that was registered or kept alive after the
        // round began. Its client may not even know yet that the session exists.
        items.retain(|item| item.last_keep_alive <= round.applied);
        let has_overdue = !items.is_empty();
        items.retain(|item| {
            !self.delays.iter().any(|delay| delay.spares(item, sessions, round.time))
        });
        if !items.is_empty() {
            applier.tick_if_timers_are_due(raft, now);
            // On a full disk, this is tried again, and the same round still counts. If each attempt
            // began a new one, the answers to it would cause the next attempt at once.
            let appended =
                raft.append(now, Kind::Unregister, CompactionMode::Release, encode(&items));
            let Ok(index) = appended else { return };
            self.logged = index;
        } else if has_overdue {
            // The next heartbeat checks the spared ones again.
            self.paused_until = now.monotonic + raft.heartbeat_interval() / 2;
        }
        self.round = None;
    }

    /// Records that the late entries through `last` have waited until this log time. No client of
    /// this leader has waited for longer than it has `led`.
    fn note_delays(&mut self, time: u64, last: Index, led: Duration) {
        if let Some(Late { first, since }) = self.late.take() {
            let led = u64::try_from(led.as_millis()).unwrap_or(u64::MAX);
            let length = time.saturating_sub(since).min(led);
            self.delays.push(Delay { entries: first..=last, end: time, length });
        }
        // A round decides by the time at which it began.
        let oldest = self.round.map_or(time, |round| round.time);
        self.delays.retain(|delay| oldest < delay.end + delay.length);
    }

    /// Logs the time at growing intervals, until all sessions have been kept alive in this term.
    /// The time counts against them, so this is only for a leader that accepts writes.
    pub(crate) fn charge_silent_sessions(&mut self, raft: &mut Raft, applier: &Applier, now: Now) {
        let Some(sessions) = applier.resident().map(Replica::sessions) else { return };
        let Some(since) = raft.as_leader().map(|leader| leader.since) else { return };
        let timeout = raft.election_timeout();
        let is_prompt = self.delays.is_empty() && raft.applied() == raft.log.last_index();
        if sessions.resumed_by == self.all_heard_since
            || now.monotonic < self.tick_at.max(since + timeout)
            || !is_prompt
            || !raft.is_ready_leader()
            || raft.has_handed_over()
        {
            return;
        }
        self.tick_at = now.monotonic + timeout.max((now.monotonic - since) / 4);
        if !sessions.has_unheard() {
            self.all_heard_since = sessions.resumed_by;
            return;
        }
        let idle_ms = raft.clock.leader_time(now).saturating_sub(raft.clock.logged());
        if Duration::from_millis(idle_ms) >= timeout / 2 {
            // On a full disk, the sessions only last longer.
            let _ = raft.append_tick(now);
        }
    }
}

/// Ends the sessions of a restored backup, since their clients may rely on grants that it lacks. A
/// new leader logs this before it serves anybody, and before the cluster's id.
pub(crate) fn end_restored_sessions(raft: &mut Raft, applier: &Applier, now: Now) {
    let Some(index) = raft.log.founding_index(raft.configuration().cluster) else { return };
    // Only a state from etcd has no log time. Its leases are meant to outlast the move.
    if raft.log.snapshot().is_some_and(|snapshot| snapshot.time == 0) {
        return;
    }
    let Some(sessions) = applier.resident().map(Replica::sessions) else {
        return raft.become_follower(now, "it cannot end the sessions of the backup yet");
    };
    let open = sessions.list(0, usize::MAX).into_iter().map(|info| info.session);
    let restored = open.filter(|&session| session <= index + sessions.offset);
    let end = |session| Unregister { session, reason: EndReason::Forgotten, last_keep_alive: 0 };
    let items: Vec<_> = restored.map(end).collect();
    for chunk in items.chunks(ENDED) {
        match raft.append(now, Kind::Unregister, CompactionMode::Release, encode(&chunk)) {
            Ok(index) => raft.set_ready_index(index),
            Err(_) => return raft.become_follower(now, "its disk has no room to end old sessions"),
        }
    }
}
