//! `/v1/locks`: locks, their holders and their queues.

use super::holders::{described, held, limit_mismatch, lock_not_found, stale, would_deadlock};
use super::paging::{self, Page};
use super::submit::{at, internal, submit};
use super::{Acting, App, item, sessions, stamped, wait};
use crate::backend::{
    Answer, Caller, Command, LockMode, LockOutput, LockRequest, LockState, Output, Permits, Query,
    Read, Reply, WatchedLock,
};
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
use copycat_extension::Failure;
use std::time::Duration;

const PATH: &str = "/v1/locks";

pub(crate) const LIST: &[&str] = paging::PARAMS;
pub(crate) const READ: &[&str] = &["wait", "after", "consistency", "index", "timeout"];
pub(crate) const ACQUIRE: &[&str] =
    &["session", "mode", "limit", "permits", "wait", "queue", "deadlock", "timeout"];
pub(crate) const VALUE: &[&str] = &["session", "token", "timeout"];
pub(crate) const RELEASE: &[&str] = &["session", "token", "timeout"];
pub(crate) const VERIFY: &[&str] = &["token", "consistency", "index", "timeout"];
pub(crate) const REVOKE: &[&str] = &["session", "token", "timeout"];
pub(crate) const DISMISS: &[&str] = &["session", "timeout"];

fn mode(params: &Params) -> Result<LockMode, Problem> {
    match params.bytes("mode") {
        None | Some(b"exclusive") => Ok(LockMode::Exclusive),
        Some(b"shared") => Ok(LockMode::Shared),
        Some(_) => Err(Problem::bad_request("mode", "give exclusive or shared")),
    }
}

fn permits(params: &Params) -> Result<Option<Permits>, Problem> {
    let has_mode = params.bytes("mode").is_some();
    json::decode::permits(params.number("limit")?, params.number("permits")?, has_mode)
        .map_err(Problem::from)
}

pub(super) async fn acquire(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), ACQUIRE)?;
    let name = name::from_path(parts.uri.path())?;
    let (session, caller) = Claims::parse(&params, &parts.headers)?.session()?;
    let (asked, known) = (params.wait()?.unwrap_or_default(), is_known(&caller));
    let (mode, permits) = (mode(&params)?, permits(&params)?);
    let (queue, timeout) = (params.flag("queue")?, params.timeout()?);
    let refuse_deadlock = match params.bytes("deadlock") {
        None => false,
        Some(b"refuse") => true,
        Some(_) => return Err(Problem::bad_request("deadlock", "give refuse, or leave it out")),
    };
    let value = read_lock_value(&parts.headers, body).await?;
    // Most requests have no body, and do not mean the empty value by that.
    let value = Some(value).filter(|value| !value.bytes.is_empty());
    let wait = Some(asked).filter(|wait| !wait.is_zero());
    let request =
        LockRequest { lock: name.clone(), mode, wait, queue, permits, value, refuse_deadlock };
    let answer = ask(&app, request, caller, timeout).await?;
    let index = answer.index;
    let mut response = match (&answer.output, not_granted(&app, &answer, known).await) {
        (_, Some(problem)) => at(problem, &answer).into_response(),
        (LockOutput::Granted { token, mode }, _) => {
            json::response(StatusCode::OK, &json::Held::new(&name, session, *token, *mode, index))
        }
        (LockOutput::Queued { position, view, .. }, _) => {
            let lock = described(&app, view, index, known).await;
            let body = json::Queued::new(&lock, session, *position, index);
            json::response(StatusCode::ACCEPTED, &body)
        }
        _ => return Err(internal()),
    };
    if let LockOutput::Queued { wait, .. } | LockOutput::Held { wait, .. } = answer.output {
        wait::tell(&mut response, asked, wait);
    }
    Ok(stamped(response, &answer))
}

/// Requests a lock.
pub(super) async fn ask(
    app: &App,
    request: LockRequest,
    caller: Caller,
    timeout: Duration,
) -> Result<Reply<LockOutput>, Problem> {
    let known = is_known(&caller);
    // The wait is a part of the command. A server that shortened it to another limit would take a
    // repeat for another command.
    app.note(|subjects| subjects.add("lock", &request.lock));
    let most = if known { Duration::MAX } else { app.config.wait };
    let wait = request.wait.map(|wait| wait.min(most)).filter(|wait| !wait.is_zero());
    let answer = app.keys()?.acquire(LockRequest { wait, ..request }, caller, timeout).await;
    answer.map_err(|failure| match failure {
        Failure::Refused(refusal) if known => Problem::of_known_command(refusal),
        // A repeat gets the same token, or the same place in the queue.
        failure => Problem::of_failure(failure, true),
    })
}

/// Returns the error of a request that was not granted. Returns `None` if the session has the lock,
/// or stays in its queue.
pub(super) async fn not_granted(
    app: &App,
    answer: &Reply<LockOutput>,
    known: bool,
) -> Option<Problem> {
    Some(match &answer.output {
        LockOutput::Granted { .. } | LockOutput::Queued { .. } => return None,
        LockOutput::WouldDeadlock { view } => {
            would_deadlock(&described(app, view, answer.index, known).await)
        }
        LockOutput::Held { position, view, .. } => {
            let problem = held(&described(app, view, answer.index, known).await, *position);
            // A repeat that is recognised as such gets the first reply again.
            if known { problem } else { problem.retryable() }
        }
        LockOutput::LimitMismatch { limit, permits } => limit_mismatch(*limit, *permits),
    })
}

pub(super) async fn set_value(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), VALUE)?;
    let name = name::from_path(parts.uri.path())?;
    let (session, caller) = Claims::parse(&params, &parts.headers)?.session()?;
    let (token, timeout) = (params.number("token")?, params.timeout()?);
    let value = read_lock_value(&parts.headers, body).await?;
    let command = Command::SetLockValue { lock: name.clone(), token, value };
    let answer = submit(&app, command, caller, timeout).await?;
    let Output::Granted { token, mode } = answer.output else { return Err(internal()) };
    let body = json::Held::new(&name, session, token, mode, answer.index);
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

pub(super) async fn downgrade(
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

pub(super) async fn release(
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

pub(super) async fn revoke(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), REVOKE)?;
    let (lock, session) = (name::from_path(uri.path())?, sessions::at_place(&uri, 5)?);
    let caller = Claims::parse(&params, &headers)?.caller()?;
    let mut command = Command::Revoke { lock: lock.clone(), session };
    if let Some(token) = params.number("token")? {
        command = Command::Guarded { lock, token, command: Box::new(command) };
    }
    let answer = submit(&app, command, caller, params.timeout()?).await?;
    let Output::Revoked { token } = answer.output else { return Err(internal()) };
    let body = json::Revoked { revoked: true, token, index: answer.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

pub(super) async fn dismiss(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), DISMISS)?;
    let (lock, session) = (name::from_path(uri.path())?, sessions::at_place(&uri, 5)?);
    let caller = Claims::parse(&params, &headers)?.caller()?;
    let answer =
        submit(&app, Command::Dismiss { lock, session, wait: None }, caller, params.timeout()?)
            .await?;
    let body = json::Dismissed { revoked: true, index: answer.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

pub(super) async fn list(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), LIST)?;
    let page = Page::parse(&params, &headers)?;
    let query = Query::LockStates { after: page.after.clone(), limit: page.limit };
    let (output, from) =
        app.keys()?.query(query, page.read).await.map_err(Problem::of_query)?.split();
    let Answer::LockStates { locks, next } = output else { return Err(Problem::internal()) };
    let locks = locks.iter().map(json::Lock::listed).collect();
    let body =
        json::Locks { locks, next: next.map(|name| cursor::encode(&name)), index: from.index };
    let mut response = json::response(StatusCode::OK, &body);
    page.link(&mut response, PATH, &params, (body.next.as_deref(), from.index))?;
    Ok(stamped(response, &from))
}

pub(super) async fn one(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), READ)?;
    let (read, lock) = (params.read(&headers)?, name::from_path(uri.path())?);
    if let Some(wait) = params.wait()? {
        return watch(&app, lock, wait, &params, read, &headers).await;
    }
    if params.bytes("after").is_some() {
        return Err(Problem::bad_request("after", "needs wait"));
    }
    let query = Query::LockState { lock, most: u64::MAX };
    let (output, from) = app.keys()?.query(query, read).await.map_err(Problem::of_query)?.split();
    match output {
        Answer::LockState { lock: Some(lock), changed } => Ok(found(&lock, changed, &from)),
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
    let (after, used) = (wait::seen(params, headers)?, wait.min(app.config.wait));
    let begun = std::time::Instant::now();
    let answer =
        app.keys()?.watch_lock(lock, after, used, read).await.map_err(Problem::of_query)?;
    let (WatchedLock { lock, version, changed }, from) = answer.split();
    let is_known = after.is_some() && !changed;
    let mut response = match lock {
        Some(_) if is_known => item::not_modified(Some(version), &from),
        Some(lock) => found(&lock, version, &from),
        None if is_known => item::not_modified(None, &from),
        None => missing(&from),
    };
    wait::tell(&mut response, wait, wait::held(app, begun, used));
    Ok(response)
}

fn found(lock: &LockState, version: u64, from: &Reply<()>) -> Response {
    let body = json::Lock::new(lock, version, from.index);
    let mut response = json::response(StatusCode::OK, &body);
    response.headers_mut().insert(header::ETAG, etag(version));
    stamped(response, from)
}

fn missing(from: &Reply<()>) -> Response {
    at(lock_not_found("no session holds the lock or waits for it"), from).into_response()
}

pub(super) async fn verify(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), VERIFY)?;
    let (read, lock) = (params.read(&headers)?, name::from_path(uri.path())?);
    let token = params
        .number("token")?
        .ok_or_else(|| Problem::bad_request("token", "missing: name the token to verify"))?;
    // Most locks have one holder, and the whole state has all who wait for it.
    let mut most = 1;
    let (holders, from) = loop {
        let query = Query::LockState { lock: lock.clone(), most };
        let reply = app.keys()?.query(query, read).await.map_err(Problem::of_query)?;
        let (Answer::LockState { lock: found, .. }, from) = reply.split() else {
            return Err(Problem::internal());
        };
        let holders = found.map(|lock| lock.holders).unwrap_or_default();
        let shared = holders.first().filter(|first| first.mode == LockMode::Shared);
        if most > 1 || shared.is_none_or(|first| first.token == token) {
            break (holders, from);
        }
        most = u64::MAX;
    };
    match holders.iter().find(|holder| holder.token == token) {
        Some(holder) => {
            let body = json::Held::new(&lock, holder.session, token, holder.mode, from.index);
            Ok(stamped(json::response(StatusCode::OK, &body), &from))
        }
        None => Err(at(stale(&holders), &from)),
    }
}
