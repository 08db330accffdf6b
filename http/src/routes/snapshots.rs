//! `/v1/snapshots` and `/v1/log/compactions`: the snapshots and the log of this server.

use super::{Acting, INDEX, TERM, locate, of_server};
use crate::app::App;
use crate::budget;
use crate::extract::params::{LONGEST_MAINTENANCE, Params};
use crate::extract::value::read_json;
use crate::json;
use crate::problem::Problem;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use copycat_protocol::Code;
use copycat_protocol::Refusal;
use futures_lite::{StreamExt, stream};
use std::io;
use std::time::{Duration, Instant};

pub(crate) const PARAMS: &[&str] = &["timeout"];
pub(crate) const BACKUP: &[&str] = &["stored", "timeout"];
pub(crate) const LATEST: &str = "/v1/snapshots/latest";
pub(crate) const KIND: &str = "application/octet-stream";

pub(crate) async fn compact(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let timeout = Params::parse(parts.uri.query(), PARAMS)?.maintenance_timeout()?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let json::NewCompaction { kind } = json::parse(&body, json::JsonBounds::of(&app.config))?;
    let done = app
        .node
        .compact(kind == json::CompactionKind::Major, timeout)
        .await
        .map_err(|it| problem(&app, it))?;
    let response = json::response(StatusCode::OK, &json::compaction(kind, done));
    Ok(of_server(response, &app.node.server()))
}

pub(crate) async fn take(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let timeout = Params::parse(request.uri().query(), PARAMS)?.maintenance_timeout()?;
    let taken = app.node.take_snapshot(timeout).await.map_err(|it| problem(&app, it))?;
    let status = if taken.new { StatusCode::CREATED } else { StatusCode::OK };
    let mut response = json::response(status, &json::snapshot(taken));
    if taken.new {
        locate(&mut response, LATEST);
    }
    response.headers_mut().insert(INDEX, taken.index.into());
    response.headers_mut().insert(TERM, taken.term.into());
    Ok(response)
}

/// The usual size of a chunk of a backup, in bytes.
const CHUNK: usize = 256 * 1024;

/// The number of attempts at a snapshot with all writes. Each waits a second for a leader.
const ATTEMPTS: usize = 3;

/// Takes a snapshot that has all writes that were acknowledged before the call.
async fn take_current(app: &App, timeout: Duration) -> Result<(), Problem> {
    let end = Instant::now() + timeout;
    for _ in 0..ATTEMPTS {
        let left = end.saturating_duration_since(Instant::now());
        let taken = app.node.take_snapshot(left).await.map_err(|it| problem(app, it))?;
        if taken.caught_up {
            return Ok(());
        }
    }
    let detail = "this server cannot catch up with a leader, so its backup could lack writes: ask \
                  another, or get its last snapshot with ?stored";
    Err(Problem::of_query(Refusal::NoLeader).about(detail))
}

/// Streams the backup as fast as the client reads it.
/// If the backup fails midway, the connection is closed, and the backup lacks its end.
pub(crate) async fn latest(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let params = Params::parse(request.uri().query(), BACKUP)?;
    let timeout = match params.bytes("timeout") {
        Some(_) => params.maintenance_timeout()?,
        None => LONGEST_MAINTENANCE,
    };
    if !params.flag("stored")? {
        take_current(&app, timeout).await?;
    }
    app.await_capacity(timeout).await?;
    let missing = || Problem::new(Code::NoSuchEndpoint, "no snapshot was taken here yet");
    let backup = app.node.backup(timeout).await.map_err(Problem::of_query)?.ok_or_else(missing)?;
    let state = (backup.chunks, app.budget.answers.clone());
    let chunks = stream::unfold(state, |(mut chunks, budget)| async move {
        let mut share = budget.share();
        if !share.fit(CHUNK, true) {
            share.wait_to_fit(CHUNK, true).await;
        }
        let broken = |failure| io::Error::other(format!("the backup was interrupted: {failure}"));
        let chunk = chunks.next().await?.map(|data| budget::chunk(data, share)).map_err(broken);
        Some((chunk, (chunks, budget)))
    });
    let mut response = Response::new(Body::from_stream(chunks));
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(KIND));
    let name = format!("attachment; filename=\"copycat-{}.backup\"", backup.index);
    if let Ok(name) = HeaderValue::try_from(name) {
        headers.insert(header::CONTENT_DISPOSITION, name);
    }
    headers.insert(INDEX, backup.index.into());
    headers.insert(TERM, backup.term.into());
    Ok(response)
}

/// Creates the error of a failed operation. The operations are idempotent, so repeats are harmless.
fn problem(app: &App, failure: Refusal) -> Problem {
    match failure {
        Refusal::Overloaded(_) => Problem::overloaded("a requested compaction is under way"),
        Refusal::StorageFull => {
            let id = app.node.server().id;
            let detail = match app.node.disks().iter().find(|it| it.server == id) {
                Some(it) => format!("this server's disk is full ({}): {}", it.summary, it.remedy),
                None => "this server's disk is full: free up space".into(),
            };
            Problem::new(Code::StorageFull, detail).retryable()
        }
        other => Problem::of_command(other, true),
    }
}
