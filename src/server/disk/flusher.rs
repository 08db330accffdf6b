//! The thread that waits for the disk, so that the driver never does.

use crate::clock;
use crate::inbox::{Event, Inbox};
use crate::monitor::Monitor;
use copycat_storage::{FlushJob, PrepareJob};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

/// A handle to the flush thread.
#[derive(Debug)]
pub(crate) struct Flusher {
    jobs: SyncSender<FlushJob>,
    inbox: Inbox,
    thread: JoinHandle<()>,
    /// The thread of the latest preparation. The storage requests one at a time.
    preparing: Option<JoinHandle<()>>,
}

impl Flusher {
    pub(crate) fn start(name: &str, inbox: Inbox, monitor: Arc<Monitor>) -> std::io::Result<Self> {
        // The storage hands out one job at a time.
        let (jobs, queue) = sync_channel(1);
        let back = inbox.clone();
        let thread = copycat_runtime::small_thread()
            .name(format!("{name}-flush"))
            .spawn(move || run(&queue, &back, &monitor))?;
        Ok(Self { jobs, inbox, thread, preparing: None })
    }

    /// Runs a flush job. Its result arrives in the inbox.
    pub(crate) fn flush(&self, job: FlushJob) {
        // The thread lives as long as this handle. If it were gone, no write would ever be
        // acknowledged.
        let _ = self.jobs.send(job);
    }

    /// Creates the next segment on a thread of its own, because allocating it must not delay a
    /// flush.
    pub(crate) fn prepare(&mut self, job: PrepareJob) {
        let inbox = self.inbox.clone();
        let spawned =
            copycat_runtime::small_thread().name("copycat-prepare".into()).spawn(move || {
                inbox.deliver(Event::Prepared(job.run()));
            });
        match spawned {
            Ok(thread) => self.preparing = Some(thread),
            Err(e) => {
                self.inbox.offer(Event::Prepared(Err(e)));
            }
        }
    }

    /// Waits for the current jobs and ends the threads. After that nothing here uses the disk any
    /// more.
    pub(crate) fn stop(self) {
        drop(self.jobs);
        for thread in [Some(self.thread), self.preparing].into_iter().flatten() {
            let _ = thread.join();
        }
    }
}

fn run(queue: &Receiver<FlushJob>, inbox: &Inbox, monitor: &Monitor) {
    while let Ok(job) = queue.recv() {
        let begun = clock::monotonic();
        let persisted = job.run();
        monitor.flushes().add(clock::monotonic().saturating_sub(begun));
        inbox.deliver(Event::Persisted(persisted));
    }
}
