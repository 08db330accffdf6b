//! `PUT /v1/locks/{name}`: requests for a lock.

use super::lock_holders::{described, held, limit_mismatch, waiter_removed, would_deadlock};
use super::saved_replies::Check;
use super::submit::{at, internal};
use super::{Acting, App, key_wait, sessions, stamped};
use crate::extract::caller::{Claims, is_known};
use crate::extract::name;
use crate::extract::params::Params;
use crate::extract::value::read_lock_value;
use crate::json;
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use copycat_protocol::access::{Need, Right};
use copycat_protocol::locks::{LockMode, Permits};
use copycat_protocol::{Caller, Reply};
use copycat_protocol::{locks::NewSession, store::Locked};
use copycat_server::keys::{LockOutput, LockRequest};
use std::time::{Duration, Instant};

pub(crate) const PARAMS: &[&str] = &[
    "ttl",
    "lock_delay",
    "session_name",
    "session",
    "mode",
    "limit",
    "permits",
    "wait",
    "queue",
    "deadlock",
    "timeout",
];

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

pub(crate) async fn acquire(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), PARAMS)?;
    let name = name::from_path(parts.uri.path())?;
    let caller = Claims::parse(&params, &parts.headers)?.caller()?;
    let new = sessions::of_lock(&params)?;
    let asked = params.wait()?.unwrap_or_default();
    let known = is_known(&caller);
    let mode = mode(&params)?;
    let permits = permits(&params)?;
    let queue = params.flag("queue")?;
    let timeout = params.timeout()?;
    let wrong = match (caller.session, &new) {
        (None, None) => Some(("session", "missing: write ?ttl=30s to open one, or ?session=42")),
        (Some(_), Some(_)) => Some(("ttl", "opens a session, so it cannot be combined with one")),
        (None, Some(_)) if queue => Some(("queue", "needs a session: with ttl, use wait")),
        _ => None,
    };
    wrong.map_or(Ok(()), |(field, why)| Err(Problem::bad_request(field, why)))?;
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
    let ttl_ms = new.as_ref().map(|it| it.ttl_ms);
    let (Locked { session, waited_ms, output }, from) =
        ask(&app, request, new, caller, timeout).await?.split();
    let index = from.index;
    let answer = from.with(output);
    // A request that opens its session is hardly safe without a key, and still wants the names.
    let refusal = not_granted(&app, &answer, known, !known || ttl_ms.is_some()).await;
    let mut response = match (&answer.output, refusal) {
        (_, Some(problem)) => at(problem, &answer).into_response(),
        (LockOutput::Granted { token, mode }, _) => {
            let held = json::Held::new(&name, session.ok_or_else(internal)?, *token, *mode, index);
            json::response(StatusCode::OK, &held.lasting(ttl_ms, waited_ms))
        }
        (LockOutput::Queued { position, view, .. }, _) => {
            let lock = described(&app, view, index, known).await;
            let body = json::Queued::new(&lock, session.ok_or_else(internal)?, *position, index);
            json::response(StatusCode::ACCEPTED, &body)
        }
        _ => return Err(internal()),
    };
    if let LockOutput::Queued { wait, .. } | LockOutput::Held { wait, .. } = answer.output {
        key_wait::set_wait_header(&mut response, asked, wait);
    }
    Ok(stamped(response, &answer))
}

/// Requests a lock, for the caller's session or for a new one.
pub(super) async fn ask(
    app: &App,
    request: LockRequest,
    new: Option<NewSession>,
    caller: Caller,
    timeout: Duration,
) -> Result<Reply<Locked<LockOutput>>, Problem> {
    let known = is_known(&caller);
    // The wait is a part of the command. A server that shortened it to another limit would take a
    // repeat for another command.
    app.note(|subjects| subjects.add("lock", &request.lock));
    app.meter.samples.count_keys(|need| need(Need::Lock(&request.lock, Right::Write)));
    let most = if known { Duration::MAX } else { app.config.wait };
    let wait = request.wait.map(|wait| wait.min(most)).filter(|wait| !wait.is_zero());
    let request = LockRequest { wait, ..request };
    let session = caller.session;
    let lock = request.lock.clone();
    let opens = new.is_some();
    let arrived = Instant::now();
    let answer = match new {
        Some(new) => app.keys()?.lock_in_new_session(request, new, caller, timeout).await,
        None => app.keys()?.lock(request, caller, timeout).await.map(|reply| {
            let (output, from) = reply.split();
            from.with(Locked { session, waited_ms: 0, output })
        }),
    };
    let answer = answer.map_err(|refusal| match known {
        true => Problem::of_known_command(refusal),
        // A repeat in the same session gets the same token, or the same place in the queue.
        false => Problem::of_command(refusal, session.is_some()),
    })?;
    if known && let LockOutput::Granted { token, .. } = answer.output.output {
        let mut check = Check::new(app, timeout);
        // Boxed, so that a waiting request does not carry their state.
        Box::pin(check.grant(&lock, token, &answer)).await?;
        if let Some(session) = answer.output.session.filter(|_| opens) {
            Box::pin(check.session(session, arrived)).await?;
        }
    }
    Ok(answer)
}

/// Returns the error of a request that was not granted. Returns `None` if the session has the lock,
/// or stays in its queue.
pub(super) async fn not_granted(
    app: &App,
    answer: &Reply<LockOutput>,
    known: bool,
    has_names: bool,
) -> Option<Problem> {
    Some(match &answer.output {
        LockOutput::Granted { .. } | LockOutput::Queued { .. } => return None,
        LockOutput::WouldDeadlock { view } => {
            would_deadlock(&described(app, view, answer.index, !has_names).await)
        }
        LockOutput::Held { position, view, .. } => {
            let problem = held(&described(app, view, answer.index, !has_names).await, *position);
            // A repeat that is recognised as such gets the first reply again.
            if known { problem } else { problem.retryable() }
        }
        LockOutput::Removed => waiter_removed(),
        LockOutput::LimitMismatch { limit, permits } => limit_mismatch(*limit, *permits),
    })
}
