//! Bounds on the commands that clients may send. They keep everything small that applying one entry
//! takes: memory, time, and the answer that is kept for repeats.
//!
//! They are checked before a command is logged, and never when it is applied: an entry in the log
//! keeps its effect. The HTTP API has bounds of its own, which are tighter.

use super::puts;
use crate::{Command, LockValue, Operation, Permits, Quota, Target};
use copycat_protocol::access::is_token_name;
use copycat_protocol::locks::{LOCK_PERMITS, LOCK_VALUE_BYTES};
use copycat_protocol::store::limits::{KEY_BYTES, WHOLE_RANGES, is_content_type};
use copycat_protocol::store::{ACKNOWLEDGED_KEYS, etcd, history};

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
const TOKEN_PARTS: u64 = 16;
/// The number of parts that a request for a lock counts as. Its answer names holders and waiters.
const LOCK_PARTS: u64 = 64;
/// The same for a request that searches for a deadlock.
const SEARCH_PARTS: u64 = 4096;
/// Maximum number of watches of a session.
const WATCHES: u64 = 1000;
/// The length of the longest idempotency key in bytes.
const IDEMPOTENCY_KEY: usize = 255;

/// Returns whether clients may send this command as a whole entry.
pub(crate) fn is_valid(command: &Command) -> bool {
    CommandTotals::default().accept(command)
}

pub(crate) fn is_put_small(key: &[u8], content_type: &str) -> bool {
    key.len() <= KEY_BYTES && is_content_type(content_type)
}

fn is_value_small(value: &LockValue) -> bool {
    value.bytes.len() <= LOCK_VALUE_BYTES && is_content_type(&value.content_type)
}

fn are_permits_valid(Permits { limit, count }: Permits) -> bool {
    (1..=LOCK_PERMITS).contains(&limit) && (1..=limit).contains(&count)
}

/// The sums over all parts of a command. Each method adds to them, and returns whether they are
/// still within their bounds.
#[derive(Default)]
struct CommandTotals {
    parts: u64,
    read_bytes: u64,
    deleted_keys: u64,
    unlimited_ranges: u64,
}

impl CommandTotals {
    fn count(&mut self, parts: u64) -> bool {
        self.parts = self.parts.saturating_add(parts);
        self.parts <= PARTS
    }

    fn read(&mut self, bytes: u64) -> bool {
        self.read_bytes = self.read_bytes.saturating_add(bytes);
        self.read_bytes <= READ_BYTES
    }

    fn delete(&mut self, keys: u64) -> bool {
        self.deleted_keys = self.deleted_keys.saturating_add(keys);
        self.deleted_keys <= DELETED_KEYS
    }

    fn count_unlimited_range(&mut self) -> bool {
        self.unlimited_ranges += 1;
        self.unlimited_ranges <= WHOLE_RANGES
    }

    fn accept(&mut self, command: &Command) -> bool {
        self.count(1)
            && self.accept_own(command)
            && command.parts().iter().all(|part| part.is_composable() && self.accept(part))
    }

    /// Accepts a command without its parts.
    fn accept_own(&mut self, command: &Command) -> bool {
        use Command as C;
        match command {
            C::Put { key, content_type, .. } => is_put_small(key, content_type),
            C::Create { prefix, content_type, .. } => {
                is_put_small(&puts::created(prefix, u64::MAX, 1), content_type)
            }
            C::Add { key, .. } | C::SetQuota(Quota::Prefix { prefix: key, .. }) => {
                key.len() <= KEY_BYTES
            }
            C::DeletePrefix { limit, .. } | C::DeleteRange { limit, .. } => self.delete(*limit),
            C::DeleteAll { .. } => self.count_unlimited_range(),
            C::Import(import) => self.count_unlimited_range() && import.is_valid(),
            C::Transaction { then, otherwise, max_bytes, .. } => {
                let mut all = then.iter().chain(otherwise);
                self.count((then.len() + otherwise.len()) as u64)
                    && (!all.clone().any(Operation::reads) || self.read(*max_bytes))
                    && all.all(|operation| self.accept_operation(operation))
            }
            C::Guarded { .. } | C::Downgrade { .. } | C::Unlock { .. } => self.count(TOKEN_PARTS),
            C::Returning { command, max_bytes } => {
                matches!(
                    **command,
                    C::Put { .. }
                        | C::Add { .. }
                        | C::Delete { .. }
                        | C::DeletePrefix { .. }
                        | C::DeleteRange { .. }
                ) && self.read(*max_bytes)
            }
            C::Watch { target, limit, .. } | C::Subscribe { target, limit, .. } => {
                let (Target::Key(key) | Target::Prefix(key)) = target;
                key.len() <= KEY_BYTES && *limit <= WATCHES
            }
            C::Lock { lock, .. } | C::Acquire { lock, .. } => {
                self.count(LOCK_PARTS) && lock.len() <= KEY_BYTES
            }
            C::Claim { lock, permits, value, refuse_deadlock, .. } => {
                self.count(if *refuse_deadlock { SEARCH_PARTS } else { LOCK_PARTS })
                    && lock.len() <= KEY_BYTES
                    && permits.is_none_or(are_permits_valid)
                    && value.as_ref().is_none_or(is_value_small)
            }
            C::SetLockValue { value, .. } => self.count(TOKEN_PARTS) && is_value_small(value),
            C::LockInNewSession { session, request, .. } => {
                let queues = matches!(
                    **request,
                    C::Acquire { queue: true, .. } | C::Claim { queue: true, .. }
                );
                session.is_valid() && !queues
            }
            C::SetQuota(Quota::Sessions { token, .. }) => {
                token.as_deref().is_none_or(is_token_name)
            }
            C::Acknowledge { keys } => {
                keys.len() <= ACKNOWLEDGED_KEYS
                    && keys.iter().all(|key| key.len() <= IDEMPOTENCY_KEY)
            }
            C::History(history::Command::Undo(undo)) => undo.scope.is_valid(),
            C::History(history::Command::CompactKey { key, .. }) => key.len() <= KEY_BYTES,
            C::Etcd(etcd::Command::Kv(operation)) => operation.validate().is_ok(),
            C::Etcd(etcd::Command::KeepAlives(ids)) => (1..=etcd::RENEWALS).contains(&ids.len()),
            C::Batch(_)
            | C::Delete { .. }
            | C::Touch { .. }
            | C::Unwatch { .. }
            | C::Revoke { .. }
            | C::Dismiss { .. }
            | C::Wait { .. }
            | C::EndWait { .. }
            | C::EndOrphans(_)
            | C::Abandon { .. }
            | C::SetQuota(Quota::Bytes(_))
            | C::History(history::Command::Compact(_) | history::Command::SetBudget(_))
            | C::Etcd(_) => true,
            // Only a leader logs these.
            C::Inline { .. }
            | C::Resync { .. }
            | C::BoundEvents { .. }
            | C::SetMemory { .. }
            | C::History(_)
            | C::Values(_) => false,
        }
    }

    fn accept_operation(&mut self, operation: &Operation) -> bool {
        match operation {
            Operation::Put { key, content_type, .. }
            | Operation::PutEphemeral { key, content_type, .. }
            | Operation::PutKeeping { key, content_type, .. } => is_put_small(key, content_type),
            Operation::Add { key, .. } => key.len() <= KEY_BYTES,
            Operation::DeleteRange { limit, .. } => self.delete(*limit),
            // An item takes much more memory than the bytes of a short key.
            Operation::List(scan) => self.count(scan.limit) && scan.max_bytes <= READ_BYTES,
            Operation::DeleteAll { .. } => self.count_unlimited_range(),
            Operation::ListAll(scan) => {
                self.count_unlimited_range() && scan.max_bytes <= READ_BYTES
            }
            Operation::Delete { .. } | Operation::Get { .. } => true,
        }
    }
}
