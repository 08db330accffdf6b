//! Advice on requests that are probably not what their sender meant, and the causes of refusals.

use super::visit::Visit;
use crate::backend::Refusal;
use crate::extract::params;
use crate::problem::{Failure, Problem};
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, header};
use axum::response::Response;
use copycat_protocol::Code;

const HINT: HeaderName = HeaderName::from_static("copycat-hint");

const INDEX: &str =
    "index is not a position to wait from: to wait for changes since N, use after=N";
const STAR: &str = "* is not a wildcard: a prefix already covers all names that begin with it";
const STAR_IN_ROLE: &str = "a role of this token has a prefix that ends with *, which is not a \
                            wildcard: leave it out";
const RESTARTED: &str = "no leader can be reached, and this server has not caught up since its \
                         start: use consistency=stale to read the older state on its disk";

/// Returns the advice on a request.
pub(super) fn of(request: &Request) -> Option<&'static str> {
    request.uri().query().filter(|it| it.contains("index=") || it.contains("prefix="))?;
    let given = |name| params::raw(request.uri(), name);
    let has_position =
        || given("after").is_some() || request.headers().contains_key(header::IF_NONE_MATCH);
    let follows = || given("wait").is_some() || request.uri().path() == "/v1/changes";
    if given("index").is_some() && follows() && !has_position() {
        return Some(INDEX);
    }
    given("prefix").filter(|it| it.ends_with('*') || it.ends_with("%2A")).map(|_| STAR)
}

fn has_star_in_role(visit: &Visit<'_>) -> bool {
    let (access, _) = visit.api.app.backend.auth().table();
    let names = visit.token.get().into_iter().flat_map(|token| &token.roles);
    let mut rules = names.filter_map(|name| access.role(name)).flat_map(|role| &role.rules);
    rules.any(|rule| rule.prefix.ends_with(b"*"))
}

/// Adds that advice to the response, or else what explains its refusal.
pub(super) fn add(visit: &Visit<'_>, mut hint: Option<&'static str>, response: &mut Response) {
    let backend = &visit.api.app.backend;
    match response.extensions().get::<Failure>().map(|failure| failure.code) {
        Some(Code::Forbidden) if has_star_in_role(visit) => hint = Some(STAR_IN_ROLE),
        Some(Code::NoLeader)
            if params::raw(&visit.uri, "consistency") == Some("sequential")
                && !backend.is_stopping()
                && backend.accepting_stale().is_some() =>
        {
            response.headers_mut().remove(header::CONTENT_LENGTH);
            *response.body_mut() =
                Problem::of_query(Refusal::NoLeader).about(RESTARTED).body().into();
        }
        _ => {}
    }
    if let Some(hint) = hint {
        response.headers_mut().insert(HINT, HeaderValue::from_static(hint));
    }
}
