//! Bounds on the commands that clients may send. They keep everything small that applying one entry
//! takes: memory, time, and the answer that is kept for repeats.
//!
//! They are checked before a command is logged, and never when it is applied: an entry in the log
//! keeps its effect. The HTTP API has bounds of its own, which are tighter.

use super::{Command, LockValue, Operation, Permits, Target};
use crate::keys::puts;
use copycat_protocol::keys::limits::{KEY_BYTES as KEY, is_content_type};
use copycat_protocol::limited;
use copycat_protocol::locks::{LOCK_PERMITS, LOCK_VALUE_BYTES};

/// Maximum total size of the values that a command reads, in bytes. The limits of its transactions
/// add up to it.
const READ_BYTES: u64 = 4 * 1024 * 1024;
/// Maximum number of keys that a command deletes by prefix or by range.
const DELETED_KEYS: u64 = 10_000;
/// Maximum number of watches of a session.
const WATCHES: u64 = 1000;
/// Maximum number of parts of a command.
const PARTS: u64 = 256 * 1024;
/// Maximum size of those parts and their conditions in memory, in bytes.
const DECODED_BYTES: usize = 48 * 1024 * 1024;
/// The number of parts that a request for a lock counts as. Its answer names holders and waiters.
const LOCK_PARTS: u64 = 64;
/// The same for a request that searches for a deadlock.
const SEARCH_PARTS: u64 = 4096;
/// The number of parts that a command with a token counts as. If the token is stale, the answer
/// names the holders.
const TOKEN_PARTS: u64 = 16;

/// The sums over all parts of a command.
#[derive(Default)]
struct Sums {
    parts: u64,
    read_bytes: u64,
    deleted_keys: u64,
}

/// Returns whether a key that is created below this prefix is not too long.
fn is_prefix_short(prefix: &[u8]) -> bool {
    puts::created(prefix, u64::MAX, 1).len() <= KEY
}

pub(super) fn is_put_small(key: &[u8], content_type: &str) -> bool {
    key.len() <= KEY && is_content_type(content_type)
}

fn is_value_small(value: &LockValue) -> bool {
    value.bytes.len() <= LOCK_VALUE_BYTES && is_content_type(&value.content_type)
}

fn are_permits_valid(Permits { limit, count }: Permits) -> bool {
    (1..=LOCK_PERMITS).contains(&limit) && (1..=limit).contains(&count)
}

impl Sums {
    /// Adds a command. Returns false if a part of it is too large by itself.
    fn add(&mut self, command: &Command) -> bool {
        self.parts += 1;
        match command {
            Command::Put { key, content_type, .. } => is_put_small(key, content_type),
            Command::Create { prefix, content_type, .. } => {
                is_prefix_short(prefix) && is_put_small(prefix, content_type)
            }
            Command::Add { key, .. } => key.len() <= KEY,
            Command::Returning { command, max_bytes } => {
                self.read_bytes = self.read_bytes.saturating_add(*max_bytes);
                let returns = matches!(
                    **command,
                    Command::Put { .. }
                        | Command::Delete { .. }
                        | Command::DeletePrefix { .. }
                        | Command::DeleteRange { .. }
                );
                returns && self.add(command)
            }
            Command::DeletePrefix { limit, .. } | Command::DeleteRange { limit, .. } => {
                self.deleted_keys = self.deleted_keys.saturating_add(*limit);
                true
            }
            Command::Transaction { then, otherwise, max_bytes, .. } => {
                let reads =
                    |one: &Operation| matches!(one, Operation::Get { .. } | Operation::List(_));
                if then.iter().chain(otherwise).any(reads) {
                    self.read_bytes = self.read_bytes.saturating_add(*max_bytes);
                }
                then.iter().chain(otherwise).all(|one| self.add_operation(one))
            }
            Command::Batch(commands) => commands.iter().all(|command| self.add(command)),
            Command::Guarded { command, .. } => {
                self.parts += TOKEN_PARTS;
                self.add(command)
            }
            Command::Watch { target: Target::Key(key) | Target::Prefix(key), limit, .. }
            | Command::Subscribe {
                target: Target::Key(key) | Target::Prefix(key), limit, ..
            } => key.len() <= KEY && *limit <= WATCHES,
            Command::Lock { lock, .. } | Command::Acquire { lock, .. } => {
                self.parts += LOCK_PARTS;
                lock.len() <= KEY
            }
            Command::Claim { lock, permits, value, refuse_deadlock, .. } => {
                self.parts += if *refuse_deadlock { SEARCH_PARTS } else { LOCK_PARTS };
                lock.len() <= KEY
                    && permits.is_none_or(are_permits_valid)
                    && value.as_ref().is_none_or(is_value_small)
            }
            Command::SetLockValue { value, .. } => {
                self.parts += TOKEN_PARTS;
                is_value_small(value)
            }
            Command::Unlock { .. } | Command::Downgrade { .. } => {
                self.parts += TOKEN_PARTS;
                true
            }
            Command::Delete { .. }
            | Command::Unwatch { .. }
            | Command::Revoke { .. }
            | Command::Dismiss { .. }
            | Command::Touch { .. } => true,
            Command::Inline { .. } | Command::Resync { .. } | Command::BoundEvents { .. } => false,
        }
    }

    /// Adds an operation of a transaction. Returns false if it is too large by itself.
    fn add_operation(&mut self, operation: &Operation) -> bool {
        self.parts += 1;
        match operation {
            Operation::Put { key, content_type, .. }
            | Operation::PutEphemeral { key, content_type, .. } => is_put_small(key, content_type),
            Operation::Add { key, .. } => key.len() <= KEY,
            Operation::DeleteRange { limit, .. } => {
                self.deleted_keys = self.deleted_keys.saturating_add(*limit);
                true
            }
            // An item takes much more memory than the bytes of a short key.
            Operation::List(scan) => {
                self.parts = self.parts.saturating_add(scan.limit);
                scan.max_bytes <= READ_BYTES
            }
            Operation::Delete { .. } | Operation::Get { .. } => true,
        }
    }
}

/// Decodes a command, but gives up as soon as it has far too many parts.
pub(super) fn decode(bytes: &[u8]) -> Option<Command> {
    limited::whole_within(bytes, DECODED_BYTES).ok()
}

/// Returns whether a command is within the bounds.
pub(super) fn accept(command: &Command) -> bool {
    let mut sums = Sums::default();
    sums.add(command)
        && sums.parts <= PARTS
        && sums.read_bytes <= READ_BYTES
        && sums.deleted_keys <= DELETED_KEYS
}
