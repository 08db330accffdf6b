//! The simulated cluster: nodes, the connections between them, and the faults of both.

mod network;
mod trouble;

pub(crate) use trouble::KINDS;

use crate::desk::clients::{Asked, Client, Clients};
use crate::desk::tokens;
use copycat_engine::machine::{MachineType, decode_operation, operation};
use copycat_engine::node::{Desk, Effect, Origin, Request};
use copycat_engine::{Configuration, Engine, Input, Now, Options, Output, Role, ServerId};
use copycat_storage::{FlushJob, MemDisk, Seed, Storage};
use copycat_store::{Command, Store};
use copycat_testkit::Rng;
use network::Frame;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;
use trouble::PAUSE;

const NODES: usize = 3;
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

pub(crate) struct Setup {
    pub(crate) seed: u64,
    #[cfg(feature = "planted-bugs")]
    pub(crate) bug: Option<copycat_engine::Bug>,
}

impl Setup {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            seed,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) counts: BTreeMap<&'static str, u64>,
    pub(crate) trace: u64,
    pub(crate) violation: Option<String>,
}

enum Event {
    /// A frame arrives that was sent on the connection with this number.
    Frame {
        from: usize,
        to: usize,
        connection: u64,
        frame: Box<Frame>,
    },
    /// The sending end of a connection notices that it is broken. `RepliesLost` is the same for the
    /// receiving end.
    Disconnected {
        at: usize,
        life: u64,
        peer: usize,
    },
    RepliesLost {
        at: usize,
        life: u64,
        peer: usize,
    },
    Connected {
        at: usize,
        life: u64,
        peer: usize,
    },
    /// A connection that was closed in an orderly way has delivered all of its frames.
    Closed {
        from: usize,
        to: usize,
        connection: u64,
    },
    FlushDone {
        at: usize,
        life: u64,
    },
    Wake {
        at: usize,
    },
    Start {
        at: usize,
    },
    /// A client's request arrives.
    Asks {
        at: usize,
        client: Client,
        request: Request,
        timeout: u64,
    },
    HangsUp {
        number: usize,
    },
    Client,
    Fault,
}

struct Node {
    disk: MemDisk,
    engine: Option<Engine<MemDisk>>,
    desk: Desk<Client>,
    life: u64,
    flush: Option<FlushJob<MemDisk>>,
    paused_until: u64,
    /// The time at which a node that was asked to stop ends at the latest.
    stops_at: Option<u64>,
    wake: Option<(u64, u64)>,
    /// The leader that this node knows and can reach, and the time since when this holds.
    led: (Option<usize>, u64),
    /// The numbers of the connections to the others, as this node believes them to be. 0 means
    /// none.
    connections: [u64; NODES],
}

struct World {
    setup: Setup,
    rng: Rng,
    time: u64,
    sequence: u64,
    queue: BTreeMap<(u64, u64), Event>,
    nodes: Vec<Node>,
    /// The numbers of the connections that carry frames, by sender and receiver. 0 means broken.
    alive: [[u64; NODES]; NODES],
    /// The arrival of the last frame of each connection. It keeps the frames in order.
    arrives: [[u64; NODES]; NODES],
    next_connection: u64,
    /// The replies that were sent at this time, by sender and receiver.
    replies: (u64, [[u32; NODES]; NODES]),
    /// Connections whose sender has ended, but which still deliver frames.
    closing: Vec<(usize, usize, u64)>,
    clients: Clients,
    troubled: bool,
    /// In some runs, servers are only asked to stop. This must not cost any client its reply.
    gentle: bool,
    disturbed: Vec<u64>,
    counts: BTreeMap<&'static str, u64>,
    trace: u64,
    /// Prints the events.
    talkative: bool,
}

pub(crate) fn run(setup: &Setup) -> Report {
    let mut world = World::new(setup);
    let violation = match catch_unwind(AssertUnwindSafe(|| world.run())) {
        Ok(result) => result.err(),
        Err(panic) => {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            Some(format!(
                "PANIC: {}",
                text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("?")
            ))
        }
    };
    let violation = violation.map(|text| format!("{text} (at {} µs)", world.time));
    Report { counts: world.counts, trace: world.trace, violation }
}

fn id_of(at: usize) -> ServerId {
    at as u64 + 1
}

impl World {
    fn new(setup: &Setup) -> Self {
        let mut rng = Rng::new(setup.seed);
        let node = |at| Node {
            disk: MemDisk::new(),
            engine: None,
            desk: Desk::new(id_of(at), 0),
            life: 0,
            flush: None,
            paused_until: 0,
            stops_at: None,
            wake: None,
            led: (None, 0),
            connections: [0; NODES],
        };
        let gentle = rng.chance(1, 3);
        let mut world = Self {
            setup: Setup { ..Setup::new(setup.seed) },
            rng,
            time: 0,
            sequence: 0,
            queue: BTreeMap::new(),
            nodes: (0..NODES).map(node).collect(),
            alive: [[0; NODES]; NODES],
            arrives: [[0; NODES]; NODES],
            next_connection: 0,
            replies: (0, [[0; NODES]; NODES]),
            closing: Vec::new(),
            clients: Clients::default(),
            troubled: false,
            gentle,
            disturbed: Vec::new(),
            counts: BTreeMap::new(),
            trace: 0xcbf2_9ce4_8422_2325,
            talkative: std::env::var_os("COPYCAT_DESK_TRACE").is_some(),
        };
        #[cfg(feature = "planted-bugs")]
        {
            world.setup.bug = setup.bug;
        }
        // Every fourth run has tokens.
        if setup.seed.is_multiple_of(4) {
            world.clients.token = copycat_protocol::access::MEMBER;
        }
        for at in 0..NODES {
            world.schedule(at as u64 * 1000, Event::Start { at });
        }
        world.schedule(2_000_000, Event::Client);
        world.schedule(2_500_000, Event::Fault);
        world
    }

    fn schedule(&mut self, delay: u64, event: Event) {
        self.sequence += 1;
        self.queue.insert((self.time + delay, self.sequence), event);
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    #[allow(clippy::print_stdout)] // only on request
    fn say(&self, what: impl FnOnce() -> String) {
        if self.talkative {
            println!("{} {}", self.time, what());
        }
    }

    fn now(&self) -> Now {
        Now { monotonic: Duration::from_micros(self.time), wall: self.time / 1000 }
    }

    fn run(&mut self) -> Result<(), String> {
        for _ in 0..ROUNDS {
            self.troubled = true;
            self.until(self.time + TROUBLE)?;
            self.troubled = false;
            let asked = self.clients.asked.len();
            self.until(self.time + REST)?;
            let waits = |a: &Asked| a.ended.is_none();
            if let Some(number) = self.clients.asked[..asked].iter().position(waits) {
                let asked = &self.clients.asked[number];
                let desk = format!("{:?}", self.nodes[asked.at].desk);
                let states: Vec<_> =
                    self.nodes.iter().filter_map(|n| Some(n.engine.as_ref()?.status())).collect();
                return Err(format!(
                    "STILL WAITING: request {number}, well since {REST} µs: {asked:?}
{desk}
{states:#?}"
                ));
            }
        }
        self.check_log()
    }

    fn check_log(&mut self) -> Result<(), String> {
        let engines = self.nodes.iter().filter_map(|node| node.engine.as_ref());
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

    fn until(&mut self, end: u64) -> Result<(), String> {
        while let Some((&(time, _), _)) = self.queue.first_key_value()
            && time < end
            && let Some((_, event)) = self.queue.pop_first()
        {
            self.time = time;
            self.trace = (self.trace ^ time).wrapping_mul(0x0100_0000_01b3);
            self.happen(event)?;
        }
        self.time = end;
        Ok(())
    }

    /// Handles an event. An event for a paused node is postponed until the pause ends.
    fn happen(&mut self, event: Event) -> Result<(), String> {
        let node = match &event {
            Event::Frame { to: at, .. }
            | Event::Disconnected { at, .. }
            | Event::RepliesLost { at, .. }
            | Event::Connected { at, .. }
            | Event::FlushDone { at, .. }
            | Event::Asks { at, .. }
            | Event::Wake { at } => Some(*at),
            _ => None,
        };
        if let Some(at) = node
            && self.nodes[at].paused_until > self.time
        {
            // Postponed events keep the order of their arrival.
            let delay = self.nodes[at].paused_until - self.time;
            self.schedule(delay, event);
            return Ok(());
        }
        let now = self.now();
        match event {
            Event::Frame { from, to, connection, frame }
                if self.alive[from][to] == connection
                    || self.closing.contains(&(from, to, connection)) =>
            {
                self.receive(from, to, *frame)?;
            }
            Event::Disconnected { at, life, peer } if self.is_alive(at, life) => {
                self.nodes[at].connections[peer] = 0;
                let node = &mut self.nodes[at];
                let engine = node.engine.as_mut().expect("it is alive");
                node.desk.disconnected(engine, now, id_of(peer));
                engine.step(now, Input::Disconnected(id_of(peer))).map_err(|e| e.to_string())?;
                let delay = 10_000 + self.rng.below(200_000);
                self.schedule(delay, Event::Connected { at, life, peer });
                self.turn(at)?;
            }
            Event::RepliesLost { at, life, peer } if self.is_alive(at, life) => {
                let node = &mut self.nodes[at];
                let engine = node.engine.as_ref().expect("it is alive");
                node.desk.disconnected(engine, now, id_of(peer));
                self.turn(at)?;
            }
            Event::Connected { at, life, peer } if self.is_alive(at, life) => {
                self.connect(at, peer)?;
            }
            Event::FlushDone { at, life } if self.is_alive(at, life) => {
                if let Some(job) = self.nodes[at].flush.take() {
                    let persisted = job.run().map_err(|e| e.to_string())?;
                    self.step(at, Input::Persisted(persisted))?;
                }
            }
            Event::Wake { at } => {
                self.nodes[at].wake = None;
                self.turn(at)?;
            }
            Event::Closed { from, to, connection } => {
                self.closing.retain(|closing| *closing != (from, to, connection));
                let life = self.nodes[to].life;
                self.schedule(0, Event::RepliesLost { at: to, life, peer: from });
            }
            Event::Start { at } => self.start(at)?,
            Event::Asks { at, client, request, timeout } => {
                let (number, node) = (client.number, &mut self.nodes[at]);
                match &mut node.engine {
                    Some(engine) => {
                        let timeout = Duration::from_micros(timeout);
                        node.desk
                            .admit(engine, now, Origin::Local(client), request, timeout)
                            .map_err(|e| e.to_string())?;
                        self.turn(at)?;
                    }
                    None => self.clients.hang_up(number, self.time, false),
                }
            }
            Event::HangsUp { number } => {
                let asked = &self.clients.asked[number];
                if asked.ended.is_none() {
                    let node = &self.nodes[asked.at];
                    // A paused process reads its incoming requests when it resumes.
                    let unread =
                        node.paused_until > self.time && self.paused_since(asked.at) <= asked.since;
                    self.count("caller hangs up");
                    self.clients.hang_up(number, self.time, unread);
                }
            }
            Event::Client => self.client(),
            Event::Fault => self.fault()?,
            _ => {}
        }
        Ok(())
    }

    /// Returns the time since when a node has been paused. It is not stored, because no pause is
    /// longer than [`PAUSE`].
    fn paused_since(&self, at: usize) -> u64 {
        self.nodes[at].paused_until.saturating_sub(PAUSE)
    }

    fn is_alive(&self, at: usize, life: u64) -> bool {
        self.nodes[at].life == life && self.nodes[at].engine.is_some()
    }

    fn start(&mut self, at: usize) -> Result<(), String> {
        if self.nodes[at].engine.is_some() {
            return Ok(());
        }
        let now = self.now();
        let first = self.rng.next_u64();
        #[allow(unused_mut)] // a planted bug changes it
        let mut desk = Desk::new(id_of(at), first);
        #[cfg(feature = "planted-bugs")]
        desk.plant(self.setup.bug);
        let node = &mut self.nodes[at];
        let seed = Seed { identity: id_of(at) * 11, salt: node.life as u32, now_ms: 0 };
        let storage = Storage::open(
            node.disk.clone(),
            copycat_storage::Options { segment_size: 1 << 20 },
            seed,
        );
        let storage = storage.map_err(|e| e.to_string())?;
        let initial =
            Configuration::bootstrap((0..NODES).map(|at| (id_of(at), format!("s{}:1", id_of(at)))));
        let options = Options {
            snapshot_bytes: u64::MAX,
            #[cfg(feature = "planted-bugs")]
            bug: self.setup.bug,
            ..Options::default()
        };
        let engine = Engine::new(
            id_of(at),
            options,
            first,
            now,
            storage,
            MachineType::new(Store::default),
            initial,
        );
        node.engine = Some(engine.map_err(|e| e.to_string())?);
        (node.desk, node.stops_at, node.flush, node.connections) = (desk, None, None, [0; NODES]);
        node.life += 1;
        let life = node.life;
        for peer in (0..NODES).filter(|&peer| peer != at) {
            self.schedule(0, Event::Connected { at, life, peer });
        }
        self.turn(at)
    }

    fn step(&mut self, at: usize, input: Input<MemDisk>) -> Result<(), String> {
        let now = self.now();
        if let Some(engine) = &mut self.nodes[at].engine {
            engine.step(now, input).map_err(|e| e.to_string())?;
        }
        self.turn(at)
    }

    /// Runs a node, as a server's driver does after each batch.
    fn turn(&mut self, at: usize) -> Result<(), String> {
        let now = self.now();
        let mut again = true;
        while again {
            self.serve(at)?;
            let Some(engine) = &mut self.nodes[at].engine else { return Ok(()) };
            engine.step(now, Input::Drained).map_err(|e| e.to_string())?;
            while engine.poll(now).map_err(|e| e.to_string())? {}
            for output in engine.take_outputs() {
                match output {
                    Output::Send { to, message } => {
                        self.send(at, to as usize - 1, Frame::Consensus(message));
                    }
                    Output::Reply { id, result, valid_until } => {
                        let node = &mut self.nodes[at];
                        let engine = node.engine.as_mut().expect("it is up");
                        node.desk
                            .answered(engine, now, now.monotonic, id, (result, valid_until))
                            .map_err(|e| e.to_string())?;
                    }
                    Output::Event(event) => self.say(|| format!("server {} {event:?}", at + 1)),
                    Output::Refused { .. } => {}
                }
            }
            again = self.serve(at)?;
        }
        let node = &mut self.nodes[at];
        let engine = node.engine.as_mut().expect("it is up");
        let woke = node.paused_until;
        if node.flush.is_none()
            && let Some(job) = engine.flush(now)
        {
            node.flush = Some(job);
            let (life, delay) = (node.life, 100 + self.rng.below(2000));
            self.schedule(delay, Event::FlushDone { at, life });
        }
        if let Some(number) = self.clients.overdue(at, woke, self.time.saturating_sub(SLACK)) {
            return Err(format!(
                "BEYOND ITS TIMEOUT: request {number}: {:?}",
                self.clients.asked[number]
            ));
        }
        self.look_for_the_patient(at)?;
        self.end_or_wake(at)
    }

    /// Fails if a request has waited too long, at a server with or without a leader.
    fn look_for_the_patient(&mut self, at: usize) -> Result<(), String> {
        let leader =
            self.nodes[at].engine.as_ref().and_then(Engine::leader).map(|id| id as usize - 1);
        let reaches = |leader: usize| {
            let awake = self.nodes[leader].paused_until <= self.time
                && self.nodes[leader].stops_at.is_none();
            awake && (leader == at || self.alive[at][leader] != 0 && self.alive[leader][at] != 0)
        };
        let leader = leader.filter(|&leader| reaches(leader));
        let node = &mut self.nodes[at];
        if node.led.0 != leader {
            node.led = (leader, self.time);
        }
        if leader.is_some()
            && self.time > node.led.1.max(node.paused_until) + PROMPT
            && let Some(number) = self.clients.patient(at, self.time - PROMPT)
        {
            return Err(format!(
                "LEFT WAITING: request {number}: {:?}",
                self.clients.asked[number]
            ));
        }
        // A paused server may hold the requests without the others knowing it.
        let asleep = self.nodes.iter().any(|node| node.paused_until + PATIENT > self.time);
        if leader.is_none()
            && !asleep
            && self.time > self.nodes[at].led.1 + PATIENT
            && let Some(number) = self.clients.patient(at, self.time - PATIENT)
        {
            return Err(format!(
                "WAITS FOR NOBODY: request {number}: {:?}",
                self.clients.asked[number]
            ));
        }
        Ok(())
    }

    fn end_or_wake(&mut self, at: usize) -> Result<(), String> {
        let node = &mut self.nodes[at];
        let engine = node.engine.as_ref().expect("it is up");
        let now = Duration::from_micros(self.time);
        if let Some(deadline) = node.stops_at
            && (engine.role() != Role::Leader && node.desk.is_finished(now, false)
                || self.time >= deadline)
        {
            node.desk.end();
            self.carry_out(at)?;
            // Frames that were sent still arrive. After that, the connections close.
            for peer in (0..NODES).filter(|&peer| peer != at) {
                let connection = self.alive[at][peer];
                let delay = self.arrives[at][peer].saturating_sub(self.time) + 1;
                self.schedule(delay, Event::Closed { from: at, to: peer, connection });
                self.alive[at][peer] = 0;
                self.closing.push((at, peer, connection));
            }
            self.down(at);
            let delay = self.rng.below(1_000_000);
            self.schedule(delay, Event::Start { at });
            return Ok(());
        }
        let deadlines = [
            Some(engine.deadline()),
            node.desk.deadline(),
            node.stops_at.map(Duration::from_micros),
        ];
        let due = deadlines
            .into_iter()
            .flatten()
            .min()
            .map_or(0, |due| due.as_micros() as u64)
            .max(self.time + 1);
        if node.wake.is_none_or(|(time, _)| time != due) {
            if let Some(place) = node.wake.take() {
                self.queue.remove(&place);
            }
            self.schedule(due - self.time, Event::Wake { at });
            self.nodes[at].wake = Some((due, self.sequence));
        }
        Ok(())
    }

    /// Passes the time and changes of the leader to the desk. Returns true if the engine got input.
    fn serve(&mut self, at: usize) -> Result<bool, String> {
        let now = self.now();
        let node = &mut self.nodes[at];
        let Some(engine) = &mut node.engine else { return Ok(false) };
        node.desk.pass_time(engine, now).map_err(|e| e.to_string())?;
        node.desk.follow_leader(engine, now).map_err(|e| e.to_string())?;
        self.carry_out(at)?;
        Ok(self.nodes[at].desk.take_stepped())
    }

    /// Carries out the desk's effects.
    fn carry_out(&mut self, at: usize) -> Result<(), String> {
        let now = self.now();
        for effect in self.nodes[at].desk.take_effects() {
            self.say(|| format!("server {} {effect:?}", at + 1));
            match effect {
                Effect::Answer { caller, result } => {
                    self.clients.answered(caller.number, self.time, result)?;
                }
                Effect::Return(answer) => {
                    let frame = Frame::Reply { id: answer.id, result: answer.result.clone() };
                    if !self.send(at, answer.server as usize - 1, frame) {
                        self.nodes[at].desk.unreturned(now, answer);
                    }
                }
                Effect::Forward { server, id } => {
                    let forwarded = self.nodes[at].desk.forwarded(now, id);
                    let frame = forwarded.map(|(request, timeout)| Frame::Request {
                        id,
                        request: request.clone(),
                        timeout,
                    });
                    if !frame.is_some_and(|frame| self.send(at, server as usize - 1, frame)) {
                        self.nodes[at].desk.unsent(now, id);
                    }
                }
            }
        }
        Ok(())
    }
}
