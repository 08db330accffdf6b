//! The tower layers that every request passes on its way to the router.

mod audit;
mod auth;
mod classify;
mod cors;
mod guard;
mod headers;
mod limit;
pub(crate) mod observe;
mod panic;
mod proxy;
mod unsupported;
pub(crate) mod visit;

use crate::app::{Numbers, Shared};
use crate::listener::Guard;
use crate::problem::Problem;
use crate::routes::{self, queries};
use axum::extract::Request;
use axum::middleware::{from_fn, map_request};
use axum::response::Response;
use copycat_protocol::limits::Limit;
use copycat_runtime::meter::Slots;
use std::convert::Infallible;
use std::net::SocketAddr;
use tower::ServiceBuilder;
use tower::util::BoxCloneSyncService;

/// The router inside its layers. Each request needs a [`Visit`](visit::Visit).
pub(crate) type Stack = BoxCloneSyncService<Request, Response, Infallible>;

/// The state of the layers, for any number of connections.
pub(crate) struct Api {
    /// The state for callers without a token.
    pub(crate) app: Shared,
    guard: Guard,
    ids: Numbers,
    /// The slots of running requests.
    slots: Slots,
}

impl Api {
    pub(crate) fn new(app: Shared, local: SocketAddr) -> Self {
        let slots = app.meter.slots(Limit::HttpRequests, app.config.requests);
        Self { guard: Guard::new(local, &app.config), ids: Numbers::default(), slots, app }
    }

    /// Returns the whole service. A request passes the layers from the top, and its response from
    /// the bottom. They wrap the router, because some of them change the URI that it matches.
    pub(crate) fn stack(&self) -> Stack {
        let (config, auth) = (&self.app.config, self.app.backend.auth());
        let stack = ServiceBuilder::new()
            .layer(from_fn(cors::allow))
            .option_layer(config.public_url.is_some().then(|| from_fn(proxy::rewrite)))
            .layer(from_fn(headers::add))
            .layer(from_fn(observe::account))
            .option_layer(auth.is_audited().then(|| from_fn(audit::record)))
            .layer(from_fn(guard::check))
            .layer(from_fn(limit::admit))
            .layer(map_request(prepare))
            .layer(from_fn(auth::authorize))
            .layer(from_fn(panic::catch))
            .service(routes::router(self.app.clone()));
        Stack::new(stack)
    }
}

/// Handles the headers and parameters that mean the same on every route.
async fn prepare(request: Request) -> Result<Request, Problem> {
    unsupported::refuse(&request)?;
    observe::take_trace(request).await
}

/// Returns whether a request may change something.
fn is_command(request: &Request) -> bool {
    !request.method().is_safe() && request.uri().path() != queries::PATH
}
