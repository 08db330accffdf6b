//! The orders of golden scripts.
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
//! - `transfer 1 2`, `join 1 id type`, `enter id told-by`, `turn 1 id type configuration [force]`,
//!   `remove 1 id configuration`, `priority 1 id priority configuration`,
//!   `set 1 setting value configuration` (times in ms).
//! - `snapshot 1`, `compact 1`: request background work. `work 1` begins it, and `done 1` ends it.
//! - `crash 1`: cuts the power, and nothing unflushed survives. `start 1` starts the server again.
//! - `save 1`: copies the disk. `restore 1` puts the copy back, while the server is down.
//! - `free 1 bytes`: sets the free space of the disk.
//! - `show`, `members`, `log 1`: print the servers, their configurations, or the entries of a log.

use super::describe::describe_members;
use super::{Lab, bytes_of, put, type_of};
use copycat_engine::machine::{Ask, CompactionMode, StateMachine, encode_operation};
use copycat_engine::sessions::{KeepAlive, Submit};
use copycat_engine::{Change, Consistency, Input, Kind, Query, Setting};
use copycat_storage::Disk;
use copycat_store::{Command, Condition, Store};
use std::collections::BTreeMap;
use std::time::Duration;

impl Lab {
    pub(super) fn order(&mut self, line: &str) {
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
                    Submit::Register {
                        timeout_ms: number(2),
                        name: "s".into(),
                        key,
                        lock_delay_ms: 0,
                    },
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
                let force = words.get(5) == Some(&"force");
                self.change(at, Change::Type { id, member_type, configuration, force });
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
}
