//! `/v1/cluster/settings`: the settings in the configuration, and the budget of the history.

use super::cluster::{READ, read};
use super::{Acting, history, of_server, stamped};
use crate::extract::params::Params;
use crate::json;
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use axum::response::Response;
use copycat_api::cluster::SettingsView;

pub(crate) async fn settings(Acting(app): Acting, uri: Uri) -> Result<Response, Problem> {
    Params::parse(uri.query(), READ)?.timeout()?;
    let history_bytes = history::summary(&app, 0).await.map(|summary| summary.budget);
    let server = app.node.server();
    let view = app.node.settings();
    Ok(of_server(json::response(StatusCode::OK, &SettingsView { history_bytes, ..view }), &server))
}

pub(crate) async fn set(Acting(app): Acting, request: Request) -> Result<Response, Problem> {
    let (timeout, new) = read::<json::NewSettings>(&app, request).await?;
    let (named, configuration) = new.named()?;
    if new.history_bytes.is_some() && !app.has_keys() {
        return Err(Problem::bad_request("history_bytes", "this state machine has no keys"));
    }
    let answer = app.node.change_settings(named, configuration, timeout).await;
    // The change is based on one configuration, so a repeat is refused.
    let answer = answer.map_err(|failure| Problem::of_command(failure, true))?;
    let (view, mut from) = answer.split();
    if let Some(budget) = new.history_bytes {
        from = history::writes::set_budget(&app, budget.0, timeout).await?;
    }
    let history_bytes = match new.history_bytes.and_then(|budget| budget.0) {
        None => history::summary(&app, from.index).await.map(|summary| summary.budget),
        set => set,
    };
    Ok(stamped(json::response(StatusCode::OK, &SettingsView { history_bytes, ..view }), &from))
}
