//! `/v1/sessions/{session}/watches`: the changes that a session is notified of.

use super::submit::{internal, submit};
use super::{Acting, locate, number_in_path, sessions, stamped};
use crate::extract::caller::Claims;
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json::decode;
use crate::json::{self, Object};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::Response;
use copycat_protocol::store::{Command, Output};

pub(crate) const PARAMS: &[&str] = &["timeout"];

pub(crate) async fn watch(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), PARAMS)?;
    let session = sessions::in_path(&parts.uri)?;
    let caller = Claims::parse(&params, &parts.headers)?.in_path(session)?.caller()?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let Object(shape) =
        json::parse::<Object<json::Watch>>(&body, json::JsonBounds::of(&app.config))?;
    let answer = submit(&app, decode::watch(shape)?, caller, params.timeout()?).await?;
    let Output::Watching { watch, created } = answer.output else { return Err(internal()) };
    let status = if created { StatusCode::CREATED } else { StatusCode::OK };
    let body = json::Watching { watch, index: answer.index };
    let mut response = json::response(status, &body);
    if created {
        locate(&mut response, &format!("/v1/sessions/{session}/watches/{watch}"));
    }
    Ok(stamped(response, &answer))
}

pub(crate) async fn unwatch(
    Acting(app): Acting,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), PARAMS)?;
    let session = sessions::in_path(&uri)?;
    let watch = number_in_path(&uri, 5, "watch")?;
    let caller = Claims::parse(&params, &headers)?.in_path(session)?.caller()?;
    let answer = submit(&app, Command::Unwatch { watch }, caller, params.timeout()?).await?;
    let Output::Unwatched { existed } = answer.output else { return Err(internal()) };
    let body = json::Unwatched { deleted: existed, index: answer.index };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}
