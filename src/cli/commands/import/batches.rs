//! The puts of an export, in batches. None of them takes a key from its session.

use super::BATCH_RETRY_TIME;
use super::record::Record;
use super::request::Request;
use crate::cli::Failure;
use crate::cli::http::answer::Answer;
use crate::cli::http::client::{Call, Client};
use crate::cli::http::lease::ATTEMPT;
use crate::cli::http::listing;
use crate::cli::http::range::PATH;
use crate::cli::output::out;
use copycat_api::commands::{CommandAnswer, CommandOutput};
use copycat_api::keys::Key;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The progress of an import.
#[derive(Default)]
pub(super) struct Done {
    /// The number of lines whose keys are imported.
    pub(super) lines: u64,
    pub(super) keys: u64,
    /// The number of keys that existed and were to stay.
    pub(super) existing: u64,
}

pub(super) struct Importer {
    pub(super) client: Client,
    pub(super) unit: &'static str,
    pub(super) retry_time: Duration,
    pub(super) done: Done,
}

/// Returns whether a put has no condition and no other option. Such puts can be sent as an import,
/// which the server refuses if a key is ephemeral.
fn is_plain(record: &Record) -> bool {
    ["if", "keep", "return"].iter().all(|field| record.put[field].is_null())
}

impl Importer {
    fn send_until(&self, call: &Call<'_>) -> Result<Answer, Failure> {
        self.client.send_until(call, ATTEMPT * 6, Instant::now() + self.retry_time)
    }

    /// Returns the condition under which a put replaces no ephemeral key.
    fn lasting_version(&self, record: &Record) -> Result<Value, Failure> {
        let query = vec![("key", listing::key(&record.put)), ("preview", Vec::new())];
        let answer =
            self.send_until(&Call { query, ..Call::new("GET", PATH) })?.expect(&[200, 404])?;
        let stored = (answer.status == 200).then(|| answer.parse::<Key<'_>>()).transpose()?;
        if stored.as_ref().is_some_and(|it| it.session.is_some()) {
            return Err(Failure::new("it belongs to a session"));
        }
        Ok(json!({ "version": stored.map_or(0, |it| it.version) }))
    }

    /// Returns whether the value was stored.
    fn put_large(&self, record: &Record) -> Result<bool, Failure> {
        let mut put = record.put.clone();
        let mut expected = [200, 412].as_slice();
        if is_plain(record) {
            put["if"] = self.lasting_version(record)?;
            expected = &[200];
        }
        let answer = self.send_until(&self.client.keyed("/v1/import", &put)?)?;
        Ok(answer.expect(expected)?.status == 200)
    }

    fn send_large(&mut self, record: &Record) -> Result<(), Failure> {
        let location = record.location(self.unit);
        let located =
            |failure: Failure| Failure { text: format!("{location}: {}", failure.text), ..failure };
        if self.put_large(record).map_err(located)? {
            out::note(format_args!(
                "{location}: imported, but it is too large for a put over HTTP"
            ));
            self.done.keys += 1;
        } else {
            self.done.existing += 1;
        }
        self.done.lines = record.number;
        self.retry_time = BATCH_RETRY_TIME;
        Ok(())
    }

    /// Returns the answer, or `None` if the batch is too large, and the records in the order sent.
    fn request<'a>(
        &self,
        batch: &'a [Record],
    ) -> Result<(Option<Answer>, Vec<&'a Record>), Failure> {
        if !is_plain(&batch[0]) {
            let command = |record: &Record| json!({ "command": { "put": record.put } });
            // A second application would undo what others have written since the first.
            let call = self.client.keyed("/v1/commands", &batch.iter().map(command).collect())?;
            return Ok((Some(self.send_until(&call)?), batch.iter().collect()));
        }
        // The last line of a key wins.
        let by_key = BTreeMap::from_iter(batch.iter().map(|it| (listing::key(&it.put), it)));
        let puts = by_key.iter().map(|(key, record)| (key.clone(), record.put.to_string()));
        let request = Request::new(b"", &[("all", true)], puts.collect());
        Ok((request.send(&self.client, self.retry_time)?, by_key.into_values().collect()))
    }

    /// Carries out puts that are all plain, or all not. If they are too large for the servers,
    /// sends them in parts.
    fn send_alike(&mut self, batch: &[Record]) -> Result<(), Failure> {
        let (answer, sent) = self.request(batch)?;
        let Some(answer) = answer.filter(|answer| answer.status != 413 || batch.len() == 1) else {
            let (first, second) = batch.split_at(batch.len() / 2);
            self.send_alike(first)?;
            return self.send_alike(second);
        };
        let field = answer.problem().and_then(|problem| problem.field);
        let answer = answer.expect(&[200]).map_err(|failure| Failure {
            text: located(&sent, self.unit, &failure.text, field.as_deref()),
            ..failure
        })?;
        self.retry_time = BATCH_RETRY_TIME;
        // Plain puts have no condition that could fail.
        let answers: Vec<CommandAnswer<'_>> =
            if is_plain(&batch[0]) { Vec::new() } else { answer.parse()? };
        let existing =
            answers.iter().filter(|it| matches!(it.output, CommandOutput::Error(_))).count() as u64;
        self.done.existing += existing;
        self.done.keys += batch.len() as u64 - existing;
        self.done.lines = batch[batch.len() - 1].number;
        Ok(())
    }

    /// Carries out a batch.
    pub(super) fn send(&mut self, batch: &[Record]) -> Result<(), Failure> {
        // A large value fills its batch, so it is the last.
        if let Some((last, rest)) = batch.split_last()
            && last.is_large()
        {
            self.send(rest)?;
            return self.send_large(last);
        }
        batch.chunk_by(|a, b| is_plain(a) == is_plain(b)).try_for_each(|run| self.send_alike(run))
    }
}

/// Adds the key to a server's error. Its `field` begins with a position in the request, which is
/// none in the file: `[3].value`, or `[3].command.put.value`.
fn located(sent: &[&Record], unit: &str, error: &str, field: Option<&str>) -> String {
    let named = field.and_then(|field| {
        let (position, own) = field.strip_prefix('[')?.split_once("].")?;
        let error = error.replacen(field, own.trim_start_matches("command.put."), 1);
        Some((sent.get(position.parse::<usize>().ok()?)?, error))
    });
    match (named, sent) {
        (Some((record, error)), _) => format!("{}: {error}", record.location(unit)),
        (None, [record]) => format!("{}: {error}", record.location(unit)),
        (None, _) => error.into(),
    }
}
