//! `/v1/cluster` and `/v1/server`: the state that this server knows without asking others, and
//! changes of the cluster.

use super::{Acting, App, number_in_path, of_server, stamped};
use crate::extract::params::Params;
use crate::extract::value::read_json;
use crate::json;
use crate::known_figures;
use crate::problem::Problem;
use crate::timing::micros;
use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use copycat_api::server::{AuditView, ServerView};
use copycat_protocol::Change;
use copycat_protocol::HIGHEST_PRIORITY;
use copycat_protocol::LevelChange;
use serde::de::DeserializeOwned;
use std::time::Duration;

pub(crate) const READ: &[&str] = &["timeout"];
pub(crate) const CHANGE: &[&str] = &["timeout"];
pub(crate) const REMOVE: &[&str] = &["configuration", "force", "timeout"];

/// Reads a request that has JSON and no parameter except its timeout.
pub(super) async fn read<T: DeserializeOwned>(
    app: &App,
    request: Request,
) -> Result<(Duration, T), Problem> {
    let (parts, body) = request.into_parts();
    let timeout = Params::parse(parts.uri.query(), CHANGE)?.timeout()?;
    let body = read_json(&app.config, &parts.headers, body).await?;
    Ok((timeout, json::parse(&body, json::JsonBounds::of(&app.config))?))
}

/// Changes a member. The change is based on one configuration, so a repeat is refused.
async fn apply_change(app: &App, change: Change, timeout: Duration) -> Result<Response, Problem> {
    let answer = app.node.change_member(change, timeout).await;
    let answer = answer.map_err(|failure| Problem::of_command(failure, true))?;
    Ok(stamped(json::response(StatusCode::OK, &answer.output), &answer))
}

pub(crate) async fn change(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let uri = request.uri().clone();
    let (timeout, json::NewMemberType { kind, configuration, force }) = read(&app, request).await?;
    let id = number_in_path(&uri, 4, "member")?;
    let change = Change::Type { id, member_type: kind.into(), configuration, force };
    apply_change(&app, change, timeout).await
}

pub(crate) async fn prefer(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let uri = request.uri().clone();
    let (timeout, json::NewPriority { priority, configuration }) = read(&app, request).await?;
    let id = number_in_path(&uri, 4, "member")?;
    let priority = u8::try_from(priority).ok().filter(|&priority| priority <= HIGHEST_PRIORITY);
    let priority = priority.ok_or_else(|| Problem::bad_request("priority", "give 0 to 9"))?;
    apply_change(&app, Change::Priority { id, priority, configuration }, timeout).await
}

pub(crate) async fn level(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    Params::parse(uri.query(), READ)?.timeout()?;
    let used = app.node.used_level().into();
    let at = app.node.finalizes_at();
    let level = json::Level::new(&app.node.cluster(), used, at);
    Ok(of_server(json::response(StatusCode::OK, &level), &app.node.server()))
}

pub(crate) async fn set_level(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (timeout, json::NewLevel { level, finalize }) = read(&app, request).await?;
    let change =
        Change::Level(LevelChange { level: level.try_into().unwrap_or(u32::MAX), finalize });
    let answer = app.node.change_member(change, timeout).await;
    let answer = answer.map_err(|failure| Problem::of_command(failure, true))?;
    // This server may not know the new configuration yet.
    let used = if finalize { level } else { app.node.used_level().into() };
    let level = json::Level::new(&answer.output, used, app.node.finalizes_at());
    Ok(stamped(json::response(StatusCode::OK, &level), &answer))
}

pub(crate) async fn remove(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    let params = Params::parse(uri.query(), REMOVE)?;
    let timeout = params.timeout()?;
    let force = params.flag("force")?;
    let id = number_in_path(&uri, 4, "member")?;
    let needed = || {
        Problem::bad_request(
            "configuration",
            "give the configuration_index that this change is based on",
        )
    };
    let configuration = params.number("configuration")?.ok_or_else(needed)?;
    apply_change(&app, Change::Remove { id, configuration, force }, timeout).await
}

pub(crate) async fn transfer(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (timeout, json::NewLeader { member }) = read(&app, request).await?;
    app.note(|subjects| subjects.add("member", member.to_string().as_bytes()));
    let answer = app.node.transfer(member, timeout).await;
    let answer = answer.map_err(|failure| Problem::of_command(failure, true))?;
    let body = json::Leading { leader: answer.output, term: answer.term };
    Ok(stamped(json::response(StatusCode::OK, &body), &answer))
}

pub(crate) async fn cluster(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    Params::parse(uri.query(), READ)?.timeout()?;
    let server = app.node.server();
    let cluster = known_figures::cluster(app.node.cluster());
    Ok(of_server(json::response(StatusCode::OK, &cluster), &server))
}

pub(crate) async fn server(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    Params::parse(uri.query(), READ)?.timeout()?;
    let trips = app.node.figures().round_trips.into_iter();
    let audit = app.node.audit();
    let reads = audit.map(|audit| audit.read_prefixes().to_vec()).unwrap_or_default();
    let server = ServerView {
        audit: Some(AuditView { enabled: audit.is_some(), reads }),
        etcd: app.node.etcd_url(),
        backup: app.node.backups(),
        disks: app.node.disks(),
        round_trip_us: trips.map(|(id, time)| (id, micros(time))).collect(),
        ..known_figures::own_server(&app.node)
    };
    Ok(of_server(json::response(StatusCode::OK, &server), &server))
}
