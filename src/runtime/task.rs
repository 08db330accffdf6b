//! Tasks on the event loops. A task stays on the loop on which it was spawned.

use crate::event_loop::{Loop, loops};
use crate::line::in_line;
use async_task::{Builder, Task};
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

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
