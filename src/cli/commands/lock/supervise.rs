//! `copycat lock-supervise`, the process between `copycat lock` and its job. It survives what ends
//! `copycat lock`, and ends the job when that process is gone or the session may be over.
//!
//! It leads its own process group, so that no signal from a terminal reaches it, and adopts what
//! the job leaves behind. Invariant: it reports the end of the job, or ends itself, only when
//! nothing that the job has started is left. The exception is `--spare-daemons`.

use super::control::{Said, Told, receive_stdin};
use super::job::code;
use super::processes::{reap, signal_all};
use super::timing::Timing;
use crate::cli::commands::guarded;
use crate::cli::http::lease;
use crate::cli::output::out;
use crate::cli::platform::{TRACKS_ORPHANS, adopt_orphans};
use crate::cli::{Failure, signals};
use clap::Args;
use rustix::process::{Pid, Signal, WaitStatus, kill_process};
use std::ffi::OsString;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::ExitStatus;
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// The interval at which the clock is checked if nothing happens. The clock runs while the machine
/// sleeps, but timeouts do not.
const LOOK: Duration = Duration::from_millis(100);
/// The first pause before processes that are left are killed again.
const AGAIN: Duration = Duration::from_millis(2);

/// Runs a job as long as its lock is held.
#[derive(Args)]
pub(in crate::cli) struct Supervise {
    /// Timeout of the session in milliseconds
    #[arg(long)]
    ttl: u64,
    /// Time until which the session lives, in milliseconds of a clock that also runs while the
    /// machine sleeps
    #[arg(long)]
    until: u64,
    /// Process group that the job joins; without it, the job leads its own
    #[arg(long)]
    group: Option<i32>,
    /// Leave the processes of a job that ends by itself running
    #[arg(long)]
    spare_daemons: bool,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

enum Heard {
    /// One of the job's processes may have ended.
    Child,
    Told(Told),
}

/// The progress of ending the job.
enum Phase {
    Running,
    /// The job was asked to stop, and is killed at this time at the latest.
    Asked(Duration),
    /// The job was killed, and is killed again after this pause.
    Killed(Duration),
}

struct Supervisor {
    control: UnixStream,
    timing: Timing,
    job: Pid,
    /// True if the job leads a process group.
    leads: bool,
    spares_daemons: bool,
    until: Duration,
    /// True if nobody keeps the session alive any more, or not in time.
    lost: bool,
    phase: Phase,
    /// The exit code of the job itself, once it has ended.
    ended: Option<u8>,
}

impl Supervise {
    /// Runs the job. The exit code has no meaning, because results are sent over the control
    /// socket.
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let control = std::io::stdin()
            .as_fd()
            .try_clone_to_owned()
            .map(UnixStream::from)
            .map_err(Failure::new)?;
        let stdin = receive_stdin(&control).map_err(Failure::new)?;
        let (teller, heard) = channel();
        let to_main = teller.clone();
        // These signals are meant for `copycat lock`, which decides what to do, but may be sent to
        // all of its processes. They have no effect here.
        let meant_for_it = signals::heeded(&[signals::SIGTERM, signals::SIGINT, signals::SIGHUP]);
        signals::on_each(&[&meant_for_it[..], &[signals::SIGCHLD]].concat(), move |signal| {
            if signal == signals::SIGCHLD {
                let _ = to_main.send(Heard::Child);
            }
        })?;
        adopt_orphans().map_err(Failure::new)?;
        let (timing, until) =
            (Timing::of(Duration::from_millis(self.ttl)), Duration::from_millis(self.until));
        if lease::now() >= timing.asked_at(until) {
            Said::Stopping.write(&control);
            Said::Ended(0).write(&control);
            return Ok(());
        }
        let mut command = guarded::command(&self.command);
        command.stdin(stdin).process_group(self.group.unwrap_or(0));
        let job = match command.spawn() {
            Ok(child) => Pid::from_child(&child),
            Err(e) => {
                let Failure { text, code } = guarded::cannot_run(&self.command, &e);
                out::note(format_args!("error: {text}"));
                Said::Ended(code).write(&control);
                return Ok(());
            }
        };
        // It still holds the job's standard input.
        drop(command);
        let listening = control.try_clone().map_err(Failure::new)?;
        thread::spawn(move || Told::listen(listening, |told| drop(teller.send(Heard::Told(told)))));
        let (leads, phase) = (self.group.is_none(), Phase::Running);
        let supervisor = Supervisor {
            control,
            timing,
            job,
            leads,
            spares_daemons: self.spare_daemons,
            until,
            lost: false,
            phase,
            ended: None,
        };
        supervisor.supervise(&heard);
        Ok(())
    }
}

impl Supervisor {
    fn supervise(mut self, heard: &Receiver<Heard>) {
        while !self.look() {
            match heard.recv_timeout(self.next_look()) {
                Ok(Heard::Told(Told::Alive(until))) if !self.lost => {
                    self.until = self.until.max(until);
                }
                Ok(Heard::Told(Told::Stop)) => self.ask(),
                Ok(Heard::Told(Told::Signal(number))) => self.pass_on(number),
                Ok(Heard::Told(Told::Gone)) => {
                    self.lost = true;
                    self.ask();
                }
                Ok(Heard::Child | Heard::Told(Told::Alive(_))) | Err(RecvTimeoutError::Timeout) => {
                }
                // Does not happen: the sending threads run as long as this process.
                Err(RecvTimeoutError::Disconnected) => thread::sleep(LOOK),
            }
        }
        Said::Ended(self.ended.unwrap_or(0)).write(&self.control);
    }

    fn next_look(&self) -> Duration {
        let next = match self.phase {
            Phase::Running => self.timing.asked_at(self.until),
            Phase::Asked(kill_at) => kill_at.min(self.timing.killed_at(self.until)),
            Phase::Killed(again) => return again,
        };
        next.saturating_sub(lease::now()).min(LOOK)
    }

    /// Does everything that is due. Returns whether nothing is left of the job.
    fn look(&mut self) -> bool {
        let (job, mut ended) = (self.job, None);
        let none_left = reap(|pid, status| {
            if pid == job {
                ended = Some(of(status));
            }
        });
        self.ended = self.ended.or(ended);
        // Higher codes stand for signals, such as a terminal's Ctrl-C.
        let has_finished =
            matches!(self.phase, Phase::Running) && self.ended.is_some_and(|code| code < 128);
        if none_left && !self.has_group() || self.spares_daemons && has_finished {
            return true;
        }
        // The processes that the job leaves behind are no longer protected by the lock, and would
        // still run when others have it.
        if self.ended.is_some() {
            self.ask();
        }
        let now = lease::now();
        match self.phase {
            Phase::Running if now >= self.timing.asked_at(self.until) => {
                self.lost = true;
                Said::Stopping.write(&self.control);
                self.ask();
            }
            Phase::Asked(kill_at) if now >= kill_at.min(self.timing.killed_at(self.until)) => {
                self.signal(Signal::KILL);
                self.phase = Phase::Killed(AGAIN);
            }
            // Finds processes that were started while the others were being killed.
            Phase::Killed(again) => {
                self.signal(Signal::KILL);
                self.phase = Phase::Killed((again * 2).min(LOOK));
            }
            Phase::Running | Phase::Asked(_) => {}
        }
        false
    }

    /// Asks the job to stop, unless it was asked before.
    fn ask(&mut self) {
        if matches!(self.phase, Phase::Running) {
            self.phase = Phase::Asked(lease::now() + self.timing.grace);
            self.signal(Signal::TERM);
            // Stopped processes only handle the signal once they continue.
            self.signal(Signal::CONT);
        }
    }

    /// Sends a signal to the job. Only one that ends it also goes to its children: a server passes
    /// on a reload itself.
    fn pass_on(&self, number: i32) {
        match Signal::from_named_raw(number) {
            Some(signal @ (Signal::TERM | Signal::INT)) => self.signal(signal),
            Some(signal) if self.ended.is_none() => _ = kill_process(self.job, signal),
            _ => {}
        }
    }

    /// Returns the job's group, as long as its number cannot have been reused.
    fn group(&self) -> Option<Pid> {
        (self.leads && (self.ended.is_none() || !TRACKS_ORPHANS)).then_some(self.job)
    }

    /// Returns whether the job's group still exists, on systems that cannot adopt orphans. There,
    /// the group is all that is known of them.
    fn has_group(&self) -> bool {
        let group = self.group().filter(|_| !TRACKS_ORPHANS);
        group.is_some_and(|group| rustix::process::test_kill_process_group(group).is_ok())
    }

    fn signal(&self, signal: Signal) {
        signal_all(self.group(), signal);
    }
}

/// Returns the exit code of a process that has ended.
fn of(status: WaitStatus) -> u8 {
    code(ExitStatus::from_raw(status.as_raw()))
}
