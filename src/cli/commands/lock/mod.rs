//! `copycat lock`, and what `copycat elect` and `copycat semaphore` share with it.
//!
//! The main thread has the command started and stopped, and handles all events. Other threads ask
//! for the lock, keep the session alive, and listen to its events and to signals. A supervisor runs
//! between this process and the command: another process that ends the command when this one is
//! gone, or when the session may be over.

mod acquire;
mod control;
mod environment;
mod exit;
mod job;
mod service;
mod supervise;
mod timing;

use crate::cli::http::client::{Call, Client, Pauses, segment};
use crate::cli::http::lease::{self, ATTEMPT, Lease, Polled};
use crate::cli::output::out;
use crate::cli::{Endpoints, Failure, duration, signals};
use acquire::{Acquirer, Held};
pub(in crate::cli) use acquire::{Terms, WaitLimit, host};
use clap::Args;
use control::FromSupervisor;
use copycat_api::events::Event;
pub(in crate::cli) use environment::{Invocation, connect};
pub(in crate::cli) use exit::Exit;
use job::Job;
pub(in crate::cli) use service::{Service, run_supervised};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};
pub(in crate::cli) use supervise::Supervise;
use timing::Timing;

/// Exit code: the lock was lost while the command ran.
const LOST: u8 = 70;
/// Exit code: no server could be asked.
const UNAVAILABLE: u8 = 69;
/// Exit code: others have the lock.
const NOT_OBTAINED: u8 = 75;

/// The signals that end the job. The others are passed on to the command.
const ENDING: [i32; 3] = [signals::SIGTERM, signals::SIGINT, signals::SIGHUP];

/// The time limit for telling each server that the session has ended.
const FAREWELL: Duration = Duration::from_secs(5);
/// The interval at which the time is checked if nothing happens.
const LOOK: Duration = Duration::from_millis(100);

#[derive(Args)]
#[command(
    after_help = "CMD finds COPYCAT_LOCK_NAME, COPYCAT_LOCK_TOKEN and COPYCAT_SESSION in its \
                  environment, and inherits the endpoints, the token, the certificates and ignored \
                  signals. The fencing token is higher than all before it: send it with \
                  CMD's writes, so that others can refuse the writes of an earlier \
                  holder.\n\nCMD, and all that it started, is dead before others can get the \
                  lock. If no server acknowledges a keep-alive in time, they all get SIGTERM, \
                  and SIGKILL before the ttl is over: the grace between them is a quarter of the \
                  ttl, at most 5 s. The same happens if this process dies, also by kill -9. At \
                  SIGTERM, SIGINT or SIGHUP, CMD alone gets SIGTERM first, so that its children \
                  can finish in three quarters of the grace. Ctrl-C at a terminal is left to CMD, \
                  and other signals are passed on as by `copycat run`. \
                  Processes that CMD leaves behind are terminated before the lock is \
                  released. A revoked lock may be granted to another client at once.\n\nExit \
                  codes: CMD's own (128 + N if signal N ended it), 69 no server could be asked, \
                  70 the lock was lost, 75 the lock was not obtained, 126 CMD cannot be run, 127 \
                  there is no CMD, 2 wrong usage; 128 + N if signal N came before CMD \
                  ran.\n\nExamples:\n  copycat lock backup -- ./backup.sh\n  copycat lock deploy \
                  --wait 5m --ttl 30s -- make deploy\n  copycat lock report --shared -- sh -c \
                  'echo \"token $COPYCAT_LOCK_TOKEN\"'"
)]
pub(in crate::cli) struct Lock {
    /// Name of the lock
    name: OsString,
    /// Wait at most this long, behind earlier requests; without it, fail at once if the lock is not
    /// free
    #[arg(long, value_parser = duration)]
    wait: Option<Duration>,
    /// Share the lock with others that use this flag
    #[arg(long)]
    shared: bool,
    #[command(flatten)]
    work: Work,
}

/// The command that runs while a lock is held, and the options of all that run one.
#[derive(Args)]
pub(in crate::cli) struct Work {
    /// Time that others must wait if this process or its machine suddenly dies: 1s to 24h
    #[arg(long, default_value = "15s", value_parser = lease::session_timeout)]
    ttl: Duration,
    #[command(flatten)]
    cluster: Endpoints,
    /// Command to run while the lock is held
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

/// A lock, and the command to run while it is held.
pub(in crate::cli) struct Task {
    pub(in crate::cli) name: OsString,
    pub(in crate::cli) terms: Terms,
    pub(in crate::cli) wait_limit: WaitLimit,
    pub(in crate::cli) work: Work,
}

/// An event for the main thread.
enum MainEvent {
    Signal(i32),
    Asked(Result<Held, Failure>),
    /// The session was kept alive.
    Alive,
    Job(FromSupervisor),
    /// This session no longer holds the lock, for this reason.
    Lost(u64, String),
}

impl Lock {
    pub(in crate::cli) fn run(self) -> Result<Exit, Failure> {
        let terms = Terms { what: "lock", shared: self.shared, permits: None, value: None };
        let wait_limit = WaitLimit::of(self.wait);
        Task { name: self.name, terms, wait_limit, work: self.work }.run()
    }
}

impl Task {
    /// Runs the command. Returns how it has ended.
    pub(in crate::cli) fn run(self) -> Result<Exit, Failure> {
        if !(1..=255).contains(&self.name.len()) {
            return Err(Failure::with_code(
                format!("a lock's name has 1 to 255 bytes, not {}", self.name.len()),
                2,
            ));
        }
        let (sender, main_events) = channel();
        let to_main = sender.clone();
        signals::on_each(&signals::for_a_command(), move |signal| {
            let _ = to_main.send(MainEvent::Signal(signal));
        })?;
        let session = Arc::new(Mutex::new(None));
        let acquirer = Acquirer {
            client: Arc::new(Client::new(&self.work.cluster)),
            name: self.name.as_bytes().to_vec(),
            ttl: self.work.ttl,
            wait_limit: self.wait_limit,
            terms: self.terms.clone(),
            session: Arc::clone(&session),
            sender: sender.clone(),
        };
        let to_main = sender.clone();
        thread::spawn(move || {
            let _ = sender.send(MainEvent::Asked(acquirer.obtain()));
        });
        let result = Self::obtained(&main_events).and_then(|got| match got {
            Ok(held) => self.hold(&held, to_main, &main_events),
            Err(signal) => Ok(Exit::by_signal(signal)),
        });
        // A request that opens a session may be on its way.
        let end = Instant::now() + LOOK * 10;
        let lease: Option<Arc<Lease>> = loop {
            match session.try_lock() {
                Ok(mut session) => break session.take(),
                Err(_) if Instant::now() < end => thread::sleep(LOOK / 10),
                Err(_) => break None,
            }
        };
        // The session is ended in any case, so that nothing stays behind.
        let farewell = lease.map_or(Ok(()), |lease| lease.end(FAREWELL.min(self.work.ttl)));
        if let (Ok(_), Err(failure)) = (&result, farewell) {
            let ttl = self.work.ttl.as_secs_f64();
            out::note(format_args!(
                "warning: others get the lock only in up to {ttl} s, since its session was not \
                 ended: {}",
                failure.text
            ));
        }
        result
    }

    /// Waits for the lock. Returns the lock, or a signal that came first.
    fn obtained(main_events: &Receiver<MainEvent>) -> Result<Result<Held, i32>, Failure> {
        loop {
            match main_events.recv().map_err(Failure::new)? {
                MainEvent::Asked(Ok(held)) => return Ok(Ok(held)),
                MainEvent::Asked(Err(failure)) => return Err(failure),
                MainEvent::Signal(signal)
                    if ENDING.contains(&signal) || signal == signals::SIGQUIT =>
                {
                    return Ok(Err(signal));
                }
                // The other signals are meant for a command that runs.
                MainEvent::Signal(_) => {}
                // The thread that asks for the lock learns this from its own answers.
                MainEvent::Lost(..) | MainEvent::Alive | MainEvent::Job(_) => {}
            }
        }
    }

    /// Runs the command. Returns how it has ended.
    fn hold(
        &self,
        held: &Held,
        sender: Sender<MainEvent>,
        main_events: &Receiver<MainEvent>,
    ) -> Result<Exit, Failure> {
        let lease = &held.lease;
        let timing = Timing::of(self.work.ttl);
        let environment = [
            ("COPYCAT_LOCK_NAME", self.name.clone()),
            ("COPYCAT_LOCK_TOKEN", held.token.to_string().into()),
            ("COPYCAT_SESSION", lease.session.to_string().into()),
        ];
        crate::cli::output::progress::end();
        let Work { command, cluster, ttl } = &self.work;
        let invocation = Invocation { command, cluster: Some(cluster), variables: &environment };
        let mut job = Job::start(&invocation, *ttl, lease.alive_until(), sender)?;
        let mut lost = None;
        let ended = loop {
            match main_events.recv_timeout(LOOK) {
                Ok(MainEvent::Signal(signal)) if ENDING.contains(&signal) => job.drain_for(signal),
                Ok(MainEvent::Signal(signal)) => job.signal(signal),
                Ok(MainEvent::Lost(session, why)) if session == lease.session => {
                    lost.get_or_insert(why);
                    job.stop();
                }
                Ok(MainEvent::Alive) => job.alive(lease.alive_until()),
                Ok(MainEvent::Job(FromSupervisor::Stopping)) => {
                    lost.get_or_insert_with(|| self.unheard());
                }
                Ok(MainEvent::Job(FromSupervisor::Ended(exit))) => break Some(exit),
                Ok(MainEvent::Job(FromSupervisor::Gone)) => break None,
                Ok(MainEvent::Lost(..) | MainEvent::Asked(_)) | Err(_) => {}
            }
            if job::is_overdue(timing, lease.left()) {
                lost.get_or_insert_with(|| self.unheard());
                job.kill();
                break None;
            }
        };
        match (ended, lost) {
            (Some(exit), None) => {
                job.end();
                self.release(held).map(|()| exit)
            }
            (Some(_), Some(why)) => Err(self.lost(&why, "the command was stopped")),
            (None, why) => {
                job.kill();
                let why = why.unwrap_or_else(|| "the supervisor of its command was killed".into());
                Err(self.lost(&why, "the command was killed"))
            }
        }
    }

    fn unheard(&self) -> String {
        format!(
            "no server acknowledged a keep-alive in time for a ttl of {} s",
            self.work.ttl.as_secs_f64()
        )
    }

    fn lost(&self, why: &str, so: &str) -> Failure {
        Failure::with_code(format!("the lock {} was lost: {why}; {so}", self.name.display()), LOST)
    }

    /// Releases the lock, which shows whether it was held to the end.
    fn release(&self, held: &Held) -> Result<(), Failure> {
        let path = format!("/v1/locks/{}", segment(self.name.as_bytes()));
        let session = held.lease.session.to_string().into_bytes();
        let query = vec![("session", session), ("token", held.token.to_string().into_bytes())];
        let call = Call { query, ..Call::new("DELETE", &path) };
        // A repeat gets the first answer. Unlike a number, a key outlasts the session.
        let call = match held.ends_session {
            true => Client::with_plain_key(call)?,
            false => Call { headers: vec![("Copycat-Sequence", "1".to_string())], ..call },
        };
        let time = FAREWELL.min(self.work.ttl);
        match held.lease.client.send_until(&call, time, Instant::now() + time) {
            Ok(answer) if matches!(answer.status, 404 | 410 | 412) => {
                let why = answer.failure().text;
                Err(self
                    .lost(&why, "the command had just ended, and may have run too long without it"))
            }
            Ok(answer) if answer.status == 200 && held.ends_session => {
                held.lease.mark_ended();
                Ok(())
            }
            // Without an answer, the lock is released by the end or the timeout of the session.
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

/// Notifies the main thread when the lock is lost.
fn listen(name: &[u8], held: &Held, sender: &Sender<MainEvent>) {
    let lease = Arc::clone(&held.lease);
    let token = held.token;
    let sender = sender.clone();
    let path = format!("/v1/locks/{}/verify", segment(name));
    thread::spawn(move || {
        let query = vec![("token", token.to_string().into_bytes())];
        let verify = Call { query, ..Call::new("GET", &path) };
        let mut pauses = Pauses::new(&lease.client);
        let mut after = None;
        // A poll is a log entry, which a short job can do without.
        thread::sleep(LOOK * 2);
        let why = loop {
            match lease.poll(after) {
                Polled::Batches(batches) => {
                    pauses = Pauses::new(&lease.client);
                    after = batches.last().map(|batch| batch.index).or(after);
                    let mut events = batches.iter().flat_map(|batch| &batch.events);
                    // A token belongs to a single lock.
                    if events.any(
                        |event| matches!(event, Event::LockLost(lost) if lost.token == Some(token)),
                    ) {
                        break format!(
                            "it was revoked from session {}, token {token}",
                            lease.session
                        );
                    }
                }
                Polled::Gap => after = None,
                Polled::Over(why) => break why,
                Polled::Nothing => {
                    thread::sleep(pauses.next());
                    continue;
                }
            }
            // The job knows the session, and may have acknowledged the event first.
            if lease.client.attempt(&verify, ATTEMPT).is_ok_and(|answer| answer.status == 412) {
                break format!("it was revoked or released: token {token} no longer holds it");
            }
        };
        let _ = sender.send(MainEvent::Lost(lease.session, why));
    });
}
