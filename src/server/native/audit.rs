//! The audit records of one native connection.

use crate::audit::returned;
use crate::engine::machine::{Outcome, decode_operation};
use crate::keys::{BulkChange, Keys};
use crate::node::Node;
use crate::requests::{Refusal, Reply};
use copycat_client::wire::Request;
use copycat_protocol::access::Bearer;
use copycat_protocol::audit::Record;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::{Answer, Command, Output, Query};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The records of a connection's requests in progress. Mutations that are left when the connection
/// ends are written with an unknown outcome.
pub(super) struct AuditTrail<'a> {
    node: &'a Node,
    pub(super) token: Option<Bearer>,
    pub(super) address: &'a str,
    open: Mutex<HashMap<u64, Begun>>,
}

/// The record of a request without its outcome.
pub(super) struct Begun {
    record: Record,
    mutates: bool,
    expected: Expected,
}

/// The part of a reply that the audit log needs. This port passes replies on as bytes, so it
/// decodes only those.
enum Expected {
    Nothing,
    /// The answer to a query that can return an audited value.
    Answer,
    /// The output of a command of the store, with the audited keys to which that may add.
    Output {
        counters: Vec<Vec<u8>>,
    },
}

impl Expected {
    fn of(node: &Node, request: &Request) -> Self {
        match request {
            Request::Command { operation, .. } if node.has_store() => {
                let command = node.audited().and_then(|_| decode_operation::<Command>(operation));
                let counters = command.map(|command| node.audited_counters(&command));
                Self::Output { counters: counters.unwrap_or_default() }
            }
            Request::Query { operation, .. } => {
                let is_audited = node.audited().is_some_and(|prefixes| {
                    decode_operation::<Query>(operation).is_some_and(|it| prefixes.concern(&it))
                });
                if is_audited { Self::Answer } else { Self::Nothing }
            }
            _ => Self::Nothing,
        }
    }

    /// Logs the values in a reply, and the keys that an import or an undo has changed.
    fn audit(self, acting: &Arc<Node>, reply: &Reply) {
        let Outcome::Output(bytes) = &reply.output else { return };
        match self {
            Self::Nothing => {}
            Self::Answer => {
                let Some(answer) = decode_operation::<Answer>(bytes) else { return };
                acting.audit_reads(|each| returned::in_answer(&answer, each));
            }
            Self::Output { counters } => {
                let Some(output) = decode_operation::<Output>(bytes) else { return };
                acting.audit_output(&output, &counters);
                if let Some(change) = BulkChange::of(&output) {
                    let keys = Keys::new(acting.clone());
                    let index = reply.index;
                    copycat_runtime::spawn(async move {
                        keys.audit_change(change, KeyRange::default(), index).await;
                    });
                }
            }
        }
    }
}

impl<'a> AuditTrail<'a> {
    pub(super) fn new(node: &'a Node, address: &'a str) -> Self {
        Self { node, token: None, address, open: Mutex::default() }
    }

    fn open(&self) -> MutexGuard<'_, HashMap<u64, Begun>> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn record(&self, operation: &str) -> Record {
        let token = self.token.clone();
        let address = self.address.into();
        let operation = operation.into();
        Record { token, address, operation, outcome: "unknown", ..Record::default() }
    }

    fn write(&self, record: &Record) {
        self.node.audit.iter().for_each(|audit| audit.write(record));
    }

    fn write_refusal(&self, record: Record, refusal: &Refusal) {
        let outcome = refusal.outcome().name();
        let code = Some(refusal.code());
        self.write(&Record { outcome, code, ..record });
    }

    /// Records that the greeting was refused.
    pub(super) fn refuse(&self, refusal: &Refusal) {
        self.write_refusal(self.record("connect"), refusal);
    }

    /// Describes a request. Returns `None` if there is no audit log.
    pub(super) fn describe(&self, id: u64, request: &Request) -> Option<Begun> {
        self.node.audit.as_ref()?;
        let (name, session, mutates) = match *request {
            Request::Register { .. } => ("register", 0, true),
            Request::Unregister { session } => ("unregister", session, true),
            Request::Command { session, .. } => ("command", session, true),
            Request::KeepAlive { session, .. } => ("keep_alive", session, false),
            Request::Query { session, .. } => ("query", session, false),
        };
        let mut record = Record { request_id: format!("{session}-{id}"), ..self.record(name) };
        if let Request::Command { operation, .. } = request {
            self.node.machine().add_subjects(operation, &mut record.subjects);
        } else if let Request::Query { operation, .. } = request {
            self.node.machine().add_query_subjects(operation, &mut record.subjects);
        }
        Some(Begun { record, mutates, expected: Expected::of(self.node, request) })
    }

    /// Keeps a description under the number that the gauge has given its request.
    pub(super) fn begin(&self, number: u64, begun: Option<Begun>) {
        if let Some(begun) = begun {
            self.open().insert(number, begun);
        }
    }

    /// Records the result of a request. `acting` is the handle of the connection.
    pub(super) fn end(&self, acting: &Arc<Node>, number: u64, result: &Result<Reply, Refusal>) {
        let begun = self.node.audit.as_ref().and_then(|_| self.open().remove(&number));
        let Some(Begun { record, mutates, expected }) = begun else { return };
        match result {
            Ok(reply) if mutates => {
                self.write(&Record { outcome: "applied", index: Some(reply.index), ..record });
            }
            Err(refusal) if mutates || matches!(refusal, Refusal::Access(_)) => {
                self.write_refusal(record, refusal);
            }
            _ => {}
        }
        if let Ok(reply) = result {
            expected.audit(acting, reply);
        }
    }
}

impl Drop for AuditTrail<'_> {
    fn drop(&mut self) {
        self.open().values().filter(|open| open.mutates).for_each(|open| self.write(&open.record));
    }
}
