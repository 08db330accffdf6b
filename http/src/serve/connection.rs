//! One connection: hyper over a stream with deadlines.

use super::body::TimedBody;
use super::detach::detached;
use super::malformed;
use crate::extract::params;
use crate::middleware::exchange::ClientConnection;
use crate::middleware::{self, Api};
use crate::problem::Problem;
use crate::routes::acknowledgements;
use axum::body::Body;
use axum::http::{HeaderValue, Version, header};
use axum::response::Response;
use copycat_listener::Accepted;
use copycat_listener::HttpConfig;
use copycat_listener::deadlines::Order;
use copycat_listener::socket::{self, Duplex};
use copycat_listener::stream::{Replies, TimedStream};
use copycat_protocol::Code;
use copycat_runtime::{self as runtime, Socket};
use futures_lite::FutureExt;
use http_body::Body as _;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tower::ServiceExt;
use tracing::debug;

/// Makes the handshake, if the server uses TLS.
async fn open(
    stream: Socket,
    api: &Api,
    config: &HttpConfig,
    accepted: &Accepted,
) -> io::Result<Box<dyn Duplex>> {
    let Some(tls) = &config.tls else { return Ok(Box::new(stream)) };
    let opened = async {
        if socket::speaks_tls(&stream).await? {
            return Ok(Box::new(tls.accept(stream).await?) as Box<dyn Duplex>);
        }
        let detail = "this port speaks TLS: use https:// and the certificate of the CA (curl \
                      --cacert ca.crt, copycat --ca ca.crt)";
        let answer = api.whole(Problem::new(Code::BadRequest, detail));
        Box::pin(socket::say(stream, &answer)).await?;
        Err(io::Error::other("plain HTTP"))
    };
    runtime::io_timeout(accepted.time_to_open(config), opened.or(accepted.dismissed())).await
}

/// Passes a request to the service, and keeps track of its body and of that of its response.
fn answer(
    request: Request<Incoming>,
    accepted: &Accepted,
    client: &Arc<ClientConnection>,
) -> impl Future<Output = Result<Response, Infallible>> {
    let deadlines = &accepted.registration.deadlines;
    // Set before hyper reads on, which it does before it first polls the future.
    let waits = request.uri().path().ends_with("/events") || params::waits(request.uri());
    deadlines.waiting.store(waits, Ordering::Relaxed);
    // A command sends its acknowledgement and exits.
    let lingers =
        request.method().is_safe() || request.uri().path().ends_with(acknowledgements::PATH);
    deadlines.reading.store(lingers && !waits, Ordering::Relaxed);
    deadlines.unread.store(false, Ordering::Relaxed);
    let version = request.version();
    let request = Box::new(detached(request, waits).map(|inner| match inner.is_end_stream() {
        true => Body::empty(),
        false => {
            let deadlines = deadlines.clone();
            let client = client.clone();
            Body::new(TimedBody { inner, deadlines, client, ended: false })
        }
    }));
    async move {
        deadlines.pending_reply.begin();
        let response = middleware::service(client).oneshot(request).await?;
        let mut response = accepted.announce_stop(response).await;
        deadlines.reading.store(false, Ordering::Relaxed);
        deadlines.waiting.store(false, Ordering::Relaxed);
        // The client may still be sending the body, so the next request cannot be found.
        if deadlines.unread.load(Ordering::Relaxed) {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        // Otherwise hyper adds `keep-alive` to `close`, if such a client has asked for it.
        if version == Version::HTTP_10 && response.headers().contains_key(header::CONNECTION) {
            *response.version_mut() = version;
        }
        Ok(malformed::tracked(response, deadlines))
    }
}

/// Serves a connection until the client or the server ends it.
pub(super) async fn run(socket: Socket, api: Arc<Api>, accepted: Accepted) {
    // Boxed, so that the connection does not keep the memory of its handshake.
    let opened = Box::pin(open(socket, &api, &api.app.config, &accepted)).await;
    match opened {
        Ok(stream) => serve(stream, Vec::new(), api, &accepted).await,
        Err(e) => debug!("a connection ended before it began: {e}"),
    }
}

/// Serves a stream from which some bytes have been read.
pub(super) async fn serve(
    stream: Box<dyn Duplex>,
    ahead: Vec<u8>,
    api: Arc<Api>,
    accepted: &Accepted,
) {
    let deadlines = &accepted.registration.deadlines;
    let client = Arc::new(ClientConnection::new(api, deadlines.clone(), accepted.address));
    let served = {
        let mut stream = TimedStream::new(stream, deadlines.clone(), Some(client.clone()));
        stream.ahead = ahead;
        let service = service_fn(|request| answer(request, accepted, &client));
        let connection = accepted.http1().serve_connection(stream, service);
        accepted.drive_lingering(connection, Order::Finish, http1::Connection::graceful_shutdown)
    };
    served.await;
}

impl Replies for ClientConnection {
    fn instead_of(&self, status: u16) -> Vec<u8> {
        self.api.whole(malformed::unreadable(status))
    }

    fn sent(&self) {
        self.memory().clear();
    }
}
