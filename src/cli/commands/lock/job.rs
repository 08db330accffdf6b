//! The command that runs while a lock is held. Its supervisor starts it, limits its time, and asks
//! it to stop.

use super::Happening;
use super::control::{Said, Told, send_stdin};
use super::environment::{Invocation, connect};
use super::processes::kill_all;
use super::timing::Timing;
use crate::cli::platform::{adopt_orphans, own_program};
use crate::cli::{Failure, signals};
use rustix::process::getpgrp;
use std::fs::File;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, ExitStatus};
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
        times: (Duration, Duration),
        teller: Sender<Happening>,
    ) -> Result<Self, Failure> {
        // If the supervisor is killed, its children become children of this process.
        adopt_orphans().map_err(Failure::new)?;
        Self::spawn(invocation, times, &[], std::io::stdin(), teller)
    }

    pub(super) fn spawn(
        invocation: &Invocation<'_>,
        (ttl, until): (Duration, Duration),
        flags: &[&str],
        stdin: impl AsFd,
        teller: Sender<Happening>,
    ) -> Result<Self, Failure> {
        let leads = !in_foreground();
        let (control, its) = UnixStream::pair().map_err(Failure::new)?;
        control.set_write_timeout(Some(TELLING)).map_err(Failure::new)?;
        send_stdin(&control, stdin.as_fd()).map_err(Failure::new)?;
        let mut supervisor = own_program().map_err(Failure::new)?;
        supervisor.args(["lock-supervise", "--ttl", &ttl.as_millis().to_string()]);
        supervisor.args(["--until", &until.as_millis().to_string()]);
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
            Said::listen(listening, |said| drop(teller.send(Happening::Job(said))));
        });
        Ok(Self { supervisor, control, leads })
    }

    /// Tells the supervisor that the session lives until this time.
    pub(super) fn alive(&self, until: Duration) {
        Told::Alive(until).write(&self.control);
    }

    /// Stops the job with SIGTERM, and with SIGKILL after a grace period.
    pub(super) fn stop(&self) {
        Told::Stop.write(&self.control);
    }

    /// Handles a signal by stopping the job. The exception is Ctrl-C at a terminal, which reaches
    /// the command directly: the command decides what to do.
    pub(super) fn pass_on(&self, signal: i32) {
        if signal != signals::SIGINT || self.leads || !in_foreground() {
            self.stop();
        }
    }

    /// Passes a signal on to the command, unless a terminal has sent it there too.
    pub(super) fn signal(&self, signal: i32) {
        let is_typed = [signals::SIGINT, signals::SIGQUIT].contains(&signal);
        if !is_typed || self.leads || !in_foreground() {
            Told::Signal(signal).write(&self.control);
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

pub(super) fn signal_code(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(u8::MAX)
}

pub(super) fn code(status: ExitStatus) -> u8 {
    match (status.code(), status.signal()) {
        (Some(code), _) => u8::try_from(code).unwrap_or(1),
        (None, Some(signal)) => signal_code(signal),
        (None, None) => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_codes_are_those_of_a_shell() {
        assert_eq!(code(ExitStatus::from_raw(7 << 8)), 7);
        assert_eq!(code(ExitStatus::from_raw(15)), 143);
    }
}
