//! `POST /v1/commands` and `POST /v1/queries` for a state machine that this crate does not know.
//! Its operations and outputs are JSON of its own.

use super::{App, stamped};
use crate::extract::caller::{Claims, is_known};
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json::{self, MachineAnswer, MachineCommand, MachineQuery, Object};
use crate::machine::{Decode, JsonCodec};
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use copycat_engine::machine::Ask;
use copycat_protocol::{Outcome, Refusal, Reply};

pub(crate) const COMMAND: &[&str] = &["session", "timeout"];
pub(crate) const QUERY: &[&str] = &["consistency", "index", "timeout"];

/// Decodes the output of a command or a query.
fn respond(reply: &Reply, decode: Decode) -> Result<Response, Refusal> {
    let output = match &reply.output {
        Outcome::Output(bytes) => decode(bytes).ok_or(Refusal::Internal)?,
        // The command was logged by a version that did not check it.
        Outcome::Malformed => return Err(Refusal::Malformed),
        _ => return Err(Refusal::Internal),
    };
    let body = MachineAnswer { index: reply.index, output: &output };
    Ok(stamped(json::response(StatusCode::OK, &body), reply))
}

pub(super) async fn command(
    app: &App,
    codec: JsonCodec,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), COMMAND)?;
    let timeout = params.timeout()?;
    let claims = Claims::parse(&params, &parts.headers)?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let Object(MachineCommand { command, session, sequence }) =
        json::parse(&body, json::JsonBounds::of(&app.config))?;
    let caller = claims.in_body("session", session, "sequence", sequence)?.caller()?;
    let known = is_known(&caller);
    let command = (codec.new_command)(command).map_err(|e| Problem::bad_request("command", e))?;
    let reply = app.node.command(command, caller, timeout).await;
    reply.and_then(|reply| respond(&reply, codec.output)).map_err(|refusal| match known {
        true => Problem::of_known_command(refusal),
        false => Problem::of_command(refusal, false),
    })
}

pub(super) async fn query(
    app: &App,
    codec: JsonCodec,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), QUERY)?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let Object(MachineQuery { query, consistency, index }) =
        json::parse(&body, json::JsonBounds::of(&app.config))?;
    let read = params.read_as(consistency.as_deref(), index, &parts.headers)?;
    let app = std::sync::Arc::new(app.clone()).reading(consistency.as_deref());
    let query = (codec.new_query)(query).map_err(|e| Problem::bad_request("query", e))?;
    let reply = app.node.query(Ask::Machine(query), read).await;
    reply.and_then(|reply| respond(&reply, codec.answer)).map_err(Problem::of_query)
}
