//! The start of the etcd port, and of its listener for probes and metrics.

use crate::caller::Callers;
use crate::listener::{self, Scope};
use crate::services::Options;
use copycat_listener::HttpConfig;
use copycat_runtime::{self as runtime, JoinHandle};
use copycat_server::{EtcdSockets, Node};
use socket2::{SockRef, TcpKeepalive};
use std::sync::Arc;
use std::time::Duration;

/// The probes that find the dead client of an idle watch over HTTP/1, which has no pings.
const KEEP_ALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(60)).with_interval(Duration::from_secs(5));

/// Serves the etcd API of a node in a task. When the node stops, that ends all streams, and lets
/// running calls finish.
pub fn start(
    EtcdSockets { api, monitoring, advertised }: EtcdSockets,
    node: Arc<Node>,
    mut config: HttpConfig,
    options: Options,
) -> JoinHandle<()> {
    let id = node.id();
    let scheme = config.scheme();
    tracing::info!("server {id}: etcd API at {scheme}://{advertised}");
    if let Some(at) = monitoring.as_ref().and_then(|it| it.local_addr().ok()) {
        tracing::info!("server {id}: etcd probes and metrics at http://{at}");
    }
    node.etcd_ports().set_url(id, Some(format!("{scheme}://{advertised}")));
    config.names.push(advertised);
    // Accepted connections inherit this.
    if let Err(e) = SockRef::from(&api).set_tcp_keepalive(&KEEP_ALIVE) {
        tracing::debug!("server {id}: the etcd port has no TCP keep-alive: {e}");
    }
    let callers = Arc::new(Callers::new(node));
    let serve = |socket, scope| {
        let run = listener::serve(socket, scope, callers.clone(), config.clone(), options);
        runtime::spawn(async move {
            if let Err(e) = run.await {
                tracing::error!("the etcd listener ended: {e}");
            }
        })
    };
    let api = serve(api, Scope::Api);
    let monitoring = monitoring.map(|socket| serve(socket, Scope::Monitoring));
    runtime::spawn(async move {
        api.await;
        if let Some(monitoring) = monitoring {
            monitoring.await;
        }
    })
}
