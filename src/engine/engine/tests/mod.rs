//! Safety rules of consensus, tested on one engine. The tests play all other members.

mod deadlines;
mod majorities;
mod repairs;
mod uncommitted;

use crate::machine::{
    Bincode, Commit, Context, MachineType, Persistence, StateMachine, encode_operation,
};
use crate::sessions::Submit;
use crate::*;
use copycat_protocol::{Ask, CompactionMode};
use copycat_storage::{MemDisk, Seed, Storage};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The engine's own id.
const ME: ServerId = 1;
/// The election timeout. Like all times in these tests, it is in milliseconds.
const T: u64 = 1000;
const HEARTBEAT: u64 = T / 5;

/// A machine whose command sets a timer for so many milliseconds, unless that is 0.
struct Timers;

impl StateMachine for Timers {
    type Codec = Bincode;
    type Command = u64;
    type Query = ();
    type Output = ();
    type Answer = ();
    type Event = ();

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<u64>, context: &mut Context<()>) {
        if commit.operation > 0 {
            context.schedule(commit.time + commit.operation, Vec::new());
        }
    }

    fn query(&self, (): ()) {}
}

fn command(timer_ms: u64) -> Submit {
    Submit::command(encode_operation(&timer_ms), CompactionMode::Default)
}

fn at(ms: u64) -> Now {
    Now { monotonic: Duration::from_millis(ms), wall: 1000 }
}

fn options() -> Options {
    Options::with_election_timeout(Duration::from_millis(T))
}

/// An engine with its clock and its outputs.
struct Rig {
    engine: Engine,
    time: u64,
    others: Vec<ServerId>,
    sent: Vec<(ServerId, Message)>,
    requests: RequestId,
    replies: BTreeMap<RequestId, Result<Reply, Unserved>>,
    /// The latest round of heartbeats.
    round: u64,
    /// The others acknowledge no entry above this index.
    stalled_at: Index,
    /// The members that report a full disk.
    full: Vec<ServerId>,
    /// The digest that the others report.
    digest: (Index, u32),
}

impl Rig {
    /// Starts the first of members with these types, and lets its election timeout pass.
    fn candidate(types: &[MemberType], options: Options) -> Self {
        Self::candidate_with(types, options, MachineType::new(|| Timers))
    }

    fn candidate_with(types: &[MemberType], options: Options, machine: MachineType) -> Self {
        let ids = ME..=types.len() as u64;
        let mut all = Configuration::bootstrap(ids.clone().map(|id| (id, format!("s{id}:1"))));
        for ((&id, member), &member_type) in all.members.iter_mut().zip(types) {
            (member.member_type, member.identity) = (member_type, Some(id));
        }
        let seed = Seed { identity: ME, salt: 1, now_ms: 1 };
        let small = copycat_storage::Options { segment_size: 64 * 1024 };
        let storage = Storage::open(Arc::new(MemDisk::new()), small, seed).unwrap();
        let mut rig = Self {
            engine: Engine::new(ME, options, 1, at(0), storage, machine, all).unwrap(),
            time: 0,
            others: ids.skip(1).collect(),
            sent: Vec::new(),
            requests: 0,
            replies: BTreeMap::new(),
            round: 0,
            stalled_at: Index::MAX,
            full: Vec::new(),
            digest: (0, 0),
        };
        for id in rig.others.clone() {
            let http = String::new();
            rig.step(Input::Peer { id, identity: id, cluster: 0, http, level: LEVEL });
        }
        rig.settle();
        while rig.engine.role() == Role::Follower {
            rig.time += HEARTBEAT;
            rig.settle();
        }
        rig
    }

    /// Returns a leader whose whole log is committed.
    fn leader(types: &[MemberType], options: Options) -> Self {
        Self::candidate(types, options).elected()
    }

    fn elected(mut self) -> Self {
        let others = self.others.clone();
        self.receive(&others, &Message::PreVoteReply { term: 1, granted: true });
        self.receive(&others, &Message::VoteReply { term: 1, granted: true });
        self.beat(2, &others);
        assert!(self.engine.raft.is_ready_leader());
        self
    }

    fn step(&mut self, input: Input) {
        self.engine.step(at(self.time), input).unwrap();
    }

    /// Polls and flushes until the engine has nothing left to do at this time.
    fn settle(&mut self) {
        loop {
            self.step(Input::Drained);
            let has_more = self.engine.poll(at(self.time)).unwrap();
            match self.engine.flush(at(self.time)) {
                Some(job) => self.step(Input::Persisted(job.run().unwrap())),
                None if has_more => {}
                None => break,
            }
        }
        for output in self.engine.take_outputs() {
            match output {
                Output::Send { to, message } => {
                    if let Message::Append { round, .. } = message {
                        self.round = round;
                    }
                    self.sent.push((to, message));
                }
                Output::Reply { id, result, .. } => drop(self.replies.insert(id, result)),
                Output::Refused { .. } | Output::Event(_) => {}
            }
        }
    }

    fn deliver(&mut self, from: ServerId, message: Message) {
        self.step(Input::Message { from, identity: from, cluster: self.engine.cluster(), message });
    }

    fn receive(&mut self, members: &[ServerId], message: &Message) {
        members.iter().for_each(|&from| self.deliver(from, message.clone()));
        self.settle();
    }

    /// Lets members acknowledge the latest round and the whole log, whatever they were sent, until
    /// neither advances.
    fn acknowledge(&mut self, members: &[ServerId]) {
        loop {
            let (round, last) = (self.round, self.engine.storage().last_index());
            for &from in members {
                let reply = Message::AppendReply {
                    term: 1,
                    incarnation: 1,
                    round,
                    outcome: AppendOutcome::Matched(last.min(self.stalled_at)),
                    wants: 0,
                    lost: false,
                    digest: self.digest,
                    configuration: self.engine.raft.configurations().committed_index(),
                    is_full: self.full.contains(&from),
                };
                self.deliver(from, reply);
            }
            self.settle();
            if (round, last) == (self.round, self.engine.storage().last_index()) {
                return;
            }
        }
    }

    /// Lets heartbeats pass, which these members answer.
    fn beat(&mut self, count: u64, members: &[ServerId]) {
        for _ in 0..count {
            self.time += HEARTBEAT;
            self.settle();
            self.acknowledge(members);
        }
    }

    fn request(&mut self, input: impl FnOnce(RequestId) -> Input) -> RequestId {
        self.requests += 1;
        self.step(input(self.requests));
        self.settle();
        self.requests
    }

    fn submit(&mut self, submit: Submit) -> RequestId {
        self.request(|id| Input::Submit { id, submit })
    }

    /// Commits a submission with the help of all members, and returns its index.
    fn commit(&mut self, submit: Submit) -> Index {
        let id = self.submit(submit);
        self.acknowledge(&self.others.clone());
        self.replies[&id].as_ref().unwrap().index
    }

    fn read(&mut self, consistency: Consistency) -> RequestId {
        let query = Query { consistency, index: 0, ask: Ask::Machine(encode_operation(&())) };
        self.request(|id| Input::Query { id, query })
    }

    fn is_served(&self, id: RequestId) -> bool {
        self.replies.get(&id).is_some_and(Result::is_ok)
    }
}
