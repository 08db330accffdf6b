//! A run: a cluster under requests and faults, and the checks of how long requests wait.

mod trouble;

pub(crate) use trouble::KINDS;

use crate::requests::clients::{Asked, Client, Clients};
use crate::requests::tokens;
use crate::seeds::{Report, caught};
use copycat_engine::machine::{MachineType, decode_operation, operation};
use copycat_engine::requests::Request;
use copycat_engine::{Options, ServerId};
use copycat_sim::{Cluster, News, Node};
use copycat_storage::MemDisk;
use copycat_store::{Command, Store};
use std::collections::BTreeMap;
use trouble::PAUSE;

const NODES: u64 = 3;
/// Number of rounds. Each has a period of faults and one of rest.
const ROUNDS: u64 = 3;
/// Duration of the two periods in microseconds. During the rest, the last pause ends, a leader is
/// elected, and all waiting requests are answered.
const TROUBLE: u64 = 4_000_000;
const REST: u64 = PAUSE + 3_500_000;
/// Time after its timeout within which a request must be answered.
const SLACK: u64 = 250_000;
/// Maximum wait at a server that has known a leader for at least as long, and is connected to it.
const PROMPT: u64 = 1_300_000;
/// Maximum wait at a server without a leader, or whose leader is dead: six election timeouts, and
/// one more.
const PATIENT: u64 = 3_500_000 + SLACK;
/// Time for which a fault may have effects: two elections.
const FELT: u64 = PAUSE + 3_000_000;

enum Event {
    Start(ServerId),
    /// A client's request arrives.
    Asks {
        at: ServerId,
        client: Client,
        request: Request,
        timeout: u64,
    },
    /// The caller of the request with this number disconnects.
    HangsUp(usize),
    Client,
    Fault,
}

struct World {
    cluster: Cluster<MemDisk, Client, Event>,
    clients: Clients,
    /// The leader that each server knows and can reach, and the time since when this holds.
    led: BTreeMap<ServerId, (Option<ServerId>, u64)>,
    /// The last life of each server in which it has known a leader.
    started: BTreeMap<ServerId, u64>,
    troubled: bool,
    /// In some runs, servers are only asked to stop. This must not cost any client its reply.
    gentle: bool,
    disturbed: Vec<u64>,
    counts: BTreeMap<&'static str, u64>,
    trace: u64,
}

/// Runs one seed to its end.
pub(crate) fn run(seed: u64, options: &Options) -> Report {
    let mut world = World::new(seed, options);
    let violation = caught(|| world.run());
    let violation = violation.map(|text| format!("{text} (at {} µs)", world.cluster.time));
    Report { counts: world.counts, trace: world.trace, violation }
}

impl World {
    fn new(seed: u64, options: &Options) -> Self {
        // In some runs every command is large, and waits for the one before it.
        let large_command = if seed % 3 == 1 { 0 } else { options.large_command };
        let append_pace = std::time::Duration::from_millis(seed % 5);
        let snapshot_bytes = u64::MAX;
        let costly_effort = if seed % 5 == 4 { 0 } else { options.costly_effort };
        let options = Options {
            snapshot_bytes,
            large_command,
            costly_effort,
            append_pace,
            ..options.clone()
        };
        let node = |id| Node {
            segment_size: 1 << 20,
            ..Node::new(id, MemDisk::new(), options.clone(), MachineType::new(Store::default))
        };
        let mut cluster = Cluster::new(seed, (1..=NODES).map(node).collect());
        cluster.talkative = std::env::var_os("COPYCAT_REQUEST_TRACE").is_some();
        cluster.schedule(2_000_000, Event::Client);
        cluster.schedule(2_500_000, Event::Fault);
        let mut clients = Clients::default();
        if seed.is_multiple_of(4) {
            clients.token = copycat_protocol::access::MEMBER;
        }
        Self {
            gentle: cluster.rng.chance(1, 3),
            cluster,
            clients,
            led: BTreeMap::new(),
            started: BTreeMap::new(),
            troubled: false,
            disturbed: Vec::new(),
            counts: BTreeMap::new(),
            trace: 0xcbf2_9ce4_8422_2325,
        }
    }

    #[allow(clippy::print_stdout)] // only on request
    fn count(&mut self, at: ServerId, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
        if self.cluster.talkative {
            println!("{} server {at}: {what}", self.cluster.time);
        }
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..ROUNDS {
            self.troubled = true;
            self.pass(TROUBLE)?;
            self.troubled = false;
            let asked = self.clients.asked.len();
            self.pass(REST)?;
            let waits = self.clients.asked[..asked].iter().position(|a| a.ended.is_none());
            self.fail_for("STILL WAITING", waits)?;
        }
        self.check_log()
    }

    /// Reports a violation, if there is a request that shows it.
    fn fail_for(&self, what: &str, number: Option<usize>) -> Result<(), String> {
        let Some(number) = number else { return Ok(()) };
        let asked = &self.clients.asked[number];
        Err(format!(
            "{what}: request {number}: {asked:?}\n{:?}",
            self.cluster.node(asked.at).request_table
        ))
    }

    fn check_log(&mut self) -> Result<(), String> {
        let engines = self.cluster.running().map(|id| self.cluster.engine(id));
        let engine =
            engines.max_by_key(|engine| engine.status().commit).ok_or("no server is up")?;
        let mut logged: BTreeMap<Vec<u8>, Vec<u64>> = BTreeMap::new();
        for index in 1..=engine.status().commit {
            let entry = engine.storage().get(index).map_err(|e| e.to_string())?.ok_or("a hole")?;
            if let Some(Command::Put { value, .. }) =
                operation(&entry).and_then(|bytes| decode_operation(&bytes))
            {
                logged.entry(value).or_default().push(index);
            }
        }
        self.counts.extend(tokens::KINDS.into_iter().zip(tokens::check(engine)?));
        let calm = |asked: &Asked| {
            let (since, until) =
                (asked.since.saturating_sub(FELT), asked.ended.unwrap_or(u64::MAX));
            !self.disturbed.iter().any(|at| (since..=until).contains(at))
        };
        self.clients.check(&logged, calm)
    }

    fn pass(&mut self, time: u64) -> Result<(), String> {
        let end = self.cluster.time + time;
        while let Some(news) = self.cluster.next(end) {
            let time = self.cluster.time;
            self.trace = (self.trace ^ time).wrapping_mul(0x0100_0000_01b3);
            match news {
                News::Due(event) => self.handle(event),
                News::Answer(client, result) => {
                    self.clients.answered(client.number, time, result)?;
                }
                News::Turned(at) => self.check_waits(at)?,
                News::Stopped(at) => {
                    let delay = self.cluster.rng.below(1_000_000);
                    self.restart(at, delay);
                }
                News::Failed(at, fatal) => return Err(format!("STOPPED: server {at}: {fatal}")),
            }
        }
        Ok(())
    }

    /// Ends the requests at a server that is down, and starts it again later.
    fn restart(&mut self, at: ServerId, delay: u64) {
        self.clients.reset(at, self.cluster.time);
        self.cluster.schedule(delay, Event::Start(at));
    }

    fn handle(&mut self, event: Event) {
        let time = self.cluster.time;
        match event {
            Event::Start(at) => self.cluster.start(at),
            Event::Asks { at, client, request, timeout } => match self.cluster.node(at).is_up() {
                true => self.cluster.ask(at, client, request, timeout),
                false => self.clients.hang_up(client.number, time, false),
            },
            Event::HangsUp(number) => {
                let Asked { at, since, ended: None, .. } = self.clients.asked[number] else {
                    return;
                };
                // A paused process reads its incoming requests when it resumes.
                let unread =
                    self.cluster.is_paused(at) && self.cluster.paused_until(at) <= since + PAUSE;
                self.count(at, "caller hangs up");
                self.clients.hang_up(number, time, unread);
            }
            Event::Client => self.client(),
            Event::Fault => self.fault(),
        }
    }

    /// Fails if a request has waited too long, at a server with or without a leader.
    fn check_waits(&mut self, at: ServerId) -> Result<(), String> {
        let (cluster, clients) = (&self.cluster, &self.clients);
        let (time, woke) = (cluster.time, cluster.paused_until(at));
        self.fail_for("BEYOND ITS TIMEOUT", clients.overdue(at, woke, time.saturating_sub(SLACK)))?;
        let leader = cluster.engine(at).leader().filter(|&leader| {
            let awake = cluster.stays(leader) && !cluster.is_paused(leader);
            awake && (leader == at || cluster.are_connected(at, leader))
        });
        // A starting server may hold a request for all of its timeout.
        let life = cluster.node(at).life;
        let is_starting = self.started.get(&at) != Some(&life);
        self.started.extend(cluster.engine(at).leader().map(|_| (at, life)));
        let led = self.led.entry(at).or_default();
        if led.0 != leader || is_starting {
            *led = (leader, time);
        }
        // A paused server may hold the requests without the others knowing it.
        let asleep = || (1..=NODES).any(|id| cluster.paused_until(id) + PATIENT > time);
        match *led {
            (Some(_), since) if time > since.max(woke) + PROMPT => {
                self.fail_for("LEFT WAITING", clients.patient(at, time - PROMPT))
            }
            (None, since) if time > since + PATIENT && !asleep() => {
                self.fail_for("WAITS FOR NOBODY", clients.patient(at, time - PATIENT))
            }
            _ => Ok(()),
        }
    }
}
