//! Pauses for connections whose requests take long to decode.
//!
//! A few bytes can encode thousands of parts, and the driver decodes them again. Neither the number
//! nor the size of the requests bounds that time, so it is measured.

use async_lock::Mutex;
use copycat_runtime as runtime;
use std::time::Duration;

/// The size in bytes from which a request is timed.
pub(super) const TIMED: usize = 512;
/// The time that a request may take without any pause.
const FREE: Duration = Duration::from_micros(20);
/// The shortest pause. Shorter ones add up until then.
const LEAST: Duration = Duration::from_millis(4);
/// The longest one. The time may be that of a process that was stopped.
const MOST: Duration = Duration::from_millis(500);
/// The length of a pause, as a multiple of the time that caused it.
const TIMES: u32 = 4;

/// The pause that one connection owes.
#[derive(Default)]
pub(super) struct Throttle(Duration);

impl Throttle {
    /// Accounts for a request that took so long. All connections pause one after the other, which
    /// bounds their sum.
    pub(super) async fn took(&mut self, time: Duration, turn: &Mutex<()>) {
        self.0 += time.saturating_sub(FREE) * TIMES;
        if self.0 >= LEAST {
            let _turn = turn.lock().await;
            runtime::sleep(std::mem::take(&mut self.0).min(MOST)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_lite::future::poll_once;

    #[test]
    fn only_costly_requests_wait_for_the_pauses_of_others() {
        runtime::block_on(async {
            let (turn, mut throttle) = (Mutex::new(()), Throttle::default());
            let others = turn.lock().await;
            for time in [FREE; 1000].into_iter().chain([LEAST / TIMES]) {
                assert!(poll_once(throttle.took(time, &turn)).await.is_some());
            }
            assert!(runtime::timeout(LEAST * 4, throttle.took(FREE * 2, &turn)).await.is_err());
            drop(others);
            throttle.took(FREE, &turn).await;
            assert!(poll_once(throttle.took(FREE * 2, &turn)).await.is_some(), "it has paused");
        });
    }
}
