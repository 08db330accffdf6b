//! `/v1/history`, `/v1/deleted`, `/v1/undoable` and `/v1/diff`.

use super::ask;
use crate::app::{Acting, App, Shared};
use crate::extract::at::{self, At};
use crate::extract::params::Params;
use crate::extract::{cursor, key, scan};
use crate::json::{self, past as shapes};
use crate::problem::Problem;
use crate::routes::list_stream::{self, Part};
use crate::routes::{paging, stamped};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::history::{Answer, Diff, Difference, Query, Version, Versions};
use copycat_protocol::{Read, Reply};

pub(crate) const HISTORY: &[&str] = &[
    "time",
    "age",
    "key",
    "prefix",
    "author",
    "limit",
    "cursor",
    "values",
    "consistency",
    "index",
    "timeout",
];
pub(crate) const OF_KEY: &[&str] =
    &["author", "limit", "cursor", "values", "consistency", "index", "timeout"];
pub(crate) const DELETED: &[&str] = &[
    "prefix",
    "start",
    "end",
    "author",
    "limit",
    "cursor",
    "values",
    "consistency",
    "index",
    "timeout",
];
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

pub(crate) async fn history(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), HISTORY)?;
    if params.bytes("key").or(params.bytes("prefix")).is_some() {
        params.refuse(&["time", "age"], "cannot be combined with key or prefix")?;
        return versions(&app, scan::key_or_range(&params)?, false, &params, &headers).await;
    }
    params.refuse(&["author", "limit", "cursor", "values"], "needs a key or a prefix")?;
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

/// A page of versions, the cursor of the next one, and the oldest readable index.
type VersionsFound = (Vec<Version>, Option<u64>, u64);

async fn read_versions(
    app: &App,
    query: Versions,
    author: Option<String>,
    read: Read,
) -> Result<Reply<VersionsFound>, Problem> {
    let query = match author {
        Some(author) => Query::VersionsBy(query, author),
        None => Query::Versions(query),
    };
    match ask(app, query, read, "cursor").await?.split() {
        (Answer::Versions { versions, next, oldest }, from) => {
            Ok(from.with((versions, next, oldest)))
        }
        _ => Err(Problem::internal()),
    }
}

async fn versions(
    app: &Shared,
    range: KeyRange,
    only_deleted: bool,
    params: &Params,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    app.note_range(&range);
    let limit = paging::limit(params)?;
    let values = scan::wants_values(params)?;
    let cursor = params.number("cursor")?;
    let read = params.read(headers)?;
    let query = Versions { range, cursor, limit, values, only_deleted };
    let author = params
        .bytes("author")
        .map(|name| json::auth::author_name(String::from_utf8_lossy(name).into()));
    let author = author.transpose()?;
    let first = read_versions(app, query.clone(), author.clone(), read).await?;
    let ((versions, next, oldest), from) = first.split();
    let mut body =
        shapes::VersionPage { versions: Vec::new(), next: None, oldest, index: from.index };
    if paging::is_whole(params) && next.is_some() {
        let part = move |(versions, next, _): VersionsFound| {
            Part::of(
                versions.iter().map(|version| shapes::KeyVersion::new(version, values)),
                next.map(Some),
            )
        };
        let shared = app.clone();
        let read = paging::after(read, from.index);
        let first = Some(part((versions, next, oldest)));
        let response = list_stream::document(app, &body, cursor, first, move |cursor| {
            let app = shared.clone();
            let query = Versions { cursor, ..query.clone() };
            let author = author.clone();
            async move { Ok(part(read_versions(&app, query, author, read).await?.output)) }
        });
        return Ok(stamped(response, &from));
    }
    body.versions = versions.iter().map(|it| shapes::KeyVersion::new(it, values)).collect();
    body.next = next.map(|next| next.to_string());
    Ok(stamped(json::page(&body), &from))
}

/// A page of differences, and the key at which the next one begins.
type DiffFound = (Vec<Difference>, Option<Vec<u8>>);

async fn read_diff(app: &App, query: Diff, read: Read) -> Result<Reply<DiffFound>, Problem> {
    let field = if query.to > Some(query.from) { "to" } else { "from" };
    match ask(app, Query::Diff(query), read, field).await?.split() {
        (Answer::Diff { differences, next }, from) => Ok(from.with((differences, next))),
        _ => Err(Problem::internal()),
    }
}

pub(crate) async fn diff(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), DIFF)?;
    let read = params.read(&headers)?;
    let mut range = scan::key_or_range(&params)?;
    let limit = paging::limit(&params)?;
    let values = scan::wants_values(&params)?;
    let missing = || Problem::bad_request("from", "missing: give the index of the first state");
    let index =
        |name| params.number(name).map(|number| number.map(|number| app.node.index_of(number)));
    let from = index("from")?.ok_or_else(missing)?;
    let mut to = index("to")?;
    app.note_range(&range);
    if let Some((position, pinned)) = params.bytes("cursor").map(at::unpin) {
        range.start = range.start.max(cursor::decode(position, &range.prefix)?);
        to = to.map_or(At::Now, At::Index).with_cursor(pinned)?.index();
    }
    let query = Diff { range, from, to, limit, values };
    let ((differences, next), reply) = read_diff(&app, query.clone(), read).await?.split();
    let to = to.unwrap_or(reply.index);
    let mut body = shapes::DiffPage { differences: Vec::new(), next: None, from, to };
    if paging::is_whole(&params) && next.is_some() {
        let part = move |(differences, next): DiffFound| {
            Part::of(
                differences
                    .iter()
                    .filter_map(|difference| shapes::KeyDifference::new(difference, values)),
                next,
            )
        };
        let shared = app.clone();
        let read = paging::after(read, reply.index);
        let start = query.range.start.clone();
        let first = Some(part((differences, next)));
        let response = list_stream::document(&app, &body, start, first, move |start| {
            let range = KeyRange { start, ..query.range.clone() };
            let app = shared.clone();
            let query = Diff { range, from, to: Some(to), limit, values };
            async move { Ok(part(read_diff(&app, query, read).await?.output)) }
        });
        return Ok(stamped(response, &reply));
    }
    body.next = next.as_ref().map(|next| at::pin(&cursor::encode(next), to));
    body.differences
        .extend(differences.iter().filter_map(|it| shapes::KeyDifference::new(it, values)));
    Ok(stamped(json::page(&body), &reply))
}
