//! The results of commands and transactions.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::keys::{Key, ListItem};
use crate::locks::Mode;
use crate::text::Encoding;
use copycat_protocol::locks::LockMode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::borrow::Cow;
use utoipa::ToSchema;

/// Result of setting a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct PutDone<'a> {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The index of the key's last change: this one.
    pub version: u64,
    /// True if the key did not exist before.
    pub created: bool,
    /// With `return`: the key as it was before; null if it did not exist.
    #[serde(default, deserialize_with = "crate::fields::present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Key<'_>>)]
    pub previous: Option<Option<Key<'a>>>,
}

/// Result of deleting a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DeleteDone<'a> {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// True if the key existed.
    pub deleted: bool,
    /// The version that the key had.
    #[schema(required)]
    pub version: Option<u64>,
    /// With `return`: the key as it was; null if it did not exist.
    #[serde(default, deserialize_with = "crate::fields::present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Key<'_>>)]
    pub previous: Option<Option<Key<'a>>>,
}

/// Result of adding to a number.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct AddDone {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The sum, which is the key's value now.
    pub value: i64,
    /// The time until the key expires, if it has a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_in_ms: Option<u64>,
    /// The index of the key's last change: this one.
    pub version: u64,
}

/// Result of giving a key a new lifetime.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TouchDone {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The index of the key's last change, which is an earlier one.
    pub version: u64,
}

/// Result of reading a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Got<'a> {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The key, if it exists.
    #[schema(required)]
    pub item: Option<Key<'a>>,
}

/// Result of one operation of a transaction.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OpOutput<'a> {
    Put(PutDone<'a>),
    Delete(DeleteOpDone<'a>),
    Get(Got<'a>),
    List(Listing<'a>),
    Add(AddDone),
    /// The result of an operation of a later release, under its name. It is only read.
    #[serde(untagged, skip_serializing)]
    Other(Map<String, Value>),
}

/// Result of a deletion in a transaction: of a key, or of several.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
#[allow(clippy::large_enum_variant, reason = "a box would cost each deletion an allocation")]
pub enum DeleteOpDone<'a> {
    One(DeleteDone<'a>),
    Several(DeletePrefixDone<'a>),
}

/// Result of deleting keys by prefix or range.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DeletePrefixDone<'a> {
    pub deleted: u64,
    /// True if there are more such keys.
    pub more: bool,
    /// With `return`: the deleted keys, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub items: Option<Vec<Key<'a>>>,
}

/// Result of a transaction in which one of the two lists was carried out.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TransactionDone<'a> {
    /// True if the condition held.
    pub succeeded: bool,
    /// Results of the operations, in order.
    pub results: Vec<OpOutput<'a>>,
}

/// Response of `POST /v1/transactions`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TransactionAnswer<'a> {
    /// True if the condition held and `then` was carried out.
    pub succeeded: bool,
    /// Results of the operations, in order.
    pub results: Vec<OpOutput<'a>>,
    pub index: u64,
}

/// Result of adding a watch to a session.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct WatchDone {
    /// The watch's id: the index at which it was created.
    pub watch: u64,
    /// True if the watch did not exist before.
    pub created: bool,
}

/// Result of removing a watch.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UnwatchDone {
    /// True if the watch existed.
    pub deleted: bool,
}

/// Result of requesting a lock.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct LockDone {
    /// True if the session holds the lock, false if it stays in the queue.
    pub granted: bool,
    /// The fencing token, if the lock is granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub token: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub mode: Option<Mode>,
    /// Position in the queue, from 1, if the lock is not granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub position: Option<u64>,
}

impl LockDone {
    /// Describes a grant.
    pub fn granted(token: u64, mode: LockMode) -> Self {
        Self { granted: true, token: Some(token), mode: Some(mode.into()), position: None }
    }

    /// Describes a place in the queue.
    pub fn queued(position: u64) -> Self {
        Self { granted: false, token: None, mode: None, position: Some(position) }
    }
}

/// Result of changing the value of a lock.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SetLockValueDone {
    /// The fencing token with which the session holds the lock.
    pub token: u64,
}

/// Result of releasing a lock or leaving its queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UnlockDone {
    /// Always true.
    pub released: bool,
    /// True if the session held the lock, false if it waited for it.
    pub held: bool,
}

/// Result of taking a lock away from its holder.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RevokeDone {
    /// Always true.
    pub revoked: bool,
    /// The token that is no longer valid.
    pub token: u64,
}

/// Result of removing a session from a lock's queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DismissDone {
    /// Always true.
    pub dismissed: bool,
}

/// Error of a command that changed nothing.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct NotDone {
    /// `version_mismatch`, `lock_token_stale`, `lock_not_found`, `lock_held`, `would_deadlock`,
    /// `limit_mismatch`, `key_not_found`, `not_a_number`, `session_expired` if a put names a
    /// session that is not open, `too_many_requests` if the session has too many watches, or
    /// `body_too_large` if the command would read too much.
    pub code: Cow<'static, str>,
    /// The current version of the key.
    #[schema(required)]
    pub version: Option<u64>,
}

/// Result of a command.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum CommandOutput<'a> {
    Put(PutDone<'a>),
    Delete(DeleteDone<'a>),
    DeletePrefix(DeletePrefixDone<'a>),
    Transaction(TransactionDone<'a>),
    Watch(WatchDone),
    Unwatch(UnwatchDone),
    Lock(LockDone),
    SetLockValue(SetLockValueDone),
    Unlock(UnlockDone),
    Revoke(RevokeDone),
    Dismiss(DismissDone),
    Add(AddDone),
    Create(PutDone<'a>),
    Touch(TouchDone),
    /// Only in a batch. A command that is sent alone gets a problem document instead.
    Error(NotDone),
}

/// Response of `POST /v1/commands`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CommandAnswer<'a> {
    pub index: u64,
    pub output: CommandOutput<'a>,
}

/// A page of keys, in order.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Listing<'a> {
    pub items: Vec<ListItem<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub next: Option<String>,
}
