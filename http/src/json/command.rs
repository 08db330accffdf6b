//! Commands and queries, as callers send them and as log entries show them.

use super::cond::Cond;
use super::object::object;
use super::ranges::{CountQuery, DeleteOp, DeletePrefix, ListQuery};
use copycat_api::locks::Mode;
use copycat_api::text::Encoding;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Condition of a put or delete on its key.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeyCondition {
    /// The key has this version. 0: the key does not exist.
    Version(u64),
    /// The key has one of these versions.
    Versions(Vec<u64>),
    /// The key exists (`true`) or does not exist (`false`).
    Exists(bool),
}

/// An operation that sets a key.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Put {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    pub(super) value: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<Encoding>,
    /// Media type of the value. Default: `text/plain; charset=utf-8` if the value is UTF-8, else
    /// `application/octet-stream`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 255)]
    pub(super) content_type: Option<String>,
    /// Time after which the key expires unless it is put again, such as `30s`. Without it, the key
    /// never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$")]
    pub(super) ttl: Option<String>,
    /// True to delete the key when a session ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) ephemeral: bool,
    /// True to keep the session of an existing key, and its TTL unless `ttl` names one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) keep: bool,
    /// The session of an ephemeral key; by default that of the transaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub(super) session: Option<u64>,
}

/// A command that sets a key, optionally on a condition.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PutCommand {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    pub(super) value: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<Encoding>,
    /// Media type of the value. Default: `text/plain; charset=utf-8` if the value is UTF-8, else
    /// `application/octet-stream`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 255)]
    pub(super) content_type: Option<String>,
    /// Time after which the key expires unless it is put again, such as `30s`. Without it, the key
    /// never expires.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$")]
    pub(super) ttl: Option<String>,
    /// True to delete the key when the session that puts it ends. Needs a session.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) ephemeral: bool,
    /// True to keep the session of an existing key, and its TTL unless `ttl` names one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) keep: bool,
    #[serde(rename = "if", default, skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<KeyCondition>,
    /// True to get the key as it was before in the result.
    #[serde(rename = "return", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) returns: bool,
}

/// The name of a key.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeyName {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
}

/// A command that deletes a key, optionally on a condition.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct DeleteCommand {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    #[serde(rename = "if", default, skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<KeyCondition>,
    /// True to get the key as it was in the result.
    #[serde(rename = "return", default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) returns: bool,
}

/// A command that adds to a key whose value is a decimal integer. A key that does not exist counts
/// as 0.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AddCommand {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    /// The number to add.
    pub(super) by: i64,
    /// Time after which the key expires if this creates it. An existing key keeps its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$")]
    pub(super) ttl: Option<String>,
    #[serde(rename = "if", default, skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<KeyCondition>,
}

/// An operation that adds to a key whose value is a decimal integer. A key that does not exist
/// counts as 0.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct AddOp {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    /// The number to add.
    pub(super) by: i64,
}

/// A command that creates a key of its own below a prefix: the prefix, and the command's index in
/// 20 digits. Such keys are listed in the order of their creation.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CreateCommand {
    /// At most 4069 bytes.
    #[schema(max_length = 4069)]
    pub(super) prefix: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) prefix_encoding: Option<Encoding>,
    pub(super) value: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<Encoding>,
    /// Media type of the value. Default: `text/plain; charset=utf-8` if the value is UTF-8, else
    /// `application/octet-stream`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 255)]
    pub(super) content_type: Option<String>,
    /// Time after which the key expires. Without it, it never does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(pattern = "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$")]
    pub(super) ttl: Option<String>,
    /// True to delete the key when the session that creates it ends. Needs a session.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) ephemeral: bool,
}

/// A command that gives a key a new lifetime. Its value and its version stay.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TouchCommand {
    /// 1 to 4096 bytes.
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    /// Time after which the key expires, from now on.
    #[schema(pattern = "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$")]
    pub(super) ttl: String,
    #[serde(rename = "if", default, skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<KeyCondition>,
}

/// One operation of a transaction. Later operations see the effects of earlier ones.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Op {
    Put(#[serde(deserialize_with = "object")] Put),
    Delete(#[serde(deserialize_with = "object")] DeleteOp),
    Get(#[serde(deserialize_with = "object")] KeyName),
    List(#[serde(deserialize_with = "object")] ListQuery),
    Add(#[serde(deserialize_with = "object")] AddOp),
}

/// A transaction: carries out one of two lists of operations, atomically.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Transaction {
    /// The condition. If left out, it holds.
    #[serde(rename = "if", default, skip_serializing_if = "Option::is_none")]
    pub(super) condition: Option<Cond>,
    /// Carried out if the condition holds. At most 128 operations together with `else`.
    #[serde(default)]
    #[schema(max_items = 128)]
    pub(super) then: Vec<Op>,
    /// Carried out if the condition does not hold.
    #[serde(rename = "else", default)]
    #[schema(max_items = 128)]
    pub(super) otherwise: Vec<Op>,
}

/// A command that is carried out only if the token holds the lock.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(no_recursion)]
pub(crate) struct Guarded {
    /// 1 to 255 bytes.
    #[schema(min_length = 1, max_length = 255)]
    pub(super) lock: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lock_encoding: Option<Encoding>,
    pub(super) token: u64,
    /// The command. It must not be guarded itself.
    pub(super) command: Box<Command>,
}

/// A command that notifies the session of changes to a key, or to all keys with a prefix.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Watch {
    /// 1 to 4096 bytes. Not together with a prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 4096)]
    pub(super) key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) key_encoding: Option<Encoding>,
    /// An empty prefix needs `"all": true`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 4096)]
    pub(super) prefix: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) prefix_encoding: Option<Encoding>,
    /// True to confirm that every key is meant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) all: bool,
    /// True to include the value in events of puts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) values: bool,
}

/// A command that removes a watch.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Unwatch {
    pub(super) watch: u64,
}

/// A command that requests a lock for the session.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct LockCommand {
    /// 1 to 255 bytes.
    #[schema(min_length = 1, max_length = 255)]
    pub(super) lock: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lock_encoding: Option<Encoding>,
    /// Exclusive by default. Not together with a limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) mode: Option<Mode>,
    /// Makes the lock a semaphore with this many permits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub(super) limit: Option<u64>,
    /// Number of permits that the session requests; 1 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_000_000)]
    pub(super) permits: Option<u64>,
    /// Maximum time to wait for the lock; without it, the command only tries. Only for a command
    /// that is sent alone and without a token.
    #[serde(default)]
    #[schema(pattern = "^([0-9]+([.][0-9]+)? ?(ms|s|sec|m|min|h|d|w) ?)+$")]
    pub(super) wait: Option<String>,
    /// True to stay in the queue, and be notified by an event.
    #[serde(default)]
    pub(super) queue: bool,
    /// `refuse`: do not join the queue if sessions would then wait for each other in a circle.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) deadlock: Option<OnDeadlock>,
    /// The value that the session gives the lock while it holds it, at most 4096 bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) value: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<Encoding>,
    /// Media type of the value, as for a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 255)]
    pub(super) content_type: Option<String>,
}

/// The treatment of a wait that would close a circle.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OnDeadlock {
    Refuse,
}

/// A command that changes the value of a lock that the session holds.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SetLockValue {
    /// 1 to 255 bytes.
    #[schema(min_length = 1, max_length = 255)]
    pub(super) lock: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lock_encoding: Option<Encoding>,
    /// Changes the value only if the lock is held with this token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) token: Option<u64>,
    /// At most 4096 bytes.
    pub(super) value: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) encoding: Option<Encoding>,
    /// Media type of the value, as for a key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 255)]
    pub(super) content_type: Option<String>,
}

/// A command that releases the session's lock or leaves its queue.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Unlock {
    /// 1 to 255 bytes.
    #[schema(min_length = 1, max_length = 255)]
    pub(super) lock: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lock_encoding: Option<Encoding>,
    /// Releases the lock only if it is held with this token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) token: Option<u64>,
}

/// A command that takes a lock away from its holder, or removes a waiting session from its queue.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Revoke {
    /// 1 to 255 bytes.
    #[schema(min_length = 1, max_length = 255)]
    pub(super) lock: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) lock_encoding: Option<Encoding>,
    /// The holder or the waiting session.
    #[schema(minimum = 1)]
    pub(super) session: u64,
}

/// A command. `watch`, `unwatch`, `lock`, `set_lock_value` and `unlock` need a session. A batch has
/// at most one `watch`.
#[derive(Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Command {
    Put(#[serde(deserialize_with = "object")] PutCommand),
    Delete(#[serde(deserialize_with = "object")] DeleteCommand),
    DeletePrefix(#[serde(deserialize_with = "object")] DeletePrefix),
    Transaction(#[serde(deserialize_with = "object")] Transaction),
    Guarded(#[serde(deserialize_with = "object")] Guarded),
    Watch(#[serde(deserialize_with = "object")] Watch),
    Unwatch(#[serde(deserialize_with = "object")] Unwatch),
    Lock(#[serde(deserialize_with = "object")] LockCommand),
    SetLockValue(#[serde(deserialize_with = "object")] SetLockValue),
    Unlock(#[serde(deserialize_with = "object")] Unlock),
    /// Shares a lock that the session holds alone. The result is that of `lock`.
    Downgrade(#[serde(deserialize_with = "object")] Unlock),
    Revoke(#[serde(deserialize_with = "object")] Revoke),
    Dismiss(#[serde(deserialize_with = "object")] Revoke),
    Add(#[serde(deserialize_with = "object")] AddCommand),
    Create(#[serde(deserialize_with = "object")] CreateCommand),
    Touch(#[serde(deserialize_with = "object")] TouchCommand),
}

/// A command as a caller sends it.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CommandRequest {
    pub(crate) command: Command,
    /// The session of the command. All commands of a batch have the same session or none.
    #[schema(minimum = 1)]
    pub(crate) session: Option<u64>,
    /// The command's sequence number in its session. A batch has one number, in its first object.
    #[schema(minimum = 1)]
    pub(crate) sequence: Option<u64>,
}

/// A query.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Query {
    Get(#[serde(deserialize_with = "object")] KeyName),
    List(#[serde(deserialize_with = "object")] ListQuery),
    Count(#[serde(deserialize_with = "object")] CountQuery),
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Freshness {
    Linearizable,
    Lease,
    Sequential,
    Stale,
}

/// A query as a caller sends it.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct QueryRequest {
    pub(crate) query: Query,
    /// The consistency of the read; `linearizable` by default.
    #[schema(value_type = Option<Freshness>)]
    pub(crate) consistency: Option<String>,
    /// The lowest index to answer from.
    pub(crate) index: Option<u64>,
    /// `openapi::shapes` has its schema.
    #[serde(default)]
    #[schema(value_type = Option<u64>)]
    pub(crate) at: crate::extract::at::At,
}
