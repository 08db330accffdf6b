//! The state of one connection and of one request, which the steps share.

use super::Api;
use super::classify;
use crate::app::Shared;
use crate::budget::Shares;
use crate::routes::{is_api, parse_document, queries};
use crate::table::Route;
use crate::timing::Arrival;
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue};
use axum::http::{Method, Uri};
use copycat_listener::deadlines::Deadlines;
use copycat_protocol::access::Bearer;
use copycat_runtime::requests::Kind;
use std::net::IpAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

pub(super) const REQUEST_ID: HeaderName = HeaderName::from_static("request-id");
pub(super) const TRACE_PARENT: HeaderName = HeaderName::from_static("traceparent");

/// Maximum length of a request id that is accepted from a client, in bytes.
const REQUEST_ID_BYTES: usize = 128;

/// The client at the other end of a connection.
pub(crate) struct ClientConnection {
    pub(crate) api: Arc<Api>,
    pub(crate) deadlines: Arc<Deadlines>,
    pub(super) address: IpAddr,
    pub(crate) arrival: Arrival,
    memory: Mutex<Shares>,
    app: Mutex<Option<Shared>>,
}

impl ClientConnection {
    pub(crate) fn new(api: Arc<Api>, deadlines: Arc<Deadlines>, address: IpAddr) -> Self {
        let memory = api.app.budget.shares().into();
        Self {
            api,
            deadlines,
            address,
            arrival: Default::default(),
            memory,
            app: Default::default(),
        }
    }

    /// Returns the memory of the current request, or later of its response.
    pub(crate) fn memory(&self) -> MutexGuard<'_, Shares> {
        self.memory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the state for the token of the last request. It counts as a connection of the token.
    pub(super) fn app(&self) -> MutexGuard<'_, Option<Shared>> {
        self.app.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// One request of a client, and its response.
pub(super) struct Exchange<'a> {
    pub(super) api: &'a Api,
    pub(super) client: &'a ClientConnection,
    pub(super) method: Method,
    pub(super) uri: Uri,
    pub(super) route: Option<&'a Route>,
    pub(super) kind: Option<Kind>,
    pub(super) start: Instant,
    /// The header `traceparent`.
    pub(super) parent: Option<HeaderValue>,
    /// The request's own id, that of the trace that it belongs to, or a generated one.
    pub(super) id: HeaderValue,
    /// The caller's token, once it is known.
    pub(super) token: OnceLock<Bearer>,
    /// True if the request asks for the times at the followers.
    pub(super) is_traced: AtomicBool,
}

impl<'a> Exchange<'a> {
    pub(super) fn begin(client: &'a ClientConnection, request: &mut Request) -> Self {
        let headers = request.headers_mut();
        if headers.get_all(TRACE_PARENT).iter().count() > 1 {
            headers.remove(TRACE_PARENT);
        }
        let api = &*client.api;
        let parent = headers.get(TRACE_PARENT).cloned();
        let given = headers.get(REQUEST_ID).filter(|id| is_sane(id.as_bytes())).cloned();
        let given = given.or_else(|| trace_id(parent.as_ref()?)?.try_into().ok());
        let id = given.unwrap_or_else(|| api.ids.next_id());
        // These clones share the bytes.
        let method = request.method().clone();
        let uri = request.uri().clone();
        let kind = classify::kind(&method, &uri);
        Self {
            api,
            client,
            route: api.table.find(&method, uri.path()),
            method,
            uri,
            kind,
            start: Instant::now(),
            parent,
            id,
            token: Default::default(),
            is_traced: Default::default(),
        }
    }

    pub(super) fn id(&self) -> &str {
        self.id.to_str().unwrap_or_default()
    }

    pub(super) fn is_api(&self) -> bool {
        is_api(self.uri.path())
    }

    /// Returns whether the request may change something.
    pub(super) fn is_command(&self) -> bool {
        !self.method.is_safe() && ![queries::PATH, parse_document::PATH].contains(&self.uri.path())
    }
}

/// Returns the id of a trace from a `traceparent` (W3C Trace Context): version, trace, parent and
/// flags in hexadecimal digits.
pub(super) fn trace_id(parent: &HeaderValue) -> Option<&str> {
    let parts: Vec<&[u8]> = parent.as_bytes().split(|&b| b == b'-').collect();
    let is_hex = |part: &&[u8]| part.iter().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let lengths = parts.iter().map(|part| part.len()).take(4);
    let nonzero = |position: usize| parts.get(position).filter(|id| id.iter().any(|&b| b != b'0'));
    let id = nonzero(2).and(nonzero(1))?;
    // Only later versions may have further fields.
    let fits_version = parts[0] != b"ff" && (parts[0] != b"00" || parts.len() == 4);
    let is_valid = lengths.eq([2, 32, 16, 2]) && parts.iter().take(4).all(is_hex);
    str::from_utf8(id).ok().filter(|_| is_valid && fits_version)
}

fn is_sane(id: &[u8]) -> bool {
    (1..=REQUEST_ID_BYTES).contains(&id.len()) && id.iter().all(u8::is_ascii_graphic)
}
