//! A thread with its own tasks, timers and sockets.

use crate::line::Line;
use async_task::Runnable;
use atomic_waker::AtomicWaker;
use mio::{Events, Poll, Registry, Token};
use slab::Slab;
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Waker;
use std::time::{Duration, Instant};
use std::{env, io, mem, thread};

/// The maximum number of loops, unless more are asked for. The driver uses only one.
const LOOPS: usize = 4;
/// The time after which a busy loop looks at its sockets and timers again.
const BUSY: Duration = Duration::from_micros(500);
/// The maximum number of sockets that one system call reports.
const EVENTS: usize = 1024;
/// The number of bytes that a task may read and write before the others have their turn.
const SHARE: usize = 256 * 1024;
const WAKE: Token = Token(usize::MAX);

thread_local! {
    pub(crate) static CURRENT: Cell<Option<&'static Loop>> = const { Cell::new(None) };
    /// The bytes that the running task has left of its [`SHARE`].
    pub(crate) static SHARE_LEFT: Cell<usize> = const { Cell::new(SHARE) };
    /// True while the running task waits in the [`Line`], which wakes it for its turn.
    pub(crate) static IS_HELD: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether the calling thread is that of an event loop.
#[must_use]
pub fn is_on_loop() -> bool {
    CURRENT.get().is_some()
}

/// Starts the loops of this process, unless they run. There is one for every two processors, up to
/// four, or as many as the environment variable `ASYNC_STD_THREAD_COUNT` says.
///
/// # Errors
/// Returns an error if the system has no thread or no file descriptor for them.
pub fn start() -> io::Result<()> {
    loops().map(drop)
}

pub(crate) fn loops() -> io::Result<&'static [&'static Loop]> {
    static ALL: OnceLock<Vec<&Loop>> = OnceLock::new();
    // After a failure, the next call goes on from here.
    static STARTED: Mutex<Vec<&Loop>> = Mutex::new(Vec::new());
    if let Some(all) = ALL.get() {
        return Ok(all);
    }
    let asked = env::var("ASYNC_STD_THREAD_COUNT").ok().and_then(|count| count.parse().ok());
    let fitting = || thread::available_parallelism().map_or(1, |n| (n.get() / 2).min(LOOPS));
    let (count, mut started) = (asked.unwrap_or_else(fitting).max(1), lock(&STARTED));
    while started.len() < count {
        started.push(Loop::start()?);
    }
    Ok(ALL.get_or_init(|| started.clone()))
}

/// One direction of a socket.
///
/// Invariant: if `seen` equals `edges`, the socket would block, or the kernel is about to report
/// another edge.
#[derive(Debug, Default)]
pub(crate) struct Direction {
    /// The number of times that the kernel has reported the socket as ready.
    pub(crate) edges: AtomicU64,
    /// The value of `edges` before the last call that left nothing to do.
    pub(crate) seen: AtomicU64,
    pub(crate) waker: AtomicWaker,
}

/// The state of a socket, as the kernel has reported it.
#[derive(Debug, Default)]
pub(crate) struct Readiness {
    pub(crate) read: Direction,
    pub(crate) write: Direction,
    /// True once the other side sends no more. It is set before the edge that says so.
    pub(crate) has_ended: AtomicBool,
}

#[derive(Debug, Default)]
struct Queue {
    /// Has each task at most once.
    tasks: VecDeque<Runnable>,
    /// True if the next task must wake the thread.
    is_asleep: bool,
}

/// An event loop. Tasks run in the order in which they were woken, so a driver runs after all
/// connections that were ready together, and their requests form one batch.
#[derive(Debug)]
pub(crate) struct Loop {
    queue: Mutex<Queue>,
    /// Only the loop's own thread enters it, so nobody does while it sleeps.
    pub(crate) line: Mutex<Line>,
    waker: mio::Waker,
    pub(crate) registry: Registry,
    pub(crate) sockets: Mutex<Slab<Arc<Readiness>>>,
    /// Only the loop's own thread adds a timer, so none is added while it sleeps.
    pub(crate) timers: Mutex<BTreeMap<(Instant, u64), Waker>>,
}

impl Loop {
    pub(crate) fn start() -> io::Result<&'static Self> {
        let poll = Poll::new()?;
        let this: &Self = Box::leak(Box::new(Self {
            queue: Mutex::default(),
            line: Mutex::default(),
            waker: mio::Waker::new(poll.registry(), WAKE)?,
            registry: poll.registry().try_clone()?,
            sockets: Mutex::default(),
            timers: Mutex::default(),
        }));
        thread::Builder::new().name("copycat-sockets".into()).spawn(|| this.run(poll))?;
        Ok(this)
    }

    /// Returns the loop of this thread, or the first one.
    pub(crate) fn nearest() -> io::Result<&'static Self> {
        CURRENT.get().map_or_else(|| Ok(loops()?[0]), Ok)
    }

    pub(crate) fn schedule(&self, task: Runnable) {
        let mut queue = lock(&self.queue);
        queue.tasks.push_back(task);
        if mem::take(&mut queue.is_asleep) {
            drop(queue);
            self.waker.wake().expect("the descriptors of a loop are never closed");
        }
    }

    fn run(&'static self, mut poll: Poll) {
        CURRENT.set(Some(self));
        let mut events = Events::with_capacity(EVENTS);
        let (mut woken, mut tasks, mut ran) = (Vec::new(), VecDeque::new(), 0);
        loop {
            let polled = poll.poll(&mut events, self.time_to_sleep());
            lock(&self.queue).is_asleep = false;
            // A process that was suspended must see what has arrived before a timeout fires.
            if polled.as_ref().is_err_and(|e| e.kind() == io::ErrorKind::Interrupted) {
                continue;
            }
            polled.expect("the descriptors of a loop are never closed");
            let now = Instant::now();
            self.collect(&events, now, &mut woken);
            woken.extend(lock(&self.line).call(mem::take(&mut ran)));
            woken.drain(..).for_each(Waker::wake);
            loop {
                mem::swap(&mut tasks, &mut lock(&self.queue).tasks);
                let is_idle = tasks.is_empty();
                ran += tasks.len();
                for task in tasks.drain(..) {
                    SHARE_LEFT.set(SHARE);
                    // The last task may have panicked.
                    IS_HELD.set(false);
                    task.run();
                }
                if is_idle || now.elapsed() >= BUSY {
                    break;
                }
            }
        }
    }

    fn time_to_sleep(&self) -> Option<Duration> {
        let mut queue = lock(&self.queue);
        if !queue.tasks.is_empty() || !lock(&self.line).is_empty() {
            return Some(Duration::ZERO);
        }
        queue.is_asleep = true;
        drop(queue);
        let (first, _) = *lock(&self.timers).first_key_value()?.0;
        Some(first.saturating_duration_since(Instant::now()))
    }

    /// Takes the wakers of the sockets that are ready and of the timers that are due. They may be
    /// those of any executor, so they are not called under a lock.
    fn collect(&self, events: &Events, now: Instant, woken: &mut Vec<Waker>) {
        let sockets = lock(&self.sockets);
        for event in events {
            let Some(socket) = sockets.get(event.token().0) else { continue };
            let has_ended = event.is_read_closed() || event.is_error();
            if has_ended {
                socket.has_ended.store(true, Ordering::Release);
            }
            let reads = event.is_readable() || has_ended;
            let writes = event.is_writable() || event.is_write_closed() || event.is_error();
            for (is_ready, direction) in [(reads, &socket.read), (writes, &socket.write)] {
                if is_ready {
                    direction.edges.fetch_add(1, Ordering::AcqRel);
                    woken.extend(direction.waker.take());
                }
            }
        }
        drop(sockets);
        let mut timers = lock(&self.timers);
        while let Some(first) = timers.first_entry().filter(|first| first.key().0 <= now) {
            woken.push(first.remove());
        }
    }
}
