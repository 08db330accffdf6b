//! Encodes keys and events straight from the store's records, a chunk at a time.

use super::outgoing::CHUNK;
use super::{Outgoing, Protocol};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use copycat_protocol::store::etcd::{Row, Rows};
use copycat_runtime::budget::{Budget, FREE, Share};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, int64};
use std::io::Write;

/// The bytes of values from which no more are read at a time.
pub(super) const BATCH: usize = 128 * 1024;
/// The number of rows that are measured or freed without holding up other tasks.
pub(super) const TURN: usize = 8192;
/// The bytes of a long response that are encoded and not sent at a time.
const IN_FLIGHT: usize = 4 * CHUNK;
/// Shared records count as this fraction of their size: they take memory only once the store has
/// replaced them.
const SHARED: usize = 8;
/// The memory of a row in a list, in bytes.
const ROW: usize = 32;

/// The memory of a response while it is sent, in bytes.
#[derive(Clone, Copy)]
pub(super) struct Cost {
    /// That of its rows, and that of its chunks.
    rows: usize,
    chunks: usize,
}

/// Returns the memory that a list counts as.
pub(super) fn memory(list: &dyn Rows) -> usize {
    let count = list.count();
    let bytes = list.bytes();
    let read = if list.lacks_values() { bytes.min(BATCH + bytes / count.max(1)) } else { 0 };
    count * ROW + read.max(bytes / if list.is_shared() { SHARED } else { 1 })
}

impl Cost {
    /// Returns the cost of rows with this [`memory`] and size. Unless they are encoded `whole`,
    /// they take at most half of the budget.
    pub(super) fn new(memory: usize, bytes: usize, whole: bool, budget: &Budget) -> Self {
        match bytes {
            ..=FREE => Self { rows: 0, chunks: bytes },
            _ if whole => Self { rows: memory, chunks: bytes / 3 * 4 },
            _ => Self { rows: memory.min(budget.figures().1 / 2), chunks: bytes.min(IN_FLIGHT) },
        }
    }

    pub(super) fn bytes(self) -> usize {
        self.rows + self.chunks
    }

    /// Leaves the part for the rows in a share, and reserves the rest for the chunks of an output.
    pub(super) fn divide(self, share: &mut Share, output: &mut Outgoing) {
        output.reserved.add(self.chunks);
        share.give_back(self.chunks);
    }
}

/// Returns the size of a field with a message or bytes. All of their numbers are below 16.
pub(super) fn field_length(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

/// Appends the beginning of such a field.
pub(super) fn open_field(tag: u32, length: usize, bytes: &mut Vec<u8>) {
    encode_key(tag, WireType::LengthDelimited, bytes);
    encode_varint(length as u64, bytes);
}

/// Returns the size of a row as protobuf.
pub(super) fn length(row: &Row<'_>) -> usize {
    let numbers = [row.create_revision, row.mod_revision, row.version, row.lease];
    let numbers = numbers.iter().filter(|&&it| it != 0).map(|it| int64::encoded_len(1, it));
    let texts = [row.key.len(), row.value_len()].into_iter().filter(|&it| it > 0);
    numbers.chain(texts.map(field_length)).sum()
}

impl Outgoing {
    /// Appends text if the protocol is JSON.
    pub(super) fn text(&mut self, text: &str) {
        if self.protocol == Protocol::Json {
            self.buffer.extend_from_slice(text.as_bytes());
        }
    }

    fn number(&mut self, tag: u32, name: &str, value: i64) {
        match self.protocol {
            _ if value == 0 => {}
            Protocol::Grpc => int64::encode(tag, &value, &mut self.buffer),
            Protocol::Json => _ = write!(self.buffer, ",\"{name}\":\"{value}\""),
        }
    }

    /// Appends the contents of a field of bytes.
    async fn blob(&mut self, tag: u32, bytes: &[u8]) {
        if self.protocol == Protocol::Grpc && !bytes.is_empty() {
            open_field(tag, bytes.len(), &mut self.buffer);
        }
        // Base64 needs no padding after a multiple of three.
        for chunk in bytes.chunks(CHUNK / 8 * 3) {
            if self.buffer.len() + chunk.len() > self.chunk {
                self.flush().await;
                self.buffer.reserve(CHUNK + 128);
            }
            match self.protocol {
                Protocol::Grpc => self.buffer.extend_from_slice(chunk),
                Protocol::Json => self.text(&STANDARD.encode(chunk)),
            }
        }
    }

    /// Appends a `KeyValue`: as the field with this number, or as a JSON object.
    pub(super) async fn row(&mut self, tag: u32, row: Row<'_>) {
        if self.protocol == Protocol::Grpc {
            open_field(tag, length(&row), &mut self.buffer);
        }
        self.text("{\"key\":\"");
        self.blob(1, row.key).await;
        self.text("\"");
        self.number(2, "create_revision", row.create_revision);
        self.number(3, "mod_revision", row.mod_revision);
        self.number(4, "version", row.version);
        if !row.value.is_empty() {
            self.text(",\"value\":\"");
            self.blob(5, row.value).await;
            self.text("\"");
        }
        self.number(6, "lease", row.lease);
        self.text("}");
    }
}
