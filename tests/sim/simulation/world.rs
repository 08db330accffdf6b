//! The simulated world: its time, its beginning and end, and how it handles events.

use crate::seeds::{Report, caught};
use crate::simulation::actors::{Actors, LONGEST_TIMEOUT};
use crate::simulation::events::{Event, WAKE};
use crate::simulation::faults::{KINDS, Profile};
use crate::simulation::invariants::{Invariants, brief_keys};
use crate::simulation::links::Links;
use crate::simulation::members::Operator;
use crate::simulation::oracles::Oracles;
use crate::simulation::server::{Place, Server, SimEngine};
use crate::simulation::workload::{LONGEST_TTL, Workload};
use copycat_engine::sessions::Limits;
use copycat_engine::{Configuration, Input, LEVEL, Options, Settings};
use copycat_sim::{Queue, bootstrap};
use copycat_testkit::Rng;
use std::collections::BTreeMap;
use std::time::Duration;

/// The default number of steps. A shorter run goes on up to this, until it has had a fault and
/// committed a command.
pub(crate) const FULL_RUN: u64 = 15_000;
pub(crate) const ELECTION_TIMEOUT: u64 = 500_000;
pub(crate) const LONGEST_HANG: u64 = 10_000_000;
/// Simulated time in microseconds within which the cluster must serve and agree after everything
/// has healed.
const RECOVERY: u64 = 30_000_000;
/// Number of events within which the same must happen. More than that is a storm.
const RECOVERY_EVENTS: u64 = 200_000;
/// Minimum of the mean time between two turns of a client with a session, in microseconds.
const IDLE: u64 = 5_000;
/// Maximum number of wakes per step of work in a run. More than that is a storm of timers.
const WAKES_PER_WORK: u64 = 20;

pub(crate) struct Setup {
    pub seed: u64,
    /// Number of steps in which a server gets input. The budget counts work, not wakes or idle
    /// turns of clients.
    pub steps: u64,
    /// Initial number of voters, or `None` for a random one.
    pub voters: Option<u64>,
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<copycat_engine::Bug>,
}

impl Setup {
    pub(crate) fn new(seed: u64, steps: u64) -> Self {
        Self {
            seed,
            steps,
            voters: None,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    /// Like [`Self::new`], with a planted bug.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn planted(bug: copycat_engine::Bug, seed: u64, steps: u64) -> Self {
        Self { bug: Some(bug), ..Self::new(seed, steps) }
    }

    /// Like [`Self::new`], with the voters of `COPYCAT_SIM_VOTERS` and the bug that
    /// `COPYCAT_SIM_BUG` names.
    pub(crate) fn from_environment(seed: u64, steps: u64) -> Self {
        let mut setup = Self::new(seed, steps);
        setup.voters = std::env::var("COPYCAT_SIM_VOTERS")
            .ok()
            .map(|n| n.parse().expect("a number of voters"));
        #[cfg(feature = "planted-bugs")]
        if let Some(bug) = crate::planted::from_environment("COPYCAT_SIM_BUG") {
            setup = Self { voters: setup.voters, ..Self::planted(bug, seed, steps) };
        }
        setup
    }
}

pub(crate) struct World {
    pub rng: Rng,
    pub profile: Profile,
    pub time: u64,
    pub queue: Queue<Event>,
    pub servers: Vec<Server>,
    pub operator: Operator,
    pub links: Links,
    pub invariants: Invariants,
    pub workload: Workload,
    pub actors: Actors,
    pub counts: BTreeMap<&'static str, u64>,
    /// Number of steps so far in which a server got input.
    pub work: u64,
    pub wakes: u64,
    pub trace: u64,
    pub healed: bool,
    pub healed_at: u64,
    /// True if every message and event is printed.
    pub talkative: bool,
    pub initial: Configuration,
    /// True if servers record their commit index, and recall it at a start as for a stale read.
    pub recalls_commits: bool,
}

/// Lower seeds, which catch the planted bugs, run without records of the commit index.
const FIRST_RECALLING: u64 = 1000;

/// Runs one seed to its end.
pub(crate) fn run(setup: &Setup) -> Report {
    let mut world = World::new(setup);
    let violation = caught(|| world.run(setup.steps));
    let violation = violation.map(|v| format!("{v} (at {} µs, {:?})", world.time, world.profile));
    Report { counts: world.counts, trace: world.trace, violation }
}

impl World {
    fn new(setup: &Setup) -> Self {
        let mut rng = Rng::new(setup.seed);
        let profile = Profile::draw(&mut rng, setup.voters);
        let options = Options {
            append_entries: rng.range(1, 20) as usize,
            append_bytes: rng.range(64, 4096) as usize,
            append_inflight: rng.range(1, 8) as usize,
            apply_batch: rng.range(1, 20),
            uncommitted_entries: 64,
            promotion_lag: 8,
            auto_replace: profile.auto_replace,
            // Not drawn, so that the other draws stay as they are.
            machine_thread: setup.seed % 4 == 3,
            costly_effort: if setup.seed % 9 == 8 { 0 } else { 32 },
            lent_effort: if setup.seed % 8 == 1 { 3 } else { u64::MAX },
            append_pace: Duration::from_millis([0, 4, 20][setup.seed as usize % 3]),
            chunk_bytes: [256 * 1024, 512, 256 * 1024, 2048, 256 * 1024][setup.seed as usize % 5],
            inflight_bytes: if setup.seed % 7 == 6 { 2048 } else { u64::MAX },
            feed_pace: Duration::from_millis([0, 20, 20][setup.seed as usize % 3]),
            // Less than one entry sends, or less than a small queue holds.
            event_bytes: match setup.seed % 8 {
                1 if profile.limited => 100,
                3 | 5 | 7 if profile.limited => 1500,
                _ => u64::MAX,
            },
            snapshot_bytes: profile.snapshot_bytes,
            #[cfg(feature = "planted-bugs")]
            bug: setup.bug,
            ..Options::with_settings(Settings {
                election_timeout: Duration::from_micros(ELECTION_TIMEOUT),
                session_answers: 8,
                idempotency_window: Duration::from_millis(profile.window),
                session_limits: Limits {
                    events: if profile.limited {
                        crate::simulation::queues::SMALL
                    } else {
                        1 << 20
                    },
                    event_bytes: 1 << 30,
                },
                ..Settings::default()
            })
        };
        // Without a write buffer, a power cut finds more to tear. With one, a kill loses entries.
        let sizes = (profile.segment, if setup.seed.is_multiple_of(2) { 0 } else { 2048 });
        let mut servers: Vec<Server> = (1..=profile.servers + profile.spares)
            .map(|id| Server::new(id, &mut rng.fork(), sizes, options.clone()))
            .collect();
        for spare in &mut servers[profile.servers as usize..] {
            spare.place = Place::Outside;
        }
        let initial = bootstrap(1..=profile.servers);
        let workload = Workload::new(&profile, &mut rng);
        let actors = Actors::new(profile.actors, profile.limited);
        let oracles = Oracles::new(servers.len(), options.settings.election_timeout, profile.jumps);
        let mut invariants = Invariants::new(oracles, &initial, workload.keys.clone(), &options);
        invariants.model.jumps = profile.jumps;
        let mut world = Self {
            rng,
            profile,
            time: 0,
            queue: Queue::default(),
            servers,
            operator: Operator::default(),
            links: Links::default(),
            invariants,
            workload,
            actors,
            counts: BTreeMap::new(),
            work: 0,
            wakes: 0,
            trace: 0xcbf2_9ce4_8422_2325,
            healed: false,
            healed_at: u64::MAX,
            recalls_commits: setup.seed >= FIRST_RECALLING && setup.seed % 4 == 3,
            talkative: std::env::var_os("COPYCAT_SIM_TRACE").is_some(),
            initial,
        };
        for at in 0..world.profile.servers as usize {
            let delay = world.rng.below(50_000);
            world.schedule(delay, Event::Start { at });
        }
        let first = 1_000_000 + world.rng.below(world.profile.operator_every);
        world.schedule(first, Event::Operator { leader: None });
        for client in 0..world.workload.clients.len() {
            let delay = 100_000 + world.rng.below(2_000_000);
            world.schedule(delay, Event::Client { client });
        }
        for actor in 0..world.actors.all.len() {
            let delay = 100_000 + world.rng.below(2_000_000);
            world.schedule(delay, Event::Actor { actor });
        }
        let first = 1_000_000 + world.rng.below(300_000);
        world.schedule(first, Event::Fault);
        world
    }

    pub(crate) fn schedule(&mut self, delay: u64, event: Event) {
        self.queue.push(self.time + delay, event);
    }

    pub(crate) fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
        if what != "messages" {
            self.say(|| what.to_string());
        }
    }

    /// Returns how often something has happened so far.
    pub(crate) fn counted(&self, what: &str) -> u64 {
        self.counts.get(what).copied().unwrap_or(0)
    }

    #[allow(clippy::print_stdout)] // only on request
    pub(crate) fn say(&self, what: impl FnOnce() -> String) {
        if self.talkative {
            println!("{} {}", self.time, what());
        }
    }

    /// Adds bytes to the checksum of the run (FNV-1a).
    pub(crate) fn note(&mut self, bytes: &[u8]) {
        for &b in bytes {
            self.trace = (self.trace ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    /// Adds a message or a reply to the checksum of the run.
    pub(crate) fn note_output(&mut self, output: &copycat_engine::Output) {
        match output {
            copycat_engine::Output::Send { to, message } => {
                self.note(&to.to_le_bytes());
                self.note(&crc32c::crc32c(&copycat_engine::encode(message)).to_le_bytes());
            }
            copycat_engine::Output::Reply { id, result, .. } => {
                self.note(&id.to_le_bytes());
                self.note(&result.as_ref().map_or(0, |reply| reply.index).to_le_bytes());
            }
            copycat_engine::Output::Refused { .. } | copycat_engine::Output::Event(_) => {}
        }
    }

    fn run(&mut self, steps: u64) -> Result<(), String> {
        let mut forced = false;
        while self.work < steps || self.work < FULL_RUN && !self.has_fault_and_commit() {
            self.next()?;
            if self.wakes > WAKES_PER_WORK * (self.work + 1000) {
                return Err(format!("STORM: {} wakes, {} steps of work", self.wakes, self.work));
            }
            // A run in which little time passes must meet a fault, too.
            if self.work >= steps / 2 && !std::mem::replace(&mut forced, true) {
                while !self.has_fault() {
                    self.inject()?;
                }
            }
        }
        self.heal()?;
        self.with_one_deaf()?;
        self.with_one_hungry()?;
        self.with_full_disks()?;
        self.recover()?;
        self.with_all_in_place()?;
        self.come_to_rest()?;
        self.with_detected_copy()?;
        self.with_slow_disks()?;
        self.with_one_emptied()?;
        self.come_to_rest()?;
        self.check_end()
    }

    fn has_fault(&self) -> bool {
        KINDS.iter().any(|kind| self.counts.contains_key(kind))
    }

    fn has_fault_and_commit(&self) -> bool {
        self.invariants.commands > 0 && self.has_fault()
    }

    /// Waits until the cluster has served some more requests, and all servers agree.
    fn recover(&mut self) -> Result<(), String> {
        let (end, goal) = (self.time + RECOVERY, self.workload.acknowledged + 20);
        let most = self.work + RECOVERY_EVENTS;
        let has_served = |w: &Self| w.workload.acknowledged >= goal && w.invariants.commands > 0;
        while !(has_served(self) && self.agree()) {
            if self.time > end || self.work > most {
                let states: Vec<_> = self
                    .servers
                    .iter()
                    .map(|s| s.engine.as_ref().map(copycat_engine::Engine::status))
                    .collect();
                let places: Vec<_> = self.servers.iter().map(|s| s.place).collect();
                return Err(format!(
                    "NO PROGRESS: {} of {goal} acknowledged after everything healed, {} committed; \
                     {places:?} {:?} {states:#?}",
                    self.workload.acknowledged,
                    self.invariants.committed(),
                    self.configuration()
                ));
            }
            if has_served(self) {
                self.workload.stopped = true;
                self.actors.stop();
            }
            self.next()?;
        }
        self.workload.stopped = true;
        self.actors.stop();
        Ok(())
    }

    /// Waits until all sessions and keys with a TTL have ended. Nobody writes any more, but log
    /// time must still advance. (A flush that hung before may hang on for a while.)
    fn come_to_rest(&mut self) -> Result<(), String> {
        let end = self.time + (LONGEST_TTL.max(LONGEST_TIMEOUT) + 1000) * 1000 + LONGEST_HANG;
        loop {
            let stateful = self.stateful();
            let executors = || stateful.iter().filter_map(|s| s.executor());
            let brief = executors().any(|e| !brief_keys(e).is_empty());
            let sessions = executors().any(|e| !e.sessions().is_empty());
            // Members without a vote learn of the last entry one heartbeat later.
            if !brief && !sessions && executors().count() == stateful.len() && self.agree() {
                return Ok(());
            }
            if self.time > end {
                let what = match (brief, sessions) {
                    (true, _) => "TTL NEVER ENDS: a key is left",
                    (_, true) => "SESSION NEVER ENDS: a session is left",
                    _ => "NO PROGRESS: servers differ",
                };
                return Err(format!("{what} in a cluster at rest"));
            }
            self.next()?;
        }
    }

    fn check_end(&mut self) -> Result<(), String> {
        if !self.has_fault_and_commit() {
            return Err("NOTHING TESTED: the run had no fault, or committed no command".into());
        }
        self.invariants.check_end(&self.stateful())?;
        let configuration = self.configuration();
        let members = self
            .servers
            .iter()
            .filter(|s| s.is_meant_by(&configuration))
            .map(|s| s.id as usize - 1);
        self.invariants.oracles.check_end(&members.collect(), self.profile.retimed, self.time)?;
        let commands = self.invariants.commands;
        self.counts.insert("commands committed", commands);
        self.actors.check_end(&self.invariants.model)?;
        self.counts.append(&mut self.actors.counts);
        self.counts.insert("sessions timed out", self.invariants.model.ended);
        self.counts.insert("repeats in the log", self.invariants.model.repeats);
        self.workload.check(&self.invariants.model, &mut self.counts)
    }

    pub(crate) fn next(&mut self) -> Result<(), String> {
        let (time, event) = self.queue.pop(u64::MAX).ok_or("nothing left to happen")?;
        assert!(time >= self.time);
        self.time = time;
        self.note(&time.to_le_bytes());
        let kind = event.kind();
        *self.counts.entry(kind).or_default() += 1;
        self.wakes += u64::from(kind == WAKE);
        match event {
            Event::Deliver { to, life, from, identity, cluster, message } => {
                if self.postponed(to) {
                    let delay = self.servers[to].paused_until - self.time + self.rng.below(500);
                    self.schedule(
                        delay,
                        Event::Deliver { to, life, from, identity, cluster, message },
                    );
                } else if self.servers[to].is_up() && self.servers[to].life == life {
                    self.act(to, Some(Input::Message { from, identity, cluster, message }))?;
                }
            }
            Event::Met { at, .. } if self.postponed(at) => {
                self.schedule(self.servers[at].paused_until - self.time, event);
            }
            Event::Met { at, life, id, identity } => {
                let admits = |e: &SimEngine| e.configuration().admits(id, identity);
                if self.servers[at].life == life
                    && self.servers[at].engine.as_ref().is_some_and(admits)
                {
                    let http = format!("s{id}:2");
                    // During the faults, connections may be older than the cluster's id.
                    let cluster =
                        if self.healed { self.servers[Self::at(id)].cluster() } else { 0 };
                    self.reconnected(
                        at,
                        id,
                        Input::Peer { id, identity, cluster, http, level: LEVEL },
                    )?;
                }
            }
            Event::Disconnected { at, life, id } => {
                if self.servers[at].life == life && self.servers[at].is_up() && !self.postponed(at)
                {
                    self.reconnected(at, id, Input::Disconnected(id))?;
                }
            }
            Event::Refused { at, life, id } => self.refused(at, life, id)?,
            Event::Traffic { at, life, peer, traffic } => {
                if self.servers[at].life == life && self.servers[at].is_up() && !self.postponed(at)
                {
                    self.act(at, Some(Input::Traffic(peer, traffic)))?;
                }
            }
            Event::FlushDone { at, life } => self.flush_done(at, life)?,
            Event::WorkDone { at, life } => self.work_done(at, life)?,
            Event::ApplyDone { at, life } => self.apply_done(at, life)?,
            Event::Read { at, life, read } => self.read(at, life, read)?,
            Event::Wake { at } => {
                self.servers[at].wake = None;
                if self.postponed(at) {
                    let until = self.servers[at].paused_until;
                    self.wake_at(at, until);
                } else {
                    self.act(at, None)?;
                }
            }
            Event::Start { at } => self.start(at)?,
            Event::PowerCut { at, life } => {
                if self.servers[at].life == life && self.servers[at].is_up() && !self.healed {
                    self.count("power cut behind a promise");
                    self.crash(at, true);
                }
            }
            Event::Kill { at, life } => {
                if self.servers[at].life == life && self.servers[at].is_up() && !self.healed {
                    self.count("kill");
                    self.crash(at, false);
                }
            }
            Event::Fault => {
                if !self.healed {
                    // Some kinds of fault find nothing to do.
                    let count =
                        |w: &Self| KINDS.iter().filter_map(|kind| w.counts.get(kind)).sum::<u64>();
                    let before = count(self);
                    for _ in 0..20 {
                        self.inject()?;
                        if count(self) > before {
                            break;
                        }
                    }
                    let delay = self.rng.below(self.profile.fault_every * 2) + 1000;
                    self.schedule(delay, Event::Fault);
                }
            }
            Event::PutBack { at, image, attempts } => self.put_back(at, image, attempts),
            Event::Moved { at } => self.look_for_moved(at),
            Event::Actor { actor } => {
                let time = self.time;
                for request in self.actors.turn(actor, time, &mut self.rng) {
                    self.ask(request, 0);
                }
                let delay = 1 + self.rng.below(self.profile.think.max(IDLE) * 2);
                self.schedule(delay, Event::Actor { actor });
            }
            Event::ActorRequest { at, request } => self.actor_request(at, request)?,
            Event::ActorAnswer { request, result } => {
                let next = self.actors.answered(request, result, &self.invariants.model)?;
                self.ask_again(next);
            }
            Event::ActorTimeout { request } => {
                let next = self.actors.again(request);
                self.ask_again(next);
            }
            Event::Operator { leader } => self.operator_turn(leader),
            Event::OperatorRequest { at, request } => self.operator_request(at, request)?,
            Event::OperatorAnswer { request, result } => self.operator_answer(request, result)?,
            Event::Stop { at, life } => self.stop_removed(at, life),
            Event::Client { client } => self.client_turn(client),
            Event::Timeout { client, request } => self.patience_ends(client, request)?,
            Event::Lost { client, request } => self.client_gives_up(client, request),
            Event::Request { at, client, request } => self.client_request(at, client, request)?,
            Event::Answer { client, request, result } => {
                self.client_answer(client, request, result)?;
            }
            Event::Forwarded { to, life, from, frame } => self.forwarded(to, life, from, frame)?,
        }
        Ok(())
    }

    pub(crate) fn postponed(&self, at: usize) -> bool {
        self.servers[at].paused_until > self.time
    }
}
