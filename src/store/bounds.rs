//! Bounds on the commands that clients may send. They keep everything small that applying one entry
//! takes: memory, time, and the answer that is kept for repeats.
//!
//! They are checked before a command is logged, and never when it is applied: an entry in the log
//! keeps its effect. The HTTP API has bounds of its own, which are tighter.

use copycat_protocol::keys::limits::{KEY_BYTES as KEY, is_content_type};

/// Maximum total size of the values that a command reads, in bytes. The limits of its transactions
/// add up to it.
pub(crate) const READ_BYTES: u64 = 4 * 1024 * 1024;
/// Maximum number of keys that a command deletes by prefix or by range.
pub(crate) const DELETED_KEYS: u64 = 10_000;
/// Maximum number of parts of a command.
const PARTS: u64 = 256 * 1024;
/// Maximum size of those parts and their conditions in memory, in bytes.
pub(crate) const DECODED_BYTES: usize = 48 * 1024 * 1024;
/// The number of parts that a command with a token counts as. If the token is stale, the answer
/// names the holders.
pub(crate) const TOKEN_PARTS: u64 = 16;

/// The sums over all parts of a command. Each method adds to one, and returns whether it is still
/// within its bound.
#[derive(Default)]
pub(crate) struct Sums {
    parts: u64,
    read_bytes: u64,
    deleted_keys: u64,
}

pub(super) fn is_put_small(key: &[u8], content_type: &str) -> bool {
    key.len() <= KEY && is_content_type(content_type)
}

impl Sums {
    pub(crate) fn count(&mut self, parts: u64) -> bool {
        self.parts = self.parts.saturating_add(parts);
        self.parts <= PARTS
    }

    pub(crate) fn read(&mut self, bytes: u64) -> bool {
        self.read_bytes = self.read_bytes.saturating_add(bytes);
        self.read_bytes <= READ_BYTES
    }

    pub(crate) fn delete(&mut self, keys: u64) -> bool {
        self.deleted_keys = self.deleted_keys.saturating_add(keys);
        self.deleted_keys <= DELETED_KEYS
    }
}
