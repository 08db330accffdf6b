//! `/v1/history`, `/v1/deleted`, `/v1/undoable` and `/v1/diff`.

use super::ask;
use crate::app::{Acting, App};
use crate::backend::KeyRange;
use crate::extract::at::{self, At};
use crate::extract::params::Params;
use crate::extract::{cursor, key, scan};
use crate::json::{self, past as shapes};
use crate::problem::Problem;
use crate::routes::{paging, stamped};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use copycat_extension::history::{Answer, Diff, Query, Versions};

pub(crate) const HISTORY: &[&str] = &[
    "time",
    "age",
    "key",
    "prefix",
    "limit",
    "cursor",
    "values",
    "consistency",
    "index",
    "timeout",
];
pub(crate) const OF_KEY: &[&str] =
    &["limit", "cursor", "values", "consistency", "index", "timeout"];
pub(crate) const DELETED: &[&str] =
    &["prefix", "start", "end", "limit", "cursor", "values", "consistency", "index", "timeout"];
pub(crate) const UNDOABLE: &[&str] =
    &["prefix", "start", "end", "limit", "consistency", "index", "timeout"];
pub(crate) const DIFF: &[&str] = &[
    "from",
    "to",
    "key",
    "prefix",
    "start",
    "end",
    "limit",
    "cursor",
    "values",
    "consistency",
    "index",
    "timeout",
];

fn refuse(params: &Params, names: &[&str], why: &str) -> Result<(), Problem> {
    let given = names.iter().find(|name| params.bytes(name).is_some());
    given.map_or(Ok(()), |name| Err(Problem::bad_request(name, why)))
}

pub(crate) async fn history(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), HISTORY)?;
    if params.bytes("key").or(params.bytes("prefix")).is_some() {
        refuse(&params, &["time", "age"], "cannot be combined with key or prefix")?;
        return versions(&app, scan::key_or_range(&params)?, false, &params, &headers).await;
    }
    refuse(&params, &["limit", "cursor", "values"], "needs a key or a prefix")?;
    let query = at::time(&params)?.map_or(Query::Summary, Query::IndexAt);
    let reply = ask(&app, query, params.read(&headers)?, "time").await?;
    let response = match reply.output {
        Answer::Summary(summary) => {
            let body = shapes::HistoryExtent::new(summary, reply.index, at::now_ms());
            json::response(StatusCode::OK, &body)
        }
        Answer::IndexAt(index) => json::response(StatusCode::OK, &shapes::IndexAtTime { index }),
        _ => return Err(Problem::internal()),
    };
    Ok(stamped(response, &reply))
}

pub(crate) async fn of_key(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), OF_KEY)?;
    let raw = uri.path().strip_prefix("/v1/history/").unwrap_or_default();
    let key = key::checked(key::decoded("key", raw.as_bytes())?)?;
    versions(&app, KeyRange::of_key(key), false, &params, &headers).await
}

pub(crate) async fn deleted(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), DELETED)?;
    versions(&app, scan::key_or_range(&params)?, true, &params, &headers).await
}

pub(crate) async fn undoable(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), UNDOABLE)?;
    let range = scan::key_or_range(&params)?;
    app.note_range(&range);
    let query = Query::Undoable(range, params.number("limit")?.unwrap_or(u64::MAX));
    let reply = ask(&app, query, params.read(&headers)?, "index").await?;
    let Answer::Undoable { keys, is_whole } = reply.output else { return Err(Problem::internal()) };
    let body = json::undo::Undoable { undoable: is_whole, keys, index: reply.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

async fn versions(
    app: &App,
    range: KeyRange,
    only_deleted: bool,
    params: &Params,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    app.note_range(&range);
    let (limit, values) = (paging::limit(params)?, scan::wants_values(params)?);
    let cursor = params.number("cursor")?;
    let query = Query::Versions(Versions { range, cursor, limit, values, only_deleted });
    let reply = ask(app, query, params.read(headers)?, "cursor").await?;
    let Answer::Versions { ref versions, next, oldest } = reply.output else {
        return Err(Problem::internal());
    };
    let versions = versions.iter().map(|it| shapes::KeyVersion::new(it, values)).collect();
    let next = next.map(|next| next.to_string());
    let body = shapes::VersionPage { versions, next, oldest, index: reply.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

pub(crate) async fn diff(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), DIFF)?;
    let (read, mut range) = (params.read(&headers)?, scan::key_or_range(&params)?);
    let (limit, values) = (paging::limit(&params)?, scan::wants_values(&params)?);
    let missing = || Problem::bad_request("from", "missing: give the index of the first state");
    let index = |name| params.number(name).map(|it| it.map(|it| app.backend.index_of(it)));
    let (from, mut to) = (index("from")?.ok_or_else(missing)?, index("to")?);
    app.note_range(&range);
    if let Some((position, pinned)) = params.bytes("cursor").map(at::unpin) {
        range.start = range.start.max(cursor::decode(position, &range.prefix)?);
        to = to.map_or(At::Now, At::Index).with_cursor(pinned)?.index();
    }
    let field = if to > Some(from) { "to" } else { "from" };
    let reply =
        ask(&app, Query::Diff(Diff { range, from, to, limit, values }), read, field).await?;
    let Answer::Diff { differences, next } = &reply.output else { return Err(Problem::internal()) };
    let to = to.unwrap_or(reply.index);
    let next = next.as_ref().map(|next| at::pin(&cursor::encode(next), to));
    let differences = differences.iter().filter_map(|it| shapes::KeyDifference::new(it, values));
    let body = shapes::DiffPage { differences: differences.collect(), next, from, to };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}
