//! `GET /v1/kv?prefix=…`: keys in order, all of them or page by page.

use super::list_pages::Listing;
use super::{App, Shared, accept, count, key_response, key_wait, stamped, unlimited_list};
use crate::extract::at::At;
use crate::extract::conditions;
use crate::extract::params::Params;
use crate::extract::scan::{self, ScanParameters};
use crate::json;
use crate::problem::Problem;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::Response;
use copycat_protocol::changes::{Changes, Follow};
use copycat_protocol::ranges::Scan;
use copycat_protocol::{Consistency, Read, Reply};
use std::time::Duration;
use std::time::Instant;

pub(super) async fn list(
    app: &Shared,
    params: &Params,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let read = params.read(headers)?;
    let at = At::parse(params)?;
    let Some(asked) = params.wait()? else {
        if params.bytes("after").is_some() {
            return Err(Problem::bad_request("after", "needs wait"));
        }
        return Box::pin(at_once(app, params, headers, at, read)).await;
    };
    conditions::refuse(headers, conditions::NO_POSITION)?;
    let after = key_wait::seen(params, headers)?;
    if params.flag("count")? {
        count::check(params)?;
    }
    let used = asked.min(app.config.wait);
    let begun = Instant::now();
    let (changed, from) =
        hold(app, ScanParameters::parse(params)?, after, used, read).await?.split();
    let held = key_wait::held(app, begun, used);
    // An empty list would say that no key has come in time.
    if !changed && after.is_none() && held < used {
        return Err(Problem::of_query(copycat_protocol::Refusal::ShuttingDown));
    }
    let mut response = if changed || after.is_none() {
        let read = Read { consistency: Consistency::Sequential, index: from.index, ..read };
        Box::pin(at_once(app, params, headers, at, read)).await?
    } else {
        key_response::not_modified(None, &from)
    };
    key_wait::set_wait_header(&mut response, asked, held);
    Ok(response)
}

/// Waits until a key in the range changes above `after` or, without `after`, until there is a key.
/// Returns false if the wait timed out.
pub(super) async fn hold(
    app: &App,
    scan: Scan,
    after: Option<u64>,
    wait: Duration,
    read: Read,
) -> Result<Reply<bool>, Problem> {
    let keys = app.keys()?;
    let range = scan.range.clone();
    let mut after = after.map(|it| app.node.index_of(it));
    app.note_range(&range);
    if after.is_none() {
        let found =
            Listing(Scan { limit: 1, values: false, ..scan }, At::Current).read(app, read).await?;
        if !found.items.is_empty() {
            return Ok(found.from.with(true));
        }
        after = Some(found.from.index);
    }
    let follow = Follow { range, after, limit: 1, values: false };
    let reply = keys.changes(follow, wait, read).await.map_err(Problem::of_query)?;
    // Changes that are no longer kept may have been in the range.
    let is_same = matches!(&reply.output, Changes::Page { changes, .. } if changes.is_empty());
    Ok(reply.with(!is_same))
}

async fn at_once(
    app: &Shared,
    params: &Params,
    headers: &HeaderMap,
    at: At,
    read: Read,
) -> Result<Response, Problem> {
    if params.flag("count")? {
        count::check(params)?;
        let range = scan::range_of(params).map_err(scan::refused)?;
        let answer = count::count(app, range, at.index(), read).await?;
        let body = json::Count { count: answer.output, index: answer.index };
        return Ok(stamped(json::response(StatusCode::OK, &body), &answer));
    }
    let mut listing = Listing(ScanParameters::parse(params)?, at);
    let given = |name| params.bytes(name).is_some();
    let is_whole = listing.widen(given("limit"), given("max_bytes"));
    app.note_range(&listing.0.range);
    let streamed = accept::names(headers, unlimited_list::LINES);
    let found = listing.read(app, read).await?;
    let mut response = if streamed {
        Box::pin(unlimited_list::lines(app.clone(), listing, read, found)).await?
    } else if is_whole && found.next.is_some() {
        let empty = |index| json::Page { items: Vec::new(), next: None, index };
        Box::pin(unlimited_list::document(app.clone(), listing, read, found, empty)).await?
    } else {
        let next = found.cursor;
        let link = next
            .as_ref()
            .map(|next| listing.link(params, next, read, found.from.index))
            .transpose()?;
        let page = json::Page { items: listing.items(&found.items), next, index: found.from.index };
        let mut response = json::response(StatusCode::OK, &page);
        if let Some(link) = link.and_then(|link| HeaderValue::try_from(link).ok()) {
            response.headers_mut().insert(header::LINK, link);
        }
        stamped(response, &found.from)
    };
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("Accept"));
    Ok(response)
}
