//! The audit record of a request.

use super::observe::subject;
use super::visit::Visit;
use crate::problem::Failure;
use crate::routes::{INDEX, acknowledgements, snapshots};
use axum::response::Response;
use copycat_protocol::audit::{Record, Subjects};

/// Maximum number of characters of the operation in an audit record.
const OPERATION: usize = 512;

/// The record of a mutation, a backup or a refusal. It is written when it is dropped, so a client
/// does not escape the log by hanging up.
pub(super) struct Pending<'a> {
    visit: &'a Visit<'a>,
    record: Box<Record>,
    is_recorded: bool,
}

impl<'a> Pending<'a> {
    pub(super) fn new(visit: &'a Visit<'a>) -> Self {
        let (method, path) = (&visit.method, visit.uri.path());
        let mut subjects = Subjects::default();
        if let Some(name) = subject(&visit.uri) {
            subjects.add(if path.starts_with("/v1/kv") { "key" } else { "lock" }, &name);
        } else if let Some(member) = path.strip_prefix("/v1/cluster/members/") {
            subjects.add("member", member.as_bytes());
        }
        let keeps_alive = path.starts_with("/v1/sessions/") && path.ends_with("/keep-alive");
        let is_routine = keeps_alive || path == acknowledgements::PATH;
        // A backup changes nothing, but contains everything.
        let is_recorded = visit.is_command() && !is_routine || path == snapshots::LATEST;
        let record = Record {
            request_id: visit.id().into(),
            address: visit.visitor.address.to_string(),
            operation: format!("{method} {path}").chars().take(OPERATION).collect(),
            subjects,
            outcome: "unknown",
            ..Record::default()
        };
        Self { visit, record: record.into(), is_recorded }
    }

    pub(super) fn end(mut self, response: &Response) {
        let (record, failure) = (&mut self.record, response.extensions().get::<Failure>());
        record.outcome = failure.map_or("applied", |failure| failure.outcome.name());
        record.code = failure.map(|failure| failure.code);
        record.index = response.headers().get(INDEX).and_then(|at| at.to_str().ok()?.parse().ok());
        self.is_recorded |= matches!(response.status().as_u16(), 401 | 403 | 429);
    }
}

impl Drop for Pending<'_> {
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
