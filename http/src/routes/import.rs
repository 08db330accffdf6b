//! `/v1/import`: a key that only the etcd API or a native client could have stored.

use super::submit::{internal, submit};
use super::{cluster, stamped};
use crate::app::Acting;
use crate::extract::caller::Claims;
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json::{self, Object, decode};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use copycat_protocol::store::{Command, Output};

pub(crate) const PATH: &str = "/v1/import";

pub(crate) async fn import(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), cluster::CHANGE)?;
    let timeout = params.timeout()?;
    let caller = Claims::parse(&params, &parts.headers)?.caller()?;
    let config = app.config.for_import();
    let body = read_json(&config, &parts.headers, body).await?;
    let command = copycat_runtime::compute(move || {
        let Object(shape) = json::parse(&body, json::JsonBounds::of(&config))?;
        Ok::<_, Problem>(decode::imported(shape, &config)?)
    });
    let command = command.await?;
    let Command::Put { key, .. } = &command else { return Err(Problem::internal()) };
    let key = key.clone();
    let answer = submit(&app, command, caller, timeout).await?;
    let Output::Put { created } = answer.output else { return Err(internal()) };
    let body = json::Written::new(&key, created, None, answer.index);
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}
