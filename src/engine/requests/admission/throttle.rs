//! The pace of a leader's commands while compaction is behind.

use std::time::Duration;

/// The time by which commands may be ahead of the rate, so that they still share flushes.
const BURST: Duration = Duration::from_millis(20);
/// The interval at which a wait is reconsidered, because the rate may have risen.
const REVIEW: Duration = Duration::from_millis(10);
/// The bytes of an entry beside its command.
const FRAMING: u64 = 64;

/// A leaky bucket of bytes.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    /// The bytes per second, if they are limited.
    rate: Option<u64>,
    /// The bytes that were logged ahead of the rate, as of `at`.
    ahead: u64,
    at: Duration,
}

fn bytes_in(time: Duration, rate: u64) -> u64 {
    u64::try_from(time.as_micros() * u128::from(rate) / 1_000_000).unwrap_or(u64::MAX)
}

impl Throttle {
    pub(super) fn pass_time(&mut self, now: Duration, rate: Option<u64>) {
        let drained = rate.map_or(u64::MAX, |rate| bytes_in(now.saturating_sub(self.at), rate));
        *self = Self { rate, ahead: self.ahead.saturating_sub(drained), at: now };
    }

    pub(super) fn charge(&mut self, bytes: usize) {
        self.ahead += self.rate.map_or(0, |_| bytes as u64 + FRAMING);
    }

    /// Returns whether commands that take space must wait.
    pub(super) fn holds(&self) -> bool {
        self.rate.is_some_and(|rate| self.ahead > bytes_in(BURST, rate))
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.holds().then(|| self.at + REVIEW)
    }
}
