//! All keys of a range at one index, read as a stream. If the stream breaks, the rest is read at
//! the same index from any server, or the list fails.

use super::answer::{Answer, LINES};
use super::client::{Call, Client, Query, number};
use super::encoded::{Encoded, HasName, HasValue};
use super::range;
use crate::cli::Failure;
use crate::cli::http::range::PATH;
use crate::cli::output::items::shown;
use copycat_api::keys::{Key, ListEnd, ListFailure};
use copycat_api::problem::Problem;
use copycat_api::text;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::time::{Duration, Instant};

/// The maximum number of keys that the server reads in one step.
const PAGE: u64 = 1000;
/// The maximum size of a line in bytes. JSON takes up to six for each byte of a value.
const LINE_BYTES: u64 = 64 * 1024 * 1024;
/// The time for which a server may be silent, and for which a broken stream waits for a leader.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of streams in a row that may break without a new key.
const FRUITLESS: u32 = 3;

type Lines = BufReader<ureq::BodyReader<'static>>;

/// Returns the bytes of the key of an item.
pub(in crate::cli) fn key(item: &impl HasName) -> Vec<u8> {
    item.name().bytes()
}

/// Returns the key that a problem names, if it is that of a lost value.
pub(in crate::cli) fn lost_key(problem: &Problem) -> Option<Vec<u8>> {
    (problem.code == "value_lost" && problem.key.is_some()).then(|| key(problem))
}

/// Returns the bytes of the value of an item.
pub(in crate::cli) fn value(item: &impl HasValue) -> Vec<u8> {
    item.value().map(Encoded::bytes).unwrap_or_default()
}

/// Returns the fields of a put with this key and this value.
pub(in crate::cli) fn item(key: Vec<u8>, value: Vec<u8>) -> Value {
    let (key, key_encoding) = text::into_text(key);
    let (value, encoding) = text::into_text(value);
    json!({ "key": key, "key_encoding": key_encoding, "value": value, "encoding": encoding })
}

/// The parameters of a list.
#[derive(Default)]
pub(in crate::cli) struct Wanted {
    pub(in crate::cli) bounds: Query,
    pub(in crate::cli) values: bool,
    pub(in crate::cli) descending: bool,
    pub(in crate::cli) limit: Option<u64>,
    pub(in crate::cli) at: Option<u64>,
    /// The last key that the caller has.
    pub(in crate::cli) after: Option<Vec<u8>>,
}

impl Wanted {
    fn call(&self) -> Call<'static> {
        let mut query = range::listed(self.bounds.clone());
        if let Some(after) = &self.after {
            let bound = if self.descending { "end" } else { "start" };
            query.retain(|(name, _)| *name != bound);
            query.push((bound, after.clone()));
        }
        query.push(number("limit", self.limit.unwrap_or(PAGE).clamp(1, PAGE)));
        query.extend(self.descending.then(|| ("order", b"desc".to_vec())));
        query.extend((!self.values).then(|| ("values", b"none".to_vec())));
        query.extend(self.at.map(|at| number("at", at)));
        Call { query, headers: vec![("Accept", LINES.into())], ..Call::new("GET", PATH) }
    }

    /// Requests the list until a server answers or the time is over.
    pub(in crate::cli) fn send_until(
        &self,
        client: &Client,
        time: Duration,
    ) -> Result<Answer, Failure> {
        client.send_until(&self.call(), SILENCE_TIMEOUT, Instant::now() + time)
    }

    /// Starts the list.
    pub(in crate::cli) fn open(self, client: &Client) -> Result<Listing<'_>, Failure> {
        let answer = client.call(&self.call())?;
        Listing::new(client, self, answer)
    }
}

/// A list that is being read.
pub(in crate::cli) struct Listing<'a> {
    client: &'a Client,
    rest: Wanted,
    lines: Lines,
    /// The last line that was read.
    line: Vec<u8>,
    /// The index of the state.
    pub(in crate::cli) index: u64,
    /// True once the end has said that the caller may not read all of the range.
    pub(in crate::cli) is_partial: bool,
    /// The key at which it has failed, since its value is lost.
    pub(in crate::cli) lost_key: Option<Vec<u8>>,
}

fn stream(answer: Answer, at: Option<u64>) -> Result<(u64, Lines), Failure> {
    let answer = answer.expect_at(at)?;
    let parts = answer.index().zip(answer.stream.map(|body| BufReader::new(body.into_reader())));
    parts.ok_or_else(|| Failure::new("the server's answer has no index"))
}

impl<'a> Listing<'a> {
    /// Starts with the answer to a request for the list.
    pub(in crate::cli) fn new(
        client: &'a Client,
        wanted: Wanted,
        answer: Answer,
    ) -> Result<Self, Failure> {
        let (index, lines) = stream(answer, wanted.at)?;
        Ok(Self {
            client,
            rest: Wanted { at: Some(index), ..wanted },
            lines,
            line: Vec::new(),
            index,
            is_partial: false,
            lost_key: None,
        })
    }

    /// Returns an item, or `None` at the end marker, or else the reason why the stream broke.
    fn read_item(&mut self) -> Result<Option<Key<'static>>, String> {
        self.line.clear();
        let read = self.lines.by_ref().take(LINE_BYTES).read_until(b'\n', &mut self.line);
        read.map_err(|e| e.to_string())?;
        if let Ok(item) = serde_json::from_slice(&self.line) {
            return Ok(Some(item));
        }
        if let Ok(ListEnd { end: true, partial, .. }) = serde_json::from_slice(&self.line) {
            self.is_partial = partial;
            return Ok(None);
        }
        let Ok(ListFailure { error }) = serde_json::from_slice(&self.line) else {
            return Err("the answer ended early".into());
        };
        self.lost_key = lost_key(&error);
        Err(shown(&error.code))
    }

    /// Works like [`next`](Self::next), but returns the item as the server sent it.
    pub(in crate::cli) fn next_json(&mut self) -> Result<Option<Value>, Failure> {
        self.next()?.map(|_| serde_json::from_slice(&self.line).map_err(Failure::new)).transpose()
    }

    /// Returns the next item, or `None` when the list is complete.
    pub(in crate::cli) fn next(&mut self) -> Result<Option<Key<'static>>, Failure> {
        let mut breaks = 0;
        while self.rest.limit != Some(0) {
            match self.read_item() {
                Ok(None) => self.rest.limit = Some(0),
                Ok(Some(item)) => {
                    // A continued stream begins with the last key of the one before it.
                    if self.rest.after.replace(key(&item)) != self.rest.after {
                        self.rest.limit = self.rest.limit.map(|left| left - 1);
                        return Ok(Some(item));
                    }
                }
                Err(why) => {
                    let broken = format!("the list at index {} is incomplete ({why})", self.index);
                    breaks += 1;
                    if breaks > FRUITLESS {
                        return Err(Failure::new(broken));
                    }
                    self.reopen().map_err(|e| Failure::new(format!("{broken}: {}", e.text)))?;
                }
            }
        }
        Ok(None)
    }

    fn reopen(&mut self) -> Result<(), Failure> {
        self.client.leave(self.client.position());
        self.lines = stream(self.rest.send_until(self.client, SILENCE_TIMEOUT)?, self.rest.at)?.1;
        Ok(())
    }
}
