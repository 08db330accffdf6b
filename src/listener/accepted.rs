//! One connection of a listener: its handshake, and hyper under its deadlines.

use super::deadlines::{Order, Registration};
use super::socket::{Duplex, READ_BUFFER, speaks_tls};
use super::stream::{Rewrite, TimedStream};
use super::timer::HeadTimer;
use crate::config::HttpConfig;
use async_channel::Receiver;
use copycat_protocol::limits::Limit;
use copycat_runtime::Socket;
use copycat_runtime::meter::Slot;
use copycat_tls::Tls;
use futures_lite::AsyncReadExt;
use hyper::Response;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::rt::{Read, Write};
use hyper::server::conn::http1;
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;
use tracing::debug;

/// The first bytes of HTTP/2 (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection, which counts against the limits until it is dropped.
pub struct Accepted {
    pub(super) slot: Result<Slot, Limit>,
    /// Its entry in the table of open connections.
    pub registration: Registration,
    pub(super) stop: Receiver<()>,
    /// This closes once the port takes no more connections.
    pub(super) listening: Receiver<()>,
    /// The client's address.
    pub address: IpAddr,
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
    /// Returns the limit that it exceeds. It then has no deadlines, and must be ended soon.
    pub fn refusal(&self) -> Option<Limit> {
        self.slot.as_ref().err().copied()
    }

    /// Returns its share of the memory for connections, and its permit to wait.
    pub fn permit(&self) -> std::sync::Arc<super::WaitPermit> {
        self.registration.deadlines.permit.clone()
    }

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
        let mut first = [0; PREFACE.len()];
        let mut length = 0;
        while length < first.len() && PREFACE.starts_with(&first[..length]) {
            match inner.read(&mut first[length..]).await? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                bytes => length += bytes,
            }
        }
        // A client that is still sending must get the last response.
        self.registration.deadlines.unread.store(true, Ordering::Relaxed);
        let mut stream = TimedStream::new(inner, self.registration.deadlines.clone(), None);
        stream.ahead = first[..length].to_vec();
        let is_http2 = first == PREFACE;
        stream.rewrite = is_http2.then_some(rewrite_http2);
        Ok(Opened { stream, is_http2, lacks_tls, common_name })
    }

    /// Polls hyper's connection until it ends or is cut off. Calls `finish` when the server stops.
    pub fn drive<C: Future<Output = hyper::Result<()>> + Unpin>(
        &self,
        connection: C,
        finish: fn(Pin<&mut C>),
    ) -> impl Future<Output = ()> {
        self.drive_lingering(connection, Order::Finish, move |connection| {
            self.registration.deadlines.unread.store(false, Ordering::Relaxed);
            finish(connection);
        })
    }

    /// Works like [`drive`](Self::drive), but calls `finish` as soon as the stop begins. HTTP/2
    /// tells its client which requests were accepted.
    pub fn drive_http2<C: Future<Output = hyper::Result<()>> + Unpin>(
        &self,
        connection: C,
        finish: fn(Pin<&mut C>),
    ) -> impl Future<Output = ()> {
        // Closing with unread frames would reset the connection, and discard its last responses.
        self.drive_lingering(connection, Order::Leave, finish)
    }

    /// Makes a response of HTTP/1 the last on its connection, if the server is stopping or full.
    pub async fn announce_stop<B>(&self, mut response: Response<B>) -> Response<B> {
        // Long polls end on the same signal, and may be ahead of the order.
        let deadlines = &self.registration.deadlines;
        let stops = self.stop.is_closed();
        if stops {
            // The client connects again at once. If that met the closing of the port, the system
            // would reset it, and the outcome of its request would be unknown.
            let _ = Box::pin(self.listening.recv()).await;
        }
        if stops || deadlines.ordered() >= Order::Leave || deadlines.permit.must_close() {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }

    /// Fails once a stopping server no longer waits for a handshake.
    pub fn dismissed<T>(&self) -> impl Future<Output = io::Result<T>> {
        poll_fn(|cx| {
            self.registration.deadlines.waker.register(cx.waker());
            match self.registration.deadlines.ordered() >= Order::Finish {
                true => Poll::Ready(Err(io::Error::other("the server stops"))),
                false => Poll::Pending,
            }
        })
    }

    /// Returns the time that this connection has for its handshake. When all clients of a server
    /// reconnect at once, their handshakes share the CPU. With a short limit none would finish, and
    /// each retry would add to the load.
    #[must_use]
    pub fn time_to_open(&self, config: &HttpConfig) -> Duration {
        let is_costly = config.tls.is_some() && self.refusal().is_none();
        config.header_timeout.saturating_mul(if is_costly { 4 } else { 1 })
    }

    /// Returns hyper's settings for a connection.
    pub fn http1(&self) -> http1::Builder {
        let mut builder = http1::Builder::new();
        builder
            .timer(HeadTimer(self.registration.deadlines.clone()))
            // The timer has the limits; this only switches it on.
            .header_read_timeout(Duration::from_secs(1))
            .max_buf_size(READ_BUFFER)
            // Otherwise hyper copies responses into a buffer, which stays as long as the longest
            // one for as long as the connection is open.
            .writev(true);
        builder
    }

    /// Works like [`drive`](Self::drive), but reads on after an unread request even at a stop.
    pub fn drive_lingering<C: Future<Output = hyper::Result<()>> + Unpin>(
        &self,
        mut connection: C,
        finish_at: Order,
        finish: impl Fn(Pin<&mut C>),
    ) -> impl Future<Output = ()> {
        let deadlines = &self.registration.deadlines;
        let mut finishing = false;
        poll_fn(move |cx| {
            deadlines.waker.register(cx.waker());
            match deadlines.ordered() {
                Order::Cut => return Poll::Ready(()),
                order if order >= finish_at && !finishing => {
                    finishing = true;
                    finish(Pin::new(&mut connection));
                }
                _ => {}
            }
            let polled = Pin::new(&mut connection).poll(cx);
            polled.map(|ended| ended.unwrap_or_else(|e| debug!("a connection ended: {e}")))
        })
    }
}
