//! The latency of this server's disk, which tells a slow disk from a hung one.
//!
//! A flush consists of several fsyncs. It counts as hung when it takes longer, by some allowance,
//! than recent fsyncs explain. A leader whose disk turns slow therefore steps down once, and can be
//! elected again if the other disks are no better.

use copycat_protocol::Now;
use copycat_storage::FlushJob;
use std::time::Duration;

/// The latency below which fsyncs are not remembered.
const FAST: Duration = Duration::from_millis(100);
/// The most time that is allowed for one fsync.
const SLOWEST: Duration = Duration::from_secs(3);
/// The lowest latency that is reported to operators.
const REPORTED: Duration = Duration::from_millis(250);
/// The time for which the last flush of an idle disk is reported.
const REPORTED_FOR: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
struct RunningFlush {
    since: Duration,
    fsyncs: u32,
}

#[derive(Clone, Copy, Debug)]
struct SlowFsync {
    /// The highest recent latency, which fades with each faster flush.
    latency: Duration,
    /// The end of the last flush.
    at: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FlushLatency {
    running: Option<RunningFlush>,
    slow: Option<SlowFsync>,
    /// The end of the last flush that took longer than its allowance.
    hung_at: Option<Duration>,
}

impl FlushLatency {
    pub(crate) fn begin(&mut self, now: Now, job: &FlushJob) {
        self.running = Some(RunningFlush { since: now.monotonic, fsyncs: job.fsyncs() });
    }

    pub(crate) fn end(&mut self, now: Now, allowance: Duration) {
        if self.age(now) > allowance {
            self.hung_at = Some(now.monotonic);
        }
        if let Some(sample) = self.running_fsync(now) {
            let latency = sample.max(self.fsync().min(SLOWEST) * 3 / 4);
            self.slow = (latency >= FAST).then_some(SlowFsync { latency, at: now.monotonic });
        }
        self.running = None;
    }

    pub(crate) fn is_flushing(&self) -> bool {
        self.running.is_some()
    }

    pub(crate) fn hung_at(&self) -> Option<Duration> {
        self.hung_at
    }

    /// Returns the age of the running flush, or zero if there is none.
    pub(crate) fn age(&self, now: Now) -> Duration {
        self.running.map_or(Duration::ZERO, |flush| now.monotonic.saturating_sub(flush.since))
    }

    /// Returns whether the running flush has used up its allowance.
    pub(crate) fn is_hung(&self, now: Now, allowance: Duration) -> bool {
        let Some(flush) = self.running else { return false };
        let explained = (self.fsync() * 3 / 2).min(SLOWEST) * flush.fsyncs;
        self.age(now) > allowance + explained
    }

    /// See [`Engine::record_interval`](crate::Engine::record_interval).
    pub(crate) fn record_interval(&self) -> Duration {
        Duration::from_secs(1).max(self.fsync().min(SLOWEST) * 10)
    }

    /// Returns the latency of an fsync, if the two of a vote outlast the election timeout.
    pub(crate) fn slow_fsync(&self, now: Now, election_timeout: Duration) -> Option<Duration> {
        let recent = self.slow.filter(|slow| now.monotonic < slow.at + REPORTED_FOR);
        let latency = recent.map(|slow| slow.latency).max(self.running_fsync(now))?;
        (latency >= REPORTED && latency >= election_timeout / 2).then_some(latency)
    }

    fn running_fsync(&self, now: Now) -> Option<Duration> {
        self.age(now).checked_div(self.running?.fsyncs)
    }

    fn fsync(&self) -> Duration {
        self.slow.map_or(Duration::ZERO, |slow| slow.latency)
    }
}
