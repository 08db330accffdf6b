//! `/v1/locks`: locks, their holders and their queues.

use super::list_stream::{self, Part};
use super::lock_holders::{People, for_token, lock_not_found, people, stale};
use super::paging::{self, Page};
use super::submit::{at, internal, submit};
use super::{Acting, App, key_response, key_wait, sessions, stamped};
use crate::extract::caller::{Claims, is_known};
use crate::extract::conditions::etag;
use crate::extract::cursor;
use crate::extract::name;
use crate::extract::params::Params;
use crate::extract::value::read_lock_value;
use crate::json;
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use copycat_protocol::Code;
use copycat_protocol::access::{Need, Right};
use copycat_protocol::locks::{HolderState, LockState};
use copycat_protocol::store::{Answer, Command, Output, Query};
use copycat_protocol::{Caller, Consistency, Read, Reply};
use copycat_server::keys::WatchedLock;
use std::time::Duration;

const PATH: &str = "/v1/locks";

pub(crate) const LIST: &[&str] = paging::PARAMS;
pub(crate) const READ: &[&str] = &["wait", "after", "consistency", "index", "timeout"];
pub(crate) const VALUE: &[&str] = &["session", "token", "timeout"];
pub(crate) const RELEASE: &[&str] = &["session", "token", "timeout"];
pub(crate) const VERIFY: &[&str] = &["token", "consistency", "index", "timeout"];
pub(crate) const REVOKE: &[&str] = &["session", "token", "timeout"];
pub(crate) const DISMISS: &[&str] = &["session", "timeout"];

pub(crate) async fn set_value(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), VALUE)?;
    let name = name::from_path(parts.uri.path())?;
    let (session, caller) = Claims::parse(&params, &parts.headers)?.session()?;
    let token = params.number("token")?;
    let timeout = params.timeout()?;
    let value = read_lock_value(&parts.headers, body).await?;
    let command = Command::SetLockValue { lock: name.clone(), token, value };
    let answer = submit(&app, command, caller, timeout).await?;
    let Output::Granted { token, mode } = answer.output else { return Err(internal()) };
    let body = json::Held::new(&name, session, token, mode, answer.index);
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

pub(crate) async fn downgrade(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), RELEASE)?;
    let name = name::from_path(uri.path())?;
    let (session, caller) = Claims::parse(&params, &headers)?.session()?;
    let command = Command::Downgrade { lock: name.clone(), token: params.number("token")? };
    let answer = submit(&app, command, caller, params.timeout()?).await?;
    let Output::Granted { token, mode } = answer.output else { return Err(internal()) };
    let body = json::Held::new(&name, session, token, mode, answer.index);
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

pub(crate) async fn release(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), RELEASE)?;
    let lock = name::from_path(uri.path())?;
    let (_, caller) = Claims::parse(&params, &headers)?.session()?;
    let command = Command::Unlock { lock, token: params.number("token")? };
    let answer = submit(&app, command, caller, params.timeout()?).await?;
    let Output::Unlocked { held } = answer.output else { return Err(internal()) };
    let body = json::Released { released: true, held, index: answer.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

/// Takes a place at a lock from a session. If it has the other kind of place, the error says so.
async fn intervene(
    app: &App,
    command: Command,
    lock: &[u8],
    session: u64,
    caller: Caller,
    timeout: Duration,
) -> Result<Reply<Output>, Problem> {
    let dismisses = matches!(command, Command::Dismiss { .. });
    let known = is_known(&caller);
    let problem = match submit(app, command, caller, timeout).await {
        Err(problem) if problem.code() == Code::LockNotFound => problem,
        other => return other,
    };
    let lacks = if dismisses { "does not wait for" } else { "does not hold" };
    let mut detail = format!("session {session} {lacks} the lock");
    // A repeat must get the same answer.
    let read = Read { consistency: Consistency::Linearizable, index: 0, timeout };
    let query = Query::LockState { lock: lock.to_vec(), most: u64::MAX };
    if !known
        && let Ok(reply) = app.keys()?.query(query, read).await
        && let Answer::LockState { lock: Some(state), .. } = reply.output
    {
        if dismisses && state.holders.iter().any(|it| it.session == session) {
            detail += ": it holds it now, so revoke it instead";
        } else if !dismisses && state.queue.iter().any(|it| it.session == session) {
            detail += ": it waits for it, so remove it from the queue instead";
        }
    }
    Err(problem.about(detail))
}

pub(crate) async fn revoke(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), REVOKE)?;
    let lock = name::from_path(uri.path())?;
    let session = sessions::in_segment(&uri, 5)?;
    let caller = Claims::parse(&params, &headers)?.caller()?;
    let mut command = Command::Revoke { lock: lock.clone(), session };
    if let Some(token) = params.number("token")? {
        command = Command::Guarded { lock: lock.clone(), token, command: Box::new(command) };
    }
    let answer = intervene(&app, command, &lock, session, caller, params.timeout()?).await?;
    let Output::Revoked { token } = answer.output else { return Err(internal()) };
    let body = json::Revoked { revoked: true, token, index: answer.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

pub(crate) async fn dismiss(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), DISMISS)?;
    let lock = name::from_path(uri.path())?;
    let session = sessions::in_segment(&uri, 5)?;
    let caller = Claims::parse(&params, &headers)?.caller()?;
    let command = Command::Dismiss { lock: lock.clone(), session, wait: None };
    let answer = intervene(&app, command, &lock, session, caller, params.timeout()?).await?;
    let body = json::Dismissed { revoked: true, index: answer.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

/// A page of locks.
struct States {
    locks: Vec<LockState>,
    people: People,
    /// The name after which the next page begins.
    next: Option<Vec<u8>>,
}

impl States {
    fn items(&self) -> impl Iterator<Item = json::Lock<'_>> {
        self.locks.iter().map(|lock| json::Lock::listed(lock).with_people(&self.people))
    }

    fn part(&self) -> Part<Option<Vec<u8>>> {
        Part::of(self.items(), self.next.clone().map(Some))
    }
}

async fn states(
    app: &App,
    after: Option<Vec<u8>>,
    limit: u64,
    read: Read,
) -> Result<Reply<States>, Problem> {
    let reply = app.keys()?.query(Query::LockStates { after, limit }, read).await;
    match reply.map_err(Problem::of_query)?.split() {
        (Answer::LockStates { locks, next }, from) => {
            let people = people(app, &locks, from.index).await?;
            Ok(from.with(States { locks, people, next }))
        }
        _ => Err(Problem::internal()),
    }
}

pub(crate) async fn list(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), LIST)?;
    let page = Page::parse(&params, &headers)?;
    let (found, from) = states(&app, page.after.clone(), page.limit, page.read).await?.split();
    if paging::is_whole(&params) && found.next.is_some() {
        let shared = app.clone();
        let read = paging::after(page.read, from.index);
        let empty = json::Locks { locks: Vec::new(), next: None, index: from.index };
        let first = Some(found.part());
        let response = list_stream::document(&app, &empty, page.after, first, move |after| {
            let app = shared.clone();
            async move { Ok(states(&app, after, page.limit, read).await?.output.part()) }
        });
        return Ok(stamped(response, &from));
    }
    let next = found.next.as_ref().map(|name| cursor::encode(name));
    let body = json::Locks { locks: found.items().collect(), next, index: from.index };
    let mut response = json::response(StatusCode::OK, &body);
    page.link(&mut response, PATH, &params, body.next.as_deref(), from.index)?;
    Ok(stamped(response, &from))
}

pub(crate) async fn one(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), READ)?;
    let read = params.read(&headers)?;
    let lock = name::from_path(uri.path())?;
    app.meter.samples.count_keys(|need| need(Need::Lock(&lock, Right::Read)));
    if let Some(wait) = params.wait()? {
        return watch(&app, lock, wait, &params, read, &headers).await;
    }
    if params.bytes("after").is_some() {
        return Err(Problem::bad_request("after", "needs wait"));
    }
    let query = Query::LockState { lock, most: u64::MAX };
    let (output, from) = app.keys()?.query(query, read).await.map_err(Problem::of_query)?.split();
    match output {
        Answer::LockState { lock: Some(lock), changed } => found(&app, &lock, changed, &from).await,
        Answer::LockState { lock: None, .. } => Ok(missing(&from)),
        _ => Err(Problem::internal()),
    }
}

/// Waits until a lock changes hands, or a holder its value.
async fn watch(
    app: &App,
    lock: Vec<u8>,
    wait: Duration,
    params: &Params,
    read: Read,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let after = key_wait::seen(params, headers)?;
    let used = wait.min(app.config.wait);
    let begun = std::time::Instant::now();
    let answer =
        app.keys()?.watch_lock(lock, after, used, read).await.map_err(Problem::of_query)?;
    let (WatchedLock { lock, version, changed }, from) = answer.split();
    let is_known = after.is_some() && !changed;
    let mut response = match lock {
        Some(_) if is_known => key_response::not_modified(Some(version), &from),
        Some(lock) => found(app, &lock, version, &from).await?,
        None if is_known => key_response::not_modified(None, &from),
        None => missing(&from),
    };
    key_wait::set_wait_header(&mut response, wait, key_wait::held(app, begun, used));
    Ok(response)
}

async fn found(
    app: &App,
    lock: &LockState,
    version: u64,
    from: &Reply<()>,
) -> Result<Response, Problem> {
    let people = Box::pin(people(app, std::slice::from_ref(lock), from.index)).await?;
    let body = json::Lock::new(lock, version, from.index).with_people(&people);
    let mut response = json::response(StatusCode::OK, &body);
    response.headers_mut().insert(header::ETAG, etag(version));
    Ok(stamped(response, from))
}

fn missing(from: &Reply<()>) -> Response {
    at(lock_not_found("no session holds the lock or waits for it"), from).into_response()
}

pub(crate) async fn verify(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), VERIFY)?;
    let read = params.read(&headers)?;
    let lock = name::from_path(uri.path())?;
    let token = params
        .number("token")?
        .ok_or_else(|| Problem::bad_request("token", "missing: name the token to verify"))?;
    let (holder, from) = holder(&app, &lock, token, read).await?.split();
    let body = json::Held::new(&lock, holder.session, token, holder.mode, from.index);
    Ok(stamped(json::response(StatusCode::OK, &body), &from))
}

/// Returns the holder with a fencing token, or the error of a stale one.
pub(super) async fn holder(
    app: &App,
    lock: &[u8],
    token: u64,
    read: Read,
) -> Result<Reply<HolderState>, Problem> {
    let found = for_token(app.keys()?, lock, token, read).await;
    let (LockState { holders, .. }, from) = found.map_err(Problem::of_query)?.split();
    match holders.iter().find(|holder| holder.token == token) {
        Some(holder) => Ok(from.with(holder.clone())),
        None => Err(at(stale(&holders), &from)),
    }
}
