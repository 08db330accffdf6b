//! `GET /v1/top` and `GET /v1/top/sizes`: the busiest keys and callers, and the largest folders.

use super::{Acting, of_server};
use crate::extract::params::Params;
use crate::json;
use crate::json::top::TopSizes;
use crate::problem::Problem;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::{Consistency, Read, Refusal};
use copycat_runtime as runtime;
use std::time::Duration;

pub(crate) const PARAMS: &[&str] = &["limit", "timeout"];

/// Maximum time that a member has to answer.
const SILENCE: Duration = Duration::from_secs(1);

/// Returns the length of each list, and the timeout.
fn bounds(uri: &Uri) -> Result<(usize, Duration), Problem> {
    let params = Params::parse(uri.query(), PARAMS)?;
    match usize::try_from(params.number("limit")?.unwrap_or(10)) {
        Ok(limit @ 1..=100) => Ok((limit, params.timeout()?)),
        _ => Err(Problem::bad_request("limit", "give 1 to 100")),
    }
}

pub(crate) async fn traffic(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let (limit, timeout) = bounds(&uri)?;
    let members = Vec::from_iter(app.node.cluster().members.iter().map(|member| member.id));
    let traffic = app.node.traffic(&members, timeout.min(SILENCE)).await;
    let members = Vec::from_iter(members.into_iter().zip(traffic));
    let top = runtime::compute(move || json::top::top(&members, limit)).await;
    Ok(of_server(json::response(StatusCode::OK, &top), &app.node.server()))
}

pub(crate) async fn sizes(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let (limit, timeout) = bounds(&uri)?;
    let read = Read { consistency: Consistency::Sequential, index: 0, timeout };
    let busy = || {
        let detail = "this server has no current keys, or is busy with long lists: try another";
        Problem::of_query(Refusal::Timeout { maybe_applied: false }).about(detail)
    };
    let view = app.keys()?.view(KeyRange::default(), None, read).await.ok_or_else(busy)?;
    let (index, found) = runtime::scan(move || (view.index(), view.largest(limit))).await;
    let sizes = TopSizes::new(found.ok_or_else(busy)?.map_err(Problem::of_query)?, index);
    Ok(of_server(json::response(StatusCode::OK, &sizes), &app.node.server()))
}
