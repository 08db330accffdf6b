//! The caller of a request: its token, the right that the path needs, and the audit record.
//!
//! Only rights to the cluster are checked here. Rights to keys, locks and sessions are checked by
//! the backend, for which each connection has a handle that acts with its token.

use super::{App, INDEX, Shared, queries};
use crate::backend::{Auth, Command, KeyRange, Refusal};
use crate::head;
use crate::problem::{Failure, Problem};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::Response;
use copycat_protocol::access::{ClusterRight, Need, Token};
use copycat_protocol::audit::{Record, Subjects};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Maximum number of characters of the operation in an audit record.
const OPERATION: usize = 512;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The client at the other end of a connection.
pub(crate) struct Visitor {
    address: IpAddr,
    /// The state for the token of the last request. It counts as a connection of that token.
    app: Mutex<Option<Shared>>,
}

impl Visitor {
    pub(crate) fn new(address: IpAddr) -> Self {
        Self { address, app: Mutex::default() }
    }
}

impl App {
    /// Adds subjects to the audit record of the current request.
    pub(super) fn note(&self, add: impl FnOnce(&mut Subjects)) {
        if let Some(subjects) = &self.subjects {
            add(&mut lock(subjects));
        }
    }

    /// Adds a range that is read to the audit record of the current request.
    pub(super) fn note_range(&self, range: &KeyRange) {
        self.note(|subjects| subjects.add_need(Need::Part(range)));
    }

    /// Adds the keys and locks of a command to the audit record of the current request.
    pub(super) fn note_command(&self, command: &Command) {
        self.note(|subjects| command.needs(&mut |need| subjects.add_need(need)));
    }
}

/// Returns the right to the cluster that a request to the API needs. A path that is not listed here
/// is for administrators.
fn need(method: &Method, path: &str) -> ClusterRight {
    let path = path.strip_prefix("/v1/").unwrap_or(path);
    match (head::split(path, b'/').0, path) {
        ("kv" | "changes" | "transactions" | "commands" | "queries" | "sessions" | "locks", _)
        | (_, "auth/self") => ClusterRight::None,
        ("cluster", _) | (_, "server" | "server/history" | "dashboard" | "/metrics")
            if method.is_safe() =>
        {
            ClusterRight::Read
        }
        _ => ClusterRight::Admin,
    }
}

/// Returns the secret of a request. Other schemes than `Bearer` are meant for a proxy.
fn secret(headers: &HeaderMap) -> Option<&str> {
    let given = head::first(headers, &header::AUTHORIZATION)?;
    let (scheme, secret) = given.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| secret.trim())
}

/// One request of a visitor. Its audit record is written when this is dropped, so a client does not
/// escape the log by hanging up.
pub(super) struct Visit<'a> {
    anonymous: &'a App,
    visitor: &'a Visitor,
    record: Option<Box<Record>>,
    is_recorded: bool,
    /// The caller's token, once it is known.
    pub(super) token: Option<Arc<Token>>,
    /// The state for that token, once the caller is let in. `None` if nobody needs a token.
    pub(super) acting: Option<Shared>,
}

impl<'a> Visit<'a> {
    /// Begins a visit. `name` returns the key or the lock in the URL.
    pub(super) fn new(
        (anonymous, visitor): (&'a App, &'a Visitor),
        request: &Request,
        id: &HeaderValue,
        name: impl FnOnce() -> Option<Vec<u8>>,
    ) -> Self {
        let mut visit = Self {
            anonymous,
            visitor,
            record: None,
            is_recorded: false,
            token: None,
            acting: None,
        };
        if !anonymous.backend.auth().is_audited() {
            return visit;
        }
        let (method, path) = (request.method(), request.uri().path());
        let mut subjects = Subjects::default();
        if let Some(name) = name() {
            subjects.add(if path.starts_with("/v1/kv") { "key" } else { "lock" }, &name);
        } else if let Some(member) = path.strip_prefix("/v1/cluster/members/") {
            subjects.add("member", member.as_bytes());
        }
        let keeps_alive = path.starts_with("/v1/sessions/") && path.ends_with("/keep-alive");
        let mutates = !method.is_safe() && path != queries::PATH && !keeps_alive;
        // A backup changes nothing, but contains everything.
        visit.is_recorded = mutates || path == super::snapshots::LATEST;
        visit.record = Some(Box::new(Record {
            request_id: String::from_utf8_lossy(id.as_bytes()).into(),
            address: visitor.address.to_string(),
            operation: format!("{method} {path}").chars().take(OPERATION).collect(),
            subjects,
            outcome: "unknown",
            ..Record::default()
        }));
        visit
    }

    /// Checks the caller of a request to the API, and finds the state for its token.
    pub(super) async fn admit(&mut self, request: &mut Request) -> Result<(), Problem> {
        let auth = self.anonymous.backend.auth();
        let secret = secret(request.headers());
        if secret.is_none() && self.record.is_none() && auth.is_open() {
            return Ok(());
        }
        let need = need(request.method(), request.uri().path());
        let (token, verdict) = auth.admit(secret, need).await;
        self.token.clone_from(&token);
        if let Some(record) = &mut self.record {
            record.token.clone_from(&token);
        }
        let app = verdict.and_then(|()| self.app(auth, token)).map_err(Problem::of_query)?;
        self.acting = Some(app);
        Ok(())
    }

    fn app(&self, auth: &dyn Auth, token: Option<Arc<Token>>) -> Result<Shared, Refusal> {
        let mut last = lock(&self.visitor.app);
        if let Some(app) = last.as_ref().filter(|app| app.token == token) {
            return Ok(app.clone());
        }
        let backend = match &token {
            Some(token) => auth.acting(token.id)?,
            None => self.anonymous.backend.clone(),
        };
        let subjects = self.record.as_ref().map(|_| Arc::default());
        let app = App { backend, token, subjects, ..self.anonymous.clone() };
        Ok(last.insert(Arc::new(app)).clone())
    }

    /// Ends the visit with its response.
    pub(super) fn end(mut self, response: &Response) {
        let Some(record) = &mut self.record else { return };
        let failure = response.extensions().get::<Failure>();
        record.outcome = failure.map_or("applied", |failure| failure.outcome.name());
        record.code = failure.map(|failure| failure.code);
        record.index = response.headers().get(INDEX).and_then(|at| at.to_str().ok()?.parse().ok());
        self.is_recorded |= matches!(response.status().as_u16(), 401 | 403 | 429);
    }
}

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        let Some(record) = &mut self.record else { return };
        if let Some(app) = &*lock(&self.visitor.app) {
            app.note(|noted| record.subjects.merge(std::mem::take(noted)));
        }
        if self.is_recorded {
            self.anonymous.backend.auth().audit(record);
        }
    }
}
