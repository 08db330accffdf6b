//! `copycat lock-supervise`, the process between `copycat lock` or `copycat run` and its job. It
//! survives what ends that process, and then ends the job. It also does when the session of the
//! job's lock may be over.
//!
//! It leads its own process group, so that no signal from a terminal reaches it, and adopts what
//! the job leaves behind. Invariant: it reports the end of the job, or ends itself, only when
//! nothing that the job has started is left. The exception is a job without a lock that ends by
//! itself, which may leave a daemon behind.

use super::control::{FromSupervisor, ToSupervisor, receive_stdin};
use super::exit::Exit;
use super::timing::Timing;
use crate::cli::commands::guarded;
use crate::cli::http::lease;
use crate::cli::output::out;
use crate::cli::platform::{TRACKS_ORPHANS, adopt_orphans};
use crate::cli::processes::{reap, signal_all};
use crate::cli::{Failure, signals};
use clap::Args;
use rustix::process::{Pid, Signal, kill_process};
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

/// Runs a job, and ends it in time.
#[derive(Args)]
pub(in crate::cli) struct Supervise {
    /// Time between SIGTERM and SIGKILL in milliseconds
    #[arg(long)]
    grace: u64,
    /// Timeout of the lock's session in milliseconds
    #[arg(long, requires = "until")]
    ttl: Option<u64>,
    /// Time until which that session lives, in milliseconds of a clock that also runs while the
    /// machine sleeps
    #[arg(long, requires = "ttl")]
    until: Option<u64>,
    /// Process group that the job joins; without it, the job leads its own
    #[arg(long)]
    group: Option<i32>,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

enum Input {
    /// One of the job's processes may have ended.
    Child,
    ToSupervisor(ToSupervisor),
}

/// The progress of ending the job. Each `kill_at` is the latest time for SIGKILL.
#[derive(Clone, Copy)]
enum Phase {
    Running,
    /// The command alone was asked to stop, so that its children can finish their work.
    Draining {
        kill_at: Duration,
    },
    /// All processes were asked to stop.
    Stopping {
        kill_at: Duration,
    },
    /// They were killed, and are killed again after this pause.
    Killed(Duration),
}

/// The session that holds the job's lock.
struct Session {
    timing: Timing,
    /// The time until which it is certain to live.
    until: Duration,
    /// True if nobody keeps it alive any more, or not in time.
    is_lost: bool,
}

struct Supervisor {
    control: UnixStream,
    grace: Duration,
    session: Option<Session>,
    command: Pid,
    /// True if the command leads a process group.
    leads: bool,
    phase: Phase,
    /// True if the command was passed a signal that asks it to end.
    was_signalled: bool,
    /// The end of the command itself.
    exit: Option<Exit>,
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
        let (sender, inputs) = channel();
        let to_main = sender.clone();
        // The others are meant for the parent, which decides what to do, but may be sent to all
        // processes of a unit. They have no effect here.
        let handled = [signals::for_a_command(), vec![signals::SIGCHLD]].concat();
        signals::on_each(&handled, move |signal| {
            if signal == signals::SIGCHLD {
                let _ = to_main.send(Input::Child);
            }
        })?;
        adopt_orphans().map_err(Failure::new)?;
        let session = self.ttl.zip(self.until).map(|(ttl, until)| Session {
            timing: Timing::of(Duration::from_millis(ttl)),
            until: Duration::from_millis(until),
            is_lost: false,
        });
        if session.as_ref().is_some_and(|it| lease::now() >= it.timing.asked_at(it.until)) {
            FromSupervisor::Stopping.write(&control);
            FromSupervisor::Ended(Exit::Code(0)).write(&control);
            return Ok(());
        }
        let mut command = guarded::command(&self.command);
        command.stdin(stdin).process_group(self.group.unwrap_or(0));
        let started = match command.spawn() {
            Ok(child) => Pid::from_child(&child),
            Err(e) => {
                let Failure { text, code } = guarded::cannot_run(&self.command, &e);
                out::note(format_args!("error: {text}"));
                FromSupervisor::Ended(Exit::Code(code)).write(&control);
                return Ok(());
            }
        };
        // It still holds the job's standard input.
        drop(command);
        let listening = control.try_clone().map_err(Failure::new)?;
        thread::spawn(move || {
            ToSupervisor::listen(listening, |message| {
                drop(sender.send(Input::ToSupervisor(message)));
            });
        });
        let supervisor = Supervisor {
            control,
            grace: Duration::from_millis(self.grace),
            session,
            command: started,
            leads: self.group.is_none(),
            phase: Phase::Running,
            was_signalled: false,
            exit: None,
        };
        supervisor.supervise(&inputs);
        Ok(())
    }
}

impl Supervisor {
    fn supervise(mut self, inputs: &Receiver<Input>) {
        while !self.advance() {
            match inputs.recv_timeout(self.next_deadline()) {
                Ok(Input::ToSupervisor(message)) => self.handle(&message),
                Ok(Input::Child) | Err(RecvTimeoutError::Timeout) => {}
                // Does not happen: the sending threads run as long as this process.
                Err(RecvTimeoutError::Disconnected) => thread::sleep(LOOK),
            }
        }
        FromSupervisor::Ended(self.exit.unwrap_or(Exit::Code(0))).write(&self.control);
    }

    fn handle(&mut self, message: &ToSupervisor) {
        match (message, &mut self.session) {
            (&ToSupervisor::Alive(until), Some(session)) if !session.is_lost => {
                session.until = session.until.max(until);
            }
            (ToSupervisor::Alive(_), _) => {}
            (ToSupervisor::Drain, _) | (ToSupervisor::Gone, None) => self.drain(),
            (ToSupervisor::Stop, _) => self.stop_all(),
            (&ToSupervisor::Signal(number), _) => self.pass_on(number),
            (ToSupervisor::Gone, Some(session)) => {
                session.is_lost = true;
                self.stop_all();
            }
        }
    }

    /// Returns the time at which all processes must be asked to stop, for the sake of a lock.
    fn session_stops_at(&self) -> Duration {
        self.session.as_ref().map_or(Duration::MAX, |it| it.timing.asked_at(it.until))
    }

    /// Returns the time at which the next phase begins, unless the job ends first.
    fn phase_ends_at(&self) -> Duration {
        match (self.phase, &self.session) {
            (Phase::Running, _) => self.session_stops_at(),
            // The grace period of a lock is short, and a shell runs its trap only when its child
            // has ended. So the children get the last quarter.
            (Phase::Draining { kill_at }, Some(_)) => {
                kill_at.saturating_sub(self.grace / 4).min(self.session_stops_at())
            }
            (Phase::Stopping { kill_at }, Some(it)) => kill_at.min(it.timing.killed_at(it.until)),
            (Phase::Draining { kill_at } | Phase::Stopping { kill_at }, None) => kill_at,
            (Phase::Killed(_), _) => Duration::ZERO,
        }
    }

    fn next_deadline(&self) -> Duration {
        match self.phase {
            Phase::Killed(again) => again,
            _ => self.phase_ends_at().saturating_sub(lease::now()).min(LOOK),
        }
    }

    /// Does everything that is due. Returns whether nothing is left of the job.
    fn advance(&mut self) -> bool {
        let none_left = reap(|pid, status| {
            if pid == self.command {
                self.exit.get_or_insert(Exit::of(ExitStatus::from_raw(status.as_raw())));
            }
        });
        if none_left && !self.has_group() || self.may_leave_daemons() {
            return true;
        }
        // The processes that the job leaves behind are no longer protected by the lock, and would
        // still run when others have it.
        if self.exit.is_some() {
            self.stop_all();
        }
        if lease::now() >= self.phase_ends_at() {
            self.begin_next_phase();
        }
        false
    }

    /// Returns whether a command without a lock has ended by itself.
    fn may_leave_daemons(&self) -> bool {
        // Higher codes stand for signals, such as a terminal's Ctrl-C.
        let has_finished = self.exit.is_some_and(|exit| exit.code() < 128);
        let was_asked = self.was_signalled || !matches!(self.phase, Phase::Running);
        self.session.is_none() && has_finished && !was_asked
    }

    fn begin_next_phase(&mut self) {
        match (self.phase, &mut self.session) {
            (Phase::Running, Some(session)) => {
                session.is_lost = true;
                FromSupervisor::Stopping.write(&self.control);
                self.stop_all();
            }
            (Phase::Draining { .. }, Some(_)) => self.stop_all(),
            // Finds processes that were started while the others were being killed.
            (Phase::Killed(again), _) => self.kill_all((again * 2).min(LOOK)),
            _ => self.kill_all(AGAIN),
        }
    }

    /// Asks the command to stop, unless it was asked before.
    fn drain(&mut self) {
        if matches!(self.phase, Phase::Running) {
            self.phase = Phase::Draining { kill_at: lease::now().saturating_add(self.grace) };
            // A second signal tells many servers to drop their work.
            if !self.was_signalled {
                self.signal_command(Signal::TERM);
            }
            // Stopped processes only handle the signal once they continue.
            self.signal_command(Signal::CONT);
        }
    }

    /// Asks all processes to stop, unless they were asked before.
    fn stop_all(&mut self) {
        let kill_at = match self.phase {
            Phase::Running => lease::now().saturating_add(self.grace),
            Phase::Draining { kill_at } => kill_at,
            Phase::Stopping { .. } | Phase::Killed(_) => return,
        };
        self.phase = Phase::Stopping { kill_at };
        signal_all(self.group(), Signal::TERM);
        signal_all(self.group(), Signal::CONT);
    }

    fn kill_all(&mut self, again: Duration) {
        signal_all(self.group(), Signal::KILL);
        self.phase = Phase::Killed(again);
    }

    /// Sends a signal to the command alone. A server tells its children itself.
    fn pass_on(&mut self, number: i32) {
        self.was_signalled |= [signals::SIGTERM, signals::SIGINT].contains(&number);
        if let Some(signal) = Signal::from_named_raw(number) {
            self.signal_command(signal);
        }
    }

    fn signal_command(&self, signal: Signal) {
        // Its number may be reused once it has been reaped.
        if self.exit.is_none() {
            let _ = kill_process(self.command, signal);
        }
    }

    /// Returns the job's group, as long as its number cannot have been reused.
    fn group(&self) -> Option<Pid> {
        (self.leads && (self.exit.is_none() || !TRACKS_ORPHANS)).then_some(self.command)
    }

    /// Returns whether the job's group still exists, on systems that cannot adopt orphans. There,
    /// the group is all that is known of them.
    fn has_group(&self) -> bool {
        let group = self.group().filter(|_| !TRACKS_ORPHANS);
        group.is_some_and(|group| rustix::process::test_kill_process_group(group).is_ok())
    }
}
