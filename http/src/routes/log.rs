//! `GET /v1/log` and `GET /v1/log/entries`: this server's own log, read without asking others.

use super::paging::limit;
use super::{Acting, cluster, of_server};
use crate::backend::Refusal;
use crate::json;
use crate::params::Params;
use crate::problem::Problem;
use async_io::Timer;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use futures_lite::FutureExt;
use std::time::Duration;

pub(crate) const ENTRIES: &[&str] = &["from", "limit", "timeout"];

/// Maximum size of a page in bytes. A page has at least one entry.
const PAGE_BYTES: u64 = 1024 * 1024;

/// Ends a read of the log after the request's timeout. The backend has one timeout for all of them.
async fn within<T>(
    timeout: Duration,
    read: impl Future<Output = Result<T, Refusal>>,
) -> Result<T, Problem> {
    let late = async {
        Timer::after(timeout).await;
        Err(Refusal::Timeout { maybe_applied: false })
    };
    read.or(late).await.map_err(Problem::of_query)
}

pub(super) async fn log(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let timeout = Params::parse(uri.query(), cluster::READ)?.timeout()?;
    let segments = within(timeout, app.backend.segments()).await?;
    let server = app.backend.server();
    let response = json::response(StatusCode::OK, &json::Log::new(&server.log, segments));
    Ok(of_server(response, &server))
}

pub(super) async fn entries(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), ENTRIES)?;
    let (limit, timeout) = (limit(&params)?, params.timeout()?);
    let from = params.number("from")?.unwrap_or(0).max(1);
    let found = within(timeout, app.backend.entries(from, limit, PAGE_BYTES)).await?;
    // Read after the entries, so that the log has at least those that were found.
    let server = app.backend.server();
    let next =
        found.last().filter(|last| last.index < server.log.last_index).map(|last| last.index + 1);
    let page = json::Entries { entries: found.iter().map(json::Entry::from).collect(), next };
    Ok(of_server(json::response(StatusCode::OK, &page), &server))
}
