//! Timers. On a loop they cost no system call. Elsewhere they are those of async-std, so a caller's
//! timeout fires even while a slow state machine holds up the loop.

use crate::event_loop::{CURRENT, Loop, lock};
use futures_lite::future::Boxed;
use futures_util::future::{FutureExt, Shared};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use std::{error, fmt, io};

/// The duration of the timer that longer sleeps outside of a loop share at first.
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// The error of a future that took too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedOut;

impl fmt::Display for TimedOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("timed out")
    }
}

impl error::Error for TimedOut {}

/// A timer that was added to a loop. It has fired once the loop has removed it.
struct Timer {
    on: &'static Loop,
    key: (Instant, u64),
}

impl Drop for Timer {
    fn drop(&mut self) {
        let waker = lock(&self.on.timers).remove(&self.key);
        drop(waker);
    }
}

/// Waits for a timer that fires within a [`TICK`].
async fn tick() {
    static LAST: Mutex<Option<Shared<Boxed<()>>>> = Mutex::new(None);
    let mut tick = {
        let mut last = lock(&LAST);
        last.take_if(|tick| tick.peek().is_some());
        last.get_or_insert_with(|| async_std::task::sleep(TICK).boxed().shared()).clone()
    };
    // A `Shared` that another thread is polling relies on that one to poll it again. But a timeout
    // is dropped once its future is ready, and the others would not be woken.
    poll_fn(|cx| {
        let _alone = lock(&LAST);
        tick.poll_unpin(cx)
    })
    .await;
}

/// Each new timer of async-std wakes its reactor. Most timeouts end within a tick, and need none.
async fn sleep_elsewhere(time: Duration) {
    let begun = Instant::now();
    if time > 2 * TICK {
        tick().await;
    }
    async_std::task::sleep(time.saturating_sub(begun.elapsed())).await;
}

enum Sleep {
    New(Duration),
    Here(Timer),
    Elsewhere(Boxed<()>),
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        match &mut *self {
            Self::New(Duration::ZERO) => return Poll::Ready(()),
            Self::New(time) => {
                let Some((on, at)) = CURRENT.get().zip(Instant::now().checked_add(*time)) else {
                    *self = Self::Elsewhere(Box::pin(sleep_elsewhere(*time)));
                    return self.poll(cx);
                };
                let key = (at, NEXT.fetch_add(1, Ordering::Relaxed));
                lock(&on.timers).insert(key, cx.waker().clone());
                *self = Self::Here(Timer { on, key });
            }
            Self::Here(timer) => match lock(&timer.on.timers).get_mut(&timer.key) {
                Some(waker) => waker.clone_from(cx.waker()),
                None => return Poll::Ready(()),
            },
            Self::Elsewhere(sleep) => return sleep.as_mut().poll(cx),
        }
        Poll::Pending
    }
}

/// Waits for this time from the first poll, or up to a millisecond longer.
pub fn sleep(time: Duration) -> impl Future<Output = ()> + Send {
    Sleep::New(time)
}

/// Waits for a future, at most for `time` from when it first has to wait. A future that is ready
/// wins even after that.
///
/// # Errors
/// Returns an error if the time is over.
pub fn timeout<T>(
    time: Duration,
    future: impl Future<Output = T>,
) -> impl Future<Output = Result<T, TimedOut>> {
    Timeout { future, sleep: Sleep::New(time), end: |output| output }
}

/// Waits for input or output like [`timeout`].
///
/// # Errors
/// Returns the error of the future, or [`io::ErrorKind::TimedOut`].
pub fn io_timeout<T>(
    time: Duration,
    future: impl Future<Output = io::Result<T>>,
) -> impl Future<Output = io::Result<T>> {
    let end = |output: Result<_, _>| output.map_err(|TimedOut| io::ErrorKind::TimedOut)?;
    Timeout { future, sleep: Sleep::New(time), end }
}

pin_project_lite::pin_project! {
    // An `async fn` would have room for its future twice.
    struct Timeout<F, E> {
        #[pin]
        future: F,
        sleep: Sleep,
        end: E,
    }
}

impl<F: Future, E: Fn(Result<F::Output, TimedOut>) -> T, T> Future for Timeout<F, E> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let this = self.project();
        match this.future.poll(cx) {
            Poll::Ready(output) => Poll::Ready((this.end)(Ok(output))),
            Poll::Pending => Pin::new(this.sleep).poll(cx).map(|()| (this.end)(Err(TimedOut))),
        }
    }
}
