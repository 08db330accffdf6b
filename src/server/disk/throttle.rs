//! The pauses of the thread that writes snapshots and compacts logs.
//!
//! Encoding a million keys takes seconds of CPU time. Without a spare core, requests would queue
//! behind that. A lower priority is no remedy, because a saturated server would then never finish
//! a snapshot, and its log would keep growing.

use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// The least pause after a slice of work. It leaves the disk to flushes.
const SHORTEST: Duration = Duration::from_millis(2);
/// If the other threads have used less CPU time since the last slice, they have served no request,
/// and there is no pause.
const IDLE: Duration = Duration::from_micros(20);
/// The longest pause, so that a snapshot advances under any load.
const LONGEST: Duration = Duration::from_millis(20);
/// The most that longer pauses add to a snapshot. Meanwhile, the log grows and callers wait.
/// A million keys with a full history stay well below it: beyond it, the tail of latencies suffers.
const DELAY: Duration = Duration::from_secs(120);
/// The CPU time that a snapshot may take at full speed. Small ones are frequent, and must keep up.
/// It is short because writes cost most just after a freeze, when each one copies shared nodes.
const UNPACED: Duration = Duration::from_millis(10);
/// The pause as a multiple of a slice's CPU time, which gives the snapshot an eighth of a core.
const PER_OWN: u32 = 7;
/// The longest pause as a multiple of the other threads' CPU time since the last slice. Pauses thus
/// stay short while those use less than a fortieth of a core.
const PER_OTHERS: u32 = 40;

/// The CPU time that the calling thread and its whole process have used.
#[derive(Clone, Copy, Debug)]
pub(super) struct Used {
    thread: Duration,
    process: Duration,
}

impl Used {
    pub(super) fn now() -> Self {
        let read = |clock| Duration::try_from(clock_gettime(clock)).unwrap_or_default();
        Self { thread: read(ClockId::ThreadCPUTime), process: read(ClockId::ProcessCPUTime) }
    }
}

/// The pace of one job.
#[derive(Debug)]
pub(super) struct Throttle {
    /// True if no pause may be longer than [`SHORTEST`].
    is_urgent: bool,
    first: Used,
    last: Used,
    delay: Duration,
}

impl Throttle {
    pub(super) fn new(now: Used, is_urgent: bool) -> Self {
        Self { is_urgent, first: now, last: now, delay: Duration::ZERO }
    }

    /// Returns the pause after a slice that has just ended.
    pub(super) fn pause(&mut self, now: Used) -> Duration {
        let last = std::mem::replace(&mut self.last, now);
        let own = now.thread.saturating_sub(last.thread);
        let others = now.process.saturating_sub(last.process + own);
        if others < IDLE {
            return Duration::ZERO;
        }
        if self.is_urgent || now.thread < self.first.thread + UNPACED || self.delay >= DELAY {
            return SHORTEST;
        }
        let pause = (own * PER_OWN).min(others * PER_OTHERS).clamp(SHORTEST, LONGEST);
        self.delay += pause.saturating_sub(SHORTEST);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns the pause after some slices, beside threads that use a percentage of a core.
    fn pause_after(slices: u32, each: Duration, percent: u32) -> Duration {
        let mut used = Used { thread: 5000 * MS, process: 9000 * MS };
        let mut throttle = Throttle::new(used, false);
        (0..slices).fold(SHORTEST, |pause, _| {
            used.thread += each;
            used.process += each + (each + pause) * percent / 100;
            throttle.pause(used)
        })
    }

    #[test]
    fn large_snapshot_of_a_busy_server_gets_an_eighth_of_a_core() {
        assert_eq!(pause_after(500, MS, 5), 7 * MS);
        assert_eq!(pause_after(500, 2 * MS, 400), 14 * MS);
    }

    #[test]
    fn idle_server_does_not_pause() {
        assert_eq!([1, 500].map(|slices| pause_after(slices, MS, 0)), [Duration::ZERO; 2]);
    }

    #[test]
    fn small_snapshots_and_quiet_servers_pause_least() {
        assert_eq!(pause_after(9, MS, 100), SHORTEST);
        assert_eq!(pause_after(500, MS, 1), SHORTEST);
    }

    #[test]
    fn pauses_are_bounded() {
        assert_eq!(pause_after(5000, MS / 10, 100), SHORTEST);
        assert_eq!(pause_after(1, 1000 * MS, 100), LONGEST);
        assert_eq!(pause_after(24_009, MS, 100), 7 * MS);
        assert_eq!(pause_after(24_010, MS, 100), SHORTEST);
    }
}
