//! `/v1/kv/{key}`, and `/v1/kv?key=…` for keys whose path a client would normalise: single keys.

use super::submit::{at, internal, mismatch, returned, submit};
use super::{
    Acting, App, delete_range, document, history, key_response, key_wait, kv_post, list, locate,
    stamped,
};
use crate::extract::at::At;
use crate::extract::caller::Claims;
use crate::extract::conditions::{self, Found, ReadConditions, etag};
use crate::extract::fence::Fence;
use crate::extract::key;
use crate::extract::params::Params;
use crate::extract::value::{default_type, named_type, read_value};
use crate::json;
use crate::json::decode::{read_bytes, returning};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use copycat_protocol::format::Feature;
use copycat_protocol::store::{Command, Output};

/// The parameters of `/v1/kv/{key}`.
pub(crate) const PUT: &[&str] =
    &["ttl", "ephemeral", "keep", "return", "session", "lock", "token", "timeout"];
pub(crate) const DELETE: &[&str] = &["return", "session", "lock", "token", "timeout"];
pub(crate) const READ: &[&str] =
    &["meta", "preview", "wait", "after", "at", "consistency", "index", "timeout"];
/// The parameters of `/v1/kv`: those of a single key, and those of many.
pub(crate) const PUT_NAMED: &[&str] = &[
    "key",
    "ttl",
    "ephemeral",
    "keep",
    "return",
    "prefix",
    "format",
    "prune",
    "dry_run",
    "unchanged_since",
    "create",
    "document",
    "all",
    "allow_empty",
    "start",
    "end",
    "session",
    "lock",
    "token",
    "timeout",
];
pub(crate) const DELETE_NAMED: &[&str] = &[
    "key", "prefix", "start", "end", "limit", "all", "return", "precheck", "session", "lock",
    "token", "timeout",
];
pub(crate) const READ_NAMED: &[&str] = &[
    "key",
    "meta",
    "preview",
    "wait",
    "after",
    "at",
    "prefix",
    "start",
    "end",
    "order",
    "count",
    "limit",
    "max_bytes",
    "cursor",
    "separator",
    "values",
    "format",
    "all",
    "allow_empty",
    "consistency",
    "index",
    "timeout",
];
/// Parameters that need `key`.
const OF_ONE: &[&str] = &["meta", "preview", "add", "touch"];
/// Parameters that exclude `key`.
const OF_MANY: &[&str] = &[
    "prefix",
    "start",
    "end",
    "order",
    "count",
    "limit",
    "max_bytes",
    "cursor",
    "separator",
    "values",
    "all",
    "precheck",
    "format",
];
/// Parameters of a put or a read that need `format`, and those that exclude it.
const OF_DOCUMENT: &[&str] =
    &["prune", "dry_run", "unchanged_since", "create", "document", "all", "allow_empty"];
const OF_KEYS: &[&str] = &[
    "ttl",
    "ephemeral",
    "keep",
    "return",
    "order",
    "count",
    "limit",
    "max_bytes",
    "cursor",
    "separator",
    "values",
];

/// Handles `/v1/kv/{key}`, `/v1/kv?key=…` and `/v1/kv?prefix=…`.
pub(crate) async fn handle(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let app = &app;
    let (key, params) = parse(&request)?;
    let params = &params;
    let headers = request.headers();
    // The other branches are boxed, so that a read or a wait does not carry their state.
    match (request.method(), key) {
        (&Method::PUT, Some(key)) => Box::pin(put(app, key, params, request)).await,
        (&Method::DELETE, Some(key)) => Box::pin(delete(app, key, params, headers)).await,
        (&Method::POST, Some(key)) => Box::pin(kv_post::change(app, key, params, request)).await,
        (_, Some(key)) => get(app, key, params, headers).await,
        (&Method::PUT, None) if params.bytes("format").is_some() => {
            Box::pin(document::import::import(app, params, request)).await
        }
        (&Method::PUT, None) if params.bytes("prefix").is_some() => Err(Problem::bad_request(
            "prefix",
            "an import needs format, which names that of its body",
        )),
        (&Method::PUT, None) => {
            Err(Problem::bad_request("key", "missing: write /v1/kv/{key} or /v1/kv?key=…"))
        }
        (&Method::DELETE, None) => Box::pin(delete_range::remove(app, params, headers)).await,
        (&Method::POST, None) => Box::pin(kv_post::create(app, params, request)).await,
        (_, None) => {
            conditions::refuse_for_read(headers)?;
            match params.bytes("format") {
                Some(_) => Box::pin(document::read::read(app, params, headers)).await,
                None => Box::pin(list::list(app, params, headers)).await,
            }
        }
    }
}

/// Returns the key of a request, if it is about a single one, and its parameters.
fn parse(request: &Request) -> Result<(Option<Vec<u8>>, Params), Problem> {
    let method = request.method();
    let uri = request.uri();
    if uri.path() != key::ALL {
        let allowed = allowed(method, [READ, PUT, DELETE, kv_post::ONE]);
        return Ok((Some(key::from_path(uri.path())?), Params::parse(uri.query(), allowed)?));
    }
    let allowed = allowed(method, [READ_NAMED, PUT_NAMED, DELETE_NAMED, kv_post::NAMED]);
    let params = Params::parse(uri.query(), allowed)?;
    let key = params.bytes("key");
    let (excluded, why) = if key.is_some() {
        (OF_MANY, "cannot be combined with key")
    } else {
        (OF_ONE, "needs a key")
    };
    params.refuse(excluded, why)?;
    match params.bytes("format") {
        _ if *method == Method::DELETE => {}
        None => params.refuse(OF_DOCUMENT, "needs format")?,
        Some(_) => {
            let bounds: &[&str] = if *method == Method::PUT { &[] } else { &["start", "end"] };
            params.refuse(&[OF_KEYS, bounds].concat(), "cannot be combined with format")?;
        }
    }
    Ok((key.map(|key| key::checked(key.to_vec())).transpose()?, params))
}

/// Returns the parameters that a method takes, out of those of reads, puts, deletions and posts.
fn allowed(
    method: &Method,
    [read, put, delete, post]: [&'static [&'static str]; 4],
) -> &'static [&'static str] {
    match *method {
        Method::PUT => put,
        Method::DELETE => delete,
        Method::POST => post,
        _ => read,
    }
}

async fn put(
    app: &App,
    key: Vec<u8>,
    params: &Params,
    request: Request,
) -> Result<Response, Problem> {
    let timeout = params.timeout()?;
    let ttl_ms = params.ttl()?;
    let ephemeral = params.flag("ephemeral")?;
    let fence = Fence::parse(params)?;
    let caller = Claims::parse(params, request.headers())?.caller()?;
    if ephemeral && caller.session.is_none() {
        return Err(Problem::bad_request("ephemeral", "needs a session that the key belongs to"));
    }
    let keep = params.flag("keep")?;
    if keep && ephemeral {
        return Err(Problem::bad_request("keep", "cannot be combined with ephemeral"));
    }
    let condition = conditions::of_write(request.headers())?;
    let (parts, body) = request.into_parts();
    let headers = &parts.headers;
    let value = read_value(&app.config, headers, body).await?;
    let content_type = String::from(match named_type(headers)? {
        Some(named) => named,
        // The store chooses it, by the value that the key has then.
        None if app.uses(Feature::KeptTypes) => "",
        None => default_type(&value),
    });
    let command =
        Command::Put { key: key.clone(), value, content_type, ttl_ms, ephemeral, keep, condition };
    let command = returning(command, params.flag("return")?, read_bytes(&caller));
    let answer = submit(app, Fence::around(fence, command)?, caller, timeout).await;
    let answer = answer.map_err(|problem| conditions::explained(problem, headers))?;
    let (output, before) = returned(&answer.output);
    let Output::Put { created } = *output else { return Err(internal()) };
    let status = if created { StatusCode::CREATED } else { StatusCode::OK };
    let body = json::Written::new(&key, created, before, answer.index);
    let mut response = json::response(status, &body);
    response.headers_mut().insert(header::ETAG, etag(answer.index));
    if created {
        locate(&mut response, &key::location(&key));
    }
    Ok(stamped(response, &answer))
}

async fn delete(
    app: &App,
    key: Vec<u8>,
    params: &Params,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let timeout = params.timeout()?;
    let fence = Fence::parse(params)?;
    let caller = Claims::parse(params, headers)?.caller()?;
    let command = Command::Delete { key, condition: conditions::of_write(headers)? };
    let command = returning(command, params.flag("return")?, read_bytes(&caller));
    let answer = submit(app, Fence::around(fence, command)?, caller, timeout).await;
    let answer = answer.map_err(|problem| conditions::explained(problem, headers))?;
    let (output, before) = returned(&answer.output);
    let Output::Deleted { version } = *output else { return Err(internal()) };
    let deleted = version.is_some();
    let previous = before.map(json::previous);
    let body = json::Deleted { deleted, version, previous, index: answer.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

async fn get(
    app: &App,
    key: Vec<u8>,
    params: &Params,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let read = params.read(headers)?;
    let index = At::parse(params)?.index();
    let preview = params.flag("preview")?;
    let meta = params.flag("meta")? || preview;
    if preview && params.bytes("meta") == Some(b"false") {
        return Err(Problem::bad_request("meta", "a preview always has the metadata"));
    }
    if preview && params.bytes("wait").is_some() {
        return Err(Problem::bad_request("preview", "cannot be combined with wait"));
    }
    if let Some(wait) = params.wait()? {
        return key_wait::wait(app, key, wait, params, read, headers).await;
    }
    if params.bytes("after").is_some() {
        return Err(Problem::bad_request("after", "needs wait"));
    }
    let conditions = ReadConditions::parse(headers)?;
    let answer = history::query(app, key_response::query(key, meta), index, read).await?;
    let (output, from) = answer.split();
    let (item, change) = key_response::parts(output)?;
    let Some(item) = item else { return Ok(key_response::missing(&from)) };
    Ok(match conditions.of(item.version) {
        Found::Mismatch => {
            at(conditions::explained(mismatch(Some(item.version)), headers), &from).into_response()
        }
        Found::NotModified => key_response::not_modified(Some(item.version), &from),
        Found::Send if preview => {
            Box::pin(key_response::preview(app, item, change, &from, read)).await?
        }
        Found::Send => key_response::found(item, meta, change, &from),
    })
}
