//! Tells a paused process from a slow disk. A flush that spans a pause seems to take as long.

use std::time::Duration;

/// The shortest time without a look that counts as a pause. A driver looks more often than this
/// while it waits for a flush.
const PAUSE: Duration = Duration::from_secs(5);
/// The time for which the engine remembers a latency.
const REMEMBERED: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// The time of the last look, if the disk was fast then.
    fast_at: Option<Duration>,
    excused_until: Duration,
}

impl Pauses {
    /// Returns the high fsync latency that the engine reports, unless a pause explains it.
    pub(super) fn filter(&mut self, now: Duration, slow: Option<Duration>) -> Option<Duration> {
        let before = std::mem::replace(&mut self.fast_at, slow.is_none().then_some(now));
        if slow.is_none() {
            self.excused_until = Duration::ZERO;
        } else if before.is_some_and(|before| now >= before + PAUSE) {
            self.excused_until = now + REMEMBERED;
        }
        slow.filter(|_| now >= self.excused_until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_that_begins_with_a_pause_is_not_reported() {
        let (mut pauses, seconds) = (Pauses::default(), Duration::from_secs);
        let looks = [(1, None), (21, Some(20)), (22, Some(2)), (23, None), (24, Some(1))];
        let reported = looks.map(|(now, slow)| pauses.filter(seconds(now), slow.map(seconds)));
        assert_eq!(reported, [None, None, None, None, Some(seconds(1))]);
    }
}
