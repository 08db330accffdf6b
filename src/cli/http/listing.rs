//! All keys of a range at one index, read as a stream. If the stream breaks, the rest is read at
//! the same index from any server, or the list fails.

use super::answer::{Answer, LINES};
use super::client::{Call, Client, Query, number};
use super::range;
use crate::cli::Failure;
use crate::cli::http::range::PATH;
use crate::cli::output::items::shown;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read};
use std::time::{Duration, Instant};

/// The maximum number of keys that the server reads in one step.
const PAGE: u64 = 1000;
/// The maximum size of a line in bytes. JSON takes up to six for each byte of a value.
const LINE_BYTES: u64 = 64 * 1024 * 1024;
/// The time for which a server may be silent, and for which a broken stream waits for a leader.
const PATIENCE: Duration = Duration::from_secs(30);
/// The number of streams in a row that may break without a new key.
const FRUITLESS: u32 = 3;

type Lines = BufReader<ureq::BodyReader<'static>>;

/// Returns the bytes of a text that has an encoding beside it.
pub(in crate::cli) fn decoded(text: &Value, encoding: &Value) -> Vec<u8> {
    let text = text.as_str().unwrap_or_default();
    if encoding == "base64" {
        return STANDARD.decode(text).unwrap_or_default();
    }
    text.into()
}

/// Returns the bytes of the key of an item.
pub(in crate::cli) fn key(item: &Value) -> Vec<u8> {
    decoded(&item["key"], &item["key_encoding"])
}

/// Returns the key that a problem names, if it is that of a lost value.
pub(in crate::cli) fn lost_key(problem: &Value) -> Option<Vec<u8>> {
    (problem["code"] == "value_lost" && problem["key"].is_string()).then(|| key(problem))
}

/// Returns the bytes of the value of an item.
pub(in crate::cli) fn value(item: &Value) -> Vec<u8> {
    decoded(&item["value"], &item["encoding"])
}

/// Returns the fields of a key and its value, which those two functions read.
pub(in crate::cli) fn item(key: Vec<u8>, value: Vec<u8>) -> Value {
    let text = |bytes| match String::from_utf8(bytes) {
        Ok(text) => (text, "utf-8"),
        Err(e) => (STANDARD.encode(e.as_bytes()), "base64"),
    };
    let ((key, key_encoding), (value, encoding)) = (text(key), text(value));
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
    pub(in crate::cli) fn insist(
        &self,
        client: &Client,
        time: Duration,
    ) -> Result<Answer, Failure> {
        client.insist(&self.call(), PATIENCE, Instant::now() + time)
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
            index,
            is_partial: false,
            lost_key: None,
        })
    }

    /// Returns an item or the end marker, or else the reason why the stream broke.
    fn line(&mut self) -> Result<Value, String> {
        let mut line = Vec::new();
        let read = self.lines.by_ref().take(LINE_BYTES).read_until(b'\n', &mut line);
        read.map_err(|e| e.to_string())?;
        match serde_json::from_slice::<Value>(&line) {
            Ok(line) if line["key"].is_string() || line["end"] == true => Ok(line),
            Ok(line) if line["error"].is_object() => {
                self.lost_key = lost_key(&line["error"]);
                Err(shown(&line["error"]["code"]))
            }
            _ => Err("the answer ended early".into()),
        }
    }

    /// Returns the next item, or `None` when the list is complete.
    pub(in crate::cli) fn next(&mut self) -> Result<Option<Value>, Failure> {
        let mut breaks = 0;
        while self.rest.limit != Some(0) {
            match self.line() {
                Ok(line) if line["end"] == true => {
                    self.is_partial = line["partial"] == true;
                    self.rest.limit = Some(0);
                }
                Ok(item) => {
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
        self.lines = stream(self.rest.insist(self.client, PATIENCE)?, self.rest.at)?.1;
        Ok(())
    }
}
