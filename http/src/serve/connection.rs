//! One connection: hyper over a watched stream.

use super::body::TimedBody;
use super::refusal;
use super::socket::{self, Duplex};
use super::stream::WatchedStream;
use super::timer::HeadTimer;
use super::unread;
use super::watch::{Order, Place, Watched};
use crate::config::HttpConfig;
use crate::cors;
use crate::problem::Problem;
use crate::routes::Api;
use crate::routes::visit::Visitor;
use async_std::net::TcpStream;
use axum::body::Body;
use axum::http::{HeaderValue, header};
use copycat_protocol::Code;
use futures_lite::FutureExt;
use http_body::Body as _;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use smol_hyper::rt::FuturesIo;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;
use tracing::debug;

/// Size of hyper's read buffer in bytes. hyper itself refuses a longer header block, with 431; for
/// shorter ones, the configured limit applies.
const READ_BUFFER: usize = 64 * 1024;

/// Returns true if it matters that the client is still there before a request is carried out: the
/// request may change something, or wait.
fn matters(request: &Request<Incoming>) -> bool {
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    !request.method().is_safe() || path.ends_with("/events") || query.contains("wait=")
}

/// Makes the handshake, if the server uses TLS. It has as much time as a header block.
async fn open(
    stream: TcpStream,
    api: &Api,
    config: &HttpConfig,
    watched: &Arc<Watched>,
) -> io::Result<Box<dyn Duplex>> {
    let Some(tls) = &config.tls else { return socket::open(stream, watched.clone(), None).await };
    let opened = async {
        if socket::speaks_tls(&stream).await? {
            return socket::open(stream, watched.clone(), Some(tls)).await;
        }
        let detail = "this port speaks TLS: use https:// and the certificate of the CA (curl \
                      --cacert ca.crt, copycat --ca ca.crt)";
        let answer = api.whole(Problem::new(Code::BadRequest, detail));
        Box::pin(refusal::say(stream, &answer)).await?;
        Err(io::Error::other("plain HTTP"))
    };
    let stopped = poll_fn(|cx| {
        watched.waker.register(cx.waker());
        match watched.ordered() {
            Order::Serve => Poll::Pending,
            Order::Finish | Order::Cut => Poll::Ready(Err(io::Error::other("the server stops"))),
        }
    });
    async_std::io::timeout(config.header_timeout, opened.or(stopped)).await
}

/// Serves a connection until the client or the server ends it.
pub(super) async fn run(stream: TcpStream, api: Api, config: Arc<HttpConfig>, place: Place) {
    let watched = place.watched.clone();
    let _connected = api.history.connect();
    let visitor = &Visitor::new(place.address);
    let origins = &config.allow_origins;
    let service = service_fn(|request: Request<Incoming>| {
        let (api, watched) = (api.clone(), watched.clone());
        // Set before hyper reads on, which it does before it first polls the future below.
        watched.doubted.store(matters(&request), Ordering::Relaxed);
        let request = super::detach::detached(request);
        async move {
            watched.unread.store(false, Ordering::Relaxed);
            watched.owed.begin();
            let connection = watched.clone();
            let request = request.map(|inner| match inner.is_end_stream() {
                true => Body::empty(),
                false => Body::new(TimedBody { inner, watched, ended: false }),
            });
            let origin = cors::allowed(origins, request.headers()).cloned();
            let mut response = match origin.as_ref().and_then(|_| cors::preflight(&request)) {
                Some(permission) => {
                    drop(request);
                    permission
                }
                None => api.handle(request, &connection.share, &connection.arrival, visitor).await,
            };
            if !origins.is_empty() {
                cors::grant(response.headers_mut(), origin);
            }
            // The client may still be sending the body, so the next request cannot be found.
            if connection.unread.load(Ordering::Relaxed) {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, Infallible>(unread::tracked(response, connection))
        }
    });
    let stream = match open(stream, &api, &config, &watched).await {
        Ok(stream) => WatchedStream::new(stream, watched.clone(), api.clone()),
        Err(e) => return debug!("a connection ended before it began: {e}"),
    };
    let io = FuturesIo::new(stream);
    let mut connection = pin!(
        http1::Builder::new()
            .timer(HeadTimer(watched.clone()))
            // The timer has the limits; this only switches it on.
            .header_read_timeout(Duration::from_secs(1))
            .max_buf_size(READ_BUFFER)
            // Otherwise hyper copies responses into a buffer, which stays as long as the longest
            // one for as long as the connection is open.
            .writev(true)
            .serve_connection(io, service)
    );
    let mut finishing = false;
    let ended = poll_fn(|cx| {
        watched.waker.register(cx.waker());
        match watched.ordered() {
            Order::Cut => return Poll::Ready(Ok(())),
            Order::Finish if !finishing => {
                finishing = true;
                connection.as_mut().graceful_shutdown();
            }
            Order::Finish | Order::Serve => {}
        }
        connection.as_mut().poll(cx)
    });
    if let Err(e) = ended.await {
        debug!("a connection ended: {e}");
    }
    drop(place);
}
