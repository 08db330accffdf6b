//! The server: sockets, hyper's HTTP/1, and the limits of connections.

mod body;
mod connection;
mod detach;
pub mod other_port;
mod owed;
mod refusal;
mod replay;
mod socket;
mod stream;
mod timer;
mod unread;
mod watch;

pub use replay::Incident;

use crate::app::App;
use crate::backend::Backend;
use crate::config::HttpConfig;
use crate::middleware::Api;
use crate::openapi;
use async_channel::Receiver;
use async_std::net::TcpListener;
use copycat_runtime::{self as runtime, Socket};
use futures_lite::FutureExt;
use refusal::{Refusal, Refusals};
use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{debug, warn};
use watch::{Connections, Place};

/// Longest and shortest wait before the next attempt to accept a connection, after the system could
/// not provide one (no more file descriptors).
const BACK_OFF: [Duration; 2] = [Duration::from_secs(1), Duration::from_millis(10)];
/// Number of reserved file descriptors that may be used to tell clients that their connections are
/// refused.
const REFUSED_ABOVE: u64 = 8;
/// Interval at which a stopping server checks whether its connections have ended.
const LOOK: Duration = Duration::from_millis(5);
/// Time for connections that are cut off to end.
const LAST_LOOK: Duration = Duration::from_millis(100);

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
    let connections = Arc::new(Connections::new(&app.config, app.budget.clone()));
    let api = Arc::new(Api::new(app.clone(), local));
    let (stack, refusals) = (api.stack(), Refusals::new(api.clone(), app.config.tls.clone()));
    let recording = runtime::spawn(app.recorder().run());
    accept(listener, &app.config, connections, &stop, |stream, _, place| match place {
        Ok(place) => {
            let served = connection::run(stream, api.clone(), stack.clone(), place);
            runtime::spawn(runtime::in_line(served));
        }
        Err(why) => refusals.refuse(stream, why),
    })
    .await;
    recording.cancel().await;
    Ok(())
}

/// Passes each new connection to `take`, with its registration or the limit that it exceeds. After
/// `stop`, it ends the registered ones.
async fn accept(
    listener: runtime::Listener,
    config: &HttpConfig,
    connections: Arc<Connections>,
    stop: &Receiver<()>,
    mut take: impl FnMut(Socket, IpAddr, Result<Place, Refusal>),
) {
    let HttpConfig { drain, descriptors, .. } = *config;
    let ticking = {
        let connections = connections.clone();
        runtime::spawn(async move {
            loop {
                connections.any().await;
                runtime::sleep(connections.tick()).await;
                connections.look();
            }
        })
    };
    while let Some((stream, address)) = next(&listener, stop).await {
        let above =
            u64::try_from(stream.as_fd().as_raw_fd()).unwrap_or(u64::MAX).checked_sub(descriptors);
        if above.is_some_and(|above| above >= REFUSED_ABOVE) {
            continue;
        }
        let place = if above.is_some() || connections.len() >= config.connections {
            Err(Refusal::Server)
        } else if connections.from(address) >= config.connections_per_address {
            Err(Refusal::Address)
        } else {
            Ok(connections.begin(address))
        };
        take(stream, address, place);
    }
    drop(listener);
    connections.finish();
    all_gone(&connections, drain).await;
    connections.cut();
    all_gone(&connections, LAST_LOOK).await;
    ticking.cancel().await;
}

/// Returns the next connection, or `None` once the server must stop.
async fn next(listener: &runtime::Listener, stop: &Receiver<()>) -> Option<(Socket, IpAddr)> {
    let [longest, mut wait] = BACK_OFF;
    let mut said = false;
    // A flood of connections must not keep other tasks from running.
    runtime::yield_now().await;
    loop {
        match unless(stop, listener.accept()).await? {
            Ok((stream, address)) => return Some((stream, address.ip())),
            Err(e) if is_the_clients(&e) => debug!("a client gave up before it was accepted: {e}"),
            Err(e) => {
                if !said {
                    warn!("cannot accept connections: {e}; trying again: check ulimit -n");
                    said = true;
                }
                unless(stop, runtime::sleep(wait)).await?;
                wait = (wait * 2).min(longest);
            }
        }
    }
}

/// Returns the output of a future, or `None` if the server must stop first.
async fn unless<T>(stop: &Receiver<()>, future: impl Future<Output = T>) -> Option<T> {
    let stopped = async {
        let _ = stop.recv().await;
        None
    };
    stopped.or(async { Some(future.await) }).await
}

fn is_the_clients(e: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset, Interrupted};
    matches!(e.kind(), ConnectionAborted | ConnectionRefused | ConnectionReset | Interrupted)
}

async fn all_gone(connections: &Connections, patience: Duration) {
    let deadline = Instant::now() + patience;
    while connections.len() > 0 && Instant::now() < deadline {
        runtime::sleep(LOOK).await;
    }
}
