//! The clients: their requests, the replies that they get, and whether these are true.

use copycat_engine::machine::{Ask, Outcome, StateMachine, decode_query_output, encode_operation};
use copycat_engine::requests::{Caller, Refusal, Reply, Request};
use copycat_engine::sessions::Submit;
use copycat_engine::{Consistency, Index, ServerId};
use copycat_store::{Answer, Command, Condition, Query, Store};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Number of keys that are written and read.
const KEYS: u64 = 3;

/// A caller, as the request table knows it.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) number: usize,
    left: Arc<AtomicBool>,
}

impl Client {
    /// Returns a caller whose replies are not checked.
    pub(crate) fn unchecked() -> Self {
        Self { number: usize::MAX, left: Arc::default() }
    }
}

impl Caller for Client {
    fn has_left(&self) -> bool {
        self.left.load(Ordering::Relaxed)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A put without an idempotency key.
    Plain,
    /// A put with an idempotency key.
    Keyed,
    Read(Consistency),
}

/// A request and its outcome. Times are simulated microseconds.
#[derive(Debug)]
pub(crate) struct Asked {
    pub(crate) kind: Kind,
    pub(crate) at: ServerId,
    pub(crate) since: u64,
    pub(crate) timeout: u64,
    client: Client,
    key: String,
    /// The lowest version that a read may see.
    floor: Index,
    /// True if the caller hung up before the server had read the request.
    unread: bool,
    pub(crate) ended: Option<u64>,
    told: Option<Result<Index, Refusal>>,
}

#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// The token of all requests.
    pub(crate) token: u64,
    pub(crate) asked: Vec<Asked>,
    /// The requests that still wait.
    open: BTreeSet<usize>,
    /// The index of the last acknowledged put, by key.
    acknowledged: BTreeMap<String, Index>,
}

impl Clients {
    /// Begins a request at a server.
    pub(crate) fn ask(
        &mut self,
        kind: Kind,
        at: ServerId,
        since: u64,
        timeout: u64,
        draw: u64,
    ) -> (Client, Request) {
        let number = self.asked.len();
        let client = Client { number, left: Arc::default() };
        let key = format!("k{}", draw % KEYS);
        let floor = match kind {
            Kind::Read(Consistency::Linearizable | Consistency::Lease) => {
                self.acknowledged.get(&key).copied()
            }
            _ => None,
        };
        let request = match kind {
            Kind::Plain | Kind::Keyed => {
                let (value, content_type) = (value(number), String::new());
                let condition = Condition::Always;
                let key = key.clone().into_bytes();
                let put = Command::Put {
                    key,
                    value,
                    content_type,
                    ttl_ms: 0,
                    ephemeral: false,
                    keep: false,
                    condition,
                };
                let (operation, mode) = (encode_operation(&put), Store::mode(&put) as u8);
                let key = (kind == Kind::Keyed).then(|| format!("i{number}"));
                Request::Submit(
                    Submit::Command {
                        operation: operation.into(),
                        mode,
                        session: 0,
                        sequence: 0,
                        key,
                    }
                    .by(self.token),
                )
            }
            Kind::Read(consistency) => {
                let ask =
                    Ask::Machine(encode_operation(&Query::Get { key: key.clone().into_bytes() }));
                Request::Query { consistency, index: 0, ask: ask.by(self.token) }
            }
        };
        let floor = floor.unwrap_or(0);
        let (unread, ended, told) = (false, None, None);
        self.open.insert(number);
        self.asked.push(Asked {
            kind,
            at,
            since,
            timeout,
            client: client.clone(),
            key,
            floor,
            unread,
            ended,
            told,
        });
        (client, request)
    }

    /// Disconnects a client. `unread` means that its server has not read the request yet.
    pub(crate) fn hang_up(&mut self, number: usize, time: u64, unread: bool) {
        let Some(asked) = self.asked.get_mut(number) else { return };
        if asked.ended.is_none() {
            asked.client.left.store(true, Ordering::Relaxed);
            (asked.ended, asked.unread) = (Some(time), unread);
            self.open.remove(&number);
        }
    }

    /// Ends the requests at a server whose process has ended.
    pub(crate) fn reset(&mut self, at: ServerId, time: u64) {
        let all = &mut self.asked;
        self.open.retain(|&number| {
            let gone = all[number].at == at;
            if gone {
                all[number].ended = Some(time);
            }
            !gone
        });
    }

    /// Records a reply, and checks that a read is not stale.
    pub(crate) fn answered(
        &mut self,
        number: usize,
        time: u64,
        result: Result<Reply, Refusal>,
    ) -> Result<(), String> {
        let Some(asked) = self.asked.get_mut(number) else { return Ok(()) };
        if asked.ended.is_some() {
            return Ok(());
        }
        asked.ended = Some(time);
        self.open.remove(&number);
        if let (Kind::Read(_), Ok(reply)) = (asked.kind, &result) {
            let Outcome::Output(bytes) = &reply.output else {
                return Err(format!("NO ANSWER: {reply:?}"));
            };
            let Some(Answer::Value { item, .. }) = decode_query_output::<Store>(bytes) else {
                return Err(format!("NO ANSWER: {bytes:?}"));
            };
            let version = item.map_or(0, |item| item.version);
            if version < asked.floor {
                return Err(format!("STALE: request {number} saw version {version}: {asked:?}"));
            }
        }
        if let (Kind::Plain | Kind::Keyed, Ok(reply)) = (asked.kind, &result) {
            let known = self.acknowledged.entry(asked.key.clone()).or_default();
            *known = reply.index.max(*known);
        }
        asked.told = Some(result.map(|reply| reply.index));
        Ok(())
    }

    /// Returns a request that has waited at a server for longer than its timeout. Until `woke`, the
    /// server was paused and had not read it.
    pub(crate) fn overdue(&self, at: ServerId, woke: u64, time: u64) -> Option<usize> {
        let late = |&number: &usize| {
            let asked = &self.asked[number];
            asked.at == at && time > asked.since.max(woke) + asked.timeout
        };
        self.open.iter().copied().find(late)
    }

    /// Returns a request that has waited at a server since this time, or longer.
    pub(crate) fn patient(&self, at: ServerId, since: u64) -> Option<usize> {
        self.open
            .iter()
            .copied()
            .find(|&number| self.asked[number].at == at && self.asked[number].since <= since)
    }

    /// Compares the replies with the committed log, given as the indexes of each value that was
    /// put. `calm` returns true if nothing was disturbed during a request.
    pub(crate) fn check(
        &self,
        logged: &BTreeMap<Vec<u8>, Vec<Index>>,
        calm: impl Fn(&Asked) -> bool,
    ) -> Result<(), String> {
        for (number, asked) in self.asked.iter().enumerate() {
            let indexes = logged.get(&value(number)).map_or(&[][..], Vec::as_slice);
            let wrong = |what: &str| {
                Err(format!("{what}: request {number}, logged at {indexes:?}: {asked:?}"))
            };
            if let Some(Err(refusal)) = &asked.told
                && *refusal != Refusal::ShuttingDown
                && calm(asked)
            {
                return wrong("REFUSED FOR NO REASON");
            }
            if matches!(asked.kind, Kind::Read(_)) {
                continue;
            }
            if asked.kind == Kind::Plain && indexes.len() > 1 {
                return wrong("APPLIED TWICE");
            }
            if asked.unread && !indexes.is_empty() {
                return wrong("GIVEN UP, AND APPLIED");
            }
            match &asked.told {
                Some(Ok(index)) if !indexes.contains(index) => {
                    return wrong("APPLIED, AND NOT IN THE LOG");
                }
                Some(Err(refusal)) if !refusal.is_uncertain() && !indexes.is_empty() => {
                    return wrong("NOT APPLIED, AND IN THE LOG");
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Returns the value that a request puts. No other request puts the same one.
fn value(number: usize) -> Vec<u8> {
    format!("v{number}").into_bytes()
}
