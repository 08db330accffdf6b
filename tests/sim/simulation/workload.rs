//! The clients: their requests, their knowledge, and the history that is checked for
//! linearizability.

use crate::simulation::faults::Profile;
use crate::simulation::invariants::{Invariants, decode_get};
use crate::simulation::model::Model;
use crate::simulation::nodes::Waiter;
use copycat_engine::machine::{
    Ask, Outcome, StateMachine, decode_operation, decode_output, encode_operation,
};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_engine::{Consistency, Reply, RequestId};
use copycat_store::split_reads::without_value;
use copycat_store::{
    Command, Condition, Operation, OperationOutput, Output, Predicate, Query, Store,
};
use copycat_testkit::Rng;
use copycat_testkit::linearizability::{
    History, Kind, Op, OpId, Outcome as Answer, Require, Written,
};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;

/// The forms that the same conditional write can take.
#[derive(Debug, Clone, Copy)]
enum Form {
    Plain,
    Transaction,
    Batch,
}

/// A write of one key.
#[derive(Debug, Clone)]
struct Write {
    key: usize,
    /// The new value, or `None` to remove the key.
    value: Option<Vec<u8>>,
    condition: Condition,
    form: Form,
}

impl Write {
    fn command(&self, key: &[u8]) -> Command {
        let (key, value, condition) = (key.to_vec(), self.value.clone(), self.condition.clone());
        let content_type = String::from("text/plain");
        if let Form::Transaction = self.form {
            let predicate = match condition {
                Condition::Always => Predicate::All(Vec::new()),
                Condition::Absent => Predicate::Version { key: key.clone(), version: 0 },
                Condition::Exists => Predicate::Exists { key: key.clone(), exists: true },
                Condition::Versions(v) => {
                    let is = |version| Predicate::Version { key: key.clone(), version };
                    Predicate::Any(v.into_iter().map(is).collect())
                }
            };
            let otherwise = vec![Operation::Get { key: key.clone() }];
            let then = vec![match value {
                Some(value) => Operation::Put { key, value, content_type, ttl_ms: 0 },
                None => Operation::Delete { key },
            }];
            return Command::Transaction {
                condition: predicate,
                then,
                otherwise,
                max_bytes: 1 << 20,
            };
        }
        let command = match value {
            Some(value) => Command::Put {
                key,
                value,
                content_type,
                ttl_ms: 0,
                ephemeral: false,
                keep: false,
                condition,
            },
            None => Command::Delete { key, condition },
        };
        let Form::Batch = self.form else { return command };
        // This put always fails, so most of the entry is dead.
        let dead = Command::Put {
            key: b"never".to_vec(),
            value: vec![0; DEAD_BYTES],
            content_type: String::new(),
            ttl_ms: 0,
            ephemeral: false,
            keep: false,
            condition: Condition::Exists,
        };
        Command::Batch(vec![command, dead])
    }

    /// Returns the outcome of the write, whatever its form.
    fn written(&self, output: Output, index: u64) -> Result<Written, String> {
        Ok(match output {
            Output::Put { .. } => Written::Put { version: index },
            Output::Deleted { version } => Written::Deleted { version },
            Output::ConditionFailed { version } => Written::Failed { version },
            Output::Batch(outputs) => {
                let [one, _] = <[Output; 2]>::try_from(outputs)
                    .map_err(|all| format!("MALFORMED output: {all:?}"))?;
                return self.written(one, index);
            }
            Output::Transaction { succeeded, results } => match (succeeded, results.as_slice()) {
                (true, [OperationOutput::Put { .. }]) => Written::Put { version: index },
                (true, [OperationOutput::Deleted { version }]) => {
                    Written::Deleted { version: *version }
                }
                (false, [OperationOutput::Value(item)]) => {
                    Written::Failed { version: item.as_ref().map(|i| i.version) }
                }
                _ => return Err(format!("MALFORMED output: {succeeded}, {results:?}")),
            },
            _ => return Err(format!("MALFORMED output: {output:?}")),
        })
    }
}

/// The size of the dead value in a batch, in bytes.
const DEAD_BYTES: usize = 800;
/// Time that a client waits for a reply, in microseconds.
pub(crate) const PATIENCE: u64 = 3_000_000;
/// Prefix of the keys with a TTL.
pub(crate) const BRIEF: &str = "brief-";
/// Maximum TTL in milliseconds.
pub(crate) const LONGEST_TTL: u64 = 3000;

#[derive(Debug, Clone)]
enum What {
    Write(Write),
    /// A put of a separate kind of key, which expires, or a new lifetime for it. [`Invariants`]
    /// knows when it ends.
    Brief {
        key: u64,
        ttl_ms: u64,
        touches: bool,
    },
    Get {
        key: usize,
        consistency: Consistency,
    },
}

#[derive(Debug, Clone)]
struct Waiting {
    request: RequestId,
    what: What,
    /// The operation in the history, or `None` for a sequential read, which is checked against its
    /// index.
    op: Option<OpId>,
    /// The server that has the request, and the time since when it has it.
    handed: Option<(usize, u64)>,
    /// Set when the client hangs up.
    left: Rc<Cell<bool>>,
    /// True while a read asks only for the version, as that of a large value does.
    is_large: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Client {
    waiting: Option<Waiting>,
    /// The highest index that the client has seen.
    seen: u64,
    /// The versions that the client knows, by key.
    versions: BTreeMap<usize, u64>,
    /// The server that answered last.
    pub server: Option<u64>,
    /// The server where a loyal client reads, whoever leads.
    pub home: usize,
    loyal: bool,
}

pub(crate) struct Workload {
    /// True if clocks jump, so that leases mean nothing.
    jumps: bool,
    /// Percentage of the values that are large.
    large: u64,
    pub clients: Vec<Client>,
    pub keys: Vec<Vec<u8>>,
    history: History,
    next_value: u64,
    next_request: u64,
    /// Writes that were reported to have had no effect.
    refused: Vec<Vec<u8>>,
    pub acknowledged: u64,
    pub stopped: bool,
    lease_reads: u64,
    sequential_reads: u64,
}

impl Workload {
    pub(crate) fn new(profile: &Profile, rng: &mut Rng) -> Self {
        let mut client = || Client {
            home: rng.below(profile.servers) as usize,
            loyal: rng.chance(profile.loyal, 100),
            ..Client::default()
        };
        Self {
            jumps: profile.jumps,
            large: profile.large,
            clients: (0..profile.clients).map(|_| client()).collect(),
            keys: (0..profile.keys).map(|k| format!("key-{k}").into_bytes()).collect(),
            history: History::new(),
            next_value: 0,
            next_request: 0,
            refused: Vec::new(),
            acknowledged: 0,
            stopped: false,
            lease_reads: 0,
            sequential_reads: 0,
        }
    }

    pub(crate) fn is_waiting(&self, client: usize, request: RequestId) -> bool {
        self.clients[client].waiting.as_ref().is_some_and(|w| w.request == request)
    }

    /// Returns true if this client sends its request to its own server.
    pub(crate) fn stays(&self, client: usize) -> bool {
        let client = &self.clients[client];
        client.loyal && client.waiting.as_ref().is_some_and(|w| matches!(w.what, What::Get { .. }))
    }

    /// Returns true if this client waits for a mere delete. A batch has a put in it.
    pub(crate) fn deletes(&self, client: usize) -> bool {
        let waiting = self.clients[client].waiting.as_ref();
        let Some(What::Write(write)) = waiting.map(|w| &w.what) else { return false };
        write.value.is_none() && !matches!(write.form, Form::Batch)
    }

    /// Returns the bytes of a waiting write, if no other write has the same.
    pub(crate) fn unique(&self, client: usize, request: RequestId) -> Option<Vec<u8>> {
        let waiting = self.clients[client].waiting.as_ref().filter(|w| w.request == request)?;
        let What::Write(write) = &waiting.what else { return None };
        write.value.is_some().then(|| encode_operation(&write.command(&self.keys[write.key])))
    }

    /// Returns the server that has this request, and the time since when it has it.
    pub(crate) fn handed_over(&self, client: usize, request: RequestId) -> Option<(usize, u64)> {
        self.clients[client].waiting.as_ref().filter(|w| w.request == request)?.handed
    }

    /// Takes a large read back from its server, and returns that server and the key. If it is
    /// handed over again, it asks for the value too.
    pub(crate) fn take_large(&mut self, client: usize) -> Option<(usize, Vec<u8>)> {
        let waiting = self.clients[client].waiting.as_mut().filter(|w| w.is_large)?;
        let What::Get { key, .. } = waiting.what else { return None };
        waiting.is_large = false;
        Some((waiting.handed.take()?.0, self.keys[key].clone()))
    }

    /// Returns the requests that this server has.
    pub(crate) fn waiting_at(&self, at: usize) -> Vec<(usize, RequestId)> {
        let waiting = self.clients.iter().enumerate();
        waiting
            .filter_map(|(c, client)| {
                Some((c, client.waiting.as_ref().filter(|w| w.handed.is_some_and(|h| h.0 == at))?))
            })
            .map(|(c, waiting)| (c, waiting.request))
            .collect()
    }

    pub(crate) fn begin(&mut self, client: usize, time: u64, rng: &mut Rng) -> RequestId {
        let key = rng.below(self.keys.len() as u64) as usize;
        let known = self.clients[client].versions.get(&key).copied();
        let condition = match rng.below(10) {
            0..4 => Condition::Always,
            4..8 => known.map_or(Condition::Absent, |v| Condition::Versions(vec![v])),
            8 => Condition::Absent,
            _ => Condition::Exists,
        };
        let form = match rng.below(8) {
            0 => Form::Transaction,
            1 => Form::Batch,
            _ => Form::Plain,
        };
        let what = match rng.below(20) {
            0..10 => {
                self.next_value += 1;
                let mut value = format!("{}-", self.next_value).into_bytes();
                if rng.chance(self.large, 100) || matches!(form, Form::Batch) {
                    value.resize(value.len() + rng.below(600) as usize, b'x');
                }
                What::Write(Write { key, value: Some(value), condition, form })
            }
            10 | 11 => What::Write(Write { key, value: None, condition, form }),
            12 => {
                let (key, ttl_ms) = (rng.below(3), rng.range(20, LONGEST_TTL));
                What::Brief { key, ttl_ms, touches: rng.chance(1, 2) }
            }
            13..16 => What::Get { key, consistency: Consistency::Linearizable },
            16 | 17 if !self.jumps => What::Get { key, consistency: Consistency::Lease },
            _ => What::Get { key, consistency: Consistency::Sequential },
        };
        let op = self
            .operation(&what)
            .map(|(key, op)| self.history.invoke(client as u64, time, &key, op));
        self.next_request += 1;
        let (request, left) = (self.next_request, Rc::default());
        let is_large = matches!(what, What::Get { .. }) && op.is_some() && request % 2 == 1;
        self.clients[client].waiting =
            Some(Waiting { request, what, op, handed: None, left, is_large });
        request
    }

    fn operation(&self, what: &What) -> Option<(Vec<u8>, Op)> {
        let require = |condition: &Condition| match condition {
            Condition::Always => Require::Nothing,
            Condition::Absent => Require::Absent,
            Condition::Exists => Require::Exists,
            Condition::Versions(versions) => Require::Version(versions[0]),
        };
        match what {
            What::Write(Write { key, value, condition, .. }) => {
                let require = require(condition);
                let op = match value.clone() {
                    Some(value) => Op::Put { value, require },
                    None => Op::Delete { require },
                };
                Some((self.keys[*key].clone(), op))
            }
            What::Get { consistency: Consistency::Sequential, .. } | What::Brief { .. } => None,
            What::Get { key, .. } => Some((self.keys[*key].clone(), Op::Get)),
        }
    }

    /// Hands the client's request to a server.
    pub(crate) fn hand_over(&mut self, client: usize, at: usize, time: u64) -> (Waiter, Request) {
        let seen = self.clients[client].seen;
        let waiting = self.clients[client].waiting.as_mut().expect("it waits");
        waiting.handed = Some((at, time));
        let Waiting { request, what, left, is_large, .. } = waiting.clone();
        let asked = match &what {
            What::Write(write) => {
                let command = write.command(&self.keys[write.key]);
                Request::Submit(Submit::command(encode_operation(&command), Store::mode(&command)))
            }
            What::Brief { key, ttl_ms, touches } => {
                let (key, ttl_ms) = (format!("{BRIEF}{key}").into_bytes(), *ttl_ms);
                let (content_type, condition) = (String::new(), Condition::Always);
                let command = if *touches {
                    Command::Touch { key, ttl_ms, condition }
                } else {
                    let (value, ephemeral) = (Vec::new(), false);
                    Command::Put {
                        key,
                        value,
                        content_type,
                        ttl_ms,
                        ephemeral,
                        keep: false,
                        condition,
                    }
                };
                Request::Submit(Submit::command(encode_operation(&command), Store::mode(&command)))
            }
            What::Get { key, consistency } => {
                let key = self.keys[*key].clone();
                let query = if is_large { without_value(&key) } else { Query::Get { key } };
                let operation = encode_operation(&query);
                // A loyal client need not name the index that it has seen, because its server does
                // not go back.
                let named = *consistency == Consistency::Sequential && !self.clients[client].loyal;
                let index = if named { seen } else { 0 };
                Request::Query { consistency: *consistency, index, ask: Ask::Machine(operation) }
            }
        };
        (Waiter { client, request, left }, asked)
    }

    pub(crate) fn answered(
        &mut self,
        client: usize,
        time: u64,
        response: &Reply,
        invariants: &Invariants,
    ) -> Result<(), String> {
        let Some(waiting) = self.clients[client].waiting.take() else { return Ok(()) };
        self.acknowledged += 1;
        let outcome = match &waiting.what {
            What::Write(write) => {
                let Outcome::Output(bytes) = &response.output else {
                    return Err("MALFORMED".into());
                };
                let output = decode_output::<Store>(bytes).ok_or("MALFORMED output")?;
                let written = write.written(output, response.index)?;
                let versions = &mut self.clients[client].versions;
                versions.remove(&write.key);
                if let Written::Put { version } | Written::Failed { version: Some(version) } =
                    written
                {
                    versions.insert(write.key, version);
                }
                written
            }
            What::Brief { .. } => Written::Put { version: response.index },
            What::Get { key, consistency } => {
                let got = decode_get(&response.output);
                let version = got.as_ref().map(|g| g.0);
                invariants.check_answer(&self.keys[*key], response.index, version)?;
                match consistency {
                    Consistency::Sequential => {
                        self.sequential_reads += 1;
                        let Client { seen, loyal, .. } = self.clients[client];
                        if response.index < seen && !loyal {
                            return Err(format!(
                                "WENT BACK: a sequential read at {} after {seen}",
                                response.index
                            ));
                        }
                    }
                    Consistency::Lease => {
                        self.lease_reads +=
                            u64::from(response.consistency == Some(Consistency::Lease));
                    }
                    Consistency::Linearizable => {}
                }
                version.map(|v| self.clients[client].versions.insert(*key, v));
                Written::Got { item: got }
            }
        };
        let seen = &mut self.clients[client].seen;
        *seen = (*seen).max(response.index);
        if let Some(op) = waiting.op {
            self.history.complete(op, time, Answer::Ok(outcome));
        }
        Ok(())
    }

    /// Records a reply that says that nothing happened.
    pub(crate) fn refused(&mut self, client: usize, request: RequestId, time: u64) {
        self.refused.extend(self.unique(client, request));
        if let Some(op) = self.clients[client].waiting.take().and_then(|w| w.op) {
            self.history.complete(op, time, Answer::NotApplied);
        }
    }

    /// Records that no reply came. A command that a server had may take effect at any time.
    pub(crate) fn gave_up(&mut self, client: usize, time: u64) {
        let Some(waiting) = self.clients[client].waiting.take() else { return };
        waiting.left.set(true);
        let unknown = matches!(waiting.what, What::Write(_)) && waiting.handed.is_some();
        if let Some(op) = waiting.op {
            self.history.complete(
                op,
                time,
                if unknown { Answer::Unknown } else { Answer::NotApplied },
            );
        }
    }

    pub(crate) fn check(
        &mut self,
        model: &Model,
        counts: &mut BTreeMap<&'static str, u64>,
    ) -> Result<(), String> {
        counts.extend(model.upkeep.clone());
        counts.insert("lease reads", self.lease_reads);
        counts.insert("sequential reads", self.sequential_reads);
        counts.insert("writes refused", self.refused.len() as u64);
        if let Some(operation) = self.refused.iter().find(|operation| model.is_committed(operation))
        {
            return Err(format!("DONE, AND REFUSED: {:?}", decode_operation::<Command>(operation)));
        }
        self.history.check().map(|_| ()).map_err(|violation| match violation.kind {
            Kind::Undecided => format!("UNDECIDED: {violation}"),
            _ => format!("NOT LINEARIZABLE: {violation}"),
        })
    }
}
