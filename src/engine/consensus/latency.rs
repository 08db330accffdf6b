//! The latency of this server's disk, which tells a slow disk from a hung one.
//!
//! A flush consists of several fsyncs. It counts as hung when it takes [`Engine::flush_stall`]
//! longer than recent fsyncs explain. A leader whose disk turns slow therefore steps down once, and
//! can be elected again if the other disks are no better.

use super::Engine;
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

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Latency {
    /// The start of the running flush, and the number of its fsyncs.
    running: Option<(Duration, u32)>,
    /// The highest recent latency of an fsync, which fades with each faster flush, and the end of
    /// the last flush.
    slow: Option<(Duration, Duration)>,
}

impl Latency {
    pub(super) fn begin(&mut self, now: Now, job: &FlushJob) {
        self.running = Some((now.monotonic, job.fsyncs()));
    }

    pub(super) fn end(&mut self, now: Now) {
        if let Some(sample) = self.running_fsync(now) {
            let latency = sample.max(self.fsync().min(SLOWEST) * 3 / 4);
            self.slow = (latency >= FAST).then_some((latency, now.monotonic));
        }
        self.running = None;
    }

    /// Returns the age of the running flush, or zero if there is none.
    pub(super) fn age(&self, now: Now) -> Duration {
        self.running.map_or(Duration::ZERO, |(since, _)| now.monotonic.saturating_sub(since))
    }

    fn running_fsync(&self, now: Now) -> Option<Duration> {
        self.age(now).checked_div(self.running?.1)
    }

    fn fsync(&self) -> Duration {
        self.slow.map_or(Duration::ZERO, |(latency, _)| latency)
    }
}

impl Engine {
    /// Returns whether a flush has been running for so long that a leader would step down.
    pub(super) fn has_hung_disk(&self, now: Now) -> bool {
        let Some((_, fsyncs)) = self.latency.running else { return false };
        let explained = (self.latency.fsync() * 3 / 2).min(SLOWEST) * fsyncs;
        self.latency.age(now) > self.flush_stall() + explained
    }

    /// Returns whether this server's term or vote waits for the disk.
    pub(super) fn is_flushing_vote(&self) -> bool {
        self.latency.running.is_some() && self.storage.durable_sequence() < self.term_sequence
    }

    /// Returns the interval for optional updates of the meta record, each of which costs two
    /// fsyncs. It is a second, unless they would take over a fifth of the disk's time.
    pub fn record_interval(&self) -> Duration {
        Duration::from_secs(1).max(self.latency.fsync().min(SLOWEST) * 10)
    }

    /// Returns the latency of an fsync, if the two of a vote outlast the election timeout.
    pub fn slow_fsync(&self, now: Now) -> Option<Duration> {
        let recent = self.latency.slow.filter(|&(_, at)| now.monotonic < at + REPORTED_FOR);
        let latency = recent.map(|(latency, _)| latency).max(self.latency.running_fsync(now))?;
        (latency >= REPORTED && latency >= self.election_timeout() / 2).then_some(latency)
    }
}
