//! Encodes responses, streams and errors.

use super::{Context, Message, Method, Protocol, Result, errors};
use crate::messages::json::Json;
use async_channel::{Receiver, Sender};
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use bytes::Bytes;
use copycat_runtime::budget::{Budget, FREE, Share};
use futures_lite::future::Boxed;
use futures_lite::{FutureExt, Stream, StreamExt, stream};
use http_body::Frame;
use http_body_util::StreamBody;
use serde_json::json;
use std::convert::Infallible;
use std::task::Poll;
use tonic::{Code, Status};

pub(super) const JSON: &str = "application/json";
const GRPC: &str = "application/grpc";
/// The size in bytes of the chunks in which a long message is encoded.
pub(super) const CHUNK: usize = 2 * FREE;

/// Bytes that count towards a budget until the connection has sent them.
struct Charged {
    bytes: Vec<u8>,
    _share: Share,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

pub(super) fn response(code: Code, kind: &'static str, body: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(body.into());
    *response.status_mut() = http_status(code);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response.extensions_mut().insert(code);
    response
}

fn http_status(code: Code) -> StatusCode {
    StatusCode::from_u16(errors::http_status(code)).expect("the table has valid statuses")
}

fn body(frames: impl Stream<Item = Frame<Bytes>> + Send + 'static) -> Body {
    Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>)))
}

pub(super) fn to_json(message: &impl Json) -> String {
    let mut text = String::new();
    message.write(&mut text, &[]);
    text
}

/// Appends a gRPC frame, to which the caller adds `more` bytes of fields.
pub(super) fn frame(bytes: &mut Vec<u8>, message: &impl Message, more: usize) {
    let length = message.encoded_len() + more;
    bytes.reserve(5 + length - more);
    bytes.push(0);
    bytes.extend(u32::try_from(length).unwrap_or(u32::MAX).to_be_bytes());
    message.encode(bytes).expect("a vector grows");
}

pub(crate) fn trailers(status: &Status) -> Frame<Bytes> {
    let mut headers = HeaderMap::new();
    status.add_header(&mut headers).expect("the message is percent-encoded");
    Frame::trailers(headers)
}

/// Returns the response to a call that failed before its first message.
pub(super) fn error(protocol: Protocol, status: Status) -> Response<Body> {
    let code = status.code();
    let text = status.message();
    let ending = errors::ending(code, text);
    let mut response = if protocol == Protocol::Json {
        let error = json!({"error": text, "code": code as i32, "message": text});
        response(code, JSON, error.to_string())
    } else {
        status.into_http()
    };
    response.extensions_mut().insert(ending);
    response.extensions_mut().insert(code);
    response
}

/// Returns the last line of a JSON stream that failed, with the fields of both gateway versions.
pub(crate) fn stream_error(status: &Status) -> Bytes {
    let code = status.code() as i32;
    let http = http_status(status.code());
    let error = json!({"error": {
        "grpc_code": code,
        "http_code": http.as_u16(),
        "code": code,
        "message": status.message(),
        "http_status": http.canonical_reason(),
    }});
    format!("{error}\n").into()
}

/// Returns the response of a unary call.
pub(super) fn single(cx: &Context, message: &impl Message) -> Result<Response<Body>> {
    let mut bytes = Vec::new();
    match cx.protocol {
        Protocol::Grpc => frame(&mut bytes, message, 0),
        Protocol::Json => bytes = to_json(message).into_bytes(),
    }
    let mut share = cx.call.replies.share();
    // A write has been applied, so its response is sent even if its reservation was too small.
    let is_write = matches!(cx.method, Method::Put | Method::DeleteRange | Method::Txn);
    if !share.add_reply(bytes.len()) && !is_write {
        return Err(errors::overloaded());
    }
    let bytes = Bytes::from_owner(Charged { bytes, _share: share });
    if cx.protocol == Protocol::Json {
        return Ok(response(Code::Ok, JSON, bytes));
    }
    let frames = [Frame::data(bytes), trailers(&Status::ok(""))];
    Ok(response(Code::Ok, GRPC, body(stream::iter(frames))))
}

/// Returns the response of a stream. Its service only runs when the connection asks for a chunk,
/// so nothing piles up for a slow reader.
pub(super) async fn stream(
    protocol: Protocol,
    chunks: Receiver<Bytes>,
    service: Boxed<Result<()>>,
) -> Result<Response<Body>> {
    let mut service = Some(service);
    let mut end = None;
    // The last item is the status, also if that is OK.
    let mut items = stream::poll_fn(move |task| {
        if chunks.is_empty()
            && let Some(Poll::Ready(result)) = service.as_mut().map(|service| service.poll(task))
        {
            service = None;
            end = Some(result.err().unwrap_or_else(|| Status::ok("")));
        }
        match chunks.try_recv() {
            Ok(chunk) => Poll::Ready(Some(Ok(chunk))),
            Err(_) if service.is_some() => Poll::Pending,
            Err(_) => Poll::Ready(end.take().map(Err)),
        }
    })
    .boxed();
    if protocol == Protocol::Grpc {
        let frames = items.map(|item| item.map_or_else(|status| trailers(&status), Frame::data));
        return Ok(response(Code::Ok, GRPC, body(frames)));
    }
    // Clients of the gateway look for an early failure in the HTTP status.
    let first = items.next().await;
    let code = if let Some(Err(status)) = &first { status.code() } else { Code::Ok };
    let lines = stream::iter(first).chain(items).filter_map(|item| match item {
        Ok(line) => Some(line),
        Err(status) => (status.code() != Code::Ok).then(|| stream_error(&status)),
    });
    Ok(response(code, JSON, body(lines.map(Frame::data))))
}

/// The responses of a stream, or one long response. gRPC messages share chunks. Each JSON message
/// of a stream is exactly one chunk, because some clients parse chunks.
pub(super) struct Outgoing {
    pub(super) protocol: Protocol,
    pub(super) buffer: Vec<u8>,
    /// The size from which the buffer is sent in the middle of a message.
    pub(super) chunk: usize,
    /// The space that is reserved for the next chunks.
    pub(super) reserved: Share,
    budget: Budget,
    chunks: Sender<Bytes>,
}

impl Outgoing {
    pub(super) fn new(protocol: Protocol, budget: &Budget) -> (Self, Receiver<Bytes>) {
        let (chunks, receiver) = async_channel::bounded(1);
        let reserved = budget.share();
        let budget = budget.clone();
        (Self { protocol, buffer: Vec::new(), chunk: CHUNK, reserved, budget, chunks }, receiver)
    }

    /// Adds a message. The caller flushes after the last.
    pub(super) async fn push(&mut self, message: &impl Message) {
        match self.protocol {
            Protocol::Grpc => frame(&mut self.buffer, message, 0),
            Protocol::Json => self.buffer = format!("{{\"result\":{}}}\n", to_json(message)).into(),
        }
        self.end_message().await;
    }

    pub(super) async fn end_message(&mut self) {
        if self.protocol == Protocol::Json || self.buffer.len() >= FREE {
            self.flush().await;
        }
    }

    pub(super) async fn send(&mut self, message: &impl Message) {
        self.push(message).await;
        self.flush().await;
    }

    pub(super) async fn flush(&mut self) {
        if self.buffer.is_empty() {
            return;
        }
        let bytes = std::mem::take(&mut self.buffer);
        let mut share = self.budget.share();
        let is_long = bytes.len() > FREE;
        share.add(bytes.len());
        self.reserved.give_back(bytes.len());
        // The receiver outlives the service.
        let _ = self.chunks.send(Bytes::from_owner(Charged { bytes, _share: share })).await;
        if is_long {
            // The service pauses here until the connection asks for the next chunk.
            copycat_runtime::yield_now().await;
        }
    }
}
