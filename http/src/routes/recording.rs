//! `GET /v1/server/history` and `GET /v1/cluster/history`: the last hour.

use super::{Acting, Shared, compress, of_server};
use crate::extract::params::Params;
use crate::json;
use crate::problem::Problem;
use crate::recorder::Tape;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use copycat_runtime as runtime;

/// Maximum number of items in a page. An hour has some 900.
const PAGE: usize = 1000;

pub(crate) const PARAMS: &[&str] = &["after", "limit", "timeout"];

/// Returns `after` and `limit`.
fn bounds(uri: &Uri) -> Result<(u64, usize), Problem> {
    let params = Params::parse(uri.query(), PARAMS)?;
    params.timeout()?;
    let limit = match params.number("limit")?.map(usize::try_from) {
        None => PAGE,
        Some(Ok(limit @ 1..=PAGE)) => limit,
        Some(_) => return Err(Problem::bad_request("limit", format!("give 1 to {PAGE}"))),
    };
    Ok((params.number("after")?.unwrap_or(0), limit))
}

/// Builds a response on another thread: an hour takes too long for one that serves requests.
async fn answer(
    app: Shared,
    headers: HeaderMap,
    body: impl FnOnce(&Tape) -> Vec<u8> + Send + 'static,
) -> Response {
    // The history is a large part of the dashboard's first load.
    let level = flate2::Compression::default();
    let build = move || {
        let response = compress::at_level(
            level,
            StatusCode::OK,
            "application/json",
            body(&app.tape),
            &headers,
        );
        of_server(response, &app.node.server())
    };
    runtime::scan(build).await
}

pub(crate) async fn history(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (after, limit) = bounds(&uri)?;
    let body = move |tape: &Tape| {
        let (records, more) = tape.behind(after, limit);
        let points = records.into_iter().map(|record| record.point).collect();
        json::line(&json::HistoryPage { points, more })
    };
    Ok(answer(app, headers, body).await)
}

pub(crate) async fn frames(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let (after, limit) = bounds(&uri)?;
    Ok(answer(app, headers, move |tape| json::line(&tape.frames(after, limit))).await)
}
