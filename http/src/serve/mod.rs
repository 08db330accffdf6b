//! The server of the HTTP API: hyper's HTTP/1 on the connections of a [`listener`].
//!
//! It knows no route, and passes each request to the middleware. It answers only what never gets
//! there: connections over the limits, and requests that hyper cannot read.

mod body;
mod connection;
mod detach;
mod incident;
mod malformed;
mod refusal;

pub use incident::Incident;

use crate::app::App;
use crate::machine::Machine;
use crate::middleware::Api;
use crate::openapi;
use async_std::net::TcpListener;
use copycat_listener::HttpConfig;
use copycat_listener::{self as listener, Accepted};
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use copycat_server::Node;
use std::io;
use std::sync::Arc;

/// Serves the HTTP API of a node in a task. When the node stops, that accepts no more connections,
/// closes idle ones, gives running requests up to [`HttpConfig::drain`] to finish, and cuts off the
/// rest.
pub fn start(
    listener: TcpListener,
    node: Arc<Node>,
    machine: Machine,
    config: HttpConfig,
) -> runtime::JoinHandle<()> {
    node.give_reports();
    let app = Arc::new(App::new(node, machine, config, openapi::text));
    runtime::spawn(async move {
        if let Err(e) = serve(listener, app).await {
            tracing::error!("the HTTP server ended: {e}");
        }
    })
}

pub(crate) async fn serve(listener: TcpListener, app: Arc<App>) -> io::Result<()> {
    let local = listener.local_addr()?;
    let stop = app.node.stopping();
    let listener = runtime::Listener::new(listener)?;
    let api = Arc::new(Api::new(app.clone(), local));
    let recording = runtime::spawn(app.recorder().run());
    let serve = |stream, accepted: Accepted| match accepted.refusal() {
        Some(limit) => drop(runtime::spawn(refusal::refuse(stream, api.clone(), limit, accepted))),
        None => {
            let served = connection::run(stream, api.clone(), accepted);
            runtime::spawn(runtime::in_line(served));
        }
    };
    let limit = Limit::HttpConnections;
    let replies = app.budget.answers.clone();
    listener::accept(listener, &app.config, &app.meter, limit, replies, &stop, serve).await;
    recording.cancel().await;
    Ok(())
}
