//! The tower service that every request passes on its way to the router.
//!
//! Its steps are plain functions in one future. A long poll keeps that future for minutes, so the
//! request and the rare steps are boxed.

mod audit;
mod auth;
mod classify;
mod cors;
pub(crate) mod crowding;
mod guard;
mod headers;
mod limit;
pub(crate) mod observe;
mod panic;
mod restarted;
mod unlisted;
mod unsupported;
pub(crate) mod visit;

use crate::app::{Numbers, Shared};
use crate::problem::Problem;
use crate::routes::sse;
use crate::table::Table;
use axum::Router;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use copycat_listener::Guard;
use copycat_protocol::limits::Limit;
use copycat_runtime::meter::Slots;
use futures_lite::FutureExt;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use tower::{Service, service_fn};
use visit::{Visit, Visitor};

/// The state of the service, for any number of connections.
pub(crate) struct Api {
    /// The state for callers without a token.
    pub(crate) app: Shared,
    router: Router,
    guard: Guard,
    table: Table,
    ids: Numbers,
    /// The slots of running requests.
    slots: Slots,
}

impl Api {
    pub(crate) fn new(app: Shared, local: SocketAddr) -> Self {
        let slots = app.meter.slots(Limit::HttpRequests, app.config.requests);
        let table = Table::new(app.has_keys());
        let (guard, router) = (Guard::new(local, &app.config), table.router(app.clone()));
        Self { guard, table, router, ids: Numbers::default(), slots, app }
    }
}

/// Returns the service for one connection.
pub(crate) fn service(
    visitor: &Visitor,
) -> impl Service<Box<Request>, Response = Response, Error = Infallible, Future: Send> + Send {
    service_fn(move |request: Box<Request>| async move {
        let app = &visitor.api.app;
        if cors::is_allowed(app, &request) {
            let inner =
                service_fn(move |it| async move { Ok(respond(visitor, Box::new(it)).await) });
            return Ok(cors::grant(request, inner).await);
        }
        let response = respond(visitor, request).await;
        Ok(if app.config.allow_origins.is_empty() { response } else { cors::varied(response) })
    })
}

/// Answers a request, and records and signs the response, whatever it is.
async fn respond(visitor: &Visitor, mut request: Box<Request>) -> Response {
    let app = &visitor.api.app;
    let public = app.config.public_url.as_ref();
    let mut response = 'response: {
        if let Some(redirect) = public.and_then(|url| url.strip(request.uri_mut())) {
            break 'response redirect;
        }
        let visit = Visit::begin(visitor, &mut request);
        let stream =
            sse::is_event_source(&request).then(|| sse::position(request.uri(), request.headers()));
        let record = audit::begin(&visit);
        let mut response = admit(&visit, request).await.into_response();
        if let Some(record) = record {
            audit::end(record, &response);
        }
        auth::name_token(&visit, &mut response);
        restarted::explain(&visit, &mut response);
        crate::denial::explain(&visit.uri, &mut response);
        app.account(&visit, &mut response).await;
        // The errors of streams become events after they have been counted.
        if let Some(position) = stream {
            response = Box::pin(sse::survivable(app, position, response)).await;
        }
        visitor.api.sign(&mut response, visit.id.clone(), visit.is_api());
        response
    };
    public.inspect(|url| url.prefix(response.headers_mut()));
    response
}

/// Runs a request within the limits. A read whose response does not fit waits, and runs again.
async fn admit(visit: &Visit<'_>, mut request: Box<Request>) -> Result<Response, Problem> {
    guard::check(visit.api, &request)?;
    let slot = limit::take_slot(visit)?;
    unsupported::refuse(&request)?;
    observe::take_trace(visit, &mut request)?;
    let mut retry = limit::Retry::of(visit, &mut request);
    loop {
        let mut response = route(visit, request).await?;
        match &mut retry {
            Some(retry) if !limit::fits(visit, &response) => {
                request = Box::pin(retry.wait(visit, response)).await?;
            }
            _ => {
                limit::hand_over(visit, retry.is_some(), slot, &mut response);
                return Ok(response);
            }
        }
    }
}

/// Passes the request of a recognised caller to the router.
async fn route(visit: &Visit<'_>, mut request: Box<Request>) -> Result<Response, Problem> {
    auth::authorize(visit, &mut request).await?;
    unlisted::check(visit, &mut request).await?;
    crowding::check(visit, &mut request)?;
    let mut routed =
        std::pin::pin!(AssertUnwindSafe(visit.api.router.clone().call(*request)).catch_unwind());
    std::future::poll_fn(|cx| match routed.as_mut().poll(cx) {
        std::task::Poll::Ready(Ok(Ok(response))) => Ok(response).into(),
        std::task::Poll::Ready(Err(_)) => Err(panic::problem(visit)).into(),
        std::task::Poll::Pending => crowding::eviction(visit).map(Err),
    })
    .await
}
