//! The thread that writes snapshots and compacts logs. It works slowly, so that the disk is free
//! for flushes, and the cores for requests.

use super::throttle::{Throttle, Used};
use crate::engine::Work;
use crate::inbox::{Event, Inbox};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};

/// The number of bytes that are read or written between two pauses. On a busy server, that makes
/// some 100 MB per second at most.
const SLICE: usize = 256 * 1024;

/// A handle to the worker thread.
#[derive(Debug)]
pub(crate) struct Worker {
    works: SyncSender<Work>,
    stopping: Arc<AtomicBool>,
    hurries: Arc<AtomicBool>,
    thread: JoinHandle<()>,
}

impl Worker {
    pub(crate) fn start_thread(name: &str, inbox: Inbox) -> std::io::Result<Self> {
        // The engine hands out one job at a time.
        let (works, queue) = sync_channel(1);
        let stopping = Arc::new(AtomicBool::new(false));
        let hurries = Arc::new(AtomicBool::new(false));
        let flags = [stopping.clone(), hurries.clone()];
        let thread = thread::Builder::new()
            .name(format!("{name}-work"))
            .spawn(move || run(&queue, &inbox, &flags))?;
        Ok(Self { works, stopping, hurries, thread })
    }

    /// Runs a job. Its result arrives in the inbox.
    pub(crate) fn start(&self, work: Work) {
        let _ = self.works.send(work);
    }

    /// Lets the jobs run without pauses while writers wait for them.
    pub(crate) fn hurry(&self, hurries: bool) {
        self.hurries.store(hurries, Ordering::Relaxed);
    }

    /// Ends the thread. A job in progress is dropped, and the next start deletes its files.
    pub(crate) fn stop(self) {
        self.stopping.store(true, Ordering::Release);
        drop(self.works);
        let _ = self.thread.join();
    }
}

fn run(queue: &Receiver<Work>, inbox: &Inbox, flags: &[Arc<AtomicBool>; 2]) {
    while let Ok(work) = queue.recv() {
        let [stopping, hurries] = flags.clone();
        // A compaction must free the disk as fast as writers fill it.
        let throttle = Mutex::new(Throttle::new(Used::now(), matches!(work, Work::Compact(_))));
        let pause =
            move || throttle.lock().unwrap_or_else(PoisonError::into_inner).pause(Used::now());
        let rest = move || {
            let goes_on = !stopping.load(Ordering::Acquire);
            if goes_on && !hurries.load(Ordering::Relaxed) {
                thread::sleep(pause());
            }
            goes_on
        };
        // The state machine writes its snapshots here. If it panics, the server stops.
        let worked = catch_unwind(AssertUnwindSafe(|| work.run(SLICE, rest)));
        if let Some(worked) = worked.transpose() {
            inbox.deliver(Event::Worked(worked));
        }
    }
}
