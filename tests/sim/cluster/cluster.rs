//! Nodes that run by themselves, on connections that behave like those of real servers.

use crate::NodeDisk;
use crate::links::{Burst, Link};
use crate::node::{Frame, Node, Outgoing, bootstrap};
use crate::queue::{Queue, Ticket};
use copycat_engine::ReadJob;
use copycat_engine::requests::{Caller, Request};
use copycat_engine::{
    ApplyJob, Configuration, Engine, Fatal, Input, LEVEL, Now, Output, Payload, Refusal, Reply,
    RequestId, Role, ServerId, encode,
};
use copycat_testkit::Rng;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Number of messages that an inbox takes at one moment, such as the end of a pause. Further ones
/// are lost.
const INBOX: u32 = 64;
/// The time that a server has to stop in order, in microseconds.
const STOP: u64 = 500_000;

/// A report to the test that runs a [`Cluster`].
pub enum News<C, X> {
    /// An event of the test's own is due.
    Due(X),
    /// A client gets its reply.
    Answer(C, Result<Reply, Refusal>),
    /// A server has handled an event.
    Turned(ServerId),
    /// A server has stopped in order.
    Stopped(ServerId),
    /// A server has stopped with an error.
    Failed(ServerId, Fatal),
}

#[expect(clippy::large_enum_variant, reason = "nearly all events are those of servers")]
enum Event<X> {
    /// An event for a server in one of its lives.
    Server(ServerId, u64, Step),
    /// An event of the test, and the server whose pause delays it.
    Test(Option<ServerId>, X),
}

enum Step {
    /// A packet of a server arrives, on the connection with this number.
    Receive(ServerId, u64, Packet),
    Dial(ServerId),
    /// The server notices that its connection to another is broken.
    Disconnected(ServerId),
    /// The same for the connection from the other.
    RepliesLost(ServerId),
    /// A preload for a server is written, unless the connection with this number has ended.
    Preloaded(ServerId, u64, RequestId),
    Flushed,
    Worked,
    Read(ReadJob),
    Apply(Box<ApplyJob>),
    Wake,
}

enum Packet {
    Message(Input),
    Frame(Frame),
    /// The orderly end of the connection.
    End,
}

struct Host<D, C> {
    node: Node<D, C>,
    paused_until: u64,
    /// The time at which a server that was asked to stop ends at the latest.
    stops_at: Option<u64>,
    wake: Option<Ticket>,
    inbox: Burst,
}

/// Servers with disks of type `D` and clients of type `C`, for a test with events of type `X`.
///
/// A run is a pure function of the generator's seed and of the calls. Nothing fails unless the test
/// asks for it. All times are in microseconds. Methods panic for an unknown server.
pub struct Cluster<D, C, X> {
    /// The simulated time.
    pub time: u64,
    /// The source of all delays, which the test may draw from too.
    pub rng: Rng,
    /// True if the events and messages of the engines are printed.
    pub talkative: bool,
    /// The further time that each snapshot or compaction takes, for some servers.
    pub work_times: BTreeMap<ServerId, u64>,
    /// The Unix time at the start, in milliseconds. A change is a step of all wall clocks.
    pub epoch_ms: u64,
    initial: Configuration,
    hosts: BTreeMap<ServerId, Host<D, C>>,
    links: BTreeMap<(ServerId, ServerId), Link>,
    queue: Queue<Event<X>>,
    news: VecDeque<News<C, X>>,
}

/// The calls of a test.
impl<D: NodeDisk, C: Caller, X> Cluster<D, C, X> {
    /// Starts a new cluster of these servers.
    pub fn new(seed: u64, nodes: Vec<Node<D, C>>) -> Self {
        let mut cluster = Self {
            time: 0,
            rng: Rng::new(seed),
            talkative: false,
            work_times: BTreeMap::new(),
            epoch_ms: 1_700_000_000_000,
            initial: bootstrap(nodes.iter().map(|node| node.id)),
            hosts: BTreeMap::new(),
            links: BTreeMap::new(),
            queue: Queue::default(),
            news: VecDeque::new(),
        };
        nodes.into_iter().for_each(|node| cluster.add(node));
        cluster
    }

    /// Starts a further server, or one in the place of a server that is down.
    pub fn add(&mut self, mut node: Node<D, C>) {
        let id = node.id;
        match self.hosts.get(&id) {
            Some(before) => node.life = before.node.life,
            None => self.peers(id).into_iter().for_each(|at| self.after(0, at, Step::Dial(id))),
        }
        let inbox = Burst::default();
        self.hosts.insert(id, Host { node, paused_until: 0, stops_at: None, wake: None, inbox });
        self.start(id);
    }

    /// Starts a server with the contents of its disk, unless it runs.
    pub fn start(&mut self, id: ServerId) {
        if self.node(id).is_up() {
            return;
        }
        let (now, seed, initial) = (self.now(), self.rng.next_u64(), self.initial.clone());
        self.node_mut(id).start(now, seed, &initial);
        self.peers(id).into_iter().for_each(|peer| self.after(0, id, Step::Dial(peer)));
        self.run(id, |cluster| cluster.meet(id, id));
    }

    /// Ends a server at once.
    pub fn kill(&mut self, id: ServerId) {
        self.peers(id).into_iter().for_each(|peer| self.cut(id, peer));
        self.end(id);
    }

    /// Asks a server to stop in order.
    pub fn stop(&mut self, id: ServerId) {
        self.close(id);
        let (now, input) = (self.now(), Input::Transfer { target: None, reply: None });
        self.run(id, |cluster| cluster.node_mut(id).step(now, input));
    }

    /// Suspends a server. Its events wait until it resumes.
    pub fn pause(&mut self, id: ServerId, time: u64) {
        self.host(id).paused_until = self.time + time;
    }

    /// Breaks the connection from one server to another. Frames on their way are lost, and each end
    /// notices that some time later.
    pub fn cut(&mut self, from: ServerId, to: ServerId) {
        if std::mem::take(&mut self.link(from, to).is_open) {
            let (sender, receiver) = (self.rng.below(50_000), self.rng.below(50_000));
            self.after(sender, from, Step::Disconnected(to));
            self.after(receiver, to, Step::RepliesLost(from));
        }
    }

    /// Passes a client's request to a server that runs.
    pub fn ask(&mut self, at: ServerId, caller: C, request: Request, timeout: u64) {
        let (now, timeout) = (self.now(), Duration::from_micros(timeout));
        self.run(at, |cluster| cluster.node_mut(at).ask(now, caller, request, timeout));
    }

    /// Schedules an event of the test.
    pub fn schedule(&mut self, delay: u64, event: X) {
        self.queue.push(self.time + delay, Event::Test(None, event));
    }

    /// Schedules an event of the test that waits while a server is paused.
    pub fn schedule_at(&mut self, delay: u64, at: ServerId, event: X) {
        self.queue.push(self.time + delay, Event::Test(Some(at), event));
    }

    /// Runs until there is news. Returns `None` once the time `end` has come without any.
    pub fn next(&mut self, end: u64) -> Option<News<C, X>> {
        while self.news.is_empty() {
            let Some((time, event)) = self.queue.pop(end) else {
                self.time = end;
                return None;
            };
            self.time = time;
            match event {
                Event::Server(at, ..) | Event::Test(Some(at), _) if self.is_paused(at) => {
                    self.queue.push(self.paused_until(at), event);
                }
                Event::Server(at, life, step) => {
                    if self.node(at).life == life && self.node(at).is_up() {
                        self.run(at, |cluster| cluster.handle(at, step));
                    }
                }
                Event::Test(_, event) => return Some(News::Due(event)),
            }
        }
        self.news.pop_front()
    }

    /// Returns the clocks of the servers.
    pub fn now(&self) -> Now {
        let wall = self.epoch_ms + self.time / 1000;
        Now { monotonic: Duration::from_micros(self.time), wall }
    }

    /// Returns a server.
    pub fn node(&self, id: ServerId) -> &Node<D, C> {
        &self.hosts[&id].node
    }

    /// Returns a server for a change.
    pub fn node_mut(&mut self, id: ServerId) -> &mut Node<D, C> {
        &mut self.host(id).node
    }

    /// Returns the engine of a server that runs.
    pub fn engine(&self, id: ServerId) -> &Engine {
        self.node(id).engine()
    }

    /// Returns the servers that run, including paused ones.
    pub fn running(&self) -> impl Iterator<Item = ServerId> {
        self.hosts.keys().copied().filter(|&id| self.node(id).is_up())
    }

    /// Returns a server that takes itself for the leader.
    pub fn leader(&self) -> Option<ServerId> {
        self.running().find(|&id| self.engine(id).role() == Role::Leader)
    }

    /// Returns the end of a server's latest pause.
    pub fn paused_until(&self, id: ServerId) -> u64 {
        self.hosts[&id].paused_until
    }

    /// Returns whether a server is suspended.
    pub fn is_paused(&self, id: ServerId) -> bool {
        self.paused_until(id) > self.time
    }

    /// Returns whether a server runs and was not asked to stop.
    pub fn stays(&self, id: ServerId) -> bool {
        self.node(id).is_up() && self.hosts[&id].stops_at.is_none()
    }

    /// Returns whether frames get through in both directions.
    pub fn are_connected(&self, a: ServerId, b: ServerId) -> bool {
        [(a, b), (b, a)].iter().all(|ends| self.links.get(ends).is_some_and(|link| link.is_open))
    }
}

/// The shell of the servers.
impl<D: NodeDisk, C: Caller, X> Cluster<D, C, X> {
    fn host(&mut self, id: ServerId) -> &mut Host<D, C> {
        self.hosts.get_mut(&id).expect("a server")
    }

    fn link(&mut self, from: ServerId, to: ServerId) -> &mut Link {
        self.links.entry((from, to)).or_default()
    }

    fn peers(&self, id: ServerId) -> Vec<ServerId> {
        self.hosts.keys().copied().filter(|&peer| peer != id).collect()
    }

    fn after(&mut self, delay: u64, at: ServerId, step: Step) {
        self.queue.push(self.time + delay, Event::Server(at, self.node(at).life, step));
    }

    /// Gives a server input, and does everything that follows from it.
    fn run(&mut self, at: ServerId, input: impl FnOnce(&mut Self) -> Result<(), Fatal>) {
        let turn = |it: &mut Self| if it.node(at).is_up() { it.turn(at) } else { Ok(()) };
        if let Err(fatal) = input(self).and_then(|()| turn(self)) {
            self.kill(at);
            self.news.push_back(News::Failed(at, fatal));
        }
    }

    fn handle(&mut self, at: ServerId, step: Step) -> Result<(), Fatal> {
        let (now, node) = (self.now(), self.node_mut(at));
        match step {
            Step::Receive(from, connection, packet) => {
                self.receive(from, at, connection, packet)?;
            }
            Step::Dial(peer) => self.dial(at, peer)?,
            Step::Disconnected(peer) => {
                node.disconnected(now, peer);
                node.step(now, Input::Disconnected(peer))?;
                self.link(at, peer).seems_open = false;
                let delay = 10_000 + self.rng.below(200_000);
                self.after(delay, at, Step::Dial(peer));
            }
            Step::RepliesLost(peer) => node.disconnected(now, peer),
            Step::Preloaded(to, connection, id) => {
                let link = self.link(at, to);
                if link.is_open && link.connection == connection {
                    self.node_mut(at).request_table.preloaded(now, to, id, true);
                }
            }
            Step::Flushed => {
                let persisted = node.flush.take().expect("a flush runs").run();
                node.step(now, Input::Persisted(persisted.expect("the disk works")))?;
            }
            Step::Worked => {
                let worked = node.work.take().and_then(|work| work.run(usize::MAX, || true));
                node.step(now, Input::Worked(worked.expect("work runs to its end")))?;
            }
            Step::Read(job) => node.engine_mut().has_read(now, job.run()),
            Step::Apply(job) => node.engine_mut().take_back(job.run())?,
            Step::Wake => {}
        }
        Ok(())
    }

    fn dial(&mut self, at: ServerId, peer: ServerId) -> Result<(), Fatal> {
        if !self.node(peer).is_up() {
            let now = self.now();
            self.node_mut(at).connection_refused(now, peer);
        }
        if !self.node(peer).is_up() || self.is_paused(peer) || !self.greet(at, peer) {
            self.after(50_000, at, Step::Dial(peer));
        } else if !self.link(at, peer).seems_open {
            let link = self.link(at, peer);
            (link.connection, link.is_open, link.seems_open) = (link.connection + 1, true, true);
            self.after(0, peer, Step::RepliesLost(at));
            self.meet(at, peer)?;
        }
        Ok(())
    }

    /// Returns whether two servers accept each other. One that learns of an earlier cluster stops.
    fn greet(&mut self, at: ServerId, peer: ServerId) -> bool {
        let [own, theirs] = [at, peer].map(|id| self.engine(id).cluster());
        let is_replaced = |id, by| {
            let known = self.engine(by).configuration();
            known.members.contains_key(&id) && !known.admits(id, self.node(id).identity)
        };
        let (id, must_stop) = if own != 0 && theirs != 0 && own != theirs {
            (peer, self.node_mut(peer).engine_mut().meet_other_cluster(at, own))
        } else if own == 0 && is_replaced(at, peer) {
            (at, self.node_mut(at).engine_mut().meet_earlier_cluster())
        } else {
            return theirs != 0 || !is_replaced(peer, at);
        };
        if must_stop {
            self.stop_at_once(id);
        }
        false
    }

    /// Flushes a server's writes, and stops it without a word to the others.
    fn stop_at_once(&mut self, id: ServerId) {
        let node = self.node_mut(id);
        let running = node.flush.take().map(|job| job.run().expect("the disk works"));
        let storage = node.engine_mut().storage_mut();
        running.into_iter().for_each(|persisted| storage.persisted(persisted));
        storage.flush_now().expect("the disk works");
        self.kill(id);
        self.news.push_back(News::Stopped(id));
    }

    fn meet(&mut self, at: ServerId, id: ServerId) -> Result<(), Fatal> {
        let (now, identity, cluster) =
            (self.now(), self.node(id).identity, self.node(id).cluster());
        let input = Input::Peer { id, identity, cluster, http: format!("s{id}:2"), level: LEVEL };
        self.node_mut(at).step(now, input)
    }

    fn send(&mut self, from: ServerId, to: ServerId, packet: Packet) {
        let (arrives, link) = (self.time + 50 + self.rng.below(400), self.link(from, to));
        if link.seems_open {
            link.arrives = arrives.max(link.arrives + 1);
            let (arrives, step) = (link.arrives, Step::Receive(from, link.connection, packet));
            self.after(arrives - self.time, to, step);
        }
    }

    fn receive(
        &mut self,
        from: ServerId,
        at: ServerId,
        connection: u64,
        packet: Packet,
    ) -> Result<(), Fatal> {
        let (now, time, link) = (self.now(), self.time, self.link(from, at));
        if !link.is_open || link.connection != connection {
            return Ok(());
        }
        link.is_open = !matches!(packet, Packet::End);
        let Host { node, inbox, .. } = self.host(at);
        match packet {
            Packet::Message(_) if inbox.count(time) > INBOX => {}
            Packet::Message(input) => node.step(now, input)?,
            Packet::Frame(frame) => node.receive(now, from, frame)?,
            Packet::End => node.disconnected(now, from),
        }
        Ok(())
    }

    /// Runs a server, as its driver does after each batch.
    fn turn(&mut self, at: ServerId) -> Result<(), Fatal> {
        let now = self.now();
        self.serve(at)?;
        loop {
            for output in self.node_mut(at).poll(now)? {
                self.route(at, output)?;
            }
            if !self.serve(at)? {
                break;
            }
        }
        self.begin_jobs(at);
        if self.node(at).repairs {
            self.begin_reads(at)?;
        }
        let (time, host) = (self.time, self.host(at));
        if let Some(deadline) = host.stops_at
            && (host.node.engine().role() != Role::Leader
                && host.node.request_table.is_finished(now.monotonic, false)
                || time >= deadline)
        {
            host.node.request_table.end();
            self.serve(at)?;
            self.peers(at).into_iter().for_each(|peer| self.send(at, peer, Packet::End));
            self.end(at);
            self.news.push_back(News::Stopped(at));
        } else {
            self.set_alarm(at);
            self.news.push_back(News::Turned(at));
        }
        Ok(())
    }

    #[allow(clippy::print_stdout)] // only on request
    fn route(&mut self, from: ServerId, output: Output) -> Result<(), Fatal> {
        let (now, node) = (self.now(), self.node_mut(from));
        match output {
            Output::Send { to, message } => {
                let (identity, cluster) = (node.identity, node.cluster());
                let message = Payload::from(encode(&message)).decoded().expect("a whole frame");
                if self.talkative {
                    println!("{} {from} -> {to}: {message:?}", self.time);
                }
                let input = Input::Message { from, identity, cluster, message };
                self.send(from, to, Packet::Message(input));
            }
            Output::Reply { id, result, valid_until } => {
                node.answered(now, id, (result, valid_until))?;
            }
            Output::Event(copycat_engine::Event::Removed { .. }) => self.close(from),
            other if self.talkative => println!("{} server {from}: {other:?}", self.time),
            _ => {}
        }
        Ok(())
    }

    /// Carries out the effects of a request table. Returns true if the engine got input.
    fn serve(&mut self, at: ServerId) -> Result<bool, Fatal> {
        let (now, time) = (self.now(), self.time);
        for outgoing in self.node_mut(at).serve(now)? {
            match outgoing {
                Outgoing::Answer(caller, result) => {
                    self.news.push_back(News::Answer(caller, result));
                }
                Outgoing::Preload(to, id) if self.link(at, to).seems_open => {
                    let delay = self.paused_until(to).saturating_sub(time) + self.rng.below(3000);
                    let step = Step::Preloaded(to, self.link(at, to).connection, id);
                    self.after(delay, at, step);
                }
                Outgoing::Preload(to, id) => {
                    self.node_mut(at).request_table.preloaded(now, to, id, false);
                }
                Outgoing::Frame(to, frame) => {
                    let (link, is_request) =
                        (self.link(at, to), matches!(frame, Frame::Request(..)));
                    match link.seems_open && (is_request || link.takes_reply(time)) {
                        true => self.send(at, to, Packet::Frame(frame)),
                        false => self.node_mut(at).unsent(now, frame),
                    }
                }
            }
        }
        Ok(self.node_mut(at).request_table.take_stepped())
    }

    fn begin_jobs(&mut self, at: ServerId) {
        let (now, node) = (self.now(), self.node_mut(at));
        let storage = node.engine_mut().storage_mut();
        if let Some(job) = storage.prepare() {
            storage.prepared(job.run());
        }
        // The engine hands out one of each at a time.
        let (flush, work) = (node.engine_mut().flush(now), node.engine_mut().work());
        let ends =
            [flush.is_some().then_some(Step::Flushed), work.is_some().then_some(Step::Worked)];
        (node.flush, node.work) = (flush.or(node.flush.take()), work.or(node.work.take()));
        for end in ends.into_iter().flatten() {
            let slow = self.work_times.get(&at).filter(|_| matches!(end, Step::Worked));
            let delay = 100 + self.rng.below(2000) + slow.unwrap_or(&0);
            self.after(delay, at, end);
        }
    }

    /// Starts the jobs of a server that reads its log on other threads.
    fn begin_reads(&mut self, at: ServerId) -> Result<(), Fatal> {
        let engine = self.node_mut(at).engine_mut();
        let lent = engine.lend()?.map(|job| Step::Apply(job.into()));
        let reads = std::iter::from_fn(|| engine.read_job()).map(Step::Read);
        for step in Vec::from_iter(reads.chain(lent)) {
            let delay = 20 + self.rng.below(500);
            self.after(delay, at, step);
        }
        Ok(())
    }

    fn set_alarm(&mut self, at: ServerId) {
        let Host { node, stops_at, wake, .. } = self.hosts.get_mut(&at).expect("a server");
        let due = u64::try_from(node.deadline().as_micros()).unwrap_or(u64::MAX);
        let due = due.min(stops_at.unwrap_or(u64::MAX)).max(self.time + 1);
        if wake.is_none_or(|(time, _)| time != due) {
            let ticket = self.queue.push(due, Event::Server(at, node.life, Step::Wake));
            if let Some(outdated) = wake.replace(ticket) {
                self.queue.cancel(outdated);
            }
        }
    }

    fn close(&mut self, id: ServerId) {
        self.host(id).stops_at = Some(self.time + STOP);
        self.node_mut(id).request_table.close();
    }

    fn end(&mut self, id: ServerId) {
        let host = self.host(id);
        host.node.kill();
        (host.stops_at, host.wake) = (None, None);
        for peer in self.peers(id) {
            self.link(id, peer).seems_open = false;
            self.cut(peer, id);
        }
    }
}
