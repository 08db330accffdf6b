//! The server of the HTTP API: hyper's HTTP/1 on the connections of a [`listener`].

mod body;
mod connection;
mod detach;
mod refusal;
mod replay;
mod unread;

pub use replay::Incident;

use crate::app::App;
use crate::backend::Backend;
use crate::config::HttpConfig;
use crate::listener::{self, Accepted};
use crate::middleware::Api;
use crate::openapi;
use async_channel::Receiver;
use async_std::net::TcpListener;
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use std::io;
use std::sync::Arc;

/// Serves until `stop` receives a message or is closed. The server then accepts no more
/// connections, closes idle ones, gives running requests up to [`HttpConfig::drain`] to finish, and
/// cuts off the rest.
///
/// # Errors
/// Returns an error if the listener cannot be used.
pub async fn serve(
    listener: TcpListener,
    backend: Arc<dyn Backend>,
    config: HttpConfig,
    stop: Receiver<()>,
) -> io::Result<()> {
    let local = listener.local_addr()?;
    let listener = runtime::Listener::new(listener)?;
    let app = Arc::new(App::new(backend, config, openapi::text));
    let api = Arc::new(Api::new(app.clone(), local));
    let recording = runtime::spawn(app.recorder().run());
    let serve = |stream, accepted: Accepted| match accepted.refusal() {
        Some(limit) => drop(runtime::spawn(refusal::refuse(stream, api.clone(), limit, accepted))),
        None => {
            let served = connection::run(stream, api.clone(), accepted);
            runtime::spawn(runtime::in_line(served));
        }
    };
    let (limit, replies) = ((&app.meter, Limit::HttpConnections), app.budget.answers.clone());
    listener::accept(listener, &app.config, limit, replies, &stop, serve).await;
    recording.cancel().await;
    Ok(())
}
