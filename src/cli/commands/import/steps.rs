//! The differences of an import that cannot be one command, as transactions. Each changes only keys
//! that still have the versions that the server has compared.

use super::BATCH_PATIENCE;
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::{Call, Client, Query};
use crate::cli::http::lease::ATTEMPT;
use crate::cli::output::out;
use crate::cli::{Failure, input};
use copycat_http::HttpConfig;
use serde_json::{Value, json};
use std::time::Instant;

/// The number of keys in a transaction, whose condition has one part more.
const KEYS: usize = 100;
/// The bytes of JSON around all transactions of a request, at most.
const RESERVED: u64 = 128 * 1024;

/// The change of one key.
pub(super) struct Change {
    condition: Value,
    operation: Value,
}

impl Change {
    fn of(difference: &Value) -> Self {
        let (from, to) = (&difference["from"], &difference["to"]);
        let mut key = json!({ "key": difference["key"] });
        if let Some(encoding) = difference.get("key_encoding") {
            key["key_encoding"] = encoding.clone();
        }
        let mut condition = key.clone();
        condition["version"] = from["version"].as_u64().unwrap_or(0).into();
        if to.is_null() {
            return Self { condition, operation: json!({ "delete": key }) };
        }
        for field in ["value", "encoding", "content_type"] {
            key[field] = to[field].clone();
        }
        if let Some(ms) = to["ttl_ms"].as_u64() {
            key["ttl"] = format!("{ms}ms").into();
        }
        Self { condition, operation: json!({ "put": key }) }
    }
}

/// Splits the differences into requests, each of which is one entry of the log.
pub(super) fn split(differences: &[Value]) -> Vec<Vec<Change>> {
    let (mut steps, mut room) = (Vec::<Vec<Change>>::new(), 0);
    for change in differences.iter().map(Change::of) {
        let bytes =
            (change.condition.to_string().len() + change.operation.to_string().len()) as u64;
        match steps.last_mut() {
            Some(step) if bytes <= room && step.len() < HttpConfig::default().commands * KEYS => {
                step.push(change);
            }
            _ => (room, ()) = (input::JSON_BYTES - RESERVED, steps.push(vec![change])),
        }
        room = room.saturating_sub(bytes + 2);
    }
    steps
}

pub(super) fn warn(why: impl std::fmt::Display) {
    out::note(format_args!("warning: this import is not atomic: {why}"));
}

/// The writer of steps.
pub(super) struct Steps<'a> {
    pub(super) client: &'a Client,
    /// The parameters of the lock.
    pub(super) fence: Query,
    /// True until the user is told of several steps.
    pub(super) is_atomic: bool,
    /// The index of each step, and the number of its keys.
    pub(super) done: Vec<(u64, u64)>,
}

impl Steps<'_> {
    /// Writes one entry, or several if the servers' limits are lower than usual. Returns false if
    /// it has left out keys, because one of them has changed.
    pub(super) fn send(&mut self, changes: &[Change]) -> Result<bool, Failure> {
        let transaction = |part: &[Change]| {
            let (all, then): (Vec<_>, Vec<_>) =
                part.iter().map(|it| (&it.condition, &it.operation)).unzip();
            json!({ "command": { "transaction": { "if": { "all": all }, "then": then } } })
        };
        let call =
            self.client.keyed("/v1/commands", &changes.chunks(KEYS).map(transaction).collect())?;
        let call = Call { query: self.fence.clone(), ..call };
        let answer = self.client.insist(&call, ATTEMPT * 6, Instant::now() + BATCH_PATIENCE)?;
        if answer.status == 413 && changes.len() > 1 {
            if std::mem::take(&mut self.is_atomic) {
                warn("it exceeds this cluster's limits for one request");
            }
            let (first, rest) = changes.split_at(changes.len() / 2);
            return Ok(self.send(first)? && self.send(rest)?);
        }
        let results = answer.expect(&[200])?.json()?;
        if results[0]["output"]["error"]["code"] == "lock_token_stale" {
            return Err(Failure::with_code("the token does not hold the lock", 4));
        }
        let index = results[0]["index"].as_u64();
        let index = index.ok_or_else(|| Failure::with_code("the answer has no index", UNKNOWN))?;
        let has_succeeded = |at: usize| results[at]["output"]["transaction"]["succeeded"] == true;
        let parts = changes.chunks(KEYS).enumerate().filter(|(at, _)| has_succeeded(*at));
        let keys: usize = parts.map(|(_, part)| part.len()).sum();
        self.done.extend((keys > 0).then_some((index, keys as u64)));
        Ok(keys == changes.len())
    }
}
