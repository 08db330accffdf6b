//! Golden scripts: a few lines of orders to a cluster of engines, and the full trace of their
//! effects. The trace *is* the specification, and a change to it is reviewed as a diff.
//! `COPYCAT_UPDATE=1 cargo test -p copycat-sim scripts::` rewrites the traces.
//!
//! In these orders, `1` stands for the id of a server:
//!
//! - `cluster 1 2 3`: starts a cluster. `cluster 1 2 3 leader=1` also elects a leader. That part is
//!   not in the trace; afterwards, all know that the first entries of term 1 are committed.
//! - `limit sessions|answers|answer-bytes|keys|events|window|lag 1`: sets a bound (before
//!   `cluster`).
//! - `small 2 4096`: sets the segment size of one server (before `cluster`).
//! - `replace`: makes leaders replace dead members (before `cluster`).
//! - `wait 600ms`: lets time pass and polls all servers. `poll 1` polls one.
//! - `deliver`: delivers messages until none is left. `deliver 1 2` delivers those of one link,
//!   once, and `drop 1 2` drops them.
//! - `flush 1`, `flush`: flushes one disk or all of them. `hang 1` begins a flush that only ends
//!   with `unhang 1`.
//! - `put 1 key value`, `create 1 key` (if the key does not exist), `brief 1 key ttl-ms` (with a
//!   TTL), `large 1 key bytes` (a value of this length), `fill 1 N` (N puts of 4 KiB),
//!   `delete 1 key`.
//! - `number 1 session sequence key value`: a put with a sequence number. `keyed 1 name key value`:
//!   a put with an idempotency key.
//! - `raw 1 session sequence mode bytes`: a command in hexadecimal digits, with the compaction mode
//!   that its sender claims. `question 1 bytes`: a query in hexadecimal digits.
//! - `get 1 key [lease|sequential N]`.
//! - `register 1 timeout-ms [key]`, `alive 1 session [sequence event-index]`, `close 1 session`,
//!   `session 1 id`, `watch 1 session prefix`, `events 1 session [after]`.
//! - `transfer 1 2`, `join 1 id type`, `enter id told-by`, `turn 1 id type configuration`,
//!   `remove 1 id configuration`, `priority 1 id priority configuration`,
//!   `set 1 setting value configuration` (times in ms).
//! - `snapshot 1`, `compact 1`: request background work. `work 1` begins it, and `done 1` ends it.
//! - `crash 1`: cuts the power, and nothing unflushed survives. `start 1` starts the server again.
//! - `save 1`: copies the disk. `restore 1` puts the copy back, while the server is down.
//! - `free 1 bytes`: sets the free space of the disk.
//! - `show`, `members`, `log 1`: print the servers, their configurations, or the entries of a log.

mod damage;
mod describe;
mod forged;
mod pace;
mod pieces;
mod rounds;

use copycat_engine::machine::{Ask, CompactionMode, MachineType, StateMachine, encode_operation};
use copycat_engine::sessions::{KeepAlive, Submit};
use copycat_engine::{
    Change, Consistency, Engine, Input, Kind, MemberType, Message, Now, Options, Output, Query,
    Setting, Unserved,
};
use copycat_sim::{Node, bootstrap};
use copycat_storage::{Disk, MemDisk};
use copycat_store::{Command, Condition, Store};
use describe::{describe, describe_members, describe_output};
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
        let machine = MachineType::new(Store::default);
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

    fn step(&mut self, id: u64, input: Option<Input<MemDisk>>) {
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

    fn order(&mut self, line: &str) {
        let words: Vec<&str> = line.split_whitespace().collect();
        let number =
            |i: usize| words[i].parse::<u64>().unwrap_or_else(|_| panic!("{line}: no number"));
        match words[0] {
            "limit" => {
                let most = number(2);
                match words[1] {
                    "sessions" => self.options.settings.sessions = most,
                    "answers" => self.options.settings.session_answers = most,
                    "answer-bytes" => self.options.settings.session_answer_bytes = most,
                    "keys" => self.options.settings.keys = most,
                    "events" => self.options.settings.session_limits.events = most,
                    "window" => {
                        self.options.settings.idempotency_window = Duration::from_millis(most);
                    }
                    "lag" => self.options.sequential_lag = most,
                    other => panic!("unknown bound {other}"),
                }
            }
            "small" => drop(
                self.small.insert(number(1), u32::try_from(number(2)).expect("a small number")),
            ),
            "replace" => self.options.auto_replace = true,
            "set" => {
                let (at, value, configuration) = (number(1), number(3), number(4));
                let setting =
                    Setting::ALL.into_iter().find(|s| s.name() == words[2]).expect("a setting");
                let named = [(setting, value)].into_iter().collect();
                self.change(at, Change::Settings { named, configuration });
            }
            "large" => self.put(
                number(1),
                (words[2], &"x".repeat(words[3].parse().expect("bytes"))),
                0,
                0,
                None,
            ),
            "cluster" => {
                (self.nodes, self.wire) = (BTreeMap::new(), Vec::new());
                let leader = words.last().and_then(|w| w.strip_prefix("leader="));
                for i in 1..words.len() - usize::from(leader.is_some()) {
                    self.add(number(i));
                }
                if let Some(leader) = leader {
                    return self.elect(leader.parse().expect("a number"));
                }
                for id in self.ids() {
                    self.start(id);
                }
            }
            "wait" => {
                let ms = words[1].trim_end_matches("ms").parse().expect("milliseconds");
                self.time += Duration::from_millis(ms);
                for id in self.ids() {
                    self.step(id, None);
                }
            }
            "poll" => self.step(number(1), None),
            "deliver" if words.len() == 3 => self.deliver(Some((number(1), number(2)))),
            "deliver" => {
                for _ in 0..50 {
                    self.deliver(None);
                }
            }
            "drop" => {
                let link = (number(1), number(2));
                self.wire.retain(|&(from, to, _)| (from, to) != link);
            }
            "flush" if words.len() == 2 => self.flush(number(1)),
            "flush" => self.ids().into_iter().for_each(|id| self.flush(id)),
            "put" => self.put(number(1), (words[2], words[3]), 0, 0, None),
            "register" => {
                let key = words.get(3).map(ToString::to_string);
                self.submit(
                    number(1),
                    Submit::Register { timeout_ms: number(2), name: "s".into(), key },
                );
            }
            "number" => {
                let (session, sequence) = (number(2), number(3));
                self.put(number(1), (words[4], words[5]), session, sequence, None);
            }
            "keyed" => self.put(number(1), (words[3], words[4]), 0, 0, Some(words[2].into())),
            "raw" => {
                let (session, sequence, operation) = (number(2), number(3), bytes_of(words[5]));
                let mode = u8::try_from(number(4)).expect("a byte");
                self.submit(
                    number(1),
                    Submit::Command {
                        operation: operation.into(),
                        mode,
                        session,
                        sequence,
                        key: None,
                    },
                );
            }
            "question" => self.ask(number(1), Ask::Machine(bytes_of(words[2]))),
            "log" => {
                let storage = self.running(number(1)).storage();
                let entry = |index| {
                    let entry = storage.get(index).expect("it is read").expect("an entry");
                    let kind = Kind::from_byte(entry.kind).expect("a known kind");
                    let mode = CompactionMode::from_byte(entry.mode);
                    format!("{index}@{} {kind:?} {mode:?}, {} bytes", entry.term, entry.data.len())
                };
                let lines: Vec<String> =
                    (storage.first_index()..=storage.last_index()).map(entry).collect();
                lines.iter().for_each(|line| self.say(line));
            }
            "brief" => self.command(
                number(1),
                &put(words[2], "", number(3), Condition::Always),
                (0, 0),
                None,
            ),
            "create" => {
                self.command(number(1), &put(words[2], "", 0, Condition::Absent), (0, 0), None);
            }
            "watch" => {
                let target = copycat_store::Target::Prefix(words[3].into());
                let command = Command::Watch { target, values: false, limit: 10 };
                let (operation, mode) = (encode_operation(&command), Store::mode(&command) as u8);
                let submit = Submit::Command {
                    operation: operation.into(),
                    mode,
                    session: number(2),
                    sequence: 0,
                    key: None,
                };
                self.submit(number(1), submit);
            }
            "alive" => {
                let (sequence, event_index) =
                    if words.len() > 3 { (number(3), number(4)) } else { (0, 0) };
                let item = KeepAlive {
                    session: number(2),
                    sequence,
                    event_index,
                    alive: true,
                    ..KeepAlive::default()
                };
                self.submit(number(1), Submit::KeepAlive(item));
            }
            "close" => self.submit(number(1), Submit::Unregister { session: number(2) }),
            "events" => {
                let after = (words.len() > 3).then(|| number(3));
                self.ask(number(1), Ask::Events { session: number(2), after, bytes: 1000 });
            }
            "session" => self.ask(number(1), Ask::Session(number(2))),
            "get" => {
                let (consistency, index) = match words.get(3) {
                    Some(&"lease") => (Consistency::Lease, 0),
                    Some(&"sequential") => (Consistency::Sequential, number(4)),
                    _ => (Consistency::Linearizable, 0),
                };
                let operation =
                    encode_operation(&copycat_store::Query::Get { key: words[2].into() });
                self.requests += 1;
                let query = Query { consistency, index, ask: Ask::Machine(operation) };
                self.step(number(1), Some(Input::Query { id: self.requests, query }));
            }
            "transfer" => {
                self.requests += 1;
                let (target, reply) = (Some(number(2)), Some(self.requests));
                self.step(number(1), Some(Input::Transfer { target, reply }));
            }
            "fill" => (0..number(2))
                .for_each(|_| self.put(number(1), ("filled", &"x".repeat(4096)), 0, 0, None)),
            "snapshot" => drop(self.running(number(1)).request_snapshot()),
            "compact" => drop(self.running(number(1)).request_compaction(false)),
            "work" => {
                let id = number(1);
                let work = self.running(id).work();
                self.say(&work.as_ref().map_or(format!("{id} has nothing to do"), |work| {
                    format!("{id} begins {work:?}")
                }));
                self.node(id).work = work;
            }
            "done" => {
                let work = self.node(number(1)).work.take().expect("work was begun");
                let worked = work.run(usize::MAX, || true).expect("it is not interrupted");
                self.step(number(1), Some(Input::Worked(worked)));
            }
            "free" => {
                // Set a limit that is never reached, to learn how much is in use.
                let (disk, most) = (&self.nodes[&number(1)].disk, u64::MAX / 2);
                disk.set_capacity(Some(most));
                let used = most - disk.available().expect("it says");
                disk.set_capacity(Some(used + number(2)));
            }
            "delete" => {
                let command =
                    Command::Delete { key: words[2].into(), condition: Condition::Always };
                self.command(number(1), &command, (0, 0), None);
            }
            "crash" => {
                let node = self.nodes.get_mut(&number(1)).expect("a member");
                node.kill();
                node.disk.crash(&mut || 0);
            }
            "join" => {
                let (at, id, member_type) = (number(1), number(2), type_of(words[3]));
                let (peer, http) = (format!("s{id}:1"), format!("s{id}:2"));
                self.change(at, Change::Join { id, identity: id * 11, peer, http, member_type });
            }
            "turn" => {
                let (at, id, member_type, configuration) =
                    (number(1), number(2), type_of(words[3]), number(4));
                self.change(at, Change::Type { id, member_type, configuration, force: false });
            }
            "remove" => {
                let (at, id, configuration) = (number(1), number(2), number(3));
                self.change(at, Change::Remove { id, configuration, force: false });
            }
            "priority" => {
                let (at, id, configuration) = (number(1), number(2), number(4));
                let priority = u8::try_from(number(3)).expect("a byte");
                self.change(at, Change::Priority { id, priority, configuration });
            }
            "enter" => {
                // A server that has joined starts with the configuration that it was told.
                let (id, told_by) = (number(1), number(2));
                self.add(id);
                let teller = self.nodes[&told_by].engine.as_ref().expect("it runs");
                let (index, known) =
                    (teller.status().commit, teller.committed_configuration().clone());
                self.node(id).joined = Some((index, known));
                self.start(id);
                self.node(id).joined = None;
            }
            "members" => {
                for id in self.ids() {
                    if let Some(engine) = &self.nodes[&id].engine {
                        let text =
                            format!("{id} knows {}", describe_members(engine.configuration()));
                        self.say(&text);
                    }
                }
            }
            "save" => {
                self.copies.entry(number(1)).or_default().0 =
                    Some(self.node(number(1)).disk.fork());
            }
            "restore" => {
                let (copy, times) = self.copies.entry(number(1)).or_default();
                *times += 1;
                self.node(number(1)).disk = copy.take().expect("a copy");
            }
            "hang" => {
                let (id, now) = (number(1), self.now());
                let job = self.running(id).flush(now).expect("there is something to flush");
                self.node(id).flush = Some(job);
            }
            "unhang" => {
                let job = self.node(number(1)).flush.take().expect("a flush hangs");
                let persisted = job.run().expect("the disk works");
                self.step(number(1), Some(Input::Persisted(persisted)));
            }
            "start" => self.start(number(1)),
            "show" => {
                for id in self.ids() {
                    let text = match &self.nodes[&id].engine {
                        None => format!("{id} is down"),
                        Some(e) => {
                            let s = e.status();
                            format!(
                                "{id} {} term {} vote {} leader {:?} log {} durable {} commit {} \
                                 applied {}",
                                s.role,
                                s.term,
                                s.vote,
                                s.leader,
                                s.last_index,
                                s.durable_index,
                                s.commit,
                                s.applied
                            )
                        }
                    };
                    self.say(&text);
                }
            }
            other => panic!("unknown order {other}"),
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

    fn running(&mut self, id: u64) -> &mut Engine<MemDisk> {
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

fn put(key: &str, value: &str, ttl_ms: u64, condition: Condition) -> Command {
    let content_type = "text/plain".into();
    Command::Put {
        key: key.into(),
        value: value.into(),
        content_type,
        ttl_ms,
        ephemeral: false,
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
    for (bug, name) in seen_by {
        let path = format!("{}/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
        let script = std::fs::read_to_string(&path).expect("a script");
        let options = Options { bug: Some(bug), ..Options::default() };
        let trace = std::panic::catch_unwind(|| play(&script, options));
        assert!(trace.map_or(true, |trace| trace != script), "{bug:?} is not seen by {path}");
    }
}
