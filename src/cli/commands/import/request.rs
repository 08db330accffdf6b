//! An import as requests to the server, which compares it with the keys.

use super::BATCH_RETRY_TIME;
use super::steps::{self, Change};
use crate::cli::http::answer::Answer;
use crate::cli::http::client::{Call, Client, Query, number};
use crate::cli::http::lease::ATTEMPT;
use crate::cli::http::range::PATH;
use crate::cli::{Failure, input};
use copycat_api::history::KeyDifference;
use copycat_api::import::ImportResult;
use serde::Deserialize;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The number of keys from which an import is not tried as one request.
const KEYS: usize = 100_000;

/// A key, and its put as JSON.
pub(super) type Put = (Vec<u8>, String);

/// The response to an import, or to its dry run.
#[derive(Deserialize)]
pub(super) struct Report {
    /// The response without its differences.
    #[serde(flatten)]
    pub(super) totals: ImportResult<'static>,
    #[serde(default)]
    pub(super) differences: Vec<Difference>,
}

/// A [`KeyDifference`] as JSON text. As a tree, it would take twenty times the memory.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct Difference(Box<str>);

impl TryFrom<Value> for Difference {
    type Error = serde_json::Error;

    fn try_from(tree: Value) -> Result<Self, Self::Error> {
        KeyDifference::deserialize(&tree).map(|_| Self(tree.to_string().into()))
    }
}

impl Difference {
    pub(super) fn tree(&self) -> Value {
        serde_json::from_str(&self.0).expect("it was written as JSON")
    }

    pub(super) fn typed(&self) -> KeyDifference<'static> {
        serde_json::from_str(&self.0).expect("it was read as a difference before")
    }
}

impl Report {
    fn of(answer: Answer) -> Result<Self, Failure> {
        let mut answer = answer.expect(&[200])?;
        let report = match answer.stream() {
            Some(body) => serde_json::from_reader(std::io::BufReader::new(body)),
            None => serde_json::from_slice(&answer.body),
        };
        report.map_err(|e| Failure::new(format!("the server's answer is incomplete: {e}")))
    }

    pub(super) fn changes(&self) -> u64 {
        self.totals.created + self.totals.changed + self.totals.deleted
    }

    /// Returns the totals as the command prints them.
    pub(super) fn summary(&self) -> Value {
        let ImportResult { created, changed, deleted, unchanged, index, .. } = self.totals;
        json!({ "created": created, "changed": changed, "deleted": deleted, "unchanged": unchanged,
            "index": index })
    }

    /// Returns the writes that its differences take.
    pub(super) fn steps(&self) -> Vec<Vec<Change>> {
        steps::split(self.differences.iter().map(|difference| Change::of(&difference.typed())))
    }

    /// Adds the report of the following keys. The earlier index holds for both.
    fn join(mut self, later: Self) -> Self {
        self.differences.extend(later.differences);
        self.totals.created += later.totals.created;
        self.totals.changed += later.totals.changed;
        self.totals.deleted += later.totals.deleted;
        self.totals.unchanged += later.totals.unchanged;
        self.totals.index = self.totals.index.min(later.totals.index);
        self
    }
}

pub(super) struct Request {
    /// The parameters that all its requests have.
    pub(super) query: Query,
    /// The puts in key order.
    pub(super) puts: Vec<Put>,
}

/// Returns the body for some puts, unless no server takes one of that size.
fn body(puts: &[Put]) -> Option<Vec<u8>> {
    let bytes = puts.iter().map(|(_, json)| json.len() as u64 + 1).sum::<u64>() + 2;
    let json = || Vec::from_iter(puts.iter().map(|(_, json)| json.as_str())).join(",");
    (puts.len() == 1 || bytes <= input::JSON_BYTES && puts.len() <= KEYS)
        .then(|| format!("[{}]", json()).into())
}

fn is_too_large(answer: &Answer) -> bool {
    answer.status == 413
}

impl Request {
    pub(super) fn new(prefix: &[u8], flags: &[(&'static str, bool)], puts: Vec<Put>) -> Self {
        let given = flags.iter().filter(|it| it.1).map(|it| (it.0, Vec::new()));
        let query = [("prefix", prefix.into()), ("format", "puts".into())];
        Self { query: query.into_iter().chain(given).collect(), puts }
    }

    pub(super) fn unchanged_since(&mut self, index: Option<u64>) {
        self.query.extend(index.map(|index| number("unchanged_since", index)));
    }

    pub(super) fn fits_one_entry(&self) -> bool {
        body(&self.puts).is_some()
    }

    /// Sends it as one entry, unless no server takes one of its size.
    pub(super) fn send(
        &self,
        client: &Client,
        retry_time: Duration,
    ) -> Result<Option<Answer>, Failure> {
        let Some(body) = body(&self.puts) else { return Ok(None) };
        let call = Call { query: self.query.clone(), body: Some(body), ..Call::new("PUT", PATH) };
        client
            .send_until(&client.with_key(call)?, ATTEMPT * 6, Instant::now() + retry_time)
            .map(Some)
    }

    /// Carries it out as one entry. Returns `None` if it is too large for that.
    pub(super) fn apply(&self, client: &Client) -> Result<Option<Report>, Failure> {
        let answer = self.send(client, BATCH_RETRY_TIME)?;
        answer.filter(|answer| !is_too_large(answer)).map(Report::of).transpose()
    }

    /// Returns the differences, from as many dry runs as its size takes.
    pub(super) fn compare(&self, client: &Client) -> Result<Report, Failure> {
        self.compare_part(client, 0..self.puts.len())
    }

    fn compare_part(
        &self,
        client: &Client,
        part: std::ops::Range<usize>,
    ) -> Result<Report, Failure> {
        if let Some(body) = body(&self.puts[part.clone()]) {
            // The parts leave no gap, so that each key to prune is in one of them.
            let bound = |name, at| {
                self.puts.get(at).filter(|_| at > 0).map(|put: &Put| (name, put.0.clone()))
            };
            let bounds = [bound("start", part.start), bound("end", part.end)].into_iter().flatten();
            let query = self.query.iter().cloned().chain(bounds).chain([("dry_run", Vec::new())]);
            let query = query.collect();
            let headers = vec![("Accept", "application/json".into())];
            let call = Call { query, headers, body: Some(body), ..Call::new("PUT", PATH) };
            let answer =
                client.send_until(&call, ATTEMPT * 6, Instant::now() + BATCH_RETRY_TIME)?;
            if !is_too_large(&answer) || part.len() < 2 {
                return Report::of(answer);
            }
        }
        let middle = part.start.midpoint(part.end);
        let first = self.compare_part(client, part.start..middle)?;
        Ok(first.join(self.compare_part(client, middle..part.end)?))
    }
}
