//! Tasks, and the threads that run them.

use crate::fairness::limited;
use async_global_executor::GlobalExecutorConfig;
use async_lock::{Mutex, Semaphore};
use async_std::task::{self, JoinHandle};
use futures_lite::FutureExt;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::{env, thread};

/// The maximum number of threads that [`start`] chooses. A server's driver uses only one.
const THREADS: usize = 4;
/// The memory for each of them. The allocator keeps half-empty pages for each thread, and a small
/// server has no memory for several sets of those.
const BYTES_A_THREAD: u64 = 256 << 20;

/// Returns the name that async-std gives the threads of its executor.
fn thread_name() -> String {
    env::var("ASYNC_STD_THREAD_NAME").unwrap_or_else(|_| "async-std/runtime".into())
}

/// Returns the number of executor threads. It leaves processors for the disk and the kernel.
fn threads(processors: usize, memory: Option<u64>) -> usize {
    let affordable = memory.and_then(|bytes| usize::try_from(bytes / BYTES_A_THREAD).ok());
    (processors / 2).min(affordable.unwrap_or(THREADS)).clamp(1, THREADS)
}

/// Starts async-std with one thread for every two processors and 256 MiB of `memory`, up to four,
/// unless `ASYNC_STD_THREAD_COUNT` says otherwise.
///
/// The setting applies to the whole process, so only a binary may call this. It has no effect once
/// async-std has started.
pub fn start(memory: Option<u64>) {
    let processors = thread::available_parallelism().map_or(1, usize::from);
    let config = GlobalExecutorConfig::default()
        .with_env_var("ASYNC_STD_THREAD_COUNT")
        .with_min_threads(threads(processors, memory))
        .with_thread_name_fn(thread_name);
    async_global_executor::init_with_config(config);
}

/// Runs a task, whose [sockets](crate::Socket) yield to other tasks now and then.
pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    // Boxed, so that the code of a task is compiled once for each type of output.
    task::spawn(limited(future.boxed()))
}

/// Runs work that may block on a thread of its own. The caller must bound how much of it runs at
/// once: a small server has no memory for the stacks of many threads.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    // Boxed for the same reason.
    task::spawn_blocking(Box::new(work) as Box<dyn FnOnce() -> T + Send>)
}

/// Blocks the thread on a future that needs other tasks to run. If the caller is itself a task,
/// its thread may be the executor's only one, so another stands in for it meanwhile.
pub fn wait_for<T>(future: impl Future<Output = T>) -> T {
    let is_replaced = thread::current().name() == Some(&thread_name())
        && matches!(task::block_on(async_global_executor::spawn_more_threads(1)), Ok(1));
    let output = task::block_on(future);
    if is_replaced {
        async_global_executor::stop_thread().detach();
    }
    output
}

/// Runs a computation that would hold up other tasks on a thread for blocking work. Only one runs
/// at a time, so they take one processor. One that still waits for its turn is dropped with this
/// future.
///
/// # Panics
/// Panics if the computation does.
pub async fn compute<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    static TURN: Mutex<()> = Mutex::new(());
    in_turn(TURN.lock().await, work).await
}

/// Works like [`compute`] for work that goes through a whole state. It has a queue of its own, so
/// it holds up no short computation.
///
/// # Panics
/// Panics if the work does.
pub async fn scan<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    static TURN: Mutex<()> = Mutex::new(());
    in_turn(TURN.lock().await, work).await
}

/// Works like [`compute`] for callers that have shown no credential yet. They have a queue of their
/// own, so they hold up nobody else. Those with the same `tag` take one lane in it together.
///
/// # Panics
/// Panics if the computation does.
pub async fn compute_for_stranger<T: Send + 'static>(
    tag: u8,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    static LANES: [Mutex<()>; 256] = [const { Mutex::new(()) }; 256];
    static TURN: Mutex<()> = Mutex::new(());
    let _lane = LANES[usize::from(tag)].lock().await;
    in_turn(TURN.lock().await, work).await
}

/// Works like [`compute`] for reads that may wait for the disk. Those that take it many reads have
/// their own two threads, so they hold up no others, and leave most of the disk to flushes.
///
/// # Panics
/// Panics if the work does.
pub async fn read_disk<T: Send + 'static>(
    is_bulk: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    static TURNS: [Semaphore; 2] = [Semaphore::new(8), Semaphore::new(2)];
    in_turn(TURNS[usize::from(is_bulk)].acquire().await, work).await
}

async fn in_turn<T: Send + 'static>(
    turn: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let done = spawn_blocking(move || {
        let _turn = turn;
        catch_unwind(AssertUnwindSafe(work))
    });
    done.await.unwrap_or_else(|panic| resume_unwind(panic))
}

/// Returns the builder of a thread that runs no deep code, and none of a state machine. A stack
/// counts in full towards `RLIMIT_DATA`.
pub fn small_thread() -> thread::Builder {
    thread::Builder::new().stack_size(256 * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_server_has_few_threads_on_any_machine() {
        assert_eq!([1, 2, 4, 8, 64].map(|processors| threads(processors, None)), [1, 1, 2, 4, 4]);
        assert_eq!([128, 256, 512, 4096].map(|mib| threads(64, Some(mib << 20))), [1, 1, 2, 4]);
    }

    #[test]
    fn stranger_holds_up_no_other_computation() {
        let (release, released) = std::sync::mpsc::channel::<()>();
        let (begin, begun) = std::sync::mpsc::channel();
        let stranger =
            spawn(compute_for_stranger(0, move || begin.send(()).map(|()| released.recv())));
        begun.recv().expect("it begins");
        assert_eq!(task::block_on(compute(|| 1)), 1);
        drop(release);
        assert!(task::block_on(stranger).is_ok());
    }
}
