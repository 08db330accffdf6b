//! One connection: hyper over a watched stream.

use super::body::TimedBody;
use super::parking::{PLACEHOLDER, Parking, may_park};
use super::refusal;
use super::socket::{self, Duplex};
use super::stream::{READ_BUFFER, WatchedStream};
use super::timer::HeadTimer;
use super::unread;
use super::watch::{Order, Place, Watched};
use crate::config::HttpConfig;
use crate::cors;
use crate::head;
use crate::problem::Problem;
use crate::routes::Api;
use crate::routes::visit::Visitor;
use axum::body::Body;
use axum::http::{HeaderValue, Version, header};
use axum::response::Response;
use copycat_protocol::Code;
use copycat_runtime as runtime;
use futures_lite::{AsyncRead, FutureExt};
use http_body::Body as _;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use std::convert::Infallible;
use std::future::{pending, poll_fn};
use std::io;
use std::net::TcpStream;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Poll, ready};
use std::time::Duration;
use tracing::debug;

/// Returns true if it matters that the client is still there before a request is carried out: the
/// request may change something, or wait.
fn matters(request: &Request<Incoming>) -> bool {
    let uri = request.uri();
    !request.method().is_safe() || uri.path().ends_with("/events") || head::waits(uri)
}

/// Makes the handshake, if the server uses TLS. It has as much time as a header block.
async fn open(
    stream: TcpStream,
    api: &Api,
    config: &HttpConfig,
    watched: &Arc<Watched>,
) -> io::Result<Box<dyn Duplex>> {
    let stream = runtime::Socket::new(stream)?;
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
    runtime::io_timeout(config.header_timeout, opened.or(stopped)).await
}

/// The state of a connection that outlives hyper's.
struct Connection<'a> {
    api: &'a Api,
    config: &'a HttpConfig,
    watched: &'a Arc<Watched>,
    visitor: Visitor,
    parking: Parking,
}

impl Connection<'_> {
    async fn answer(&self, request: Request<Incoming>) -> Response {
        let (watched, origins) = (self.watched, &self.config.allow_origins);
        watched.unread.store(false, Ordering::Relaxed);
        watched.owed.begin();
        let version = request.version();
        let mut request = request.map(|inner| match inner.is_end_stream() {
            true => Body::empty(),
            false => Body::new(TimedBody { inner, watched: watched.clone(), ended: false }),
        });
        let origin = cors::allowed(origins, request.headers()).cloned();
        let origin = origin.or_else(|| self.api.sibling(request.headers()));
        let public = self.config.public_url.as_ref();
        let redirect = public.and_then(|url| url.strip(request.uri_mut()));
        let permission = origin.as_ref().and_then(|_| cors::preflight(&request));
        let mut response = match permission.or(redirect) {
            Some(response) => {
                drop(request);
                response
            }
            None => {
                self.api.handle(&mut request, &watched.share, &watched.arrival, &self.visitor).await
            }
        };
        if let Some(url) = public {
            url.prefix(response.headers_mut());
        }
        if !origins.is_empty() || origin.is_some() {
            cors::grant(response.headers_mut(), origin);
        }
        // The client may still be sending the body, so the next request cannot be found.
        if watched.unread.load(Ordering::Relaxed) {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        // Otherwise hyper adds `keep-alive` to `close`, if such a client has asked for it.
        if version == Version::HTTP_10 && response.headers().contains_key(header::CONNECTION) {
            *response.version_mut() = version;
        }
        response
    }

    /// Returns the response to a request that hyper has read. Never returns for one that is parked.
    async fn respond(&self, request: Request<Incoming>) -> Result<Response, Infallible> {
        let kept = self.parking.lock().response.take();
        let response = match kept {
            Some(response) => response,
            // The rest of an earlier response would be lost with hyper.
            None if may_park(&request) && self.watched.owed.is_nothing() => {
                self.parking.lock().request = Some(request);
                pending().await
            }
            None => self.answer(request).await,
        };
        Ok(unread::tracked(response, self.watched.clone()))
    }

    /// Lets hyper serve the stream, until the connection ends or a request is parked.
    async fn serve(&self, stream: WatchedStream) -> Option<(WatchedStream, Request<Incoming>)> {
        let service = service_fn(|request: Request<Incoming>| {
            // Set before hyper reads on, which it does before it first polls the future.
            self.watched.doubted.store(matters(&request), Ordering::Relaxed);
            self.respond(super::detach::detached(request))
        });
        let mut connection = http1::Builder::new()
            .timer(HeadTimer(self.watched.clone()))
            // The timer has the limits; this only switches it on.
            .header_read_timeout(Duration::from_secs(1))
            .max_buf_size(READ_BUFFER)
            // Otherwise hyper copies responses into a buffer, which stays as long as the longest
            // one for as long as the connection is open.
            .writev(true)
            .serve_connection(stream, service);
        let mut finishing = false;
        let parked = poll_fn(|cx| {
            self.watched.waker.register(cx.waker());
            match self.watched.ordered() {
                Order::Cut => return Poll::Ready(None),
                // hyper would take the connection for idle before it has read the placeholder.
                Order::Finish if self.parking.lock().response.is_some() => cx.waker().wake_by_ref(),
                Order::Finish if !finishing => {
                    finishing = true;
                    Pin::new(&mut connection).graceful_shutdown();
                }
                Order::Finish | Order::Serve => {}
            }
            match (Pin::new(&mut connection).poll(cx), self.parking.lock().request.take()) {
                (Poll::Ready(Ok(())), _) => Poll::Ready(None),
                (Poll::Ready(Err(e)), _) => {
                    debug!("a connection ended: {e}");
                    Poll::Ready(None)
                }
                (Poll::Pending, None) => Poll::Pending,
                (Poll::Pending, parked) => Poll::Ready(parked),
            }
        });
        let request = parked.await?;
        let parts = connection.into_parts();
        let mut stream = parts.io;
        stream.ahead = [&parts.read_buf[..], &stream.ahead].concat().into();
        Some((stream, request))
    }

    /// Answers a parked request. Returns `None` if the connection ends first.
    async fn wait(
        &self,
        stream: &mut WatchedStream,
        request: Request<Incoming>,
    ) -> Option<Response> {
        let ended = poll_fn(|cx| {
            self.watched.waker.register(cx.waker());
            if let Order::Cut = self.watched.ordered() {
                return Poll::Ready(None);
            }
            // Like hyper, this reads no further once the next request has begun.
            if stream.ahead.is_empty() {
                let mut byte = [0];
                let Ok(1) = ready!(Pin::new(&mut *stream).poll_read(cx, &mut byte)) else {
                    return Poll::Ready(None);
                };
                stream.ahead = byte.to_vec().into();
            }
            Poll::Pending
        });
        ended.or(async { Some(self.answer(request).await) }).await
    }
}

/// Serves a connection until the client or the server ends it.
pub(super) async fn run(stream: TcpStream, api: Api, config: Arc<HttpConfig>, place: Place) {
    let (watched, _connected) = (&place.watched, api.history.connect());
    let mut stream = match open(stream, &api, &config, watched).await {
        Ok(stream) => WatchedStream::new(stream, watched.clone(), api.clone()),
        Err(e) => return debug!("a connection ended before it began: {e}"),
    };
    let (visitor, parking) = (Visitor::new(place.address), Parking::default());
    let connection = Connection { api: &api, config: &config, watched, visitor, parking };
    while let Some((mut parked, request)) = connection.serve(stream).await
        && let Some(response) = Box::pin(connection.wait(&mut parked, request)).await
    {
        connection.parking.lock().response = Some(response);
        parked.ahead = [PLACEHOLDER, &parked.ahead].concat().into();
        stream = parked;
    }
}
