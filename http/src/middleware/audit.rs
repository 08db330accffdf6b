//! The audit record of a request.

use super::is_command;
use super::observe::subject;
use super::visit::Visit;
use crate::problem::Failure;
use crate::routes::{INDEX, acknowledgements, snapshots};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use copycat_protocol::audit::{Record, Subjects};
use std::sync::Arc;

/// Maximum number of characters of the operation in an audit record.
const OPERATION: usize = 512;

/// Records mutations, backups and refusals.
pub(super) async fn record(request: Request, next: Next) -> Response {
    let mut pending = Pending::new(&request);
    let response = next.run(request).await;
    let (record, failure) = (&mut pending.record, response.extensions().get::<Failure>());
    record.outcome = failure.map_or("applied", |failure| failure.outcome.name());
    record.code = failure.map(|failure| failure.code);
    record.index = response.headers().get(INDEX).and_then(|at| at.to_str().ok()?.parse().ok());
    pending.is_recorded |= matches!(response.status().as_u16(), 401 | 403 | 429);
    response
}

/// A record that is written when it is dropped, so a client does not escape the log by hanging up.
struct Pending {
    visit: Arc<Visit>,
    record: Record,
    is_recorded: bool,
}

impl Pending {
    fn new(request: &Request) -> Self {
        let (visit, method, path) = (Visit::of(request), request.method(), request.uri().path());
        let mut subjects = Subjects::default();
        if let Some(name) = subject(request.uri()) {
            subjects.add(if path.starts_with("/v1/kv") { "key" } else { "lock" }, &name);
        } else if let Some(member) = path.strip_prefix("/v1/cluster/members/") {
            subjects.add("member", member.as_bytes());
        }
        let keeps_alive = path.starts_with("/v1/sessions/") && path.ends_with("/keep-alive");
        let is_routine = keeps_alive || path == acknowledgements::PATH;
        // A backup changes nothing, but contains everything.
        let is_recorded = is_command(request) && !is_routine || path == snapshots::LATEST;
        let record = Record {
            request_id: visit.id.clone(),
            address: visit.visitor.address.to_string(),
            operation: format!("{method} {path}").chars().take(OPERATION).collect(),
            subjects,
            outcome: "unknown",
            ..Record::default()
        };
        Self { visit, record, is_recorded }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if let Some(app) = &*self.visit.visitor.app() {
            app.note(|noted| self.record.subjects.merge(std::mem::take(noted)));
        }
        if self.is_recorded {
            self.record.token = self.visit.token.get().cloned();
            self.visit.api.app.backend.auth().audit(&self.record);
        }
    }
}
