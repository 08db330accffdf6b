//! hyper's timer. On the server side it has one use, the time limit for header blocks; without a
//! timer, hyper silently disables that limit. A timer of the runtime would be created, registered
//! and removed for each request. This one sets a number that the ticker checks.

use super::deadlines::Deadlines;
use hyper::rt::{Sleep, Timer};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

pub(super) struct HeadTimer(pub(super) Arc<Deadlines>);

impl Timer for HeadTimer {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Sleep>> {
        self.0.await_head();
        Box::pin(HeadSleep(self.0.clone()))
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        self.sleep(Duration::ZERO)
    }

    fn reset(&self, _: &mut Pin<Box<dyn Sleep>>, _: Instant) {
        self.0.await_head();
    }
}

struct HeadSleep(Arc<Deadlines>);

impl Future for HeadSleep {
    type Output = ();

    /// Needs no waker: the ticker wakes the whole connection.
    fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<()> {
        if self.0.passed(&self.0.head) { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl Sleep for HeadSleep {}

impl Drop for HeadSleep {
    fn drop(&mut self) {
        self.0.head.clear();
    }
}
