//! The limits, deadlines and checks of the HTTP port, for a port with another API.

use super::connection;
use super::refusal::REFUSALS;
use super::socket::{Duplex, speaks_tls};
use super::stream::{Rewrite, WatchedStream};
use super::watch::{Connections, Place};
use crate::budget::Budgets;
use crate::config::HttpConfig;
use crate::middleware::guard;
use async_channel::Receiver;
use axum::extract::Request;
use axum::http::Version;
use copycat_protocol::Code;
use copycat_runtime::{Listener, Socket};
use copycat_tls::Tls;
use futures_lite::AsyncReadExt;
use hyper::rt::{Read, Write};
use hyper::server::conn::http1;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The first bytes of HTTP/2 (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Passes each new connection to `serve` until `stop` is closed, and then drains them.
pub async fn accept(
    listener: Listener,
    config: &HttpConfig,
    stop: &Receiver<()>,
    serve: impl Fn(Socket, Accepted),
) {
    let [admitted, refused] =
        [(); 2].map(|()| Arc::new(Connections::new(config, Budgets::new(0, 0))));
    let take = |socket, address: IpAddr, place| {
        let (place, refusal) = match place {
            Ok(place) => (place, None),
            Err(_) if refused.len() >= REFUSALS => return,
            Err(why) => (refused.begin(address), Some(super::Refusal::text(why))),
        };
        serve(socket, Accepted { place, address: address.to_canonical(), refusal });
    };
    super::accept(listener, config, admitted, stop, take).await;
}

/// A connection, which counts against the limits until it is dropped.
pub struct Accepted {
    place: Place,
    /// The client's address.
    pub address: IpAddr,
    /// The limit that it exceeds. It then has no deadlines, and the caller must end it soon.
    pub refusal: Option<&'static str>,
}

/// A connection whose protocol is known.
pub struct Opened<S> {
    /// All of its bytes. A write fails if the client reads too slowly.
    pub stream: S,
    /// False for HTTP/1.
    pub is_http2: bool,
    /// True if the port speaks TLS and the client does not. Its requests must be refused.
    pub lacks_tls: bool,
    /// The common name in the client's verified certificate.
    pub common_name: Option<String>,
}

impl Accepted {
    /// Makes the TLS handshake, and detects the version of HTTP. The caller must set a timeout.
    pub async fn open(
        &self,
        socket: Socket,
        tls: Option<&Tls>,
        rewrite_http2: Rewrite,
    ) -> io::Result<Opened<impl Read + Write + Send + Unpin + use<>>> {
        let (mut inner, lacks_tls, common_name): (Box<dyn Duplex>, _, _) = match tls {
            Some(tls) if speaks_tls(&socket).await? => {
                let secured = tls.accept_offering(socket, &["h2", "http/1.1"]).await?;
                let name = secured.certificate().and_then(|it| it.common_name().map(String::from));
                (Box::new(secured), false, name)
            }
            _ => (Box::new(socket), tls.is_some(), None),
        };
        let (mut first, mut length) = ([0; PREFACE.len()], 0);
        while length < first.len() && PREFACE.starts_with(&first[..length]) {
            match inner.read(&mut first[length..]).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                bytes => length += bytes,
            }
        }
        // A client that is still sending must get the last response.
        self.place.watched.unread.store(true, Ordering::Relaxed);
        let mut stream = WatchedStream::new(inner, self.place.watched.clone(), None);
        stream.ahead = first[..length].to_vec();
        let is_http2 = first == PREFACE;
        stream.rewrite = is_http2.then_some(rewrite_http2);
        Ok(Opened { stream, is_http2, lacks_tls, common_name })
    }

    /// Returns the settings for HTTP/1, with the deadlines of header blocks.
    pub fn http1(&self) -> http1::Builder {
        connection::http1(&self.place.watched)
    }

    /// Polls hyper's connection until it ends or is cut off. Calls `finish` when the server stops.
    pub fn drive<C: Future<Output = hyper::Result<()>> + Unpin>(
        &self,
        connection: C,
        finish: fn(Pin<&mut C>),
    ) -> impl Future<Output = ()> {
        connection::drive(&self.place.watched, connection, move |connection| {
            self.place.watched.unread.store(false, Ordering::Relaxed);
            finish(connection);
        })
    }
}

/// The checks of `Host`, `Origin` and the size of the headers.
pub struct Guard(guard::Guard);

impl Guard {
    /// Creates the guard of the port at `local`.
    pub fn new(local: SocketAddr, config: &HttpConfig) -> Self {
        Self(guard::Guard::new(local, config))
    }

    /// Checks a request. `members` returns the addresses that the members advertise for this API.
    pub fn check(
        &self,
        request: &Request,
        members: impl FnOnce() -> Vec<String>,
    ) -> Result<(), (Code, String)> {
        // `:authority` makes `Host` optional, as it is in HTTP/1.0.
        let version = match request.version() {
            Version::HTTP_2 if request.uri().authority().is_some() => Version::HTTP_10,
            other => other,
        };
        let checked =
            self.0.check(request.method(), request.uri(), version, request.headers(), members);
        checked.map_err(|problem| (problem.code(), problem.detail().into()))
    }
}
