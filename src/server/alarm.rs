//! A reusable timer, optimised for deadlines that rarely fire.

use super::clock;
use async_std::task;
use futures_lite::FutureExt;
use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

/// The time before an outdated timer fires from which on it is replaced. It is a little longer than
/// the default interval of heartbeats, so that an idle server is not woken for nothing.
const NEAR: Duration = Duration::from_millis(125);

/// A timer that is rarely set anew unless it would be late, because setting one wakes the thread
/// that waits for sockets. It may therefore fire before the current deadline, and callers must
/// check the clock.
pub(super) struct Alarm {
    at: Duration,
    timer: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Default for Alarm {
    fn default() -> Self {
        Self { at: Duration::MAX, timer: Box::pin(pending()) }
    }
}

impl Alarm {
    /// Waits for `what`, but only until the given time of the monotonic clock. Returns `None` if
    /// the timer fires first, which may be too early. If `what` is ready, it wins even after the
    /// deadline.
    pub(super) async fn until<T>(
        &mut self,
        until: Duration,
        what: impl Future<Output = T>,
    ) -> Option<T> {
        let now = clock::monotonic();
        let is_outdated = self.at < now + NEAR && self.at + NEAR <= until;
        if until < self.at || self.at <= now || is_outdated {
            (self.at, self.timer) = (until, Box::pin(task::sleep(until.saturating_sub(now))));
        }
        let rings = async {
            self.timer.as_mut().await;
            *self = Self::default();
            None
        };
        async { Some(what.await) }.or(rings).await
    }

    /// Waits like [`until`](Self::until), but returns `None` only after the deadline has passed.
    /// `what` is not restarted if the timer fires early.
    pub(super) async fn next<T>(
        &mut self,
        until: Duration,
        what: impl Future<Output = T>,
    ) -> Option<T> {
        let mut what = std::pin::pin!(what);
        loop {
            match self.until(until, &mut what).await {
                None if clock::monotonic() < until => {}
                found => return found,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_std::future;

    #[test]
    fn earlier_deadline_wins_and_ready_value_beats_deadline() {
        let (soon, late) = (Duration::from_millis(5), Duration::from_secs(3600));
        let mut alarm = Alarm::default();
        let waits = async {
            assert_eq!(alarm.until(clock::monotonic() + late, async { 1 }).await, Some(1));
            for _ in 0..3 {
                let at = clock::monotonic() + soon;
                assert_eq!(alarm.until(at, pending::<()>()).await, None);
                assert!(clock::monotonic() >= at, "not before");
                assert_eq!(alarm.until(at, async { 2 }).await, Some(2), "though it is late");
            }
        };
        task::block_on(future::timeout(Duration::from_secs(60), waits)).expect("a ring");
    }

    #[test]
    fn early_timer_does_not_end_the_wait() {
        let mut alarm = Alarm::default();
        let waits = async {
            let begun = clock::monotonic();
            let (soon, late) = (begun + NEAR * 2, begun + Duration::from_secs(3600));
            assert_eq!(alarm.next(soon, async { 1 }).await, Some(1), "the alarm is left behind");
            let slow = async {
                task::sleep(NEAR * 3).await;
                2
            };
            assert_eq!(alarm.next(late, slow).await, Some(2));
            assert_eq!(
                alarm.next(clock::monotonic() + Duration::from_millis(5), pending::<()>()).await,
                None
            );
        };
        task::block_on(future::timeout(Duration::from_secs(60), waits)).expect("a ring");
    }
}
