//! The tower service that every request passes on its way to the router.
//!
//! Its steps are plain functions in one future. A long poll keeps that future for minutes, so the
//! request and the rare steps are boxed.

mod audit;
mod auth;
mod catching_up;
mod classify;
pub(crate) mod connection_limit;
mod cors;
pub(crate) mod exchange;
mod guard;
mod headers;
mod limit;
pub(crate) mod observe;
mod panic;
mod unlisted_parts;
mod unsupported_headers;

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
use exchange::{ClientConnection, Exchange};
use futures_lite::FutureExt;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use tower::{Service, service_fn};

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
        let guard = Guard::new(local, &app.config);
        let router = table.router(app.clone());
        Self { guard, table, router, ids: Numbers::default(), slots, app }
    }
}

/// Returns the service for one connection.
pub(crate) fn service(
    client: &ClientConnection,
) -> impl Service<Box<Request>, Response = Response, Error = Infallible, Future: Send> + Send {
    service_fn(move |request: Box<Request>| async move {
        let app = &client.api.app;
        if cors::is_allowed(app, &request) {
            let inner =
                service_fn(
                    move |request| async move { Ok(respond(client, Box::new(request)).await) },
                );
            return Ok(cors::grant(request, inner).await);
        }
        let response = respond(client, request).await;
        Ok(if app.config.allow_origins.is_empty() { response } else { cors::varied(response) })
    })
}

/// Answers a request, and records and signs the response, whatever it is.
async fn respond(client: &ClientConnection, mut request: Box<Request>) -> Response {
    let app = &client.api.app;
    let public = app.config.public_url.as_ref();
    let mut response = 'response: {
        if let Some(redirect) = public.and_then(|url| url.strip(request.uri_mut())) {
            break 'response redirect;
        }
        let exchange = Exchange::begin(client, &mut request);
        let stream =
            sse::is_event_source(&request).then(|| sse::position(request.uri(), request.headers()));
        let record = audit::begin(&exchange);
        let mut response = admit(&exchange, request).await.into_response();
        if let Some(record) = record {
            audit::end(record, &response);
        }
        auth::name_token(&exchange, &mut response);
        catching_up::explain(&exchange, &mut response);
        crate::denial::explain(&exchange.uri, &mut response);
        app.account(&exchange, &mut response).await;
        // The errors of streams become events after they have been counted.
        if let Some(position) = stream {
            response = Box::pin(sse::survivable(app, position, response)).await;
        }
        client.api.sign(&mut response, exchange.id.clone(), exchange.is_api());
        response
    };
    public.inspect(|url| url.prefix(response.headers_mut()));
    response
}

/// Runs a request within the limits. A read whose response does not fit waits, and runs again.
async fn admit(exchange: &Exchange<'_>, mut request: Box<Request>) -> Result<Response, Problem> {
    guard::check(exchange.api, &request)?;
    let slot = limit::take_slot(exchange)?;
    unsupported_headers::refuse(&request)?;
    observe::take_trace(exchange, &mut request)?;
    let mut retry = limit::Retry::of(exchange, &mut request);
    loop {
        let mut response = route(exchange, request).await?;
        match &mut retry {
            Some(retry) if !limit::fits(exchange, &response) => {
                request = Box::pin(retry.wait(exchange, response)).await?;
            }
            _ => {
                limit::hand_over(exchange, retry.is_some(), slot, &mut response);
                return Ok(response);
            }
        }
    }
}

/// Passes the request of a recognised caller to the router.
async fn route(exchange: &Exchange<'_>, mut request: Box<Request>) -> Result<Response, Problem> {
    auth::authorize(exchange, &mut request).await?;
    unlisted_parts::check(exchange, &mut request).await?;
    connection_limit::check(exchange, &mut request)?;
    let mut routed =
        std::pin::pin!(AssertUnwindSafe(exchange.api.router.clone().call(*request)).catch_unwind());
    std::future::poll_fn(|cx| match routed.as_mut().poll(cx) {
        std::task::Poll::Ready(Ok(Ok(response))) => Ok(response).into(),
        std::task::Poll::Ready(Err(_)) => Err(panic::problem(exchange)).into(),
        std::task::Poll::Pending => connection_limit::eviction(exchange).map(Err),
    })
    .await
}
