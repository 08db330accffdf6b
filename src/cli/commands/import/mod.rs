//! `copycat import`

mod foreign;

use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::{Call, Client};
use crate::cli::http::lease::{ATTEMPT, PATIENCE};
use crate::cli::{Failure, Target, input};
use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use serde_json::{Map, Value, json};
use std::fs::File;
use std::io::{BufRead, BufReader, Cursor, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The maximum number of keys in a request, and the size in bytes from which one is sent.
const BATCH: (usize, usize) = (500, 1024 * 1024);
/// The maximum size of a line in bytes: no server takes more in one request.
const LINE: u64 = 4 * 1024 * 1024;
/// The time for which a batch is sent again when there is no leader.
const BATCH_PATIENCE: Duration = Duration::from_secs(30);

#[derive(Args)]
#[command(
    after_help = "The file is that of `copycat export`: one JSON object per line, with the fields \
                  of the `put` of POST /v1/commands. A list that was fetched with `Accept: \
                  application/x-ndjson` is taken too.\n\nKeys that exist are replaced, so an \
                  import can be repeated. If it is interrupted, it says how many lines are done; \
                  --skip leaves them out the next time.\n\nExamples:\n  copycat import \
                  keys.ndjson\n  copycat import keys.ndjson --create --skip 12000\n  zcat \
                  keys.ndjson.gz | copycat import -\n  etcdctl get '' --prefix -w json | copycat \
                  import --from-etcd -\n  consul kv export | copycat import --from-consul -"
)]
pub(in crate::cli) struct Import {
    /// File to read; `-` is standard input
    file: PathBuf,
    /// Read the output of `etcdctl get -w json`; keys with a lease are left out
    #[arg(long, conflicts_with = "from_consul")]
    from_etcd: bool,
    /// Read the output of `consul kv export`; flags are dropped
    #[arg(long)]
    from_consul: bool,
    /// Leave keys that exist as they are
    #[arg(long)]
    create: bool,
    /// Number of lines at the beginning that are already imported
    #[arg(long, value_name = "LINES", default_value_t = 0, hide_default_value = true)]
    skip: u64,
    #[command(flatten)]
    target: Target,
}

/// The meaning of a line.
#[derive(Debug, PartialEq)]
enum Line {
    /// The fields of a put.
    Put(Map<String, Value>),
    /// A key of a session. It ends with the session, so it is not imported.
    OfSession,
    /// Nothing, or the end of a list.
    Nothing,
}

/// Parses a line of an export, or of a list from the API.
fn parse(line: &[u8]) -> Result<Line, String> {
    if line.trim_ascii().is_empty() {
        return Ok(Line::Nothing);
    }
    let Value::Object(mut put) = serde_json::from_slice(line).map_err(|e| e.to_string())? else {
        return Err("it is not a JSON object".into());
    };
    if put.get("end") == Some(&true.into()) && !put.contains_key("key") {
        return Ok(Line::Nothing);
    }
    if let Some(error) = put.get("error") {
        return Err(format!("the list that was saved here had failed: {error}"));
    }
    if put.get("session").is_some_and(|session| !session.is_null()) {
        return Ok(Line::OfSession);
    }
    if !put.contains_key("value") {
        return Err("it has no value: a list needs them".into());
    }
    // Fields of a list that no put has.
    for field in ["session", "version", "created_index"] {
        put.remove(field);
    }
    if let Some(ms) = put.remove("ttl_ms").and_then(|ms| ms.as_u64()) {
        put.insert("ttl".into(), format!("{ms}ms").into());
    }
    Ok(Line::Put(put))
}

/// Returns whether a line is an item of a list from the API. Unlike an export, such a list has a
/// last line that says it is complete.
fn is_listed(line: &[u8]) -> bool {
    serde_json::from_slice::<Value>(line).is_ok_and(|item| item.get("version").is_some())
}

/// The progress of an import.
#[derive(Default)]
struct Done {
    /// The number of lines whose keys are imported.
    lines: u64,
    keys: u64,
    /// The number of keys that existed and were to stay.
    existing: u64,
    of_sessions: u64,
}

/// Commands that are sent together, each with the number of its line.
type Batch = [(u64, Value)];

struct Importer {
    client: Client,
    create: bool,
    patience: Duration,
    done: Done,
}

impl Importer {
    /// Carries out a batch. If it is too large for the servers, sends it in parts.
    fn send(&mut self, batch: &Batch) -> Result<(), Failure> {
        if batch.is_empty() {
            return Ok(());
        }
        let commands: Vec<&Value> = batch.iter().map(|(_, command)| command).collect();
        // A second application would undo what others have written since the first.
        let call = Call::keyed("/v1/commands", &json!(commands))?;
        let answer = self.client.insist(&call, ATTEMPT * 6, Instant::now() + self.patience)?;
        if answer.status == 413 && batch.len() > 1 {
            let (first, second) = batch.split_at(batch.len() / 2);
            self.send(first)?;
            return self.send(second);
        }
        let answer = answer.expect(&[200]).map_err(|failure| {
            let line = faulty(batch, &failure.text);
            Failure { text: format!("{line}{}", failure.text), ..failure }
        })?;
        self.patience = BATCH_PATIENCE;
        let answers = answer.json()?;
        let existing = answers.as_array().into_iter().flatten();
        let existing = existing.filter(|one| !one["output"]["error"].is_null()).count() as u64;
        self.done.existing += existing;
        self.done.keys += batch.len() as u64 - existing;
        Ok(())
    }

    /// Reads and sends all lines.
    fn run(&mut self, from: impl Read, skip: u64, bar: &ProgressBar) -> Result<(), Failure> {
        let mut lines = BufReader::new(from);
        let (mut batch, mut bytes, mut number) = (Vec::new(), 0, 0);
        let mut is_cut = false;
        loop {
            let mut line = Vec::new();
            let read = lines.by_ref().take(LINE).read_until(b'\n', &mut line);
            let length = read.map_err(|e| Failure::new(format!("line {}: {e}", number + 1)))?;
            if length == 0 {
                break;
            }
            number += 1;
            bar.inc(length as u64);
            if number <= skip {
                self.done.lines = number;
                continue;
            }
            if !line.trim_ascii().is_empty() {
                is_cut = is_listed(&line);
            }
            let wrong = |why| Failure::new(format!("line {number}: {why}"));
            match parse(&line).map_err(wrong)? {
                Line::Put(mut put) => {
                    if self.create {
                        put.insert("if".into(), json!({ "exists": false }));
                    }
                    batch.push((number, json!({ "command": { "put": put } })));
                    bytes += length;
                }
                Line::OfSession => self.done.of_sessions += 1,
                Line::Nothing => {}
            }
            if batch.len() >= BATCH.0 || bytes >= BATCH.1 {
                self.send(&batch)?;
                batch.clear();
                (bytes, self.done.lines) = (0, number);
            }
        }
        self.send(&batch)?;
        self.done.lines = number;
        if number < skip {
            return Err(Failure::with_code(format!("--skip {skip}: there are {number} lines"), 2));
        }
        if is_cut {
            return Err(Failure::new(r#"the list is incomplete: it lacks {"end":true}"#));
        }
        Ok(())
    }
}

/// Returns the line that an error is about, as the beginning of its text. The servers name the
/// position in the batch: `[3].command.put.ttl: …`.
fn faulty(batch: &Batch, error: &str) -> String {
    let position = error.split_once('[').and_then(|(_, rest)| rest.split_once(']'));
    let line = position.and_then(|(n, _)| batch.get(n.parse::<usize>().ok()?));
    let line = line.or(if let [one] = batch { Some(one) } else { None });
    line.map_or_else(String::new, |(number, _)| format!("line {number}: "))
}

impl Import {
    /// Returns the lines to import, and their size in bytes if it is known.
    fn open(&self) -> Result<(Box<dyn Read>, Option<u64>), Failure> {
        let (from, size): (Box<dyn Read>, _) = if self.file == Path::new("-") {
            (Box::new(input::standard("the list of keys")?), None)
        } else {
            let wrong = |e| Failure::new(format!("{}: {e}", self.file.display()));
            let file = File::open(&self.file).map_err(wrong)?;
            let size = file.metadata().ok().map(|file| file.len());
            (Box::new(file), size)
        };
        let lines = match (self.from_etcd, self.from_consul) {
            (true, _) => foreign::etcd(from)?,
            (_, true) => foreign::consul(from)?,
            _ => return Ok((from, size)),
        };
        let size = lines.len() as u64;
        Ok((Box::new(Cursor::new(lines)), Some(size)))
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let (client, create) = (self.target.client(), self.create);
        let mut importer = Importer { client, create, patience: PATIENCE, done: Done::default() };
        let style = |template| {
            ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
        };
        let (from, size) = self.open()?;
        // Drawn on standard error, and only if that is a terminal.
        let bar = ProgressBar::new(size.unwrap_or(0)).with_style(style(match size {
            Some(_) => "{wide_bar} {binary_bytes}/{binary_total_bytes} {eta}",
            None => "{spinner} {binary_bytes}, {binary_bytes_per_sec}",
        }));
        let result = importer.run(from, self.skip, &bar);
        bar.finish_and_clear();
        let Done { lines, keys, existing, of_sessions } = importer.done;
        result.map_err(|failure| {
            if keys + existing == 0 {
                return failure;
            }
            let (why, least) =
                (&failure.text, if failure.code == UNKNOWN { "at least " } else { "" });
            let text =
                format!("{why}; {least}{lines} lines are done: continue with --skip {lines}");
            Failure { text, ..failure }
        })?;
        let told = json!({ "lines": lines, "imported": keys, "existing": existing,
            "of_sessions": of_sessions });
        self.target.print_done(&told, |_| {
            let mut text = format!("imported keys: {keys}");
            if existing > 0 {
                text += &format!("; left as they were: {existing}");
            }
            if of_sessions > 0 {
                let owners = if self.from_etcd { "leases" } else { "sessions" };
                text += &format!("; left out, because they belonged to {owners}: {of_sessions}");
            }
            text
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_of_exports_and_of_lists_are_read() {
        let put = |line: &str| match parse(line.as_bytes()).expect(line) {
            Line::Put(put) => Value::Object(put),
            other => panic!("{line}: {other:?}"),
        };
        let exported = r#"{"key":"a","value":"b","content_type":"text/x","ttl":"30s"}"#;
        assert_eq!(put(exported).to_string(), exported);
        let listed = r#"{"key":"a","value":"b","encoding":"utf-8","content_type":"text/x",
            "version":7,"created_index":7,"ttl_ms":1500,"session":null}"#;
        let same = json!({ "key": "a", "value": "b", "encoding": "utf-8", "content_type": "text/x",
            "ttl": "1500ms" });
        assert_eq!(put(listed), same);
        for nothing in ["\n", r#"{"end":true,"index":9}"#] {
            assert_eq!(parse(nothing.as_bytes()), Ok(Line::Nothing), "{nothing}");
        }
        let of_session = parse(br#"{"key":"a","value":"b","session":9}"#);
        assert_eq!(of_session, Ok(Line::OfSession));
        for wrong in ["[]", "{", r#"{"key":"a"}"#, r#"{"error":{"code":"no_leader"}}"#] {
            assert!(parse(wrong.as_bytes()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_error_names_the_line() {
        let batch = [(7, Value::Null), (9, Value::Null)];
        let error = "400 bad_request: [1].command.put.ttl: it is no duration";
        assert_eq!(faulty(&batch, error), "line 9: ");
        assert_eq!(faulty(&batch, "503 overloaded: later"), "");
        assert_eq!(faulty(&batch[..1], "413 value_too_large: it is"), "line 7: ");
    }
}
