//! A command that runs under a supervisor, but without a lock.

use super::control::FromSupervisor;
use super::environment::Invocation;
use super::exit::Exit;
use super::job::Job;
use super::{LOOK, MainEvent};
use crate::cli::Failure;
use std::fs::File;
use std::os::fd::AsFd;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

/// The command and its children are stopped if this process dies. A command that ends by itself may
/// leave a daemon behind.
pub(in crate::cli) struct Service {
    job: Job,
    main_events: Receiver<MainEvent>,
}

impl Service {
    /// Starts a command. `grace` is its time between SIGTERM and SIGKILL.
    pub(in crate::cli) fn start(
        invocation: &Invocation<'_>,
        stdin: impl AsFd,
        grace: Duration,
    ) -> Result<Self, Failure> {
        let (sender, main_events) = channel();
        Ok(Self { job: Job::spawn(invocation, grace, &[], stdin, sender)?, main_events })
    }

    /// See [`Job::drain`].
    pub(in crate::cli) fn drain(&self) {
        self.job.drain();
    }

    pub(in crate::cli) fn signal(&self, signal: i32) {
        self.job.signal(signal);
    }

    /// Waits for the end. Until then, it calls `look` every moment.
    pub(in crate::cli) fn wait(self, mut look: impl FnMut(&Self)) -> Result<Exit, Failure> {
        let ended = loop {
            match self.main_events.recv_timeout(LOOK) {
                Ok(MainEvent::Job(FromSupervisor::Ended(exit))) => break Ok(exit),
                Err(RecvTimeoutError::Timeout) => look(&self),
                _ => break Err(Failure::new("its supervisor was killed")),
            }
        };
        self.job.end();
        ended
    }
}

/// Runs a command without input, and returns its exit code. It is stopped when `must_stop` returns
/// true.
pub(in crate::cli) fn run_supervised(
    invocation: &Invocation<'_>,
    mut must_stop: impl FnMut() -> bool,
) -> Result<u8, Failure> {
    let stdin = File::open("/dev/null").map_err(Failure::new)?;
    let exit = Service::start(invocation, stdin, Duration::from_secs(3))?.wait(|service| {
        if must_stop() {
            service.job.stop();
        }
    });
    exit.map(Exit::code)
}
