//! Results of commands and queries.

use crate::extract::cursor;
use copycat_api::commands::{
    AddDone, CommandOutput, DeleteDone, DeleteOpDone, DeletePrefixDone, DismissDone, Got, Listing,
    LockDone, NotDone, OpOutput, PutDone, RevokeDone, SetLockValueDone, TouchDone, TransactionDone,
    UnlockDone, UnwatchDone, WatchDone,
};
use copycat_api::keys::{Key, ListItem, keys, previous};
use copycat_api::text::owned;
use copycat_protocol::Code;
use copycat_protocol::store;
use copycat_protocol::store::{Item, Operation, OperationOutput};
use copycat_server::keys::LockOutput;
use serde::Serialize;
use utoipa::ToSchema;

fn got<'a>(key: &[u8], item: Option<&'a Item>) -> Got<'a> {
    let (key, key_encoding) = owned(key);
    Got { key, key_encoding, item: item.map(Key::from) }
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
    pub(crate) fn of(command: &store::Command) -> Self {
        let names = |operations: &[Operation]| operations.iter().map(OpName::of).collect();
        match command {
            store::Command::Put { key, .. }
            | store::Command::Delete { key, .. }
            | store::Command::Add { key, .. }
            | store::Command::Touch { key, .. } => Self::Key(key.clone()),
            store::Command::Transaction { then, otherwise, .. } => {
                Self::Transaction([names(then), names(otherwise)])
            }
            store::Command::SetLockValue { .. } => Self::LockValue,
            store::Command::Guarded { command, .. } | store::Command::Returning { command, .. } => {
                Self::of(command)
            }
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
    let deleted = version.is_some();
    let previous = before.map(previous);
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
        OperationOutput::Value(item) => OpOutput::Get(got(name.key(), item.as_ref())),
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

/// Converts the output of a single command. Returns `None` for outputs that such a command
/// cannot have, such as that of a batch.
pub(crate) fn command_output<'a>(
    output: &'a store::Output,
    names: &Names,
    index: u64,
) -> Option<CommandOutput<'a>> {
    match output {
        store::Output::Returned { output, items } => {
            with_previous(output, Some(items), names, index)
        }
        output => with_previous(output, None, names, index),
    }
}

/// Converts an output, and what the keys were before if the command returns that.
fn with_previous<'a>(
    output: &'a store::Output,
    before: Option<&'a [Item]>,
    names: &Names,
    index: u64,
) -> Option<CommandOutput<'a>> {
    let not_done =
        |code: Code, version| CommandOutput::Error(NotDone { code: code.name().into(), version });
    Some(match output {
        store::Output::Put { created } => {
            CommandOutput::Put(put(names.key(), *created, before, index))
        }
        store::Output::Deleted { version } => {
            CommandOutput::Delete(delete(names.key(), *version, before))
        }
        store::Output::Added { value } => CommandOutput::Add(add(names.key(), *value, index)),
        &store::Output::AddedExpiring { value, expires_in_ms } => CommandOutput::Add(AddDone {
            expires_in_ms: Some(expires_in_ms),
            ..add(names.key(), value, index)
        }),
        store::Output::Created { key } => CommandOutput::Create(put(key, true, None, index)),
        store::Output::Touched { version } => {
            let (key, key_encoding) = owned(names.key());
            CommandOutput::Touch(TouchDone { key, key_encoding, version: *version })
        }
        store::Output::KeyNotFound => not_done(Code::KeyNotFound, None),
        store::Output::NotANumber | store::Output::OutOfRange => not_done(Code::NotANumber, None),
        store::Output::TypeMismatch(_) => not_done(Code::TypeMismatch, None),
        store::Output::SessionNotOpen { .. } => not_done(Code::SessionExpired, None),
        store::Output::ConditionFailed { version } => not_done(Code::VersionMismatch, *version),
        store::Output::ResultTooLarge | store::Output::RangeTooLarge => {
            not_done(Code::BodyTooLarge, None)
        }
        store::Output::DeletedMany { deleted, more } => {
            let items = before.map(keys);
            CommandOutput::DeletePrefix(DeletePrefixDone { deleted: *deleted, more: *more, items })
        }
        store::Output::Transaction { succeeded, results: all } => {
            let results = results(*succeeded, all, names, index);
            CommandOutput::Transaction(TransactionDone { succeeded: *succeeded, results })
        }
        store::Output::Watching { watch, created } => {
            CommandOutput::Watch(WatchDone { watch: *watch, created: *created })
        }
        store::Output::Unwatched { existed } => {
            CommandOutput::Unwatch(UnwatchDone { deleted: *existed })
        }
        store::Output::Unlocked { held } => {
            CommandOutput::Unlock(UnlockDone { released: true, held: *held })
        }
        store::Output::Revoked { token } => {
            CommandOutput::Revoke(RevokeDone { revoked: true, token: *token })
        }
        store::Output::Dismissed => CommandOutput::Dismiss(DismissDone { dismissed: true }),
        store::Output::TokenStale { .. } => not_done(Code::LockTokenStale, None),
        store::Output::LockNotFound => not_done(Code::LockNotFound, None),
        store::Output::TooManyWatches => not_done(Code::TooManyRequests, None),
        store::Output::Granted { token, .. } if matches!(names, Names::LockValue) => {
            CommandOutput::SetLockValue(SetLockValueDone { token: *token })
        }
        store::Output::Granted { token, mode } => {
            CommandOutput::Lock(LockDone::granted(*token, *mode))
        }
        store::Output::Queued { position, .. } | store::Output::Stays { position, .. } => {
            CommandOutput::Lock(LockDone::queued(*position))
        }
        store::Output::Held { .. } => not_done(Code::LockHeld, None),
        store::Output::WaiterRemoved => not_done(Code::WaiterRemoved, None),
        store::Output::WouldDeadlock { .. } => not_done(Code::WouldDeadlock, None),
        store::Output::LimitMismatch { .. } => not_done(Code::LimitMismatch, None),
        _ => return None,
    })
}

/// Converts the result of a lock request. Returns `None` if it was not granted and the session
/// does not stay in the queue.
pub(crate) fn lock_output(output: &LockOutput) -> Option<CommandOutput<'static>> {
    match output {
        LockOutput::Granted { token, mode } => {
            Some(CommandOutput::Lock(LockDone::granted(*token, *mode)))
        }
        LockOutput::Queued { position, .. } => {
            Some(CommandOutput::Lock(LockDone::queued(*position)))
        }
        _ => None,
    }
}

/// Result of a query.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum QueryOutput<'a> {
    Get(Box<Got<'a>>),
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
    pub(crate) fn got(key: &[u8], item: Option<&'a store::Item>, index: u64) -> Self {
        Self { index, output: QueryOutput::Get(Box::new(got(key, item))) }
    }

    pub(crate) fn listed(items: Vec<ListItem<'a>>, next: Option<String>, index: u64) -> Self {
        Self { index, output: QueryOutput::List(Listing { items, next }) }
    }

    pub(crate) fn counted(count: u64, index: u64) -> Self {
        Self { index, output: QueryOutput::Count(Counted { count }) }
    }
}
