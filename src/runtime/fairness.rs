//! Limits on the bytes that tasks move before others run.
//!
//! async-std runs a task until it has to wait, and a socket with a fast peer never has to. So each
//! poll of a task gets an allowance of bytes. A thousand such polls would still delay a heartbeat,
//! so the client connections that move many bytes also take turns.

use async_lock::Semaphore;
use async_std::future::timeout;
use async_std::task::{self, JoinHandle};
use copycat_protocol::payload::LARGE;
use futures_lite::FutureExt;
use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

/// The number of bytes after which a task's sockets yield.
const ALLOWANCE: usize = 256 * 1024;
/// The number of bytes that a system call counts as.
const CALL: usize = 4096;
/// The number of turns that begin in one pass of the executor over its ready tasks.
const TURNS: usize = 2;
/// The longest wait for a turn. The connection then goes on without one.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The state of the sockets during one poll.
#[derive(Clone, Copy)]
enum Allowance {
    /// The future is not in a task of [`spawn`](crate::spawn).
    Unlimited,
    Bytes(usize),
    /// The connection waits for its turn, which wakes it.
    Suspended,
}

thread_local!(static CURRENT: Cell<Allowance> = const { Cell::new(Allowance::Unlimited) });

/// Restores the previous allowance when it is dropped, also after a panic.
struct Scope(Allowance);

impl Scope {
    fn enter(allowance: Allowance) -> Self {
        Self(CURRENT.replace(allowance))
    }
}

impl Drop for Scope {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}

/// Gives each poll of a future a new allowance.
pub(crate) fn limited<F: Future + Unpin>(mut future: F) -> impl Future<Output = F::Output> {
    poll_fn(move |cx| {
        let _scope = Scope::enter(Allowance::Bytes(ALLOWANCE));
        future.poll(cx)
    })
}

/// Reads or writes if the allowance permits it, and charges the bytes.
pub(crate) fn transfer(
    cx: &mut Context<'_>,
    call: impl FnOnce(&mut Context<'_>) -> Poll<io::Result<usize>>,
) -> Poll<io::Result<usize>> {
    match CURRENT.get() {
        Allowance::Unlimited => call(cx),
        Allowance::Suspended => Poll::Pending,
        Allowance::Bytes(0) => {
            cx.waker().wake_by_ref();
            Poll::Pending
        }
        Allowance::Bytes(left) => call(cx).map_ok(|bytes| {
            CURRENT.set(Allowance::Bytes(left.saturating_sub(CALL + bytes)));
            bytes
        }),
    }
}

/// Waits for a turn, and keeps it until every task that is ready has run.
async fn take_turn() {
    static LINE: Semaphore = Semaphore::new(TURNS);
    let _turn = timeout(MAX_WAIT, LINE.acquire()).await;
    task::yield_now().await;
}

/// Runs the future of a client's connection. After a poll that moved many bytes, its sockets wait
/// for a turn, as if the network were slow. The future itself keeps running, so it still counts its
/// replies against the memory budgets. It must poll its sockets with the waker that it is given.
pub fn in_line<F: Future>(future: F) -> impl Future<Output = F::Output> + Unpin {
    let mut future = Box::pin(future);
    let mut turn = None::<JoinHandle<()>>;
    poll_fn(move |cx| {
        turn.take_if(|turn| turn.poll(cx).is_ready());
        let allowed = turn.as_ref().map_or(Allowance::Bytes(ALLOWANCE), |_| Allowance::Suspended);
        let _scope = Scope::enter(allowed);
        let polled = future.poll(cx);
        if matches!(CURRENT.get(), Allowance::Bytes(left) if ALLOWANCE - left >= LARGE) {
            turn = Some(task::spawn(take_turn()));
        }
        polled
    })
}
