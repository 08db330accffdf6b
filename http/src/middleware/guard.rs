//! The step that refuses requests for other hosts, and those from pages of other sites.

use super::Api;
use crate::app::App;
use crate::problem::Problem;
use axum::extract::Request;
use axum::http::{HeaderMap, header};
use copycat_protocol::Code;

/// Refuses a request that fails the checks of the listener's guard.
pub(super) fn check(api: &Api, request: &Request) -> Result<(), Problem> {
    let app = &api.app;
    let headers = request.headers();
    let members = || app.node.cluster().members.into_iter().filter_map(|m| m.http).collect();
    match api.guard.verdict(request, members) {
        Err(e) if e.code == Code::ForeignOrigin && is_sibling(app, headers) => Ok(()),
        checked => Ok(checked?),
    }
}

/// Returns whether a request comes from another member's dashboard, while tokens are on. Such a
/// page cannot take its token to another address, so it calls this server when its own is gone. It
/// gains nothing without a token.
pub(super) fn is_sibling(app: &App, headers: &HeaderMap) -> bool {
    let origin = headers.get(header::ORIGIN).and_then(|it| it.to_str().ok()?.split_once("://"));
    origin.is_some_and(|(scheme, host)| {
        scheme == app.config.scheme()
            && app.node.table().0.is_enabled()
            && app.node.cluster().members.iter().any(|m| m.http.as_deref() == Some(host))
    })
}
