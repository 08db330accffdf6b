//! Results of commands and queries.

use super::keys::{Key, ListItem, keys, previous};
use super::locks::Mode;
use super::text::{Encoding, owned};
use crate::backend::{self, Item, LockMode, LockOutput, Operation, OperationOutput};
use crate::extract::cursor;
use copycat_protocol::Code;
use serde::Serialize;
use utoipa::ToSchema;

/// Result of setting a key.
#[derive(Serialize, ToSchema)]
pub(crate) struct PutDone<'a> {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The index of the key's last change: this one.
    version: u64,
    /// True if the key did not exist before.
    created: bool,
    /// With `return`: the key as it was before; null if it did not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Key<'_>>)]
    previous: Option<Option<Key<'a>>>,
}

/// Result of deleting a key.
#[derive(Serialize, ToSchema)]
pub(crate) struct DeleteDone<'a> {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// True if the key existed.
    deleted: bool,
    /// The version that the key had.
    #[schema(required)]
    version: Option<u64>,
    /// With `return`: the key as it was; null if it did not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Key<'_>>)]
    previous: Option<Option<Key<'a>>>,
}

/// Result of adding to a number.
#[derive(Serialize, ToSchema)]
pub(crate) struct AddDone {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The sum, which is the key's value now.
    value: i64,
    /// The time until the key expires, if it has a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    expires_in_ms: Option<u64>,
    /// The index of the key's last change: this one.
    version: u64,
}

/// Result of giving a key a new lifetime.
#[derive(Serialize, ToSchema)]
pub(crate) struct TouchDone {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The index of the key's last change, which is an earlier one.
    version: u64,
}

/// Result of reading a key.
#[derive(Serialize, ToSchema)]
pub(crate) struct Got<'a> {
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The key, if it exists.
    #[schema(required)]
    item: Option<Key<'a>>,
}

impl<'a> Got<'a> {
    fn new(key: &[u8], item: Option<&'a backend::Item>) -> Self {
        let (key, key_encoding) = owned(key);
        Self { key, key_encoding, item: item.map(Key::from) }
    }
}

/// Result of one operation of a transaction.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum OpOutput<'a> {
    Put(PutDone<'a>),
    Delete(DeleteOpDone<'a>),
    Get(Got<'a>),
    List(Listing<'a>),
    Add(AddDone),
}

/// Result of a deletion in a transaction: of a key, or of several.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum DeleteOpDone<'a> {
    One(DeleteDone<'a>),
    Several(DeletePrefixDone<'a>),
}

/// Result of deleting keys by prefix or range.
#[derive(Serialize, ToSchema)]
pub(crate) struct DeletePrefixDone<'a> {
    deleted: u64,
    /// True if there are more such keys.
    more: bool,
    /// With `return`: the deleted keys, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    items: Option<Vec<Key<'a>>>,
}

/// Result of a transaction in which one of the two lists was carried out.
#[derive(Serialize, ToSchema)]
pub(crate) struct TransactionDone<'a> {
    /// True if the condition held.
    succeeded: bool,
    /// Results of the operations, in order.
    results: Vec<OpOutput<'a>>,
}

/// Response of `POST /v1/transactions`.
#[derive(Serialize, ToSchema)]
pub(crate) struct TransactionAnswer<'a> {
    /// True if the condition held and `then` was carried out.
    pub(crate) succeeded: bool,
    /// Results of the operations, in order.
    pub(crate) results: Vec<OpOutput<'a>>,
    pub(crate) index: u64,
}

/// Result of adding a watch to a session.
#[derive(Serialize, ToSchema)]
pub(crate) struct WatchDone {
    /// The watch's id: the index at which it was created.
    watch: u64,
    /// True if the watch did not exist before.
    created: bool,
}

/// Result of removing a watch.
#[derive(Serialize, ToSchema)]
pub(crate) struct UnwatchDone {
    /// True if the watch existed.
    deleted: bool,
}

/// Result of requesting a lock.
#[derive(Serialize, ToSchema)]
pub(crate) struct LockDone {
    /// True if the session holds the lock, false if it stays in the queue.
    granted: bool,
    /// The fencing token, if the lock is granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    token: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    mode: Option<Mode>,
    /// Position in the queue, from 1, if the lock is not granted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    position: Option<u64>,
}

impl LockDone {
    fn granted(token: u64, mode: LockMode) -> Self {
        Self { granted: true, token: Some(token), mode: Some(mode.into()), position: None }
    }

    fn queued(position: u64) -> Self {
        Self { granted: false, token: None, mode: None, position: Some(position) }
    }
}

/// Result of changing the value of a lock.
#[derive(Serialize, ToSchema)]
pub(crate) struct SetLockValueDone {
    /// The fencing token with which the session holds the lock.
    token: u64,
}

/// Result of releasing a lock or leaving its queue.
#[derive(Serialize, ToSchema)]
pub(crate) struct UnlockDone {
    /// Always true.
    released: bool,
    /// True if the session held the lock, false if it waited for it.
    held: bool,
}

/// Result of taking a lock away from its holder.
#[derive(Serialize, ToSchema)]
pub(crate) struct RevokeDone {
    /// Always true.
    revoked: bool,
    /// The token that is no longer valid.
    token: u64,
}

/// Result of removing a session from a lock's queue.
#[derive(Serialize, ToSchema)]
pub(crate) struct DismissDone {
    /// Always true.
    dismissed: bool,
}

/// Error of a command that changed nothing.
#[derive(Serialize, ToSchema)]
pub(crate) struct NotDone {
    /// `version_mismatch`, `lock_token_stale`, `lock_not_found`, `lock_held`, `would_deadlock`,
    /// `limit_mismatch`, `key_not_found`, `not_a_number`, `session_expired` if a put names a
    /// session that is not open, `too_many_requests` if the session has too many watches, or
    /// `body_too_large` if the command would read too much.
    code: &'static str,
    /// The current version of the key.
    #[schema(required)]
    version: Option<u64>,
}

/// Result of a command.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum CommandOutput<'a> {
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
#[derive(Serialize, ToSchema)]
pub(crate) struct CommandAnswer<'a> {
    pub(crate) index: u64,
    pub(crate) output: CommandOutput<'a>,
}

/// The parts of a command that its result repeats or depends on.
pub(crate) enum Names {
    None,
    Key(Vec<u8>),
    /// Those of the operations in both lists.
    Transaction([Vec<OpName>; 2]),
    /// None, but the command changes the value of a lock, and has the result of a lock request.
    LockValue,
}

/// The part of an operation that its result repeats or depends on.
pub(crate) enum OpName {
    None,
    Key(Vec<u8>),
    List { values: bool, descending: bool },
}

impl OpName {
    fn of(operation: &Operation) -> Self {
        match operation {
            Operation::Put { key, .. }
            | Operation::PutEphemeral { key, .. }
            | Operation::PutKeeping { key, .. }
            | Operation::Delete { key }
            | Operation::Get { key }
            | Operation::Add { key, .. } => Self::Key(key.clone()),
            Operation::List(scan) | Operation::ListAll(scan) => {
                Self::List { values: scan.values, descending: scan.descending }
            }
            Operation::DeleteRange { .. } | Operation::DeleteAll { .. } => Self::None,
        }
    }

    fn key(&self) -> &[u8] {
        if let Self::Key(key) = self { key } else { &[] }
    }
}

impl Names {
    pub(crate) fn of(command: &backend::Command) -> Self {
        let names = |operations: &[Operation]| operations.iter().map(OpName::of).collect();
        match command {
            backend::Command::Put { key, .. }
            | backend::Command::Delete { key, .. }
            | backend::Command::Add { key, .. }
            | backend::Command::Touch { key, .. } => Self::Key(key.clone()),
            backend::Command::Transaction { then, otherwise, .. } => {
                Self::Transaction([names(then), names(otherwise)])
            }
            backend::Command::SetLockValue { .. } => Self::LockValue,
            backend::Command::Guarded { command, .. }
            | backend::Command::Returning { command, .. } => Self::of(command),
            _ => Self::None,
        }
    }

    fn key(&self) -> &[u8] {
        if let Self::Key(key) = self { key } else { &[] }
    }
}

fn put<'a>(key: &[u8], created: bool, before: Option<&'a [Item]>, version: u64) -> PutDone<'a> {
    let (key, key_encoding) = owned(key);
    PutDone { key, key_encoding, version, created, previous: before.map(previous) }
}

fn delete<'a>(key: &[u8], version: Option<u64>, before: Option<&'a [Item]>) -> DeleteDone<'a> {
    let (key, key_encoding) = owned(key);
    let (deleted, previous) = (version.is_some(), before.map(previous));
    DeleteDone { key, key_encoding, deleted, version, previous }
}

fn add(key: &[u8], value: i64, version: u64) -> AddDone {
    let (key, key_encoding) = owned(key);
    AddDone { key, key_encoding, value, expires_in_ms: None, version }
}

/// Returns the results of a transaction's operations.
pub(crate) fn results<'a>(
    succeeded: bool,
    results: &'a [OperationOutput],
    names: &Names,
    index: u64,
) -> Vec<OpOutput<'a>> {
    let Names::Transaction([then, otherwise]) = names else { return Vec::new() };
    let names = if succeeded { then } else { otherwise };
    let output = |(name, result): (&OpName, &'a OperationOutput)| match result {
        OperationOutput::Put { created } => OpOutput::Put(put(name.key(), *created, None, index)),
        OperationOutput::Deleted { version } => {
            OpOutput::Delete(DeleteOpDone::One(delete(name.key(), *version, None)))
        }
        OperationOutput::DeletedMany { deleted, more } => {
            let done = DeletePrefixDone { deleted: *deleted, more: *more, items: None };
            OpOutput::Delete(DeleteOpDone::Several(done))
        }
        OperationOutput::Value(item) => OpOutput::Get(Got::new(name.key(), item.as_ref())),
        OperationOutput::Added { value } => OpOutput::Add(add(name.key(), *value, index)),
        OperationOutput::Page { items, next } => {
            let (values, descending) = match name {
                OpName::List { values, descending } => (*values, *descending),
                _ => (true, false),
            };
            OpOutput::List(Listing {
                items: items.iter().map(|item| ListItem::new(item, values)).collect(),
                next: next.as_ref().map(|next| cursor::of_keys(next, descending)),
            })
        }
    };
    names.iter().zip(results).map(output).collect()
}

impl<'a> CommandOutput<'a> {
    /// Converts the output of a single command. Returns `None` for outputs that such a command
    /// cannot have, such as that of a batch.
    pub(crate) fn new(output: &'a backend::Output, names: &Names, index: u64) -> Option<Self> {
        match output {
            backend::Output::Returned { output, items } => {
                Self::with(output, Some(items), names, index)
            }
            output => Self::with(output, None, names, index),
        }
    }

    /// Converts an output, and what the keys were before if the command returns that.
    fn with(
        output: &'a backend::Output,
        before: Option<&'a [Item]>,
        names: &Names,
        index: u64,
    ) -> Option<Self> {
        let not_done = |code: Code, version| Self::Error(NotDone { code: code.name(), version });
        Some(match output {
            backend::Output::Put { created } => {
                Self::Put(put(names.key(), *created, before, index))
            }
            backend::Output::Deleted { version } => {
                Self::Delete(delete(names.key(), *version, before))
            }
            backend::Output::Added { value } => Self::Add(add(names.key(), *value, index)),
            &backend::Output::AddedExpiring { value, expires_in_ms } => Self::Add(AddDone {
                expires_in_ms: Some(expires_in_ms),
                ..add(names.key(), value, index)
            }),
            backend::Output::Created { key } => Self::Create(put(key, true, None, index)),
            backend::Output::Touched { version } => {
                let (key, key_encoding) = owned(names.key());
                Self::Touch(TouchDone { key, key_encoding, version: *version })
            }
            backend::Output::KeyNotFound => not_done(Code::KeyNotFound, None),
            backend::Output::NotANumber | backend::Output::OutOfRange => {
                not_done(Code::NotANumber, None)
            }
            backend::Output::TypeMismatch(_) => not_done(Code::TypeMismatch, None),
            backend::Output::SessionNotOpen { .. } => not_done(Code::SessionExpired, None),
            backend::Output::ConditionFailed { version } => {
                not_done(Code::VersionMismatch, *version)
            }
            backend::Output::ResultTooLarge | backend::Output::RangeTooLarge => {
                not_done(Code::BodyTooLarge, None)
            }
            backend::Output::DeletedMany { deleted, more } => {
                let items = before.map(keys);
                Self::DeletePrefix(DeletePrefixDone { deleted: *deleted, more: *more, items })
            }
            backend::Output::Transaction { succeeded, results: all } => {
                let results = results(*succeeded, all, names, index);
                Self::Transaction(TransactionDone { succeeded: *succeeded, results })
            }
            backend::Output::Watching { watch, created } => {
                Self::Watch(WatchDone { watch: *watch, created: *created })
            }
            backend::Output::Unwatched { existed } => {
                Self::Unwatch(UnwatchDone { deleted: *existed })
            }
            backend::Output::Unlocked { held } => {
                Self::Unlock(UnlockDone { released: true, held: *held })
            }
            backend::Output::Revoked { token } => {
                Self::Revoke(RevokeDone { revoked: true, token: *token })
            }
            backend::Output::Dismissed => Self::Dismiss(DismissDone { dismissed: true }),
            backend::Output::TokenStale { .. } => not_done(Code::LockTokenStale, None),
            backend::Output::LockNotFound => not_done(Code::LockNotFound, None),
            backend::Output::TooManyWatches => not_done(Code::TooManyRequests, None),
            backend::Output::Granted { token, .. } if matches!(names, Names::LockValue) => {
                Self::SetLockValue(SetLockValueDone { token: *token })
            }
            backend::Output::Granted { token, mode } => {
                Self::Lock(LockDone::granted(*token, *mode))
            }
            backend::Output::Queued { position, .. } | backend::Output::Stays { position, .. } => {
                Self::Lock(LockDone::queued(*position))
            }
            backend::Output::Held { .. } => not_done(Code::LockHeld, None),
            backend::Output::WaiterRemoved => not_done(Code::WaiterRemoved, None),
            backend::Output::WouldDeadlock { .. } => not_done(Code::WouldDeadlock, None),
            backend::Output::LimitMismatch { .. } => not_done(Code::LimitMismatch, None),
            _ => return None,
        })
    }

    /// Converts the result of a lock request. Returns `None` if it was not granted and the session
    /// does not stay in the queue.
    pub(crate) fn of_lock(output: &LockOutput) -> Option<Self> {
        match output {
            LockOutput::Granted { token, mode } => {
                Some(Self::Lock(LockDone::granted(*token, *mode)))
            }
            LockOutput::Queued { position, .. } => Some(Self::Lock(LockDone::queued(*position))),
            _ => None,
        }
    }
}

/// A page of keys, in order.
#[derive(Serialize, ToSchema)]
pub(crate) struct Listing<'a> {
    items: Vec<ListItem<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    next: Option<String>,
}

/// Result of a query.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum QueryOutput<'a> {
    Get(Got<'a>),
    List(Listing<'a>),
    Count(Counted),
}

/// Number of keys.
#[derive(Serialize, ToSchema)]
pub(crate) struct Counted {
    count: u64,
}

/// Response of `POST /v1/queries`.
#[derive(Serialize, ToSchema)]
pub(crate) struct QueryAnswer<'a> {
    /// The applied index of the state that the query saw.
    pub(crate) index: u64,
    pub(crate) output: QueryOutput<'a>,
}

impl<'a> QueryAnswer<'a> {
    pub(crate) fn got(key: &[u8], item: Option<&'a backend::Item>, index: u64) -> Self {
        Self { index, output: QueryOutput::Get(Got::new(key, item)) }
    }

    pub(crate) fn listed(items: Vec<ListItem<'a>>, next: Option<String>, index: u64) -> Self {
        Self { index, output: QueryOutput::List(Listing { items, next }) }
    }

    pub(crate) fn counted(count: u64, index: u64) -> Self {
        Self { index, output: QueryOutput::Count(Counted { count }) }
    }
}
