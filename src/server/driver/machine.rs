//! A thread for the state machine. It runs the jobs that the engine lends it, so that a slow state
//! machine does not delay the rest of the server.

use crate::engine::{AppliedJob, ApplyJob};
use crate::inbox::{Event, Inbox};
use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

/// The result of a job, or the panic that ended it.
type Outcome = Result<AppliedJob, Box<dyn Any + Send>>;

/// A handle to the thread. At most one job is in progress, so neither channel is ever full.
pub(crate) struct MachineThread {
    jobs: SyncSender<ApplyJob>,
    done: Receiver<Outcome>,
}

impl MachineThread {
    /// Starts the thread. It ends when this value is dropped and its job is done. Nothing waits for
    /// that, because user code may take long.
    pub(crate) fn start(name: &str, inbox: Inbox) -> std::io::Result<Self> {
        let (jobs, to_do) = sync_channel::<ApplyJob>(1);
        let (outcomes, done) = sync_channel(1);
        let run = move || {
            for job in to_do {
                // The state machine is not used again after a panic, because the server stops.
                let outcome = catch_unwind(AssertUnwindSafe(|| job.run()));
                if outcomes.send(outcome).is_err() {
                    return;
                }
                inbox.deliver(Event::Applied);
            }
        };
        thread::Builder::new().name(format!("{name}-apply")).spawn(run)?;
        Ok(Self { jobs, done })
    }

    pub(crate) fn apply(&self, job: ApplyJob) {
        // The thread accepts jobs as long as this value lives.
        let _ = self.jobs.send(job);
    }

    /// Returns the finished job, if there is one.
    ///
    /// # Panics
    /// Panics if the state machine panicked.
    pub(crate) fn done(&self) -> Option<AppliedJob> {
        match self.done.try_recv().ok()? {
            Ok(job) => Some(job),
            Err(panic) => resume_unwind(panic),
        }
    }
}
