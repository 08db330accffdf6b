//! Tasks on the event loops. A task stays on the loop on which it was spawned.

use crate::event_loop::{CURRENT, IS_HELD, Loop, SHARE_LEFT, lock, loops};
use async_std::sync::Mutex;
use async_std::task::spawn_blocking;
use async_task::{Builder, Task};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

/// The part of a task's share after which its next run has to wait for a turn: bytes, or sixteen
/// system calls.
const MANY: usize = 64 * 1024;

/// The output of a task, or its panic. Dropping this lets the task run on.
#[derive(Debug)]
pub struct JoinHandle<T>(Option<Task<T>>);

impl<T> JoinHandle<T> {
    /// Ends the task, and waits until its future is dropped.
    pub async fn cancel(mut self) {
        if let Some(task) = self.0.take() {
            task.cancel().await;
        }
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.0.as_mut().map_or(Poll::Pending, |task| Pin::new(task).poll(cx))
    }
}

impl<T> Drop for JoinHandle<T> {
    fn drop(&mut self) {
        if let Some(task) = self.0.take() {
            task.detach();
        }
    }
}

pub(crate) fn spawn_on<T: Send + 'static>(
    on: &'static Loop,
    future: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    // Boxed, so that the code of a task is compiled once for each type of output.
    fn start<T: Send + 'static>(
        on: &'static Loop,
        future: Pin<Box<dyn Future<Output = T> + Send>>,
    ) -> JoinHandle<T> {
        let builder = Builder::new().propagate_panic(true);
        let (runnable, task) = builder.spawn(|()| future, |runnable| on.schedule(runnable));
        runnable.schedule();
        JoinHandle(Some(task))
    }
    start(on, Box::pin(future))
}

/// Runs a task on the loop of the calling thread, or on the first loop.
///
/// # Panics
/// Panics if [`start`](crate::start) fails.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    spawn_on(Loop::nearest().expect("an event loop"), future)
}

/// Runs the task of a client's connection [`in_line`], on one loop after the other. The first loop
/// has the drivers, and is left to them if there are two others.
///
/// # Panics
/// Panics if [`start`](crate::start) fails.
pub fn spread(future: impl Future<Output = ()> + Send + 'static) {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let all = loops().expect("an event loop");
    let others = &all[usize::from(all.len() > 2)..];
    spawn_on(others[NEXT.fetch_add(1, Ordering::Relaxed) % others.len()], in_line(future));
}

/// Runs a computation that would hold up a loop on another thread. Only one runs at a time, so they
/// take one processor. One that still waits for its turn is dropped with this future.
///
/// # Panics
/// Panics if the computation does.
pub async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    static TURN: Mutex<()> = Mutex::new(());
    let turn = TURN.lock().await;
    let done = spawn_blocking(move || {
        let _turn = turn;
        catch_unwind(AssertUnwindSafe(work))
    });
    done.await.unwrap_or_else(|panic| resume_unwind(panic))
}

#[derive(Clone, Copy)]
enum Standing {
    Free,
    /// The last run has moved many bytes.
    Owing,
    Waiting {
        ticket: u64,
    },
}

pin_project_lite::pin_project! {
    struct InLine<F> {
        #[pin]
        future: F,
        standing: Standing,
    }
}

/// Runs the future of a client's connection. After a run in which it has moved many bytes, its
/// sockets wait in line with others that have. It must stay in the task that polled it first, and
/// poll its sockets with that task's waker.
pub fn in_line<F: Future>(future: F) -> impl Future<Output = F::Output> {
    InLine { future, standing: Standing::Free }
}

impl<F: Future> Future for InLine<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let Some(on) = CURRENT.get() else { return this.future.poll(cx) };
        if let Standing::Owing = this.standing {
            *this.standing = Standing::Waiting { ticket: lock(&on.line).enter(cx.waker().clone()) };
        }
        let is_held = match *this.standing {
            Standing::Waiting { ticket } => lock(&on.line).is_waiting(ticket),
            _ => false,
        };
        let before = SHARE_LEFT.get();
        IS_HELD.set(is_held);
        let polled = this.future.poll(cx);
        IS_HELD.set(false);
        if !is_held {
            let is_owing = before - SHARE_LEFT.get() >= MANY;
            *this.standing = if is_owing { Standing::Owing } else { Standing::Free };
        }
        polled
    }
}
