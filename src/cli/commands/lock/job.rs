//! The command that runs while a lock is held. Its supervisor starts it, limits its time, and asks
//! it to stop.

use super::MainEvent;
use super::control::{FromSupervisor, ToSupervisor, send_stdin};
use super::environment::{Invocation, connect};
use super::timing::Timing;
use crate::cli::platform::{adopt_orphans, own_program};
use crate::cli::processes::kill_all;
use crate::cli::{Failure, signals};
use rustix::process::getpgrp;
use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Child;
use std::sync::mpsc::Sender;
use std::thread;
use std::time::Duration;

/// The time limit for a message to a supervisor that does not read.
const TELLING: Duration = Duration::from_millis(20);

pub(super) struct Job {
    supervisor: Child,
    control: UnixStream,
    /// True if the job leads its own process group. In the foreground of a terminal it does not,
    /// because the terminal would stop another group that reads from it.
    leads: bool,
}

/// Returns whether a terminal's Ctrl-C directly reaches this process and the processes that it
/// starts.
fn in_foreground() -> bool {
    File::open("/dev/tty")
        .is_ok_and(|tty| rustix::termios::tcgetpgrp(&tty).is_ok_and(|group| group == getpgrp()))
}

impl Job {
    /// Starts the supervisor, which starts the command. `until` is the time until which the session
    /// is certain to live.
    pub(super) fn start(
        invocation: &Invocation<'_>,
        ttl: Duration,
        until: Duration,
        sender: Sender<MainEvent>,
    ) -> Result<Self, Failure> {
        // If the supervisor is killed, its children become children of this process.
        adopt_orphans().map_err(Failure::new)?;
        let session =
            [format!("--ttl={}", ttl.as_millis()), format!("--until={}", until.as_millis())];
        Self::spawn(invocation, Timing::of(ttl).grace, &session, std::io::stdin(), sender)
    }

    pub(super) fn spawn(
        invocation: &Invocation<'_>,
        grace: Duration,
        flags: &[String],
        stdin: impl AsFd,
        sender: Sender<MainEvent>,
    ) -> Result<Self, Failure> {
        let leads = !in_foreground();
        let (control, its) = UnixStream::pair().map_err(Failure::new)?;
        control.set_write_timeout(Some(TELLING)).map_err(Failure::new)?;
        send_stdin(&control, stdin.as_fd()).map_err(Failure::new)?;
        let mut supervisor = own_program().map_err(Failure::new)?;
        supervisor.args(["lock-supervise", "--grace", &grace.as_millis().to_string()]);
        if !leads {
            supervisor.args(["--group", &getpgrp().as_raw_nonzero().to_string()]);
        }
        supervisor.args(flags).arg("--").args(invocation.command);
        supervisor.envs(invocation.variables.iter().cloned());
        if let Some(cluster) = invocation.cluster {
            connect(&mut supervisor, cluster);
        }
        let supervisor =
            supervisor.stdin(OwnedFd::from(its)).process_group(0).spawn().map_err(Failure::new)?;
        let listening = control.try_clone().map_err(Failure::new)?;
        thread::spawn(move || {
            FromSupervisor::listen(listening, |message| drop(sender.send(MainEvent::Job(message))));
        });
        Ok(Self { supervisor, control, leads })
    }

    /// Tells the supervisor that the session lives until this time.
    pub(super) fn alive(&self, until: Duration) {
        ToSupervisor::Alive(until).write(&self.control);
    }

    /// Stops the command with SIGTERM, and its children once it has ended. After a grace period,
    /// all get SIGKILL.
    pub(super) fn drain(&self) {
        ToSupervisor::Drain.write(&self.control);
    }

    /// Stops all processes with SIGTERM at once, and with SIGKILL after a grace period.
    pub(super) fn stop(&self) {
        ToSupervisor::Stop.write(&self.control);
    }

    /// Stops the job because of a signal. The exception is Ctrl-C at a terminal, which reaches the
    /// command directly: the command decides what to do.
    pub(super) fn drain_for(&self, signal: i32) {
        if signal != signals::SIGINT || self.leads || !in_foreground() {
            self.drain();
        }
    }

    /// Passes a signal on to the command, unless a terminal has sent it there too.
    pub(super) fn signal(&self, signal: i32) {
        let is_typed = [signals::SIGINT, signals::SIGQUIT, signals::SIGWINCH].contains(&signal);
        if !is_typed || self.leads || !in_foreground() {
            ToSupervisor::Signal(signal).write(&self.control);
        }
    }

    /// Kills the job, everything that it has started, and the supervisor, without asking them to
    /// stop.
    pub(super) fn kill(&mut self) {
        kill_all(None);
    }

    /// Waits for the end of the supervisor, which follows once nothing of the job is left.
    pub(super) fn end(mut self) {
        let _ = self.supervisor.wait();
    }
}

/// Returns whether the supervisor should have killed the job by now.
pub(super) fn is_overdue(timing: Timing, left: Duration) -> bool {
    left <= timing.margin / 2
}
