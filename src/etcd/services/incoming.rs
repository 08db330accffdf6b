//! Splits the body of a request into messages, and bounds them before they are decoded.

use super::errors::{self, of_error, truncated};
use super::{Call, Message, Method, Protocol, Result};
use axum::body::Body;
use axum::http::HeaderMap;
use bytes::{Buf, BytesMut};
use copycat_protocol::store::etcd::Error;
use copycat_runtime::budget::{FREE, Share};
use copycat_runtime::{timeout, yield_now};
use flate2::read::MultiGzDecoder;
use futures_lite::stream::{self, Boxed, StreamExt};
use http_body_util::BodyExt;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};
use std::io::Read;
use std::time::Duration;
use tonic::Status;

/// The excess over the limit above which etcd refuses a gRPC message without reading it.
const GRPC_MARGIN: usize = 512 * 1024;
/// The bytes of a stream's messages after which other tasks run. A message counts as at least 64.
const TURN: usize = 4096;
/// The maximum number of compares and operations in a request. A decoded one takes far more memory
/// than an encoded one.
const PARTS: usize = 8192;
/// The maximum depth of nested messages. A transaction takes two levels.
const DEPTH: usize = 96;
/// The size of the compression flag and the length that precede a gRPC message.
const PREFIX: usize = 5;

/// The requests of a call. The last one counts towards the budget until the next is read.
pub(super) struct Incoming {
    body: Body,
    arrival: Duration,
    has_ended: bool,
    protocol: Protocol,
    method: Method,
    is_gzip: bool,
    /// The maximum size of a message as protobuf.
    most: usize,
    /// The bytes that were decoded in this turn.
    decoded: usize,
    buffer: BytesMut,
    scanner: Scanner,
    share: Share,
}

impl Incoming {
    pub(super) fn new(body: Body, headers: &HeaderMap, method: Method, call: &Call) -> Self {
        Self {
            body,
            arrival: call.body_timeout,
            has_ended: false,
            protocol: Protocol::of(headers),
            method,
            is_gzip: headers.get("grpc-encoding").is_some_and(|name| name == "gzip"),
            most: call.shared.options.request_bytes,
            decoded: 0,
            buffer: BytesMut::new(),
            scanner: Scanner::default(),
            share: call.requests.share(),
        }
    }

    /// Reads the only request. The gateway takes an empty body for an empty message.
    pub(super) async fn only<M: Message>(&mut self) -> Result<M> {
        let arrival = self.arrival;
        let read = async {
            let bytes = if self.begins().await? { Some(self.rest().await?) } else { None };
            if self.begins().await? {
                return Err(Status::invalid_argument("this method takes only one message"));
            }
            match bytes {
                Some(bytes) => self.decode(&bytes),
                None if self.protocol == Protocol::Json => Ok(M::default()),
                None => Err(truncated()),
            }
        };
        timeout(arrival, read).await.map_err(|_| errors::timed_out())?
    }

    /// Returns all requests. Any time may pass between two of them.
    pub(super) fn all<M: Message>(self) -> Boxed<Result<M>> {
        let next = |mut this: Self| async move {
            this.share.give_back(this.share.bytes() - this.buffer.len());
            if this.decoded >= TURN {
                this.decoded = 0;
                yield_now().await;
            }
            if !this.begins().await? {
                return Ok(None);
            }
            let bytes =
                timeout(this.arrival, this.rest()).await.map_err(|_| errors::timed_out())??;
            Ok(Some((this.decode(&bytes)?, this)))
        };
        stream::try_unfold(self, next).boxed()
    }

    /// Waits for the first byte of a message. Returns false at the end of the body.
    async fn begins(&mut self) -> Result<bool> {
        loop {
            if self.protocol == Protocol::Json {
                let blanks = self.buffer.len() - self.buffer.trim_ascii_start().len();
                self.buffer.advance(blanks);
                self.share.give_back(blanks);
            }
            if !self.buffer.is_empty() || self.has_ended {
                return Ok(!self.buffer.is_empty());
            }
            self.buffer = BytesMut::new();
            self.fill().await?;
        }
    }

    /// Waits for the rest of a message.
    async fn rest(&mut self) -> Result<BytesMut> {
        loop {
            let length = match self.protocol {
                Protocol::Grpc => frame_length(&self.buffer, self.most + GRPC_MARGIN)?,
                // Base64 is a third longer than its bytes.
                Protocol::Json => self.scanner.object_length(&self.buffer, 2 * self.most)?,
            };
            if let Some(length) = length {
                let message = self.buffer.split_to(length);
                if length > FREE {
                    // The remainder would keep the whole allocation alive.
                    self.buffer = BytesMut::from(&self.buffer[..]);
                }
                return Ok(message);
            }
            if self.has_ended {
                return Err(truncated());
            }
            self.fill().await?;
        }
    }

    async fn fill(&mut self) -> Result<()> {
        let frame = self.body.frame().await.transpose().map_err(|error| {
            if copycat_listener::limit_in(&error).is_some() {
                return errors::overloaded();
            }
            error.into_inner().downcast::<Status>().map_or_else(|_| truncated(), |status| *status)
        })?;
        self.has_ended = frame.is_none();
        if let Some(data) = frame.and_then(|frame| frame.into_data().ok()) {
            if !self.share.add_request(data.len()) {
                return Err(errors::overloaded());
            }
            let length = self.buffer.len() + data.len();
            // By itself, the buffer would grow to twice what the budget counts.
            if length > self.buffer.capacity().max(FREE) {
                let old =
                    std::mem::replace(&mut self.buffer, BytesMut::with_capacity(length / 4 * 5));
                self.buffer.extend_from_slice(&old);
            }
            self.buffer.extend_from_slice(&data);
        }
        Ok(())
    }

    /// Unpacks a message, but no more of it than is allowed.
    fn unpack(&mut self, packed: &[u8]) -> Result<Vec<u8>> {
        if !self.is_gzip {
            return Err(Status::unimplemented("grpc: the only supported grpc-encoding is gzip"));
        }
        let mut bytes = Vec::new();
        MultiGzDecoder::new(packed).take(self.most as u64 + 1).read_to_end(&mut bytes).map_err(
            |why| {
                Status::internal(format!("grpc: failed to decompress the received message: {why}"))
            },
        )?;
        self.decoded += bytes.len();
        if bytes.len() > self.most {
            return Err(errors::too_large());
        }
        if self.share.add_request(bytes.len()) { Ok(bytes) } else { Err(errors::overloaded()) }
    }

    fn decode<M: Message>(&mut self, bytes: &[u8]) -> Result<M> {
        self.decoded += bytes.len().max(64);
        let message = match self.protocol {
            Protocol::Grpc => {
                let unpacked =
                    (bytes[0] != 0).then(|| self.unpack(&bytes[PREFIX..])).transpose()?;
                let bytes = unpacked.as_deref().unwrap_or(&bytes[PREFIX..]);
                if self.method == Method::Txn {
                    count_parts(bytes, 0, &mut 0)?;
                }
                M::decode(bytes).map_err(undecodable)?
            }
            Protocol::Json => serde_json::from_slice(bytes)
                .map_err(|error| error.to_string())
                .and_then(|value| M::read(value, &[]))
                .map_err(Status::invalid_argument)?,
        };
        if message.encoded_len() > self.most { Err(errors::too_large()) } else { Ok(message) }
    }
}

fn undecodable(why: impl std::fmt::Display) -> Status {
    Status::internal(format!("grpc: error unmarshalling request: {why}"))
}

/// Returns the length of the first gRPC frame, if it is complete.
fn frame_length(bytes: &[u8], most: usize) -> Result<Option<usize>> {
    let Some(&[_, ref length @ ..]) = bytes.first_chunk::<PREFIX>() else { return Ok(None) };
    let length = u32::from_be_bytes(*length) as usize;
    if length > most {
        return Err(Status::resource_exhausted(format!(
            "grpc: received message larger than max ({length} vs. {most})"
        )));
    }
    Ok((bytes.len() >= PREFIX + length).then_some(PREFIX + length))
}

/// Counts the parts of an encoded `TxnRequest` at an even depth, or of a `RequestOp` at an odd one.
fn count_parts(mut bytes: &[u8], depth: usize, parts: &mut usize) -> Result<()> {
    let is_txn = depth.is_multiple_of(2);
    while !bytes.is_empty() {
        *parts += usize::from(is_txn);
        if *parts > PARTS || depth > DEPTH {
            return Err(of_error(Error::TooManyOperations));
        }
        let (tag, kind) = decode_key(&mut bytes).map_err(undecodable)?;
        let mut field = bytes;
        skip_field(kind, tag, &mut bytes, DecodeContext::default()).map_err(undecodable)?;
        if kind == WireType::LengthDelimited && matches!((is_txn, tag), (true, 2 | 3) | (false, 4))
        {
            let length = prost::decode_length_delimiter(&mut field).map_err(undecodable)?;
            count_parts(&field[..length], depth + 1, parts)?;
        }
    }
    Ok(())
}

/// Finds the end of a JSON object that arrives in chunks, and looks at each byte once.
#[derive(Default)]
struct Scanner {
    position: usize,
    depth: usize,
    objects: usize,
    values: usize,
    in_string: bool,
}

impl Scanner {
    fn object_length(&mut self, bytes: &[u8], most: usize) -> Result<Option<usize>> {
        if bytes.first() != Some(&b'{') {
            return Err(Status::invalid_argument("expected a JSON object"));
        }
        while let Some(byte) = bytes.get(self.position) {
            self.position += 1;
            match (self.in_string, byte) {
                (_, b'"') => self.in_string = !self.in_string,
                (true, b'\\') => self.position += 1,
                (false, b'{') => {
                    self.depth += 1;
                    self.objects += 1;
                }
                (false, b'}') => self.depth -= 1,
                (false, b',' | b'[') => self.values += 1,
                _ => continue,
            }
            if self.depth > DEPTH || self.objects > 2 * PARTS || self.values > 8 * PARTS {
                return Err(of_error(Error::TooManyOperations));
            }
            if self.depth == 0 {
                return Ok(Some(std::mem::take(self).position));
            }
        }
        if self.position > most { Err(errors::too_large()) } else { Ok(None) }
    }
}
