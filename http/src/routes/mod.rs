//! Routing: the handler of each request, and the headers that every response has.

mod accept;
mod admission;
mod auth;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod commands;
mod compress;
mod count;
mod dashboard;
pub(crate) mod events;
pub(crate) mod feed;
pub(crate) mod health;
pub(crate) mod history;
mod holders;
mod item;
pub(crate) mod kv;
mod list;
mod listing;
pub(crate) mod locks;
pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod monitoring;
pub(crate) mod observe;
pub(crate) mod page;
mod paging;
pub(crate) mod post;
pub(crate) mod queries;
mod remove;
pub(crate) mod sessions;
pub(crate) mod snapshots;
mod sse;
mod stream;
mod submit;
pub(crate) mod visit;
mod wait;
pub(crate) mod watches;

use crate::backend::{Backend, Keys, Reply};
use crate::budget::{Budget, NoRoom, Share};
use crate::config::HttpConfig;
use crate::digits::{decimal, request_id};
use crate::guard::{Guard, METRICS, is_api};
use crate::head;
use crate::history::History;
use crate::key;
use crate::name;
use crate::params;
use crate::problem::Problem;
use crate::recorder::{Recorder, Tape};
use crate::slow::Slow;
use crate::status::ServerView;
use crate::timing::Arrival;
use admission::{Admission, InFlight};
use axum::Router;
use axum::body::Body;
use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, delete, get, post, put};
use copycat_protocol::Code;
use copycat_protocol::access::Token;
use copycat_protocol::audit::Subjects;
use futures_lite::FutureExt;
use http_body::Body as _;
use observe::Observed;
use std::collections::hash_map::RandomState;
use std::convert::Infallible;
use std::hash::BuildHasher;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use tower::Service;
use visit::{Visit, Visitor};

const INDEX: HeaderName = HeaderName::from_static("copycat-index");
const TERM: HeaderName = HeaderName::from_static("copycat-term");
const SERVED_BY: HeaderName = HeaderName::from_static("copycat-served-by");
const EVENT_INDEX: HeaderName = HeaderName::from_static("copycat-event-index");
const CONSISTENCY: HeaderName = HeaderName::from_static("copycat-consistency");
const REQUEST_ID: HeaderName = HeaderName::from_static("request-id");
const TRACE_PARENT: HeaderName = HeaderName::from_static("traceparent");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

/// Maximum length of a request id that is accepted from a client, in bytes.
const REQUEST_ID_BYTES: usize = 128;

/// The state that handlers share. A connection with a token or an audit log has its own copy.
#[derive(Clone)]
pub(crate) struct App {
    pub(crate) backend: Arc<dyn Backend>,
    /// The token with which the backend acts.
    token: Option<Arc<Token>>,
    /// The subjects of the current request, if there is an audit log.
    subjects: Option<Arc<Mutex<Subjects>>>,
    pub(crate) config: Arc<HttpConfig>,
    /// Generates the numbers of event streams.
    pub(crate) streams: Arc<Numbers>,
    pub(crate) history: Arc<History>,
    tape: Arc<Tape>,
    slow: Arc<Slow>,
    budget: Arc<Budget>,
    /// Held while a page of the log is made.
    log_turn: Arc<async_std::sync::Mutex<()>>,
    /// Returns the OpenAPI document of a server with or without keys and locks, below a path.
    openapi: fn(bool, &str) -> String,
}

impl App {
    /// Returns the interface to keys and locks, or an error if there are none.
    fn keys(&self) -> Result<&dyn Keys, Problem> {
        let none = "this server runs another state machine, without keys and locks: POST \
                    /v1/commands and /v1/queries";
        self.backend.keys().ok_or_else(|| Problem::new(Code::NoSuchEndpoint, none))
    }

    /// Refuses a request whose response may be long and cannot be refused later, if there is no
    /// memory for it.
    fn check_room(&self) -> Result<(), Problem> {
        if self.budget.is_full() {
            return Err(Problem::overloaded(NoRoom.to_string()));
        }
        Ok(())
    }
}

type Shared = Arc<App>;

/// The state of a handler, whose backend acts with the caller's token.
#[derive(Clone)]
struct Acting(Shared);

impl FromRequestParts<Shared> for Acting {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, anonymous: &Shared) -> Result<Self, Infallible> {
        Ok(parts.extensions.remove().unwrap_or_else(|| Self(anonymous.clone())))
    }
}

/// The whole API, for any number of connections.
#[derive(Clone)]
pub(crate) struct Api {
    router: Router,
    anonymous: Shared,
    backend: Arc<dyn Backend>,
    guard: Arc<Guard>,
    ids: Arc<Numbers>,
    served_by: HeaderValue,
    admission: Arc<Admission>,
    pub(crate) history: Arc<History>,
    slow: Arc<Slow>,
}

impl Api {
    pub(crate) fn new(
        backend: Arc<dyn Backend>,
        config: HttpConfig,
        local: SocketAddr,
        budget: Arc<Budget>,
        openapi: fn(bool, &str) -> String,
    ) -> Self {
        let guard = Arc::new(Guard::new(local, &config));
        let served_by = backend.id().into();
        let admission = Arc::new(Admission::new(config.requests));
        let history = Arc::new(History::default());
        let slow = Arc::new(Slow::new(config.slow, backend.id()));
        let has_keys = backend.keys().is_some();
        let routes = routes().into_iter().filter(|(path, _)| has_keys || !is_of_keys(path));
        let anonymous = Arc::new(App {
            backend: backend.clone(),
            token: None,
            subjects: None,
            config: Arc::new(config),
            streams: Arc::default(),
            history: history.clone(),
            slow: slow.clone(),
            tape: Arc::default(),
            log_turn: Arc::default(),
            budget,
            openapi,
        });
        let router = routes
            .fold(Router::new(), |router, (path, methods)| router.route(path, methods))
            .fallback(other)
            .method_not_allowed_fallback(async || Problem::method_not_allowed())
            .with_state(anonymous.clone());
        Self {
            router,
            anonymous,
            backend,
            guard,
            ids: Arc::default(),
            served_by,
            admission,
            history,
            slow,
        }
    }

    /// Returns the recorder of the last hour, with the history of an earlier run.
    pub(crate) fn recorder(&self) -> Recorder {
        let App { backend, config, history, slow, tape, .. } = App::clone(&self.anonymous);
        Recorder::new(backend, config, history, slow, tape)
    }

    /// Returns the origin of a request from another member's dashboard, while tokens are on. Such a
    /// page cannot take its token to another address, so it calls this server when its own is gone.
    /// It gains nothing without a token.
    pub(crate) fn sibling(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let origin = head::first(headers, &header::ORIGIN)?;
        let (scheme, host) = origin.to_str().ok()?.split_once("://")?;
        let is_sibling = scheme == self.anonymous.config.scheme()
            && self.backend.auth().table().0.is_enabled()
            && self.backend.cluster().members.iter().any(|m| m.http.as_deref() == Some(host));
        is_sibling.then(|| origin.clone())
    }

    /// Checks whether a request is allowed, and returns its slot. Probes are always answered:
    /// whoever sends them would take a busy server for a dead one.
    fn admit(&self, request: &Request) -> Result<Option<InFlight>, Problem> {
        let advertised = || {
            self.backend.cluster().members.into_iter().filter_map(|member| member.http).collect()
        };
        let checked = self.guard.check(
            request.method(),
            request.uri(),
            request.version(),
            request.headers(),
            advertised,
        );
        match checked {
            Err(e)
                if e.code() == Code::ForeignOrigin && self.sibling(request.headers()).is_some() => {
            }
            other => other?,
        }
        let counted = request.uri().path().starts_with("/v1");
        counted.then(|| self.admission.admit()).transpose()
    }

    /// Handles a request. A panic in a handler fails that request, not the server.
    pub(crate) async fn handle(
        &self,
        request: &mut Request,
        share: &Share,
        arrival: &Arrival,
        visitor: &Visitor,
    ) -> Response {
        let id = self.ids.id(request.headers());
        let mut observed = Observed::new(request);
        let command = !request.method().is_safe() && request.uri().path() != queries::PATH;
        let is_api = is_api(request.uri().path());
        let mut visit = Visit::new((&self.anonymous, visitor), request, &id, || observed.key());
        let mut checked =
            self.admit(request).and_then(|place| observed.take_trace(request).map(|()| place));
        if is_api && checked.is_ok() {
            checked = visit.admit(request).await.and(checked);
        }
        let mut response = match checked {
            Ok(place) => {
                let routed = pin!(self.route(request, visit.acting.as_ref(), place.as_ref()));
                AssertUnwindSafe(routed)
                    .catch_unwind()
                    .await
                    .unwrap_or_else(|_| panicked(command, &id))
            }
            Err(problem) => problem.into_response(),
        };
        // A body that was not read notes that when it is dropped.
        *request.body_mut() = Body::empty();
        if is_api {
            response = within(share, response, command);
            // A browser then gives the response to no page of another site, not even as an image.
            // The probes need to be reachable: dashboards of other members ask for them.
            let policy = HeaderValue::from_static("same-origin");
            response.headers_mut().insert(RESOURCE_POLICY, policy);
        }
        observed.token = visit.token.take();
        visit.end(&response);
        self.account(observed, arrival, &id, &mut response).await;
        self.sign(&mut response, id);
        response
    }

    /// Calls the handler of a request. Keys do not go through the router, which would decode and
    /// match their paths in its own way, and costs a tenth of a read.
    async fn route(
        &self,
        request: &mut Request,
        acting: Option<&Shared>,
        place: Option<&InFlight>,
    ) -> Response {
        let path = request.uri().path();
        if (path == key::ALL || path.starts_with(key::PATH)) && self.backend.keys().is_some() {
            let app = acting.unwrap_or(&self.anonymous);
            return kv::handle(app, request, place).await.into_response();
        }
        if let Some(app) = acting {
            request.extensions_mut().insert(Acting(app.clone()));
        }
        // A clone for responses that continue after the handler has returned.
        if let Some(place) = place {
            request.extensions_mut().insert(place.clone());
        }
        self.router.clone().call(std::mem::take(request)).await.into_response()
    }

    /// Adds the headers that every response has.
    fn sign(&self, response: &mut Response, id: HeaderValue) {
        let is_error = response.status().as_u16() >= 400;
        let headers = response.headers_mut();
        headers.insert(REQUEST_ID, id);
        headers.entry(SERVED_BY).or_insert_with(|| self.served_by.clone());
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        let kept = headers.contains_key(header::ETAG) && !is_error;
        // A cache may keep a value, but must revalidate it each time. A response without a
        // validator must not be stored.
        let caching = HeaderValue::from_static(if kept { "no-cache" } else { "no-store" });
        headers.insert(header::CACHE_CONTROL, caching);
    }
}

/// Responses to requests that no handler sees.
impl Api {
    /// Returns the complete response to a request that cannot be read, and that the HTTP server
    /// would refuse with this status.
    pub(crate) fn unreadable(&self, status: u16) -> Vec<u8> {
        let problem = match status {
            414 | 431 => Problem::new(
                Code::HeadersTooLarge,
                "the request line and the headers are too large, or too many",
            ),
            _ => Problem::new(
                Code::BadRequest,
                "this is no HTTP/1.1 request: its first line, a header or its length cannot be \
                 read; Content-Length may stand there once",
            ),
        };
        self.whole(problem)
    }

    /// Returns a complete response with this error, after which the connection is closed.
    pub(crate) fn whole(&self, problem: Problem) -> Vec<u8> {
        self.history.note_error(problem.code());
        let (status, body) = (problem.status(), problem.body());
        let mut response = problem.closing().into_response();
        self.sign(&mut response, self.ids.id(&HeaderMap::new()));
        // The path is not known here.
        let policy = HeaderValue::from_static("same-origin");
        response.headers_mut().insert(RESOURCE_POLICY, policy);
        let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n", body.len());
        let mut answer = head.into_bytes();
        for (name, value) in response.headers() {
            answer.extend_from_slice(
                &[name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat(),
            );
        }
        answer.extend_from_slice(b"\r\n");
        answer.extend_from_slice(body.as_bytes());
        answer
    }
}

/// Returns every route except those of keys: see [`Api::route`].
fn routes() -> Vec<(&'static str, MethodRouter<Shared>)> {
    vec![
        ("/", get(health::home)),
        ("/livez", get(health::live)),
        ("/readyz", get(health::ready)),
        ("/openapi.json", get(health::openapi)),
        (METRICS, get(monitoring::metrics)),
        ("/v1/auth", post(auth::switch)),
        ("/v1/auth/self", get(auth::own)),
        ("/v1/auth/roles", get(auth::roles)),
        ("/v1/auth/roles/{role}", get(auth::role).put(auth::put_role).delete(auth::delete_role)),
        ("/v1/auth/tokens", get(auth::tokens).post(auth::create_token)),
        ("/v1/auth/tokens/{id}", get(auth::token).delete(auth::revoke)),
        ("/v1/cluster", get(cluster::cluster)),
        ("/v1/cluster/events", get(feed::feed)),
        ("/v1/cluster/history", get(history::frames)),
        ("/v1/cluster/view", get(monitoring::view)),
        (
            "/v1/cluster/members/{member}",
            post(cluster::change).patch(cluster::prefer).delete(cluster::remove),
        ),
        ("/v1/cluster/level", get(cluster::level).put(cluster::set_level)),
        ("/v1/cluster/settings", get(cluster::settings).put(cluster::set)),
        ("/v1/cluster/leader", post(cluster::transfer)),
        ("/v1/server", get(cluster::server)),
        ("/v1/server/history", get(history::history)),
        ("/v1/server/slow", get(monitoring::slow)),
        ("/v1/dashboard", get(dashboard::dashboard)),
        ("/v1/log", get(log::log)),
        ("/v1/log/entries", get(log::entries)),
        ("/v1/log/compactions", post(snapshots::compact)),
        ("/v1/snapshots", post(snapshots::take)),
        (snapshots::LATEST, get(snapshots::latest)),
        (changes::PATH, get(changes::changes)),
        ("/v1/transactions", post(commands::transactions)),
        ("/v1/commands", post(commands::commands)),
        (queries::PATH, post(queries::queries)),
        ("/v1/sessions", get(sessions::list).post(sessions::register)),
        ("/v1/sessions/{session}", get(sessions::one).delete(sessions::unregister)),
        ("/v1/sessions/{session}/keep-alive", post(sessions::keep_alive)),
        ("/v1/sessions/{session}/watches", post(watches::watch)),
        ("/v1/sessions/{session}/watches/{watch}", delete(watches::unwatch)),
        ("/v1/sessions/{session}/events", get(events::events)),
        ("/v1/locks", get(locks::list)),
        ("/v1/locks/{name}", get(locks::one).put(locks::acquire).delete(locks::release)),
        ("/v1/locks/{name}/value", put(locks::set_value)),
        ("/v1/locks/{name}/downgrade", post(locks::downgrade)),
        ("/v1/locks/{name}/verify", get(locks::verify)),
        ("/v1/locks/{name}/holders/{session}", delete(locks::revoke)),
        ("/v1/locks/{name}/waiters/{session}", delete(locks::dismiss)),
    ]
}

/// Returns true if a path is about keys or locks. A server with another state machine has none of
/// these.
pub(crate) fn is_of_keys(path: &str) -> bool {
    const OF_KEYS: [&str; 5] = [
        "/v1/kv",
        changes::PATH,
        "/v1/transactions",
        "/v1/locks",
        "/v1/sessions/{session}/watches",
    ];
    OF_KEYS.iter().any(|of| path.starts_with(of))
}

/// Exchanges the memory of a request for that of its response. A response for which there is no
/// room becomes an error, except that to a command: nobody would know the outcome.
fn within(share: &Share, response: Response, command: bool) -> Response {
    share.clear();
    let length = response.body().size_hint().exact().unwrap_or(0);
    if share.add(usize::try_from(length).unwrap_or(usize::MAX)) || command {
        return response;
    }
    share.clear();
    // Each request that waits behind this one would be answered in full, and then refused.
    Problem::overloaded(NoRoom.to_string()).closing().into_response()
}

fn panicked(command: bool, id: &HeaderValue) -> Response {
    let id = id.to_str().unwrap_or_default();
    tracing::error!("the handler of request {id} panicked; please report it");
    let failure = crate::backend::Refusal::Internal;
    let problem =
        if command { Problem::of_command(failure, false) } else { Problem::of_query(failure) };
    problem.into_response()
}

/// Handles requests that match no route.
async fn other(Acting(app): Acting, request: Request) -> Response {
    if request.uri().path().starts_with("/v1/")
        && let Err(problem) = app.keys()
    {
        return problem.into_response();
    }
    if request.uri().path().starts_with(page::PATH) {
        return page::file(&app, request.method(), request.uri().path(), request.headers());
    }
    // The path of a lock without a name matches no route.
    if request.uri().path().starts_with(name::PATH)
        && let Err(problem) = name::from_path(request.uri().path())
    {
        return problem.into_response();
    }
    Problem::no_such_endpoint().into_response()
}

/// Returns the number in this segment of a path.
fn number_in_path(uri: &Uri, place: usize, field: &str) -> Result<u64, Problem> {
    params::number(field, uri.path().split('/').nth(place).unwrap_or_default())
}

/// A generator of numbers. It starts at a random number, so that two servers, or two runs of the
/// same server, do not generate the same ones.
pub(crate) struct Numbers {
    life: u64,
    next: AtomicU64,
}

impl Default for Numbers {
    fn default() -> Self {
        Self { life: RandomState::new().hash_one(0), next: AtomicU64::new(1) }
    }
}

impl Numbers {
    pub(crate) fn next(&self) -> u64 {
        self.life.wrapping_add(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the id of a request: its own, that of the trace that it belongs to, or a generated
    /// one.
    fn id(&self, headers: &HeaderMap) -> HeaderValue {
        let trace = head::first(headers, &TRACE_PARENT).and_then(trace_id);
        match (head::first(headers, &REQUEST_ID), trace) {
            (Some(given), _) if is_sane(given.as_bytes()) => given.clone(),
            (_, Some(id)) => id,
            _ => request_id(self.life, self.next.fetch_add(1, Ordering::Relaxed)),
        }
    }
}

/// Returns the id of a trace from a `traceparent` (W3C Trace Context): version, trace, parent and
/// flags in hexadecimal digits.
fn trace_id(parent: &HeaderValue) -> Option<HeaderValue> {
    let parts: Vec<&[u8]> = parent.as_bytes().split(|&b| b == b'-').collect();
    let is_hex = |part: &&[u8]| part.iter().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let lengths = parts.iter().map(|part| part.len()).take(4);
    let id = parts.get(1).filter(|id| id.iter().any(|&b| b != b'0'))?;
    let is_valid = lengths.eq([2, 32, 16, 2]) && parts.iter().take(4).all(is_hex);
    HeaderValue::from_bytes(id).ok().filter(|_| is_valid && parts[0] != b"ff")
}

fn is_sane(id: &[u8]) -> bool {
    (1..=REQUEST_ID_BYTES).contains(&id.len()) && id.iter().all(u8::is_ascii_graphic)
}

/// Adds headers that say which server sent the reply, and at which index and term.
fn stamp<T>(headers: &mut HeaderMap, answer: &Reply<T>) {
    headers.insert(INDEX, decimal(answer.index));
    headers.insert(TERM, decimal(answer.term));
    headers.insert(SERVED_BY, decimal(answer.served_by));
    if let Some(index) = answer.event_index {
        headers.insert(EVENT_INDEX, index.into());
    }
    if let Some(consistency) = answer.consistency {
        headers.insert(CONSISTENCY, HeaderValue::from_static(consistency.name()));
    }
}

fn stamped<T>(mut response: Response, answer: &Reply<T>) -> Response {
    stamp(response.headers_mut(), answer);
    response
}

/// Adds the headers of a reply that this server gives from what it knows.
fn of_server(mut response: Response, server: &ServerView) -> Response {
    response.headers_mut().insert(INDEX, server.applied_index.into());
    response.headers_mut().insert(TERM, server.term.into());
    response
}

/// Sets the `Location` header.
fn locate(response: &mut Response, path: &str) {
    if let Ok(location) = HeaderValue::try_from(path) {
        response.headers_mut().insert(header::LOCATION, location);
    }
}

fn empty(status: axum::http::StatusCode) -> Response {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}

#[cfg(test)]
mod tests {
    use super::routes;

    #[test]
    fn document_lists_exactly_the_served_paths() {
        let mut served: Vec<_> = routes().into_iter().map(|(path, _)| path.to_string()).collect();
        served.extend(["/v1/kv".into(), "/v1/kv/{key}".into()]);
        served.sort();
        let mut told = crate::openapi::paths(true);
        told.sort();
        assert_eq!(told, served);
        served.retain(|path| !super::is_of_keys(path));
        let mut told = crate::openapi::paths(false);
        told.sort();
        assert_eq!(told, served, "of another state machine");
    }
}
