//! A blocking gRPC client on hyper and async-std. It never retries.

use crate::harness::PATIENCE;
use async_std::net::TcpStream;
use async_std::task::{block_on, spawn};
use futures_lite::{AsyncRead, AsyncWrite, StreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::{HeaderMap, Request, Response};
use prost::Message;
use smol_hyper::rt::FuturesIo;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

type Body = StreamBody<futures_lite::stream::Boxed<Result<Frame<Bytes>, Infallible>>>;

/// The end of a call: a gRPC status, or [`Status::LOST`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub code: i32,
    pub message: String,
}

impl Status {
    /// The code of a call that timed out in the client, or that ended without a status.
    pub const LOST: i32 = -1;

    fn lost(why: impl std::fmt::Display) -> Self {
        Self { code: Self::LOST, message: why.to_string() }
    }

    fn of(headers: &HeaderMap) -> Option<Self> {
        let code = headers.get("grpc-status")?.to_str().unwrap().parse().unwrap();
        let escaped = headers.get("grpc-message").map_or("", |text| text.to_str().unwrap());
        let mut parts = escaped.split('%');
        let mut message = Vec::from(parts.next().unwrap());
        for part in parts {
            message.push(u8::from_str_radix(&part[..2], 16).unwrap());
            message.extend(part[2..].bytes());
        }
        Some(Self { code, message: String::from_utf8(message).unwrap() })
    }
}

#[derive(Clone)]
struct Executor;

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, future: F) {
        spawn(future);
    }
}

/// One connection, which clones share.
#[derive(Clone)]
pub struct Grpc {
    /// The time limit for each response message.
    pub timeout: Duration,
    /// The metadata of each call.
    pub metadata: Vec<(&'static str, String)>,
    origin: String,
    sender: SendRequest<Body>,
}

impl Grpc {
    pub fn connect(server: SocketAddr) -> io::Result<Self> {
        let socket = std::net::TcpStream::connect_timeout(&server, PATIENCE)?;
        socket.set_nodelay(true)?;
        Self::over(TcpStream::from(socket), format!("http://{server}"))
    }

    /// Speaks HTTP/2 on an open connection. `origin` is `SCHEME://HOST:PORT`.
    pub fn over(
        socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        origin: String,
    ) -> io::Result<Self> {
        let (sender, connection) =
            block_on(Builder::new(Executor).handshake(FuturesIo::new(socket)))
                .map_err(io::Error::other)?;
        spawn(connection);
        Ok(Self { timeout: PATIENCE, metadata: Vec::new(), origin, sender })
    }

    /// Returns a client on the same connection that also sends this metadata.
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut other = self.clone();
        other.metadata.push((name, value.into()));
        other
    }

    /// Makes a unary call. See [`Self::stream`] for `method`.
    pub fn call<A: Message + Default>(
        &self,
        method: &str,
        request: &impl Message,
    ) -> Result<A, Status> {
        let mut stream = self.stream(method);
        stream.send(request);
        stream.close();
        let answer = stream.recv()?;
        let end = stream.recv::<()>().expect_err("a unary call has one response");
        if end.code == 0 { Ok(answer) } else { Err(end) }
    }

    /// Opens a call. `method` is a whole path, or a name in `etcdserverpb` such as `KV/Put`.
    pub fn stream(&self, method: &str) -> Stream {
        let package = if method.starts_with('/') { "" } else { "/etcdserverpb." };
        let mut request = Request::post(format!("{}{package}{method}", self.origin))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        for (name, value) in &self.metadata {
            request = request.header(*name, value);
        }
        let (requests, queued) = async_channel::unbounded();
        let body = StreamBody::new(queued.map(|bytes| Ok(Frame::data(bytes))).boxed());
        let head = Box::pin(self.sender.clone().send_request(request.body(body).unwrap()));
        Stream { client: self.clone(), requests, head, body: None, buffer: Vec::new(), end: None }
    }
}

/// A call in progress. Dropping it cancels the call.
pub struct Stream {
    client: Grpc,
    requests: async_channel::Sender<Bytes>,
    head: futures_lite::future::Boxed<hyper::Result<Response<Incoming>>>,
    body: Option<Incoming>,
    buffer: Vec<u8>,
    end: Option<Status>,
}

impl Stream {
    pub fn send(&self, message: &impl Message) {
        let length = u32::try_from(message.encoded_len()).unwrap().to_be_bytes();
        self.send_raw([&[0][..], &length, &message.encode_to_vec()].concat());
    }

    /// Sends bytes without gRPC's framing. If the call has ended, the next `recv` says so.
    pub fn send_raw(&self, bytes: Vec<u8>) {
        let _ = self.requests.try_send(bytes.into());
    }

    /// Ends the requests. Responses still arrive.
    pub fn close(&self) {
        self.requests.close();
    }

    /// Returns the next message. The regular end of the call is an error with the code 0.
    pub fn recv<A: Message + Default>(&mut self) -> Result<A, Status> {
        self.recv_within(self.client.timeout).unwrap_or_else(|| Err(Status::lost("timed out")))
    }

    /// Like [`Self::recv`], but returns `None` after `time`. The call stays usable.
    pub fn recv_within<A: Message + Default>(
        &mut self,
        time: Duration,
    ) -> Option<Result<A, Status>> {
        let next = block_on(async_std::future::timeout(time, self.next())).ok()?;
        Some(next.map(|bytes| A::decode(&*bytes).unwrap()))
    }

    async fn next(&mut self) -> Result<Vec<u8>, Status> {
        loop {
            if let Some(&[_, length @ ..]) = self.buffer.first_chunk::<5>() {
                let end = 5 + u32::from_be_bytes(length) as usize;
                if self.buffer.len() >= end {
                    let message = self.buffer[5..end].to_vec();
                    self.buffer.drain(..end);
                    return Ok(message);
                }
            }
            if let Some(end) = &self.end {
                return Err(end.clone());
            }
            self.end = self.read().await.unwrap_or_else(|error| Some(Status::lost(error)));
        }
    }

    /// Reads the headers or one frame. Returns the status if that ends the call.
    async fn read(&mut self) -> hyper::Result<Option<Status>> {
        let Some(body) = &mut self.body else {
            let (head, body) = (&mut self.head).await?.into_parts();
            self.body = Some(body);
            let refusal = (head.status != 200).then(|| Status::lost(head.status));
            return Ok(Status::of(&head.headers).or(refusal));
        };
        let Some(frame) = body.frame().await.transpose()? else {
            return Ok(Some(Status::lost("the response has no status")));
        };
        if let Some(bytes) = frame.data_ref() {
            self.buffer.extend_from_slice(bytes);
        }
        Ok(frame.trailers_ref().and_then(Status::of))
    }
}
