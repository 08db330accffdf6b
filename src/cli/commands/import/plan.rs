//! An import that compares its keys with the cluster's, and writes only the difference.

use super::super::history::Deletion;
use super::BATCH_PATIENCE;
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::Client;
use crate::cli::http::lease::{ATTEMPT, PATIENCE};
use crate::cli::http::listing::{self, Listing, Wanted};
use crate::cli::output::{difference, out};
use crate::cli::{Failure, Format, Target, input};
use copycat_http::HttpConfig;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Instant;

/// The bytes of JSON around an operation in a request, at most.
const FRAMING: u64 = 2;
/// The same for all transactions of a request.
const RESERVED: u64 = 64 * 1024;

/// The puts of a source, by key.
pub(super) type Puts = BTreeMap<Vec<u8>, Value>;

/// The item that a key has and the put that replaces it. Either may be null.
struct Change {
    from: Value,
    to: Value,
}

impl Change {
    fn operation(&self) -> Value {
        match &self.to {
            Value::Null => {
                let Self { from, .. } = self;
                json!({ "delete": { "key": from["key"], "key_encoding": from["key_encoding"] } })
            }
            put => json!({ "put": put }),
        }
    }

    fn text(&self) -> String {
        // A put without a media type gets the usual one, so only values are compared.
        let [from, to] = [&self.from, &self.to].map(|item| {
            let mut item = item.clone();
            item.as_object_mut().and_then(|fields| fields.remove("content_type"));
            item
        });
        difference::lines(&from, &to)
    }
}

pub(super) struct Plan {
    prefix: Vec<u8>,
    changes: Vec<Change>,
    unchanged: u64,
}

impl Plan {
    /// Compares the puts with the keys under a prefix. Ephemeral keys are never pruned.
    pub(super) fn new(
        client: &Client,
        (prefix, mut puts): (Vec<u8>, Puts),
        prunes: bool,
        only_creates: bool,
    ) -> Result<Self, Failure> {
        let mut bounds = vec![("prefix", prefix.clone())];
        bounds.extend(puts.keys().next().filter(|_| !prunes).map(|first| ("start", first.clone())));
        let wanted = Wanted { bounds, values: true, ..Wanted::default() };
        let answer = wanted.insist(client, PATIENCE)?;
        let mut listing = Listing::new(client, wanted, answer)?;
        let (mut changes, mut unchanged) = (BTreeMap::new(), 0);
        while let Some(from) = listing.next()? {
            let key = listing::key(&from);
            match puts.remove(&key) {
                Some(to) if only_creates || listing::value(&to) == listing::value(&from) => {
                    unchanged += 1;
                }
                Some(to) => _ = changes.insert(key, Change { from, to }),
                None if prunes && from["session"].is_null() => {
                    changes.insert(key, Change { from, to: Value::Null });
                }
                None if !prunes && puts.last_key_value().is_none_or(|(last, _)| *last < key) => {
                    break;
                }
                None => {}
            }
        }
        changes.extend(puts.into_iter().map(|(key, to)| (key, Change { from: Value::Null, to })));
        Ok(Self { prefix, changes: changes.into_values().collect(), unchanged })
    }

    /// Splits the operations into requests, each of which is one entry of the log.
    fn steps(&self) -> Vec<Vec<Value>> {
        let usual = HttpConfig::default();
        let (mut steps, mut room) = (Vec::<Vec<Value>>::new(), 0);
        for operation in self.changes.iter().map(Change::operation) {
            let bytes = operation.to_string().len() as u64 + FRAMING;
            match steps.last_mut() {
                Some(step) if bytes <= room && step.len() < usual.commands * usual.operations => {
                    step.push(operation);
                }
                _ => (room, ()) = (input::JSON_BYTES - RESERVED, steps.push(vec![operation])),
            }
            room = room.saturating_sub(bytes);
        }
        steps
    }

    fn summary(&self) -> Value {
        let count = |is: fn(&Change) -> bool| self.changes.iter().filter(|it| is(it)).count();
        let (created, deleted) = (count(|it| it.from.is_null()), count(|it| it.to.is_null()));
        json!({ "created": created, "changed": self.changes.len() - created - deleted,
            "deleted": deleted, "unchanged": self.unchanged })
    }

    /// Prints the difference, or carries it out.
    pub(super) fn run(
        self,
        client: &Client,
        target: &Target,
        dry_run: bool,
    ) -> Result<(), Failure> {
        let (steps, mut told) = (self.steps(), self.summary());
        if steps.len() > 1 {
            warn(format_args!("it is too large for one entry, and takes {} steps", steps.len()));
        }
        let [created, changed, deleted, unchanged] =
            ["created", "changed", "deleted", "unchanged"].map(|field| told[field].clone());
        if dry_run && target.output == Format::Json {
            let all = self.changes.iter().map(|it| json!({ "from": it.from, "to": it.to }));
            (told["dry_run"], told["differences"]) = (true.into(), all.collect());
            return out::line(told);
        }
        if dry_run {
            self.changes.iter().try_for_each(|change| out::raw(change.text().as_bytes()))?;
            return out::line(format_args!(
                "would create keys: {created}, change: {changed}, delete: {deleted}, leave \
                 unchanged: {unchanged}"
            ));
        }
        let bounds = vec![("prefix", self.prefix)];
        let mut done = Deletion { bounds, steps: Vec::new(), is_in_doubt: false };
        let mut is_atomic = steps.len() == 1;
        let sent = steps.iter().try_for_each(|it| send(client, it, &mut is_atomic, &mut done));
        done.print_hint(&target.cluster);
        sent.map_err(|failure| match done.steps.len() {
            0 => failure,
            steps => Failure::with_code(
                format!("{}; {steps} steps are done: import again for the rest", failure.text),
                UNKNOWN,
            ),
        })?;
        told["indexes"] = done.steps.iter().map(|(index, _)| *index).collect();
        target.print_done(&told, |_| {
            format!(
                "created keys: {created}, changed: {changed}, deleted: {deleted}, \
                 unchanged: {unchanged}"
            )
        })
    }
}

fn warn(why: impl std::fmt::Display) {
    out::note(format_args!("warning: this import is not atomic: {why}"));
}

/// Writes one entry, or several if the servers' limits are lower than usual.
fn send(
    client: &Client,
    operations: &[Value],
    is_atomic: &mut bool,
    done: &mut Deletion,
) -> Result<(), Failure> {
    let parts = operations.chunks(HttpConfig::default().operations);
    let body = parts.map(|then| json!({ "command": { "transaction": { "then": then } } }));
    let call = client.keyed("/v1/commands", &body.collect())?;
    let answer = client.insist(&call, ATTEMPT * 6, Instant::now() + BATCH_PATIENCE)?;
    let is_too_large = ["body_too_large", "too_many_operations"].contains(&&*answer.code());
    if is_too_large && operations.len() > 1 {
        if std::mem::take(is_atomic) {
            warn("it exceeds this cluster's limits for one request");
        }
        let (first, rest) = operations.split_at(operations.len() / 2);
        return [first, rest].into_iter().try_for_each(|it| send(client, it, is_atomic, done));
    }
    let index = answer.expect(&[200])?.json()?[0]["index"].as_u64();
    let index = index.ok_or_else(|| Failure::with_code("the answer has no index", UNKNOWN))?;
    done.steps.push((index, operations.len() as u64));
    Ok(())
}
