//! `GET /v1/log` and `GET /v1/log/entries`: this server's own log, read without asking others.

use super::paging;
use super::{Acting, App, cluster, of_server};
use crate::extract::key;
use crate::extract::params::Params;
use crate::extract::scan::PAGE;
use crate::json;
use crate::machine::{Decoded, EntryView};
use crate::problem::Problem;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use copycat_protocol::Refusal;
use copycat_protocol::access::{Need, Right};
use copycat_protocol::store::{Command, etcd};
use copycat_runtime as runtime;
use futures_lite::FutureExt;
use std::time::{Duration, Instant};

pub(crate) const ENTRIES_PATH: &str = "/v1/log/entries";
pub(crate) const ENTRIES: &[&str] = &["key", "from", "limit", "timeout"];

/// Maximum size of a page in bytes. A page has at least one entry.
const PAGE_BYTES: u64 = 1024 * 1024;

/// Time after which the search for a key ends its page, even an empty one.
const SEARCH: Duration = Duration::from_millis(100);

/// Ends a read of the log after the request's timeout. The node has one timeout for all of them.
async fn within<T>(
    timeout: Duration,
    read: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Problem> {
    let late = async {
        runtime::sleep(timeout).await;
        Err(Refusal::Timeout { maybe_applied: false })
    };
    read.or(late).await.map_err(Problem::of_query)
}

pub(crate) async fn log(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let timeout = Params::parse(uri.query(), cluster::READ)?.timeout()?;
    let segments = within(timeout, app.node.segments()).await?;
    let server = app.node.server();
    let response = json::response(StatusCode::OK, &json::Log::new(&server.log, segments));
    Ok(of_server(response, &server))
}

pub(crate) async fn entries(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), ENTRIES)?;
    // The log has no end at which a list could be whole.
    let limit = if params.bytes("limit").is_some() { paging::limit(&params)? } else { PAGE };
    let timeout = params.timeout()?;
    let key = params.bytes("key").map(|key| key::checked(key.to_vec())).transpose()?;
    let from = params.number("from")?;
    let response = within(timeout, async {
        // A page of batches takes many milliseconds, and many times its size in memory.
        let _turn = app.log_turn.lock().await;
        let (found, next) = match key {
            Some(key) => search(&app, &key, from.unwrap_or(u64::MAX), limit).await?,
            None => list(&app, from.unwrap_or(0).max(1), limit).await?,
        };
        let render = move || {
            let entries = found.iter().map(json::Entry::from).collect();
            json::response(StatusCode::OK, &json::Entries { entries, next })
        };
        Ok(runtime::compute(render).await)
    });
    Ok(of_server(response.await?, &app.node.server()))
}

/// Some entries, and the index at which the next page starts.
type Page = (Vec<EntryView>, Option<u64>);

/// Returns the entries from an index upwards.
async fn list(app: &App, from: u64, limit: u64) -> Result<Page, Refusal> {
    let found = decoded(app, app.node.entries(from, limit, PAGE_BYTES).await?).await;
    // Read after the entries, so that the log has at least those that were found.
    let end = app.node.server().log.last_index;
    let next = found.last().filter(|last| last.index < end).map(|last| last.index + 1);
    Ok((found, next))
}

/// Returns true if an entry asks to change a key. Its condition may have failed.
fn writes(entry: &EntryView, key: &[u8]) -> bool {
    let Some(Decoded::Keys(command)) = &entry.command else { return false };
    let mut found = false;
    let note = &mut |need: Need<'_>| {
        found |= match need {
            Need::Key(named, Right::Write) => named == key,
            Need::Range(range, Right::Write) => range.contains(key),
            _ => false,
        };
    };
    match command {
        Command::Etcd(etcd::Command::Kv(operation)) => operation.needs(note),
        other => other.needs(note),
    }
    found
}

/// Returns the entries that write a key, from an index downwards.
async fn search(app: &App, key: &[u8], from: u64, limit: u64) -> Result<Page, Refusal> {
    let begun = Instant::now();
    let mut entries = Vec::new();
    let mut bytes = 0;
    let mut next = Some(from);
    while let Some(from) = next.filter(|&at| at == from || begun.elapsed() < SEARCH) {
        let found;
        (found, next) = app.node.entries_down(from).await?;
        for entry in decoded(app, found).await.into_iter().filter(|entry| writes(entry, key)) {
            bytes += entry.bytes;
            if entries.len() as u64 == limit || bytes > PAGE_BYTES && !entries.is_empty() {
                return Ok((entries, Some(entry.index)));
            }
            entries.push(entry);
        }
    }
    Ok((entries, next))
}

async fn decoded(app: &App, entries: Vec<copycat_storage::Entry>) -> Vec<EntryView> {
    let machine = app.machine;
    copycat_runtime::compute(move || entries.iter().map(|entry| machine.entry(entry)).collect())
        .await
}
