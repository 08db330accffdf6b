//! `/v1/undo`, `/v1/compact`, and the budget of the history.

use super::{ask, problem, summary};
use crate::app::{Acting, App};
use crate::extract::caller::{Claims, is_known};
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json::{self, Object, undo as shapes};
use crate::problem::Problem;
use crate::routes::submit::{at, internal};
use crate::routes::{cluster, stamped};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use copycat_protocol::access::{Need, Right};
use copycat_protocol::sessions::Copies;
use copycat_protocol::store::history::{Answer, Command, Query, Scope};
use copycat_protocol::store::{self, Output};
use copycat_protocol::{Caller, Consistency, Read, Reply};
use std::time::Duration;

fn fresh(timeout: Duration) -> Read {
    Read { consistency: Consistency::Linearizable, index: 0, timeout }
}

/// Carries out a command. `field` has the index that it names.
async fn execute(
    app: &App,
    command: Command,
    caller: Caller,
    timeout: Duration,
    field: &str,
) -> Result<Reply<Output>, Problem> {
    let known = is_known(&caller);
    let harmless = !matches!(command, Command::Undo(_));
    let reply = app.keys()?.command(store::Command::History(command), caller, timeout);
    let reply = reply.await.map_err(|refusal| match known {
        true => Problem::of_known_command(refusal),
        false => Problem::of_command(refusal, harmless),
    })?;
    match &reply.output {
        Output::HistoryError(error) => Err(at(problem(error.clone(), field), &reply)),
        _ => Ok(reply),
    }
}

pub(crate) async fn undo(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let params = Params::parse(parts.uri.query(), cluster::CHANGE)?;
    let timeout = params.timeout()?;
    let caller = Claims::parse(&params, &parts.headers)?.caller()?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    let Object::<shapes::UndoRequest>(request) =
        json::parse(&body, json::JsonBounds::of(&app.config))?;
    let preview = request.preview()?;
    let mut undo = request.checked()?;
    if let Scope::To { index, unchanged_since } = &mut undo.scope {
        unchanged_since.iter_mut().chain([index]).for_each(|it| *it = app.node.index_of(*it));
    }
    let (field, subject) = match undo.scope {
        Scope::Index(_) | Scope::Revive(_) => ("index", "undo"),
        Scope::Indexes(_) | Scope::Unchanged(_) => ("indexes", "undo"),
        Scope::To { .. } => ("to", "undo_to"),
    };
    app.note(|subjects| {
        undo.scope
            .indexes()
            .iter()
            .for_each(|index| subjects.add(subject, index.to_string().as_bytes()));
        subjects.add_need(Need::Range(&undo.range, Right::Write));
    });
    if preview.is_some() {
        app.note(|subjects| subjects.add("dry_run", b"true"));
        if caller.sequence.is_some() {
            return Err(Problem::bad_request("Copycat-Sequence", "a dry run is no command"));
        }
        if caller.session.is_some() {
            return Err(Problem::bad_request("Copycat-Session", "a dry run is no command"));
        }
        app.await_capacity(timeout).await?;
    }
    if let Some(reply) =
        super::old_versions::undo(&app, &undo, preview, &caller, fresh(timeout)).await?
    {
        return Ok(stamped(json::response(StatusCode::OK, &reply.output), &reply));
    }
    if let Some(limit) = preview {
        let reply = ask(&app, Query::Preview(undo, limit), fresh(timeout), field).await?;
        let Answer::Preview(undone, steps) = &reply.output else { return Err(Problem::internal()) };
        let body = shapes::UndoResult::new(*undone, Some(steps), reply.index);
        return Ok(stamped(json::response(StatusCode::OK, &body), &reply));
    }
    let reply = execute(&app, Command::Undo(undo), caller, timeout, field).await?;
    let Output::Undone(undone) = reply.output else { return Err(internal()) };
    let body = shapes::UndoResult::new(undone, None, reply.index);
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

pub(crate) async fn compact(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (timeout, Object::<shapes::CompactRequest>(asked)) = cluster::read(&app, request).await?;
    let index = app.node.index_of(asked.index);
    let key = asked.key()?;
    app.note(|subjects| {
        subjects.add("compact", index.to_string().as_bytes());
        key.iter().for_each(|key| subjects.add("key", key));
    });
    // One that goes later may be in the snapshot that the erasure takes.
    let copies = match key.clone() {
        Some(key) => {
            app.keys()?.copies(key, index, fresh(timeout)).await.map_err(Problem::of_query)?
        }
        None => None,
    };
    let copies = copies.map(|Copies { expire_in_ms, sessions }| shapes::RemainingCopies {
        expire_in_ms,
        sessions,
    });
    let command = match key {
        Some(key) => Command::CompactKey { key, oldest: index },
        None => Command::Compact(index),
    };
    let reply = execute(&app, command, Caller::default(), timeout, "index").await?;
    let oldest = summary(&app, reply.index).await.map_or(0, |summary| summary.oldest).max(index);
    let body = shapes::CompactResult { index: reply.index, oldest, copies };
    Ok(stamped(json::response(StatusCode::OK, &body), &reply))
}

/// Sets the budget of the history, after a change of the other settings.
pub(crate) async fn set_budget(
    app: &App,
    bytes: Option<u64>,
    timeout: Duration,
) -> Result<Reply<()>, Problem> {
    let text = bytes.map_or("default".into(), |bytes| bytes.to_string());
    app.note(|subjects| subjects.add("history_bytes", text.as_bytes()));
    match execute(app, Command::SetBudget(bytes), Caller::default(), timeout, "body").await {
        Ok(reply) => Ok(reply.with(())),
        Err(problem) => Err(problem.final_for_a_repeat().with_field("history_bytes").about(
            "history_bytes may not be set, but the other settings are: read them, and try again",
        )),
    }
}
