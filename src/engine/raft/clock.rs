//! Log time: the timestamps of entries, against which TTLs and session timeouts run.
//!
//! Log time never goes back. A leader advances it by its monotonic clock from the last logged time.
//! The wall clock sets it only where a log begins. Time that is lost in an outage is never made up,
//! because every duration would then end early.
//!
//! Invariant: from one entry of a log to any later one, no more log time passes than real time, but
//! for the drift of clocks.

use copycat_protocol::Now;
use std::time::Duration;

/// A wall clock before this time in 2001 has not been set since the boot.
pub(crate) const CLOCK_SET: u64 = 1_000_000_000_000;

#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct LogClock {
    micros: u64,
    at: Duration,
    /// The time of the entry that was appended last, in milliseconds.
    logged: u64,
}

impl LogClock {
    pub(crate) fn new(now: Now) -> Self {
        Self { micros: 0, at: now.monotonic, logged: 0 }
    }

    /// Returns the last known log time, in milliseconds, and the monotonic time at which it was
    /// current.
    pub(crate) fn last(&self) -> (u64, Duration) {
        (self.micros / 1000, self.at)
    }

    /// Returns the log time at a monotonic time, as far as this server can tell. Returns 0 if it
    /// knows none yet.
    pub(crate) fn estimate(&self, monotonic: Duration) -> u64 {
        let (last, at) = self.last();
        if last == 0 { 0 } else { last.saturating_add(micros(monotonic.saturating_sub(at)) / 1000) }
    }

    /// Returns the time of the entry that was appended last, in milliseconds.
    pub(crate) fn logged(&self) -> u64 {
        self.logged
    }

    /// Records the time, in milliseconds, of an entry that this leader appended.
    pub(crate) fn note_own(&mut self, time: u64) {
        self.logged = self.logged.max(time);
    }

    /// Continues from the time, in milliseconds, of a new end of the log. That may be earlier than
    /// the time here: a leader that was restarted does not know for how long the log was idle.
    pub(crate) fn note(&mut self, time: u64, now: Now) {
        self.logged = time;
        self.begin(time, now);
    }

    /// Moves on to a time, in milliseconds, that is known to have been reached.
    pub(crate) fn raise(&mut self, time: u64, now: Now) {
        if time > self.micros / 1000 {
            self.begin(time, now);
        }
    }

    fn begin(&mut self, time: u64, now: Now) {
        self.micros = time.saturating_mul(1000);
        self.at = now.monotonic;
    }

    /// Returns the time, in milliseconds, for an entry that the leader appends now.
    pub(crate) fn leader_time(&mut self, now: Now) -> u64 {
        if self.micros == 0 {
            self.begin(now.wall.max(1), now);
        }
        let elapsed = now.monotonic.saturating_sub(self.at);
        self.micros = self.micros.saturating_add(micros(elapsed));
        self.at = self.at.max(now.monotonic);
        self.micros / 1000
    }
}

fn micros(d: Duration) -> u64 {
    u64::try_from(d.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64, wall: u64) -> Now {
        Now { monotonic: Duration::from_millis(ms), wall }
    }

    #[test]
    fn it_begins_at_the_wall_clock_and_runs_with_the_monotonic_one() {
        let mut c = LogClock::new(at(5, 1_000_000));
        assert_eq!(c.leader_time(at(5, 1_000_000)), 1_000_000);
        assert_eq!(c.leader_time(at(55, 1_000_050)), 1_000_050);
    }

    #[test]
    fn wall_clock_does_not_change_the_rate() {
        let hour = 3_600_000;
        let mut c = LogClock::new(at(0, 10 * hour));
        let start = c.leader_time(at(0, 10 * hour));
        let ahead = c.leader_time(at(1000, 11 * hour)) - start;
        assert_eq!(ahead, 1000);
        let behind = c.leader_time(at(2000, 2 * hour)) - start - ahead;
        assert_eq!(behind, 1000);
    }

    #[test]
    fn it_never_goes_back() {
        let mut c = LogClock::new(at(0, 1000));
        c.note(9_000, at(10, 1000));
        let mut last = 0;
        for ms in 10..2000 {
            let t = c.leader_time(at(ms, 1000));
            assert!(t >= last.max(9_000), "{t} after {last}");
            last = t;
        }
        assert!(last > 9_000 + 1900, "it goes on: {last}");
    }

    #[test]
    fn former_leader_continues_from_the_entries_of_its_successor() {
        let mut c = LogClock::new(at(0, 1000));
        c.note(1000, at(0, 1000));
        let truncated = c.leader_time(at(60_000, 61_000));
        c.note_own(truncated);
        c.note(1500, at(60_010, 61_010));
        assert_eq!((c.logged(), c.leader_time(at(60_020, 61_020))), (1500, 1510));
    }

    #[test]
    fn only_a_later_time_raises_the_clock() {
        let mut c = LogClock::new(at(0, 1000));
        c.note(5000, at(10, 1000));
        for reached in [4999, 5000] {
            c.raise(reached, at(20, 1000));
            assert_eq!(c.last(), (5000, Duration::from_millis(10)));
        }
        c.raise(5001, at(30, 1000));
        assert_eq!((c.last(), c.logged()), ((5001, Duration::from_millis(30)), 5000));
    }

    #[test]
    fn own_entries_only_advance_the_logged_time() {
        let mut c = LogClock::new(at(0, 1000));
        c.note_own(2000);
        c.note_own(1500);
        assert_eq!(c.logged(), 2000);
    }

    #[test]
    fn many_short_steps_lose_nothing() {
        let mut c = LogClock::new(at(0, 1000));
        let start = c.leader_time(at(0, 1000));
        let mut t = 0;
        for i in 1..=1000 {
            t = c.leader_time(Now {
                monotonic: Duration::from_micros(1900 * i),
                wall: 1000 + 1900 * i / 1000,
            });
        }
        assert!((1895..=1905).contains(&(t - start)), "{}", t - start);
    }
}
