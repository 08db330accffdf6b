//! The audit record of a request.

use super::exchange::Exchange;
use super::observe::subject;
use crate::problem::Failure;
use crate::routes::{INDEX, acknowledgements, log, snapshots};
use axum::response::Response;
use copycat_protocol::audit::{Record, Subjects};
use copycat_server::audit::PendingRecord;

/// Maximum number of characters of the operation in an audit record.
const OPERATION: usize = 512;

/// Begins the record of a request, if there is an audit log. It is written for a mutation, a
/// denial, a backup, or a page of the log that may have audited values.
pub(super) fn begin<'a>(
    exchange: &'a Exchange<'a>,
) -> Option<PendingRecord<'a, impl FnMut(&mut Record)>> {
    let audit = exchange.api.app.node.audit()?;
    let method = &exchange.method;
    let path = exchange.uri.path();
    let mut subjects = Subjects::default();
    if let Some(name) = subject(&exchange.uri) {
        subjects.add(if path.starts_with("/v1/kv") { "key" } else { "lock" }, &name);
    } else if let Some(member) = path.strip_prefix("/v1/cluster/members/") {
        subjects.add("member", member.as_bytes());
    }
    let keeps_alive = path.starts_with("/v1/sessions/") && path.ends_with("/keep-alive");
    let is_routine = keeps_alive || path == acknowledgements::PATH;
    // These change nothing, but can contain the value of any key.
    let has_any_value =
        path == snapshots::LATEST || path == log::ENTRIES_PATH && !audit.read_prefixes().is_empty();
    let is_due = exchange.is_command() && !is_routine || has_any_value;
    let record = Record {
        request_id: exchange.id().into(),
        address: exchange.client.address.to_string(),
        operation: format!("{method} {path}").chars().take(OPERATION).collect(),
        subjects,
        ..Record::default()
    };
    Some(audit.begin(record, is_due, |record: &mut Record| {
        if let Some(app) = &*exchange.client.app() {
            app.note(|noted| record.subjects.merge(std::mem::take(noted)));
        }
        record.token = exchange.token.get().cloned();
    }))
}

/// Ends a record with the response to its request.
pub(super) fn end(mut pending: PendingRecord<'_, impl FnMut(&mut Record)>, response: &Response) {
    let record = &mut pending.record;
    let failure = response.extensions().get::<Failure>();
    record.outcome = failure.map_or("applied", |failure| failure.outcome.name());
    record.code = failure.map(|failure| failure.code);
    record.index = response.headers().get(INDEX).and_then(|at| at.to_str().ok()?.parse().ok());
    pending.is_due |= matches!(response.status().as_u16(), 401 | 403 | 429);
}
