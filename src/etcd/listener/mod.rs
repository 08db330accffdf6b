//! The etcd port: HTTP/1 and HTTP/2 on one socket, with the protection of the HTTP port.
//!
//! It applies the limits, recognises the caller, and passes each call to the services. It decodes
//! no message of etcd.

mod authority;
mod backlog;
mod body;
mod connection;
mod exchange;
mod http2;
mod layers;
mod outbox;

use crate::caller::Callers;
use crate::services::{Options, Shared};
use async_channel::Receiver;
use async_std::net::TcpListener;
use copycat_listener::HttpConfig;
use copycat_listener::{self as listener, Guard};
use copycat_protocol::limits::Limit;
use copycat_runtime as runtime;
use copycat_runtime::budget::Budget;
use copycat_runtime::meter::{Meter, Slots};
use futures_lite::future::or;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time after its start for which a server that is not ready holds calls. gRPC's clients wait
/// 20 s for a connection.
const STARTING: Duration = Duration::from_secs(15);

/// The number of responses of `/metrics` that may be under way. No budget counts their bytes.
const SCRAPES: usize = 64;
/// The maximum number of connections for [`Scope::Monitoring`]. One address gets a quarter.
const MONITORS: usize = 128;

/// The calls that a listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The whole API.
    Api,
    /// Only probes and metrics, to anybody, over HTTP/1 without TLS.
    Monitoring,
}

/// The state that all connections share.
struct Port {
    scope: Scope,
    callers: Arc<Callers>,
    config: HttpConfig,
    guard: Guard,
    services: Arc<Shared>,
    requests: Budget,
    replies: Budget,
    calls: Slots,
    /// Streams and calls that wait have their own slots, so that they cannot crowd out the others.
    streams: Slots,
    /// So have the calls that need no token.
    public: Slots,
    scrapes: Slots,
    started: Receiver<()>,
    opened: Instant,
    stop: Receiver<()>,
}

impl Port {
    /// Waits until the server is first ready, within [`STARTING`].
    async fn hold(&self) {
        if !self.started.is_closed() {
            let left = STARTING.saturating_sub(self.opened.elapsed());
            let _ =
                Box::pin(runtime::timeout(left, or(self.started.recv(), self.stop.recv()))).await;
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Serves until the node stops. It then ends all streams, and lets running calls finish.
///
/// # Errors
/// Returns an error if the listener cannot be used.
pub(crate) async fn serve(
    listener: TcpListener,
    scope: Scope,
    callers: Arc<Callers>,
    mut config: HttpConfig,
    options: Options,
) -> io::Result<()> {
    let mut meter = callers.node.meter().clone();
    let stop = callers.node.stopping();
    if scope == Scope::Monitoring {
        // All ports share the process's descriptors, so strangers get few of them.
        let share = usize::try_from(config.descriptors.div_ceil(8)).unwrap_or(usize::MAX);
        config.connections = share.min(MONITORS);
        config.connections_per_address = config.connections.div_ceil(4);
        config.tls = None;
        // Nor do they count as clients in the server's metrics and alerts.
        meter = Meter::default();
    }
    let guard = Guard::new(listener.local_addr()?, &config);
    // The largest request must fit, also as JSON or beside its packed form.
    let bytes_in = config.bytes_in.max(options.request_bytes.saturating_mul(3));
    let port = Arc::new(Port {
        services: Shared::new(&meter, options).into(),
        requests: Budget::new(bytes_in).metered(&meter, Limit::EtcdBytesIn),
        replies: Budget::new(config.bytes_out).metered(&meter, Limit::EtcdBytesOut),
        calls: meter.slots(Limit::EtcdRequests, config.requests),
        streams: meter.slots(Limit::EtcdStreams, config.requests),
        public: meter.slots(Limit::EtcdRequests, config.requests),
        scrapes: meter.slots(Limit::EtcdRequests, SCRAPES),
        started: callers.node.started(),
        scope,
        opened: Instant::now(),
        callers,
        config,
        guard,
        stop,
    });
    let serve = |socket, accepted| {
        runtime::spawn(connection::run(port.clone(), socket, accepted));
    };
    let listener = runtime::Listener::new(listener)?;
    let limit = Limit::EtcdConnections;
    listener::accept(
        listener,
        &port.config,
        &meter,
        limit,
        port.replies.clone(),
        &port.stop,
        serve,
    )
    .await;
    Ok(())
}
