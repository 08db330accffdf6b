//! The parts of a request that its operation does not list, and that its handler would never see.
//! They are refused by the table from which the OpenAPI document is made.

use super::visit::Visit;
use crate::extract::conditions;
use crate::extract::params::{self, Params};
use crate::extract::value::read_no_arguments;
use crate::openapi::operations;
use crate::problem::Problem;
use crate::routes::page;
use axum::extract::Request;
use axum::http::{HeaderName, Method, header};
use copycat_runtime::requests::Kind;
use http_body::Body as _;

/// The headers that change what a request does. Any other that begins with `Copycat-` is a slip.
const OURS: [&str; 7] = [
    "Copycat-Session",
    "Copycat-Sequence",
    "Copycat-Index",
    "Copycat-Client",
    "Copycat-Token-Id",
    "Idempotency-Key",
    "Last-Event-ID",
];

/// The paths of probes and scrapers, which add the parameters of other servers, such as `verbose`.
const PROBED: [&str; 3] = ["/livez", "/metrics", "/openapi.json"];

/// The parts that an operation takes.
struct Takes {
    method: &'static str,
    path: &'static str,
    headers: &'static [&'static str],
    has_query: bool,
    has_body: bool,
}

/// The operations of a server.
pub(super) struct Listed(Vec<Takes>);

/// Returns true if a path has the segments of a template. A key may have any number of them.
fn fits(template: &str, path: &str) -> bool {
    if let Some(start) = template.strip_suffix("{key}") {
        return path.starts_with(start);
    }
    let mut given = path.split('/');
    let fits = |part: &str| given.next().is_some_and(|it| it == part || part.starts_with('{'));
    template.split('/').all(fits) && given.next().is_none()
}

impl Listed {
    pub(super) fn new(has_keys: bool) -> Self {
        let takes = |it: operations::Operation| Takes {
            method: it.method,
            path: it.path,
            headers: it.headers,
            has_query: !it.query.is_empty(),
            has_body: it.body.is_some(),
        };
        Self(operations::all(has_keys).into_iter().map(takes).collect())
    }

    /// Refuses the parts of a request that would be ignored. The router refuses unknown operations.
    pub(super) async fn check(
        &self,
        visit: &Visit<'_>,
        request: &mut Request,
    ) -> Result<(), Problem> {
        let method = if visit.method == Method::HEAD { "GET" } else { visit.method.as_str() };
        let path = visit.uri.path();
        let found =
            self.0.iter().find(|it| it.method.eq_ignore_ascii_case(method) && fits(it.path, path));
        let Some(takes) = found else { return Ok(()) };
        // The query of the dashboard's address is the browser's own.
        let is_page = path == "/" && page::wants_page(request.headers());
        if !takes.has_query && !is_page && !PROBED.contains(&path) {
            Params::parse(visit.uri.query(), &[])?;
        }
        request.headers().keys().try_for_each(|name| takes.check_header(visit, name))?;
        if !takes.has_body && !request.body().is_end_stream() {
            let body = std::mem::take(request.body_mut());
            Box::pin(read_no_arguments(request.headers(), body)).await?;
        }
        Ok(())
    }
}

impl Takes {
    fn check_header(&self, visit: &Visit<'_>, name: &HeaderName) -> Result<(), Problem> {
        let is_it = |other: &&str| other.eq_ignore_ascii_case(name.as_str());
        if self.headers.iter().any(is_it) {
            return Ok(());
        }
        let waits = || visit.kind == Some(Kind::Wait) || params::waits(&visit.uri);
        let refused = |field, detail| Err(Problem::bad_request(field, detail));
        match OURS.into_iter().find(is_it) {
            None if name == header::IF_NONE_MATCH && waits() => {
                refused("If-None-Match", conditions::NO_POSITION)
            }
            None if name.as_str().starts_with("copycat-") => {
                refused(name.as_str(), "no such header of a request")
            }
            None | Some("Copycat-Client" | "Copycat-Token-Id") => Ok(()),
            // A command follows all that its caller has seen, and a read changes nothing.
            Some("Copycat-Index") if visit.is_command() => Ok(()),
            Some("Idempotency-Key" | "Copycat-Session") if !visit.is_command() => Ok(()),
            Some(field) => refused(field, "it has no effect on this request: leave it out"),
        }
    }
}
