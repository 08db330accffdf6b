//! Expiry of sessions that were not kept alive. A session expires only by an entry of a leader.
//!
//! A leader judges sessions by log time, which it advances by its monotonic clock. It ends a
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

use crate::consensus::{CompactionMode, Engine, Kind, RoleState, encode};
use crate::machine::Replica;
use crate::sessions::{Sessions, Unregister};
use copycat_protocol::{Index, Now};
use copycat_storage::EntryRef;
use std::ops::RangeInclusive;
use std::time::Duration;

/// Maximum number of sessions ended by one entry.
const ENDED: usize = 1024;
/// Half of the shortest timeout of a session, in milliseconds. A shorter delay would spare none.
const LATE_MS: u64 = 500;

/// The leader's progress in ending sessions.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Expiry {
    /// The round that must be confirmed, with the log time, the monotonic time and the applied
    /// index at its start.
    round: Option<(u64, u64, Duration, Index)>,
    /// The last entry that ended sessions.
    logged: Index,
    /// Time of the next check.
    pub(in crate::consensus) at: Option<Duration>,
    /// The time before which no round begins, because the last one found only spared sessions.
    rest: Duration,
    /// The index and the log time from which on entries were late, since the last check.
    late: Option<(Index, u64)>,
    /// Each is kept for its `length`.
    delays: Vec<Delay>,
    /// The time at which the log time is next logged for silent sessions.
    proof_at: Duration,
    /// The entry since which all sessions were kept alive, once that is known.
    all_heard_since: Index,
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
        self.entries.contains(&item.judged_by)
            && sessions.info(item.session).is_some_and(|info| is_within(info.timeout_ms))
    }
}

impl Expiry {
    /// Records that the clients of the entries from an index on have waited since a log time.
    pub(in crate::consensus) fn note_late(&mut self, (index, since): (Index, u64)) {
        let (first, earliest) = self.late.unwrap_or((index, since));
        self.late = Some((first.min(index), earliest.min(since)));
    }

    /// Records an entry that is applied at this log time.
    pub(super) fn note_applied(&mut self, entry: &EntryRef<'_>, sessions: &Sessions, time: u64) {
        let renews = || match Kind::from_byte(entry.kind) {
            Some(Kind::KeepAlive | Kind::Register | Kind::Initialize) => true,
            _ => sessions.renewed_by == entry.index,
        };
        if time.saturating_sub(entry.time) >= LATE_MS && renews() {
            self.note_late((entry.index, entry.time));
        }
    }

    /// Records that the entries through `last` have waited until this log time. No
    /// client of this leader has waited for longer than it has `led`.
    fn note_delays(&mut self, time: u64, last: Index, led: Duration) {
        if let Some((first, logged)) = self.late.take() {
            let led = u64::try_from(led.as_millis()).unwrap_or(u64::MAX);
            let length = time.saturating_sub(logged).min(led);
            self.delays.push(Delay { entries: first..=last, end: time, length });
        }
        // A round judges by the time at which it began.
        let oldest = self.round.map_or(time, |(_, judged_at, ..)| judged_at);
        self.delays.retain(|delay| oldest < delay.end + delay.length);
    }
}

impl Engine {
    /// Ends overdue sessions, or starts the round that must be confirmed first.
    pub(in crate::consensus) fn expire_sessions(&mut self, now: Now) {
        // Requests that clients sent in the meantime have not been processed yet.
        if !self.is_resident() {
            return;
        }
        let serves = self.serves_reads() && !self.has_handed_over();
        let (deadline, full) =
            (self.state().sessions().next_deadline(), self.state().sessions().has_full());
        let applied = self.applied();
        let (drained, last) = (self.drained, self.storage.last_index());
        let time = self.leader_time(now);
        let Some(leader) = self.leading() else { return };
        leader.expiry.at = None;
        leader.expiry.note_delays(time, last, now.monotonic.saturating_sub(leader.since));
        // Until the last entry that ended sessions is applied, those sessions still look overdue.
        if !serves || leader.expiry.logged > applied || now.monotonic < leader.expiry.rest {
            return;
        }
        match deadline {
            Some(deadline) if !full && deadline > time => {
                leader.expiry.round = None;
                leader.expiry.at = Some(now.monotonic + Duration::from_millis(deadline - time));
                return;
            }
            None if !full => {
                leader.expiry.round = None;
                return;
            }
            _ => {}
        }
        let begun = leader.expiry.round;
        let begin = |engine: &mut Self| (engine.start_round(now), time, now.monotonic, applied);
        let (round, judged_at, began, known) = begun.unwrap_or_else(|| begin(self));
        let Some(leader) = self.leading() else { return };
        leader.expiry.round = Some((round, judged_at, began, known));
        let unconfirmed = leader.confirmed_round() < round;
        if unconfirmed || drained < began || !leader.keep_alives.is_empty() {
            return;
        }
        let mut items = self.state().sessions().to_end(judged_at, ENDED);
        // The round proves nothing about a session that was registered or kept alive after the
        // round began. Its client may not even know yet that the session exists.
        items.retain(|item| item.judged_by <= known);
        self.spare(now, judged_at, &mut items);
        let mut logged = None;
        if !items.is_empty() {
            self.end_what_is_over(now);
            let data = encode(&items);
            logged = self.append_own(now, Kind::Unregister, CompactionMode::Release, data).ok();
            // On a full disk, this is tried again, and the same round still counts. If each attempt
            // began a new one, the answers to it would cause the next attempt at once.
            if logged.is_none() {
                return;
            }
        }
        let Some(leader) = self.leading() else { return };
        leader.expiry.round = None;
        leader.expiry.logged = logged.unwrap_or(leader.expiry.logged);
    }

    /// Logs the time at growing intervals, until all sessions have been kept alive in this term.
    pub(in crate::consensus) fn log_service(&mut self, now: Now) {
        let RoleState::Leader(leader) = &self.role else { return };
        let (expiry, t) = (&leader.expiry, self.election_timeout());
        let Some(sessions) = self.executor_slot.resident().map(Replica::sessions) else {
            return;
        };
        // The time counts against the sessions, so clients must have been able to reach the log.
        let is_prompt = expiry.delays.is_empty() && self.applied() == self.storage.last_index();
        if sessions.resumed_by == expiry.all_heard_since
            || now.monotonic < expiry.proof_at.max(leader.since + t)
            || !(is_prompt && leader.room && self.serves_reads() && !self.has_handed_over())
        {
            return;
        }
        let (has_unheard, since) = (sessions.has_unheard(), sessions.resumed_by);
        let Some(leader) = self.leading() else { return };
        leader.expiry.proof_at = now.monotonic + t.max((now.monotonic - leader.since) / 4);
        if !has_unheard {
            leader.expiry.all_heard_since = since;
        } else if Duration::from_millis(self.leader_time(now).saturating_sub(self.clock.logged()))
            >= t / 2
        {
            // On a full disk, the sessions only last longer.
            let _ = self.append_own(now, Kind::Tick, CompactionMode::Release, Vec::new());
        }
    }

    /// Removes the sessions whose last keep-alive was applied late. The next heartbeat checks them
    /// again.
    fn spare(&mut self, now: Now, time: u64, items: &mut Vec<Unregister>) {
        let (overdue, rest) = (items.len(), now.monotonic + self.heartbeat_interval() / 2);
        let (RoleState::Leader(leader), Some(state)) =
            (&mut self.role, self.executor_slot.resident())
        else {
            return;
        };
        let delays = &leader.expiry.delays;
        items.retain(|item| !delays.iter().any(|it| it.spares(item, state.sessions(), time)));
        if items.is_empty() && overdue > 0 {
            leader.expiry.rest = rest;
        }
    }
}
