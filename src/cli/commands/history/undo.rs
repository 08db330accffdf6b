//! `copycat undo`

use super::{PAGE, items};
use crate::cli::commands::keys::key;
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::Client;
use crate::cli::http::lease::{ATTEMPT, PATIENCE};
use crate::cli::http::moment::Moment;
use crate::cli::http::range;
use crate::cli::output::items::{name, shown};
use crate::cli::{Failure, Target};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{ArgGroup, Args};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::time::Instant;

const PATH: &str = "/v1/undo";
const COUNTS: [&str; 3] = ["restored", "deleted", "skipped"];

#[derive(Args)]
#[command(group(ArgGroup::new("what").required(true).args(["indexes", "to"])))]
#[command(group(
    ArgGroup::new("keys").multiple(true).args(["key", "prefix", "start", "end", "all"])
))]
#[command(
    after_help = "An undo is a new, atomic write, which can be undone in turn. If a key has \
    changed since INDEX, nothing is changed and the exit code is 4. --to overwrites all later \
    changes instead. Ephemeral keys are not revived.\n\nExamples:\n  copycat undo 1234\n  \
    copycat undo --prefix config/ --to 10m --dry-run\n  copycat undo --key greeting --to 17"
)]
pub(in crate::cli) struct Undo {
    /// Index of the write to revert, as `copycat history` shows it; several are reverted in turn
    #[arg(value_name = "INDEX")]
    indexes: Vec<u64>,
    /// State to return to: an index, a time such as 2026-05-01T12:00:00Z, or an age such as 10m
    #[arg(long, value_name = "WHEN", requires = "keys")]
    to: Option<Moment>,
    /// With --to, refuse if a key has changed after this index, such as that of a dry run
    #[arg(long, value_name = "INDEX", conflicts_with = "indexes")]
    unchanged_since: Option<u64>,
    /// Revert only this key
    #[arg(long, conflicts_with_all = ["prefix", "start", "end"])]
    key: Option<OsString>,
    /// Revert only keys with this prefix
    #[arg(long)]
    prefix: Option<OsString>,
    /// Revert only this key and those after it
    #[arg(long, value_name = "KEY")]
    start: Option<OsString>,
    /// Revert only keys before this one
    #[arg(long, value_name = "KEY")]
    end: Option<OsString>,
    /// With --to, revert every key
    #[arg(long, conflicts_with_all = ["key", "prefix", "start", "end", "indexes"])]
    all: bool,
    /// Only print the effect, with up to 1,000 keys for each index
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    target: Target,
}

fn counts(answer: &Value) -> [u64; 3] {
    COUNTS.map(|field| answer[field].as_u64().unwrap_or(0))
}

/// Adds the effect of earlier undos to an answer.
fn add(answer: &mut Value, earlier: &Value) {
    for ((field, own), other) in COUNTS.into_iter().zip(counts(answer)).zip(counts(earlier)) {
        answer[field] = (own + other).into();
    }
    if earlier["dry_run"] == true {
        answer["keys"] = [items(&earlier["keys"]), items(&answer["keys"])].concat().into();
        answer["more"] = (earlier["more"] == true || answer["more"] == true).into();
    }
}

fn text(answer: &Value) -> String {
    let ([restored, deleted, skipped], index) = (counts(answer), &answer["index"]);
    let end = match skipped {
        0 => format!("at index {index}"),
        _ => format!("skipped as ephemeral: {skipped}, at index {index}"),
    };
    if answer["dry_run"] != true {
        return format!("restored keys: {restored}, deleted: {deleted}, {end}");
    }
    let step = |key: &Value| format!("{:<7} {}\n", shown(&key["action"]), name(key));
    let steps: String = items(&answer["keys"]).iter().map(step).collect();
    let more = if answer["more"] == true { "… and more\n" } else { "" };
    format!("{steps}{more}would restore keys: {restored}, delete: {deleted}, {end}")
}

impl Undo {
    /// Returns the body of a request, without its index or state.
    fn body(&self) -> Result<Value, Failure> {
        let mut body = json!({ "dry_run": self.dry_run });
        let bounds = range::bounds([&self.prefix, &self.start, &self.end].map(Clone::clone));
        for (field, bytes) in bounds.into_iter().chain(self.key.clone().map(key)) {
            // It may come from a variable that is not set.
            if bytes.is_empty() {
                return Err(Failure::with_code(format!("--{field} is empty; nothing was sent"), 2));
            }
            body[field] = STANDARD.encode(bytes).into();
            body[format!("{field}_encoding")] = "base64".into();
        }
        if self.all {
            body["prefix"] = "".into();
        }
        if self.dry_run {
            body["limit"] = PAGE.into();
        }
        if let Some(index) = self.unchanged_since {
            body["unchanged_since"] = index.into();
        }
        Ok(body)
    }

    fn send(&self, client: &Client, body: &Value) -> Result<Value, Failure> {
        // A second application would overwrite what others have written since the first.
        let mut call = client.keyed(PATH, body)?;
        if self.dry_run {
            call.headers.clear();
        }
        let answer = client.insist(&call, ATTEMPT * 6, Instant::now() + PATIENCE)?;
        if answer.code() == "version_mismatch" {
            let problem = answer.problem();
            let (key, index) = (name(&problem), &problem["index"]);
            let text = format!("cannot undo: the key {key} has changed since, at index {index}");
            return Err(Failure::with_code(text, 4));
        }
        let answer = Some(answer.expect(&[200])?.json()?).filter(Value::is_object);
        answer.ok_or_else(|| Failure::with_code("the server's answer is no object", UNKNOWN))
    }

    /// Adds to a failure how many of the indexes were undone before it.
    fn failed(&self, Failure { text, code }: Failure, done: usize) -> Failure {
        if self.dry_run {
            return Failure::with_code(text, if code == UNKNOWN { 1 } else { code });
        }
        if done == 0 {
            return Failure { text, code };
        }
        let [undone, left] = [&self.indexes[..done], &self.indexes[done..]]
            .map(|part| part.iter().map(u64::to_string).collect::<Vec<_>>().join(" "));
        // The code 1 promises that nothing was done.
        let code = if code == 1 { UNKNOWN } else { code };
        Failure::with_code(format!("{text}; indexes undone: {undone}; left: {left}"), code)
    }

    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let (client, mut body) = (self.target.client(), self.body()?);
        let (field, indexes) = match &self.to {
            Some(to) => ("to", &vec![to.index(&client)?]),
            None => ("index", &self.indexes),
        };
        let mut total = Value::Null;
        for (done, &index) in indexes.iter().enumerate() {
            body[field] = index.into();
            let mut answer = self.send(&client, &body).map_err(|e| self.failed(e, done))?;
            add(&mut answer, &total);
            total = answer;
        }
        match self.dry_run {
            true => self.target.print(&total, text),
            false => self.target.print_done(&total, text),
        }
    }
}
