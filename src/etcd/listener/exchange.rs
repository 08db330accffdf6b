//! The state of one connection and of one call, which the steps share.

use super::outbox::Outbox;
use super::{Port, Scope, lock};
use crate::caller::Caller;
use crate::services::{self, Method};
use axum::extract::Request;
use axum::response::Response;
use copycat_listener::WaitPermit;
use copycat_protocol::Refusal;
use copycat_protocol::access::Bearer;
use copycat_protocol::audit::Record;
use copycat_runtime::meter::{Slot, Slots};
use copycat_runtime::requests::{Ending, Finished, Kind, Protocol};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use tonic::{Code, Status};

/// The names of gRPC's codes by their numbers, in Go's spelling as in etcd's metrics.
#[rustfmt::skip]
const CODES: [&str; 17] = [
    "OK", "Canceled", "Unknown", "InvalidArgument", "DeadlineExceeded", "NotFound", "AlreadyExists",
    "PermissionDenied", "ResourceExhausted", "FailedPrecondition", "Aborted", "OutOfRange",
    "Unimplemented", "Internal", "Unavailable", "DataLoss", "Unauthenticated",
];

/// A caller, and the token with which it acts.
type Acting = (Option<Bearer>, Arc<Caller>);

/// The client at the other end of a connection.
pub(super) struct ClientConnection {
    pub(super) port: Arc<Port>,
    pub(super) address: IpAddr,
    pub(super) common_name: Option<String>,
    /// The answer to all calls of a connection that is not served.
    pub(super) refusal: Option<Status>,
    pub(super) streams: Slots,
    pub(super) permit: Arc<WaitPermit>,
    /// The caller of the last call.
    pub(super) acting: Mutex<Option<Acting>>,
    pub(super) unsent: Mutex<Outbox>,
}

impl ClientConnection {
    /// Returns the caller for a token.
    pub(super) fn caller(&self, token: Option<&Bearer>) -> Result<Arc<Caller>, Refusal> {
        let mut acting = lock(&self.acting);
        if let Some((_, caller)) = acting.as_ref().filter(|(last, _)| last.as_ref() == token) {
            return Ok(caller.clone());
        }
        let caller = self.port.callers.connect(token.cloned(), self.address)?;
        // The connection stays one of its token during calls without any.
        if token.is_some() || acting.is_none() {
            *acting = Some((token.cloned(), caller.clone()));
        }
        Ok(caller)
    }
}

/// The resources that a call holds once it is admitted.
pub(super) struct Admission {
    pub(super) _at_port: Slot,
    pub(super) _at_connection: Option<Slot>,
    /// The bytes that the call adds to its connection's charge.
    pub(super) bytes: usize,
}

/// One call. It is counted when the last byte of its response is sent, or the client leaves.
pub(super) struct Exchange {
    pub(super) client: Arc<ClientConnection>,
    pub(super) method: Option<Method>,
    pub(super) caller: OnceLock<Arc<Caller>>,
    pub(super) slots: OnceLock<Admission>,
    pub(super) code: OnceLock<Code>,
    begun: Instant,
    /// The time until the head of the response, and the kind and ending that it names.
    head: OnceLock<(Duration, Option<Kind>, Option<Ending>)>,
}

impl Exchange {
    pub(super) fn new(client: Arc<ClientConnection>, request: &Request) -> Self {
        let method = services::method(request.uri().path());
        Self {
            client,
            method,
            caller: Default::default(),
            slots: Default::default(),
            code: Default::default(),
            head: Default::default(),
            begun: Instant::now(),
        }
    }

    pub(super) fn name(&self) -> &'static str {
        self.method.map_or("Unknown", Method::name)
    }

    pub(super) fn is_long(&self) -> bool {
        self.method.is_some_and(Method::is_long)
    }

    pub(super) fn is_public(&self) -> bool {
        self.method.is_some_and(Method::is_public)
    }

    /// Returns true if the call needs no token. Patroni lists the members before it authenticates,
    /// and is then shown only this server.
    pub(super) fn is_open_to_all(&self) -> bool {
        self.is_public() || matches!(self.method, Some(Method::MemberList))
    }

    /// Records the head of the response.
    pub(super) fn responded(&self, response: &Response) {
        let named = response.extensions();
        self.head
            .get_or_init(|| (self.begun.elapsed(), named.get().copied(), named.get().copied()));
    }

    /// Returns the code of a response, unless it begins a stream.
    pub(super) fn final_code(&self, response: &Response) -> Option<Code> {
        let is_unary =
            !self.is_long() || matches!(self.method, Some(Method::Lock | Method::Campaign));
        response.extensions().get().copied().filter(|&code| is_unary || code != Code::Ok)
    }

    /// Audits that the call was refused before it reached a service.
    pub(super) fn audit(&self, token: Option<Bearer>, code: copycat_protocol::Code) {
        // Callers without a certificate must not be able to fill the audit log.
        if self.client.port.scope == Scope::Monitoring {
            return;
        }
        let record = || Record {
            token,
            address: self.client.address.to_string(),
            operation: format!("etcd {}", self.name()),
            code: Some(code),
            ..Record::default()
        };
        if let Some(mut pending) = self.client.port.callers.audit(true, record) {
            pending.record.outcome = "not_applied";
        }
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.client.permit.charge.remove(self.slots.get().map_or(0, |admission| admission.bytes));
        let code = self.code.take().unwrap_or(Code::Cancelled);
        let head = self.head.take();
        let requests = &self.client.port.services.meter.requests;
        let took = head.map(|(took, ..)| took).filter(|_| !self.is_long());
        requests.record_method(self.name(), CODES[code as usize], took);
        let (took, kind, ending) = head.unwrap_or_else(|| (self.begun.elapsed(), None, None));
        let Some(kind) = kind.or_else(|| self.method?.kind()) else { return };
        // The renewals of a stream that has begun are recorded one by one.
        if self.method == Some(Method::LeaseKeepAlive) && ending.is_none() {
            return;
        }
        let ending = match (kind, ending.unwrap_or_else(|| services::ending(code, ""))) {
            // This is how clients end their streams and waits.
            (Kind::Wait, _) if matches!(code, Code::Cancelled | Code::DeadlineExceeded) => {
                Ending::Ok
            }
            // The client lost interest long before any timeout.
            (Kind::Read(_), _) if code == Code::Cancelled && took.as_secs() == 0 => Ending::Refused,
            (Kind::Read(_), Ending::Unknown) => Ending::Failed,
            (_, ending) => ending,
        };
        requests.record(Protocol::Etcd, [Finished::new(kind, ending, took)]);
    }
}
