//! `POST /v1/kv/{key}`, which adds to a number or gives a key a new lifetime, and
//! `POST /v1/kv?prefix=…`, which creates a key of its own.

use super::submit::{internal, submit};
use super::{App, locate, stamped};
use crate::extract::caller::Claims;
use crate::extract::conditions::{self, etag};
use crate::extract::fence::Fence;
use crate::extract::key;
use crate::extract::params::Params;
use crate::extract::value::{content_type, read_nothing, read_value};
use crate::json::{self, decode};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::Response;
use copycat_protocol::store::{Command, Output};

/// The parameters of `/v1/kv/{key}`.
pub(crate) const ONE: &[&str] = &["add", "touch", "ttl", "session", "lock", "token", "timeout"];
/// The parameters of `/v1/kv`.
pub(crate) const NAMED: &[&str] =
    &["key", "prefix", "add", "touch", "ttl", "ephemeral", "session", "lock", "token", "timeout"];

/// Reads the number to add. A plus sign is a space in a URL.
fn number(params: &Params) -> Result<Option<i64>, Problem> {
    let Some(text) = params.text("add")? else { return Ok(None) };
    let number = text.trim().parse();
    let wrong = |_| Problem::bad_request("add", format!("{text:?} is not a 64-bit integer"));
    number.map(Some).map_err(wrong)
}

/// Adds to a number, or gives a key a new lifetime.
pub(super) async fn change(
    app: &App,
    key: Vec<u8>,
    params: &Params,
    request: Request,
) -> Result<Response, Problem> {
    let timeout = params.timeout()?;
    let ttl_ms = params.ttl()?;
    if params.bytes("ephemeral").is_some() {
        return Err(Problem::bad_request("ephemeral", "cannot be combined with key"));
    }
    let fence = Fence::parse(params)?;
    let caller = Claims::parse(params, request.headers())?.caller()?;
    let condition = conditions::of_write(request.headers())?;
    let command = match (number(params)?, params.flag("touch")?) {
        (Some(by), false) => Command::Add { key: key.clone(), by, ttl_ms, condition },
        (Some(_), true) => {
            return Err(Problem::bad_request("touch", "cannot be combined with add"));
        }
        (None, true) if ttl_ms == 0 => {
            return Err(Problem::bad_request("ttl", "missing: give the key's new TTL"));
        }
        (None, true) => Command::Touch { key: key.clone(), ttl_ms, condition },
        (None, false) => {
            let detail = "missing: write ?add=1 or ?touch&ttl=30s; PUT sets a key";
            return Err(Problem::bad_request("add", detail));
        }
    };
    let (parts, body) = request.into_parts();
    read_nothing(&parts.headers, body, "there is nothing to send here; PUT sets a key").await?;
    let answer = submit(app, Fence::around(fence, command)?, caller, timeout).await;
    let answer = answer.map_err(|problem| conditions::explained(problem, &parts.headers))?;
    let (version, mut response) = match answer.output {
        Output::Added { value } => {
            let body = json::Added::new(&key, value, None, answer.index);
            (answer.index, json::response(StatusCode::OK, &body))
        }
        Output::AddedExpiring { value, expires_in_ms } => {
            let body = json::Added::new(&key, value, Some(expires_in_ms), answer.index);
            (answer.index, json::response(StatusCode::OK, &body))
        }
        Output::Touched { version } => {
            let body = json::Touched::new(&key, version, answer.index);
            (version, json::response(StatusCode::OK, &body))
        }
        _ => return Err(internal()),
    };
    response.headers_mut().insert(header::ETAG, etag(version));
    Ok(stamped(response, &answer))
}

/// Creates a key of its own below a prefix.
pub(super) async fn create(
    app: &App,
    params: &Params,
    request: Request,
) -> Result<Response, Problem> {
    let timeout = params.timeout()?;
    let ttl_ms = params.ttl()?;
    let ephemeral = params.flag("ephemeral")?;
    let Some(prefix) = params.bytes("prefix") else {
        let detail = "missing: give a prefix to generate a key under, or a key to change";
        return Err(Problem::bad_request("prefix", detail));
    };
    let prefix = decode::create_prefix(prefix.to_vec())?;
    let fence = Fence::parse(params)?;
    let caller = Claims::parse(params, request.headers())?.caller()?;
    if ephemeral && caller.session.is_none() {
        return Err(Problem::bad_request("ephemeral", "needs a session that the key belongs to"));
    }
    conditions::refuse(request.headers(), "the key is always a new one")?;
    let (parts, body) = request.into_parts();
    let value = read_value(&app.config, &parts.headers, body).await?;
    let content_type = content_type(&parts.headers, &value)?;
    let command = Command::Create { prefix, value, content_type, ttl_ms, ephemeral };
    let answer = submit(app, Fence::around(fence, command)?, caller, timeout).await?;
    let Output::Created { key } = &answer.output else { return Err(internal()) };
    let body = json::Written::new(key, true, None, answer.index);
    let mut response = json::response(StatusCode::CREATED, &body);
    response.headers_mut().insert(header::ETAG, etag(answer.index));
    locate(&mut response, &key::location(key));
    Ok(stamped(response, &answer))
}
