//! One connection, of either version of HTTP.

use super::authority::Mask;
use super::exchange::ClientConnection;
use super::{Port, Scope, http2, layers};
use axum::body::Body;
use copycat_listener::{Accepted, Opened};
use copycat_protocol::limits::Limit;
use copycat_runtime::{self as runtime, Socket};
use futures_lite::future::{or, pending};
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// The time that a refused connection has for its handshake, and then to learn the reason.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The memory that HTTP/2 adds to a connection, in bytes.
const HTTP2_BYTES: usize = 40 * 1024;

/// Serves a connection until the client or the server ends it.
pub(super) async fn run(port: Arc<Port>, socket: Socket, accepted: Accepted) {
    let mut mask = Mask::new();
    let rewrite = Box::new(move |bytes: &mut [u8]| mask.apply(bytes));
    let opening =
        or(accepted.open(socket, port.config.tls.as_ref(), rewrite), accepted.dismissed());
    let limit = accepted.refusal().map_or(accepted.time_to_open(&port.config), |_| REFUSAL_TIMEOUT);
    let Opened { stream, is_http2, lacks_tls, common_name } =
        match runtime::io_timeout(limit, opening).await {
            Ok(opened) => opened,
            Err(e) => return tracing::debug!("an etcd connection ended before it began: {e}"),
        };
    // With HTTP/1, the limit on connections also bounds the requests.
    if is_http2 && port.scope == Scope::Monitoring {
        return;
    }
    let plain = "this port speaks TLS: use https:// and the certificate of the CA (--cacert)";
    let refusal = accepted.refusal().map(|limit| Status::unavailable(limit.to_string()));
    let refusal = refusal.or_else(|| lacks_tls.then(|| Status::failed_precondition(plain)));
    let streams = port.services.meter.fixed_slots(Limit::ConnectionStreams);
    let address = accepted.address;
    let permit = accepted.permit();
    permit.charge.add(if is_http2 && refusal.is_none() { HTTP2_BYTES } else { 0 });
    let client = ClientConnection {
        port,
        permit,
        address,
        common_name,
        refusal,
        streams,
        acting: Default::default(),
        unsent: Default::default(),
    };
    let client = Arc::new(client);
    let dismissed = async {
        if client.refusal.is_some() {
            runtime::sleep(REFUSAL_TIMEOUT).await;
        } else {
            pending::<()>().await;
        }
    };
    if is_http2 {
        // Until a gRPC client has this server's settings, it uses its other endpoints.
        if client.refusal.is_none() {
            client.port.hold().await;
        }
        or(dismissed, http2::serve(&accepted, &client, stream)).await;
    } else {
        let service = service_fn(|request: Request<Incoming>| {
            let responding = layers::respond(client.clone(), request.map(Body::new));
            async {
                let response = responding.await;
                Ok::<_, Infallible>(accepted.announce_stop(response?).await)
            }
        });
        let is_served = client.refusal.is_none();
        let connection = accepted.http1().keep_alive(is_served).serve_connection(stream, service);
        let served = accepted.drive(connection, http1::Connection::graceful_shutdown);
        or(dismissed, runtime::in_line(served)).await;
    }
}
