//! The times at which a job must stop, so that it is dead before others get its lock.
//!
//! A session lives for its ttl, counted from the time at which the last answered keep-alive was
//! *sent*. Its servers count from the arrival, which is later. A margin is subtracted from the end
//! of this time, for clocks that run at different speeds and for scheduling delays. Before the
//! margin comes the grace period: the job gets SIGTERM a grace period and a margin before the end,
//! and SIGKILL a margin before the end.

use std::time::Duration;

/// The longest time that a job gets to stop when it is asked to.
const LONGEST_GRACE: Duration = Duration::from_secs(5);
/// The time that the system may take to schedule a process that is due, and to end one.
const SCHEDULING: Duration = Duration::from_millis(200);
/// The reciprocal of the part of a ttl by which clocks may differ over the ttl. (Log time is slewed
/// by at most one part in 200.)
const DRIFT: u32 = 40;
/// The number of keep-alives between a successful one and the time at which the job is asked to
/// stop.
const KEEP_ALIVES: u32 = 4;

/// A ttl and its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Timing {
    ttl: Duration,
    /// The time that a job gets to stop when it is asked to.
    pub(super) grace: Duration,
    /// The time subtracted from the end.
    pub(super) margin: Duration,
}

impl Timing {
    pub(super) fn of(ttl: Duration) -> Self {
        Self { ttl, grace: LONGEST_GRACE.min(ttl / 4), margin: SCHEDULING + ttl / DRIFT }
    }

    /// Returns the interval of keep-alives.
    pub(super) fn interval(self) -> Duration {
        self.ttl.saturating_sub(self.grace + self.margin) / KEEP_ALIVES
    }

    /// Returns true if a session with this much time left can still be renewed before a job would
    /// be asked to stop.
    pub(super) fn may_begin(self, left: Duration) -> bool {
        self.asked_at(left) > self.interval()
    }

    /// Returns the time at which a job is asked to stop if its session lives until `until`.
    pub(super) fn asked_at(self, until: Duration) -> Duration {
        until.saturating_sub(self.grace + self.margin)
    }

    /// Returns the time at which the job is killed.
    pub(super) fn killed_at(self, until: Duration) -> Duration {
        until.saturating_sub(self.margin)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_is_terminated_and_killed_before_session_expires() {
        let ms = Duration::from_millis;
        for (ttl, grace, margin) in
            [(1000, 250, 225), (2000, 500, 250), (15_000, 3750, 575), (60_000, 5000, 1700)]
        {
            let timing = Timing::of(ms(ttl));
            assert_eq!((timing.grace, timing.margin), (ms(grace), ms(margin)), "{ttl}");
        }
        for ttl in [1, 2, 4, 15, 60, 24 * 3600].map(Duration::from_secs) {
            let timing = Timing::of(ttl);
            let (asked, killed) = (timing.asked_at(ttl), timing.killed_at(ttl));
            assert_eq!(asked + timing.grace, killed);
            assert!(killed + ttl / 100 < ttl, "clocks may differ");
            assert_eq!(timing.interval() * KEEP_ALIVES, asked, "there are keep-alives before it");
        }
    }
}
