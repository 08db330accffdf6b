//! `copycat get`, `put`, `delete`

use super::history::Deletion;
use super::list;
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::{Call, Client, Query, number, segment};
use crate::cli::http::listing::{self, Wanted};
use crate::cli::http::moment::At;
use crate::cli::http::range::PATH;
use crate::cli::http::received::Received;
use crate::cli::http::{lease, range};
use crate::cli::output::items::{line, name};
use crate::cli::output::out;
use crate::cli::{Failure, Format, Target, duration, input};
use clap::{ArgGroup, Args, ValueEnum};
use copycat_api::keys::{Deleted, DeletedMany, Key, Written};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::time::Duration;

#[derive(Clone, Copy, ValueEnum)]
pub(super) enum Consistency {
    Linearizable,
    Lease,
    Sequential,
    Stale,
}

impl Consistency {
    pub(super) fn parameter(self) -> (&'static str, Vec<u8>) {
        let name: &[u8] = match self {
            Self::Linearizable => b"linearizable",
            Self::Lease => b"lease",
            Self::Sequential => b"sequential",
            Self::Stale => b"stale",
        };
        ("consistency", name.to_vec())
    }
}

#[derive(Args)]
#[command(after_help = "Examples:\n  copycat get greeting\n  copycat get greeting --at 10m")]
pub(in crate::cli) struct Get {
    key: OsString,
    /// Required consistency of the read
    #[arg(long, value_enum, default_value = "linearizable")]
    consistency: Consistency,
    /// Print version and type as JSON instead of the bare value
    #[arg(long)]
    meta: bool,
    #[command(flatten)]
    at: At,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
#[command(
    after_help = "Examples:\n  copycat put greeting hello\n  copycat put config < config.json\n  \
copycat put greeting hi --if-version 17\n  copycat put services/web 10.0.0.7:80 --session 42 \
--ephemeral\n\nEach item gets a key of its own, which is printed. The delete takes the oldest, \
which is lost if its taker then dies:\n  copycat put --prefix jobs/ 'the work'\n  \
copycat delete --prefix jobs/ --limit 1 --return\n\n\
In a job of `copycat lock NAME`, which must not write once it has lost the lock:\n  \
copycat put state done --lock NAME --lock-token $COPYCAT_LOCK_TOKEN"
)]
pub(in crate::cli) struct Put {
    #[arg(required_unless_present = "prefix")]
    key: Option<OsString>,
    /// Value to set; read from standard input if it is `-` or left out
    #[arg(allow_negative_numbers = true)]
    value: Option<OsString>,
    /// Generate a unique key under this prefix; give only the value
    #[arg(long, conflicts_with_all = ["if_version", "create", "returns", "value"])]
    prefix: Option<OsString>,
    /// Media type of the value. Without one, a boolean or a number must stay one
    #[arg(long)]
    content_type: Option<String>,
    /// Check that the value is JSON, such as false, 10 or [1,2], and store it with that type
    #[arg(long, conflicts_with = "content_type")]
    json: bool,
    /// Time after which the key is deleted unless it is set again, such as 30s
    #[arg(long, value_parser = duration)]
    ttl: Option<Duration>,
    /// Delete the key when the session ends
    #[arg(long, requires = "session")]
    ephemeral: bool,
    #[command(flatten)]
    condition: Condition,
    /// Set the key only if it does not exist
    #[arg(long, alias = "if-absent", conflicts_with = "if_version")]
    create: bool,
    /// Also print the key's previous value
    #[arg(long = "return")]
    returns: bool,
    #[command(flatten)]
    writer: Writer,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
#[command(group(
    ArgGroup::new("what")
        .required(true)
        .multiple(true)
        .args(["key", "prefix", "start", "end", "all"])
))]
#[command(
    after_help = "Examples:\n  copycat delete greeting\n  copycat delete greeting --if-version \
                  17\n  copycat delete --prefix config/\n  copycat delete --prefix jobs/ --limit 1 \
                  --return\n\nA range of up to a million keys is deleted in one atomic write. \
                  With --limit or --return, it takes one for each 10,000 keys. The command that \
                  undoes them is printed on standard error, except when \
                  --limit and --return take items from a queue."
)]
pub(in crate::cli) struct Delete {
    /// Key to delete
    #[arg(conflicts_with_all = ["prefix", "start", "end", "all", "limit", "dry_run"])]
    key: Option<OsString>,
    /// Delete all keys with this prefix
    #[arg(long, conflicts_with = "if_version")]
    prefix: Option<OsString>,
    /// Delete only this key and those after it
    #[arg(long, conflicts_with = "if_version", value_name = "KEY")]
    start: Option<OsString>,
    /// Delete only keys before this one
    #[arg(long, conflicts_with = "if_version", value_name = "KEY")]
    end: Option<OsString>,
    /// Delete every key
    #[arg(long, conflicts_with_all = ["if_version", "prefix", "start", "end"])]
    all: bool,
    /// Delete at most this many keys, the first ones
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Only print the keys that would be deleted; this needs no right to write
    #[arg(long)]
    dry_run: bool,
    /// Print the deleted keys with their values: escaped as by `copycat list`, but the exact bytes
    /// for one key or --limit 1
    #[arg(long = "return")]
    returns: bool,
    #[command(flatten)]
    condition: Condition,
    #[command(flatten)]
    writer: Writer,
    #[command(flatten)]
    target: Target,
}

#[derive(Args)]
pub(in crate::cli) struct Condition {
    /// Change the key only if it has this version
    #[arg(long, alias = "if-match", value_name = "VERSION")]
    if_version: Option<u64>,
}

impl Condition {
    pub(in crate::cli) fn header(&self) -> Option<(&'static str, String)> {
        self.if_version.map(|version| ("If-Match", format!("\"{version}\"")))
    }
}

/// The session and the lock that a change depends on.
#[derive(Args)]
pub(in crate::cli) struct Writer {
    /// Session that makes the change; if it has ended, nothing is changed
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    session: Option<u64>,
    #[command(flatten)]
    fence: Fence,
}

/// The lock that a change depends on.
#[derive(Args)]
pub(in crate::cli) struct Fence {
    /// Change something only while --lock-token holds this lock
    #[arg(long, value_name = "NAME", requires = "lock_token")]
    lock: Option<OsString>,
    /// Fencing token of the --lock; --token with a number means the same
    #[arg(long, value_name = "NUMBER", requires = "lock")]
    lock_token: Option<u64>,
}

impl Fence {
    /// Returns the query parameters.
    pub(in crate::cli) fn parameters(&self) -> Vec<(&'static str, Vec<u8>)> {
        let lock = self.lock.as_ref().map(|lock| ("lock", lock.as_bytes().to_vec()));
        lock.into_iter().chain(self.lock_token.map(|token| number("token", token))).collect()
    }
}

impl Writer {
    /// Returns the query parameters.
    pub(in crate::cli) fn parameters(&self) -> Vec<(&'static str, Vec<u8>)> {
        let session = self.session.map(|session| number("session", session));
        session.into_iter().chain(self.fence.parameters()).collect()
    }

    /// Fails as a change would if the session has ended, or the token does not hold the lock.
    fn verify(&self, client: &Client) -> Result<(), Failure> {
        if let Some(session) = self.session {
            client.call(&Call::new("GET", &format!("/v1/sessions/{session}")))?.expect(&[200])?;
        }
        if let Some((lock, token)) = self.fence.lock.as_ref().zip(self.fence.lock_token) {
            let path = format!("/v1/locks/{}/verify", segment(lock.as_bytes()));
            let call = Call { query: vec![number("token", token)], ..Call::new("GET", &path) };
            client.call(&call)?.expect(&[200])?;
        }
        Ok(())
    }
}

/// The maximum number of keys that one call deletes.
pub(super) const STEP: u64 = 10_000;
/// The maximum size of a value in bytes, which no server can raise.
const VALUE_BYTES: u64 = 1024 * 1024;

pub(in crate::cli) fn key(key: OsString) -> (&'static str, Vec<u8>) {
    ("key", key.into_vec())
}

/// Prints a text, the bytes of an item's value and a line end. Nothing may follow, since the value
/// can have line ends of its own.
fn print_exactly(text: &str, item: &Key<'_>) -> Result<(), Failure> {
    out::of_change(out::raw(&[text.as_bytes(), &listing::value(item), b"\n"].concat()))
}

/// Prints what was done to a key, and its previous value if that was asked for.
fn print_change(
    target: &Target,
    answer: &Value,
    done: &str,
    previous: Option<&Option<Key<'_>>>,
) -> Result<(), Failure> {
    match previous.filter(|_| target.output == Format::Text) {
        None => target.print_done(answer, |_| done.into()),
        Some(Some(item)) => print_exactly(&format!("{done}\nbefore: "), item),
        Some(None) => {
            target.print_done(answer, |_| format!("{done}\nthere was no such key before"))
        }
    }
}

impl Get {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let mut query = vec![key(self.key), self.consistency.parameter()];
        if self.meta || self.target.output == Format::Json {
            query.push(("meta", b"true".to_vec()));
        }
        let client = self.target.client();
        let at = self.at.index(&client)?;
        query.extend(at.map(|at| number("at", at)));
        out::value(&client.call(&Call { query, ..Call::new("GET", PATH) })?.expect_at(at)?.body)
    }
}

impl Put {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let (name, value) = match self.prefix {
            Some(prefix) => (("prefix", prefix.into_vec()), self.key),
            None => (key(self.key.unwrap_or_default()), self.value),
        };
        let body = match value.filter(|value| value != "-") {
            Some(value) => value.into_vec(),
            None => input::read_standard(VALUE_BYTES, "a value")?,
        };
        let mut headers: Vec<_> = self.condition.header().into_iter().collect();
        if self.create {
            headers.push(("If-None-Match", "*".into()));
        }
        headers.extend(self.content_type.map(|t| ("Content-Type", t)));
        if self.json {
            serde_json::from_slice::<serde::de::IgnoredAny>(&body)
                .map_err(|e| Failure::new(format!("--json: the value is not JSON: {e}")))?;
            headers.push(("Content-Type", copycat_document::JSON.into()));
        }
        let mut query = self.writer.parameters();
        let creates = name.0 == "prefix";
        let flag = |name| (name, b"true".to_vec());
        query.push(name);
        query.extend(self.ttl.map(|ttl| ("ttl", lease::text(ttl).into_bytes())));
        query.extend(self.ephemeral.then(|| flag("ephemeral")));
        query.extend(self.returns.then(|| flag("return")));
        let method = if creates { "POST" } else { "PUT" };
        let call = Call { query, headers, body: Some(body), ..Call::new(method, PATH) };
        let answer =
            self.target.client().call(&call)?.expect(&[200, 201])?.received::<Written<'_>>()?;
        let done =
            if creates { self::name(&answer.typed) } else { format!("version {}", answer.version) };
        print_change(&self.target, &answer.json, &done, answer.previous.as_ref())
    }
}

impl Delete {
    pub(in crate::cli) fn run(self) -> Result<(), Failure> {
        let Some(name) = self.key else { return self.many() };
        let headers = self.condition.header().into_iter().collect();
        let mut query = self.writer.parameters();
        query.push(key(name));
        query.extend(self.returns.then(|| ("return", b"true".to_vec())));
        let call = Call { query, headers, ..Call::new("DELETE", PATH) };
        let answer = self.target.client().call(&call)?.expect(&[200])?.received::<Deleted<'_>>()?;
        match answer.deleted {
            true => print_change(&self.target, &answer.json, "deleted", answer.previous.as_ref()),
            false => self.target.print_done(&answer, |_| "there was no such key".into()),
        }
    }

    /// Prints the keys that a delete would remove.
    fn preview(&self, bounds: Query) -> Result<(), Failure> {
        let client = self.target.client();
        let values = self.returns;
        let limit = self.limit;
        self.writer.verify(&client)?;
        let mut listing = Wanted { bounds, values, limit, ..Wanted::default() }.open(&client)?;
        if self.target.output == Format::Text {
            return out::line(format_args!("would delete keys: {}", list::print(listing)?));
        }
        let items = list::all(&mut listing)?;
        let index = listing.index;
        out::line(
            json!({ "dry_run": true, "deleted": items.len(), "items": items, "index": index }),
        )
    }

    /// Deletes the keys with a prefix or in a range, or all.
    fn many(self) -> Result<(), Failure> {
        let bounds = range::bounds([&self.prefix, &self.start, &self.end].map(Clone::clone));
        let mut deletion = Deletion { bounds, steps: Vec::new(), is_in_doubt: false };
        let takes_from_queue = self.returns && self.limit.is_some();
        // With --return, the caller gets a copy.
        let warn = || !self.returns && deletion.warn(&self.target.cluster, self.limit);
        if self.dry_run {
            return self.preview(deletion.bounds.clone()).map(|()| _ = warn());
        }
        if warn() {
            Deletion::pause();
        }
        let result = self.in_steps(&mut deletion);
        if !takes_from_queue || result.is_err() {
            deletion.print_hint(&self.target.cluster);
        }
        result
    }

    fn in_steps(&self, deletion: &mut Deletion) -> Result<(), Failure> {
        let mut query = self.writer.parameters();
        query.extend(deletion.bounds.clone());
        query.extend(self.all.then(|| ("all", b"true".to_vec())));
        query.extend(self.returns.then(|| ("return", b"true".to_vec())));
        let client = self.target.client();
        let takes_steps = self.limit.is_some() || self.returns;
        let step = |left: u64| {
            let mut query = query.clone();
            query.extend(takes_steps.then(|| number("limit", left.min(STEP))));
            client.call(&Call { query, ..Call::new("DELETE", PATH) })?.expect(&[200])?.received()
        };
        let mut deleted = 0;
        let mut items = Vec::new();
        let most = self.limit.unwrap_or(u64::MAX);
        let (mut answer, ended) = loop {
            let mut answer: Received<DeletedMany<'_>> = match step(most - deleted) {
                Ok(answer) => answer,
                Err(failure) if deleted == 0 => return Err(failure),
                Err(Failure { text, code }) => {
                    deletion.is_in_doubt = code == UNKNOWN;
                    let text = format!("{text}; {deleted} keys were deleted before");
                    // The code 1 promises that nothing was done.
                    let failure = Failure::with_code(text, if code == 1 { 5 } else { code });
                    break (json!({ "more": true }), Err(failure));
                }
            };
            let step = answer.deleted;
            deleted += step;
            deletion.steps.extend((step > 0).then_some((answer.index, step)));
            items.append(&mut answer.take_items());
            if !answer.more || deleted >= most || step == 0 {
                break (answer.json, Ok(()));
            }
        };
        answer["deleted"] = deleted.into();
        answer["indexes"] = deletion.steps.iter().map(|&(index, _)| index).collect();
        if !self.returns {
            ended?;
            return self.target.print_done(&answer, |_| format!("deleted keys: {deleted}"));
        }
        // A shell then gets nothing, not an empty line.
        if items.is_empty() && self.target.output == Format::Text {
            return ended;
        }
        if let (Some(1), [item], Format::Text) = (self.limit, &items[..], self.target.output) {
            return print_exactly(&format!("{}\t", name(&item.typed)), item);
        }
        // These are printed after a failure, too: there is no other copy.
        let Received { typed: items, json } = Received::from_iter(items);
        answer["items"] = json;
        self.target
            .print_done(&answer, |_| Vec::from_iter(items.iter().map(line)).join("\n"))
            .and(ended)
    }
}
