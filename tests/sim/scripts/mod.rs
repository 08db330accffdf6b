//! Golden scripts: a few lines of orders to a cluster of engines, and the full trace of their
//! effects. The trace *is* the specification, and a change to it is reviewed as a diff.
//! `COPYCAT_UPDATE=1 cargo test -p copycat-sim scripts::` rewrites the traces.
//! [`orders`] lists the orders.

mod chunks;
mod damage;
mod describe;
mod forged;
mod laggards;
mod loading;
mod orders;
mod pace;
mod rounds;
mod rules;
mod time;
mod traffic;
mod unreached;

use copycat_engine::machine::{Ask, Executor, MachineType, StateMachine, encode_operation};
use copycat_engine::sessions::Submit;
use copycat_engine::{
    Change, Consistency, Engine, Input, Kind, MemberType, Message, Now, Options, Output, Query,
    Unserved,
};
use copycat_protocol::format::Feature;
use copycat_sim::{Node, bootstrap};
use copycat_storage::{Entry, MemDisk};
use copycat_store::{Command, Condition, Store};
use describe::{describe, describe_output};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;

#[derive(Default)]
struct Lab {
    options: Options,
    /// The segment sizes of servers that do not use the default.
    small: BTreeMap<u64, u32>,
    nodes: BTreeMap<u64, Node>,
    /// A copy of each disk, and the number of times that one was put back.
    copies: BTreeMap<u64, (Option<MemDisk>, u64)>,
    wire: Vec<(u64, u64, Message)>,
    time: Duration,
    requests: u64,
    trace: String,
}

impl Lab {
    fn now(&self) -> Now {
        Now { monotonic: self.time, wall: 1000 }
    }

    fn say(&mut self, text: &str) {
        writeln!(self.trace, "  {text}").expect("a string grows");
    }

    /// Adds a server with an empty disk, which is down.
    fn add(&mut self, id: u64) {
        let machine = MachineType::new(without_history);
        let mut node = Node::new(id, MemDisk::new(), self.options.clone(), machine);
        node.segment_size = self.small.get(&id).copied().unwrap_or(SEGMENT);
        self.nodes.insert(id, node);
        self.copies.remove(&id);
    }

    fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("a server")
    }

    fn start(&mut self, id: u64) {
        let (now, initial) = (self.now(), bootstrap(self.ids()));
        let seed = id * 1000 + self.copies.get(&id).map_or(0, |copy| copy.1);
        self.node(id).start(now, seed, &initial);
    }

    fn step(&mut self, id: u64, input: Option<Input>) {
        let now = self.now();
        let Some(node) = self.nodes.get_mut(&id).filter(|node| node.is_up()) else { return };
        if let Some(input) = input {
            node.step(now, input).expect("it goes on");
        }
        for output in node.poll(now).expect("it goes on") {
            match output {
                Output::Send { to, message } => {
                    self.say(&format!("{id} -> {to}  {}", describe(&message)));
                    self.wire.push((id, to, message));
                }
                Output::Reply { id: request, result, .. } => {
                    let text = match result {
                        Ok(r) => {
                            format!("{} at {}", describe_output(&r.output, r.consistency), r.index)
                        }
                        Err(Unserved::Refused(refusal)) => format!("{refusal:?}"),
                        Err(why) => format!("{why:?}"),
                    };
                    self.say(&format!("{id} answers request {request}: {text}"));
                }
                Output::Event(event) => self.say(&format!("{id} {event:?}")),
                Output::Refused { peer, .. } => self.say(&format!("{id} refuses {peer}")),
            }
        }
    }

    fn flush(&mut self, id: u64) {
        let now = self.now();
        if self.node(id).is_up() && self.node(id).flush_now(now).expect("it goes on") {
            self.say(&format!("{id} has flushed"));
            self.step(id, None);
        }
    }

    fn cluster(&self, id: u64) -> u128 {
        self.nodes.get(&id).map_or(0, Node::cluster)
    }

    /// Delivers the messages that are on one link now, or on all links.
    fn deliver(&mut self, link: Option<(u64, u64)>) {
        for (from, to, message) in std::mem::take(&mut self.wire) {
            if link.is_none_or(|l| l == (from, to)) {
                self.step(
                    to,
                    Some(Input::Message {
                        from,
                        identity: from * 11,
                        cluster: self.cluster(from),
                        message,
                    }),
                );
            } else {
                self.wire.push((from, to, message));
            }
        }
    }

    /// Elects this server, and runs the cluster until all servers know the log as it is then. The
    /// trace does not show this.
    fn elect(&mut self, leader: u64) {
        let shown = self.trace.len();
        self.start(leader);
        self.time = self.running(leader).deadline();
        // The others start only now, so they have no reason to stand for election.
        for id in self.ids().into_iter().filter(|&id| id != leader) {
            self.start(id);
        }
        self.step(leader, None);
        for beat in 0..3 {
            for _ in 0..8 {
                self.deliver(None);
                self.ids().into_iter().for_each(|id| self.flush(id));
            }
            if beat < 2 {
                self.time += Duration::from_millis(100);
                self.step(leader, None);
            }
        }
        assert_eq!(self.running(leader).role(), copycat_engine::Role::Leader);
        assert!(self.wire.is_empty(), "something is still on its way: {:?}", self.wire);
        self.trace.truncate(shown);
    }

    fn running(&mut self, id: u64) -> &mut Engine {
        self.node(id).engine_mut()
    }

    fn change(&mut self, at: u64, change: Change) {
        self.requests += 1;
        self.step(at, Some(Input::Change { id: self.requests, change }));
    }

    fn put(
        &mut self,
        id: u64,
        (key, value): (&str, &str),
        session: u64,
        sequence: u64,
        name: Option<String>,
    ) {
        self.command(id, &put(key, value, 0, Condition::Always), (session, sequence), name);
    }

    fn command(
        &mut self,
        id: u64,
        command: &Command,
        (session, sequence): (u64, u64),
        key: Option<String>,
    ) {
        let (operation, mode) = (encode_operation(command), Store::mode(command) as u8);
        self.submit(
            id,
            Submit::Command { operation: operation.into(), mode, session, sequence, key },
        );
    }

    fn submit(&mut self, id: u64, submit: Submit) {
        self.requests += 1;
        self.step(id, Some(Input::Submit { id: self.requests, submit }));
    }

    fn ask(&mut self, id: u64, ask: Ask) {
        self.requests += 1;
        let query = Query { consistency: Consistency::Sequential, index: 0, ask };
        self.step(id, Some(Input::Query { id: self.requests, query }));
    }

    fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }
}

const SEGMENT: u32 = 16384;

/// Returns a store whose overwrites free the log at once, without an entry for that setting.
fn without_history() -> Store {
    let off = copycat_protocol::store::history::Command::SetBudget(Some(0));
    let data = encode_operation(&Command::History(off));
    let entry = Entry { index: 1, kind: Kind::Command as u8, data, ..Entry::default() };
    let mut executor = Executor::of_log(Store::default());
    executor.raise_level(Feature::Extension.level());
    executor.apply((&entry).into()).expect("a command");
    executor.machine().clone()
}

fn put(key: &str, value: &str, ttl_ms: u64, condition: Condition) -> Command {
    let content_type = "text/plain".into();
    Command::Put {
        key: key.into(),
        value: value.into(),
        content_type,
        ttl_ms,
        ephemeral: false,
        keep: false,
        condition,
    }
}

/// Returns a put as it is logged, and its compaction mode.
fn command(key: &str, value: &str) -> (Vec<u8>, u8) {
    let command = put(key, value, 0, Condition::Always);
    (encode_operation(&command), Store::mode(&command) as u8)
}

fn bytes_of(digits: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).expect("two digits");
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn type_of(word: &str) -> MemberType {
    match word {
        "active" => MemberType::Active,
        "passive" => MemberType::Passive,
        "reserve" => MemberType::Reserve,
        other => panic!("{other} is no type"),
    }
}

/// Returns the trace of a script: its own lines, each order followed by its effects.
fn play(script: &str, options: Options) -> String {
    let mut lab = Lab { options, ..Lab::default() };
    for line in script.lines() {
        if line.starts_with("  ") {
            continue;
        }
        lab.trace.push_str(line);
        lab.trace.push('\n');
        if !line.trim().is_empty() && !line.starts_with('#') {
            lab.order(line);
        }
    }
    lab.trace
}

#[test]
fn scripts_play_as_written() {
    let directory = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts");
    let mut played = 0;
    let mut names: Vec<_> = std::fs::read_dir(directory)
        .expect("the scripts")
        .map(|f| f.expect("a file").path())
        .collect();
    names.sort();
    for path in names.into_iter().filter(|p| p.extension().is_some_and(|e| e == "txt")) {
        let script = std::fs::read_to_string(&path).expect("a script");
        let trace = play(&script, Options::default());
        if std::env::var_os("COPYCAT_UPDATE").is_some() {
            std::fs::write(&path, &trace).expect("a script is written");
        } else {
            for (number, (expected, got)) in script.lines().zip(trace.lines()).enumerate() {
                assert_eq!(expected, got, "{}:{}", path.display(), number + 1);
            }
            assert_eq!(script.lines().count(), trace.lines().count(), "{}", path.display());
        }
        played += 1;
    }
    assert!(played >= 8, "only {played} scripts");
}

/// Scripts show bugs that no search of the simulator finds: the trace differs from the written one.
#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_are_seen() {
    use crate::planted::is_planted;
    use copycat_engine::Bug;
    let seen_by = [
        (Bug::ChangesAtOnce, "changes"),
        (Bug::ChangeBeforeInitialize, "changes"),
        (Bug::DiscardBeforeCommit, "undone"),
        (Bug::StatusMovesIndex, "changes"),
        (Bug::LeaseAfterTransfer, "transfer"),
        (Bug::InstallSaysNotApplied, "install"),
        (Bug::MalformedApplied, "malformed"),
        (Bug::LeaseByNewTimeoutAtOnce, "timeout-longer"),
        (Bug::VoteByNewTimeoutAtOnce, "timeout-shorter"),
        (Bug::SegmentsNeverGrow, "larger"),
        (Bug::AloneByNumber, "vote-given-up"),
        (Bug::LeaseWithoutVote, "vote-given-up"),
        (Bug::AloneUncommitted, "last-voter"),
        (Bug::TermBehindLog, "fed-newer-term"),
        (Bug::QuorumOfTheRemembered, "quorum-guard"),
        (Bug::ReportsUndurable, "demotion-forgotten"),
        (Bug::KnownOutlivesStart, "older-copy"),
        (Bug::ServesOldCommit, "old-commit"),
        (Bug::FeedByOldMatch, "feed-again"),
        (Bug::FullByPromise, "promotion-undone"),
        (Bug::ReserveByPromise, "reserve-undone"),
        (Bug::CandidateDropsSnapshot, "install-standing"),
        (Bug::HungDiskStands, "hung-disk"),
        (Bug::KeysEndOnApplyOnly, "windows"),
        (Bug::JudgedByOverdue, "overdue"),
        (Bug::StaysWithoutRoom, "full-leader"),
        (Bug::PromisesForgotten, "older-copy"),
        (Bug::FullBehindForEver, "full-behind"),
        (Bug::EntriesAfterTransfer, "transfer-busy"),
        (Bug::RepeatsNeedRoom, "full-repeat"),
        (Bug::ReadsWaitForHeartbeat, "read-next"),
    ];
    for (bug, name) in seen_by.into_iter().filter(|&(bug, _)| is_planted(bug)) {
        let path = format!("{}/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        let script = std::fs::read_to_string(&path).expect("a script");
        let options = Options { bug: Some(bug), ..Options::default() };
        let trace = std::panic::catch_unwind(|| play(&script, options));
        assert!(trace.map_or(true, |trace| trace != script), "{bug:?} is not seen by {path}");
    }
}
