//! Conversion of commands back into JSON shapes, so that the log shows them as they were sent. It
//! is the inverse of `decode`, and does no I/O.

mod keys;

use super::command::{
    AddOp, Command, DeleteCommand, Guarded, KeyCondition, KeyName, LockCommand, OnDeadlock, Op,
    Put, PutCommand, Revoke, SetLockValue, Transaction, Unlock, Unwatch, Watch,
};
use super::cond::{AllOf, AnyOf, Cond, ExistsIs, LockIs, NotOf, ValueIs, VersionIs};
use super::extended::ExtendedCommand;
use super::ranges::DeleteOp;
use crate::machine::Decoded;
use copycat_api::duration;
use copycat_api::text::{self, owned};
use copycat_protocol::locks::{LockMode, Permits};
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store;
use copycat_protocol::store::{Condition, Operation, Predicate, Target};
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

/// The content of a log entry.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum Said {
    One(Box<Command>),
    /// A batch.
    Several(Vec<Command>),
    Extended(ExtendedCommand),
}

/// The content of a log entry of any state machine.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum Shown {
    Said(Said),
    /// A command of a state machine other than the built-in one.
    Other(Value),
}

pub(super) fn shown(logged: &Decoded<store::Command>) -> Option<Shown> {
    match logged {
        Decoded::Keys(command) => as_submitted(command).map(Shown::Said),
        Decoded::Other(command) => Some(Shown::Other(command.clone())),
    }
}

fn as_submitted(command: &store::Command) -> Option<Said> {
    match command {
        store::Command::Batch(commands) => {
            Some(Said::Several(commands.iter().filter_map(one).collect()))
        }
        store::Command::Wait { request, .. } | store::Command::LockInNewSession { request, .. } => {
            as_submitted(request)
        }
        store::Command::Guarded { command, .. }
            if matches!(**command, store::Command::Import(_)) =>
        {
            as_submitted(command)
        }
        other if !other.is_composable() || matches!(other, store::Command::Import(_)) => {
            Some(Said::Extended(other.into()))
        }
        other => Some(Said::One(Box::new(one(other)?))),
    }
}

/// Converts a command that can be part of another. Batches cannot.
fn one(command: &store::Command) -> Option<Command> {
    match command {
        store::Command::Put { key, value, content_type, ttl_ms, ephemeral, keep, condition } => {
            let ephemeral = *ephemeral;
            let keep = *keep;
            let Put { key, key_encoding, value, encoding, content_type, ttl, .. } =
                put(key, value, content_type, *ttl_ms);
            let condition = when(condition);
            Some(Command::Put(PutCommand {
                key,
                key_encoding,
                value,
                encoding,
                content_type,
                ttl,
                ephemeral,
                keep,
                condition,
                returns: false,
            }))
        }
        store::Command::Delete { key, condition } => {
            let KeyName { key, key_encoding } = name(key);
            let condition = when(condition);
            Some(Command::Delete(DeleteCommand { key, key_encoding, condition, returns: false }))
        }
        store::Command::DeletePrefix { prefix, limit } => {
            Some(keys::delete_range(&KeyRange::of_prefix(prefix.clone()), Some(*limit)))
        }
        store::Command::DeleteRange { range, limit } => {
            Some(keys::delete_range(range, Some(*limit)))
        }
        store::Command::DeleteAll { range } => Some(keys::delete_range(range, None)),
        store::Command::Returning { command, .. } => one(command).map(keys::returning),
        store::Command::Add { .. }
        | store::Command::Create { .. }
        | store::Command::Touch { .. } => keys::update(command),
        store::Command::Transaction { condition, then, otherwise, .. } => {
            let has_condition = *condition != Predicate::All(Vec::new()) || !otherwise.is_empty();
            Some(Command::Transaction(Transaction {
                condition: has_condition.then(|| cond(condition)),
                then: then.iter().map(op).collect(),
                otherwise: otherwise.iter().map(op).collect(),
            }))
        }
        store::Command::Guarded { lock, token, command } => {
            let (lock, lock_encoding) = owned(lock);
            let token = *token;
            Some(Command::Guarded(Guarded {
                lock,
                lock_encoding,
                token,
                command: Box::new(one(command)?),
            }))
        }
        store::Command::Watch { target, values, .. }
        | store::Command::Subscribe { target, values, .. } => {
            Some(Command::Watch(watch(target, *values)))
        }
        store::Command::Unwatch { watch } => Some(Command::Unwatch(Unwatch { watch: *watch })),
        store::Command::Unlock { lock, token } => {
            let (lock, lock_encoding) = owned(lock);
            Some(Command::Unlock(Unlock { lock, lock_encoding, token: *token }))
        }
        store::Command::Revoke { lock, session } => {
            let (lock, lock_encoding) = owned(lock);
            Some(Command::Revoke(Revoke { lock, lock_encoding, session: *session }))
        }
        store::Command::Dismiss { lock, session, .. } => {
            let (lock, lock_encoding) = owned(lock);
            Some(Command::Dismiss(Revoke { lock, lock_encoding, session: *session }))
        }
        store::Command::Lock { lock, mode, wait_ms, queue }
        | store::Command::Acquire { lock, mode, wait_ms, queue } => {
            Some(Command::Lock(lock_command(lock, *mode, *wait_ms, *queue)))
        }
        store::Command::Claim { lock, mode, wait_ms, queue, permits, value, refuse_deadlock } => {
            let (text, encoding) = value.as_ref().map(|value| text::text(&value.bytes)).unzip();
            let plain = lock_command(lock, *mode, *wait_ms, *queue);
            let (limit, permits) = permits.map(|Permits { limit, count }| (limit, count)).unzip();
            Some(Command::Lock(LockCommand {
                mode: plain.mode.filter(|_| limit.is_none()),
                limit,
                permits,
                value: text.map(Into::into),
                encoding,
                content_type: value.as_ref().map(|value| value.content_type.clone()),
                deadlock: refuse_deadlock.then_some(OnDeadlock::Refuse),
                ..plain
            }))
        }
        store::Command::SetLockValue { lock, token, value } => {
            let (lock, lock_encoding) = owned(lock);
            let (text, encoding) = text::text(&value.bytes);
            Some(Command::SetLockValue(SetLockValue {
                lock,
                lock_encoding,
                token: *token,
                value: text.into(),
                encoding: Some(encoding),
                content_type: Some(value.content_type.clone()),
            }))
        }
        store::Command::Downgrade { lock, token } => {
            let (lock, lock_encoding) = owned(lock);
            Some(Command::Downgrade(Unlock { lock, lock_encoding, token: *token }))
        }
        // No client can send the others as a part.
        _ => None,
    }
}

fn lock_command(lock: &[u8], mode: LockMode, wait_ms: u64, queue: bool) -> LockCommand {
    let (lock, lock_encoding) = owned(lock);
    let wait = (wait_ms > 0).then(|| duration::text(wait_ms));
    let mode = Some(mode.into());
    LockCommand { lock, lock_encoding, mode, wait, queue, ..LockCommand::default() }
}

fn watch(target: &Target, values: bool) -> Watch {
    match target {
        Target::Key(key) => {
            let (key, key_encoding) = owned(key);
            Watch { key: Some(key), key_encoding, values, ..Watch::default() }
        }
        Target::Prefix(prefix) => {
            let all = prefix.is_empty();
            let (prefix, prefix_encoding) = owned(prefix);
            Watch { prefix: Some(prefix), prefix_encoding, all, values, ..Watch::default() }
        }
    }
}

fn name(key: &[u8]) -> KeyName {
    let (key, key_encoding) = owned(key);
    KeyName { key, key_encoding }
}

fn put(key: &[u8], value: &[u8], content_type: &str, ttl_ms: u64) -> Put {
    let (key, key_encoding) = owned(key);
    let (value, encoding) = text::text(value);
    let content_type = Some(content_type.into());
    let ttl = (ttl_ms > 0).then(|| duration::text(ttl_ms));
    Put {
        key,
        key_encoding,
        value: value.into_owned(),
        encoding: Some(encoding),
        content_type,
        ttl,
        ephemeral: false,
        keep: false,
        session: None,
    }
}

fn when(condition: &Condition) -> Option<KeyCondition> {
    match condition {
        Condition::Always => None,
        Condition::Absent => Some(KeyCondition::Exists(false)),
        Condition::Exists => Some(KeyCondition::Exists(true)),
        Condition::Versions(versions) => match versions.as_slice() {
            [version] => Some(KeyCondition::Version(*version)),
            many => Some(KeyCondition::Versions(many.to_vec())),
        },
    }
}

fn cond(predicate: &Predicate) -> Cond {
    match predicate {
        Predicate::All(all) => Cond::All(AllOf { all: all.iter().map(cond).collect() }),
        Predicate::Any(any) => Cond::Any(AnyOf { any: any.iter().map(cond).collect() }),
        Predicate::Not(not) => Cond::Not(NotOf { not: Box::new(cond(not)) }),
        Predicate::Version { key, version } => {
            let (key, key_encoding) = owned(key);
            Cond::Version(Box::new(VersionIs { key, key_encoding, version: *version }))
        }
        Predicate::Exists { key, exists } => {
            let (key, key_encoding) = owned(key);
            Cond::Exists(Box::new(ExistsIs { key, key_encoding, exists: *exists }))
        }
        Predicate::Value { key, value } => {
            let (key, key_encoding) = owned(key);
            let (value, encoding) = text::text(value);
            let value = value.into_owned();
            let encoding = Some(encoding);
            Cond::Value(Box::new(ValueIs { key, key_encoding, value, encoding }))
        }
        Predicate::Lock { lock, token } => {
            let (lock, lock_encoding) = owned(lock);
            Cond::Lock(Box::new(LockIs { lock, lock_encoding, token: *token }))
        }
        Predicate::VersionBetween { key, above, below } => {
            keys::version_between(key, *above, *below)
        }
        Predicate::ValueBetween { key, above, below } => {
            keys::value_between(key, above.as_deref(), below.as_deref())
        }
        Predicate::NumberBetween { key, above, below } => keys::number_between(key, *above, *below),
        Predicate::Empty { range, empty } => keys::empty(range, *empty),
    }
}

fn op(operation: &Operation) -> Op {
    match operation {
        Operation::Put { key, value, content_type, ttl_ms } => {
            Op::Put(put(key, value, content_type, *ttl_ms))
        }
        Operation::PutEphemeral { key, value, content_type, ttl_ms, session } => {
            let session = Some(*session).filter(|&session| session != 0);
            Op::Put(Put { ephemeral: true, session, ..put(key, value, content_type, *ttl_ms) })
        }
        Operation::PutKeeping { key, value, content_type, ttl_ms } => {
            Op::Put(Put { keep: true, ..put(key, value, content_type, *ttl_ms) })
        }
        Operation::Delete { key } => {
            let KeyName { key, key_encoding } = name(key);
            Op::Delete(DeleteOp { key: Some(key), key_encoding, ..DeleteOp::default() })
        }
        Operation::DeleteRange { range, limit } => keys::delete_op(range, Some(*limit)),
        Operation::DeleteAll { range } => keys::delete_op(range, None),
        Operation::Get { key } => Op::Get(name(key)),
        Operation::List(scan) => keys::list(scan, false),
        Operation::ListAll(scan) => keys::list(scan, true),
        Operation::Add { key, by } => {
            let KeyName { key, key_encoding } = name(key);
            Op::Add(AddOp { key, key_encoding, by: *by })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::decode::{self, WATCHES};
    use copycat_listener::HttpConfig;
    use copycat_protocol::locks::LockValue;
    use copycat_protocol::ranges::Scan;

    /// Returns a batch with one command of every kind, with bytes that are not text.
    fn everything() -> store::Command {
        let (key, value, content_type) =
            (b"\xff/k".to_vec(), b"\0\xfe".to_vec(), "a/b".to_string());
        let put = |condition| store::Command::Put {
            key: key.clone(),
            value: value.clone(),
            content_type: content_type.clone(),
            ttl_ms: if condition == Condition::Always { 1500 } else { 0 },
            ephemeral: condition == Condition::Exists,
            keep: false,
            condition,
        };
        let (start, end) = (b"\xff".to_vec(), Some(b"\xff/z".to_vec()));
        let range = KeyRange { prefix: b"\xff".to_vec(), start, end };
        let scan = |descending| Scan {
            range: range.clone(),
            from: Some(key.clone()),
            descending,
            limit: 7,
            max_bytes: 8,
            separator: Some(b"/".to_vec()),
            values: !descending,
        };
        let leaves = vec![
            Predicate::Version { key: key.clone(), version: 0 },
            Predicate::Exists { key: b"a".to_vec(), exists: false },
            Predicate::Value { key: key.clone(), value: value.clone() },
            Predicate::Value { key: b"a".to_vec(), value: Vec::new() },
            Predicate::Lock { lock: key.clone(), token: 7 },
            Predicate::Lock { lock: b"l".to_vec(), token: 8 },
            Predicate::VersionBetween { key: key.clone(), above: Some(3), below: None },
            Predicate::ValueBetween { key: key.clone(), above: None, below: Some(value.clone()) },
            Predicate::ValueBetween { key: key.clone(), above: Some(vec![]), below: Some(vec![1]) },
            Predicate::NumberBetween { key: key.clone(), above: Some(-3), below: Some(3) },
            Predicate::Empty { range: range.clone(), empty: true },
            Predicate::Empty { range: KeyRange::default(), empty: false },
        ];
        let lock_value =
            LockValue { bytes: value.clone(), content_type: "application/octet-stream".into() };
        let claim = |permits, value| store::Command::Claim {
            refuse_deadlock: true,
            lock: key.clone(),
            mode: LockMode::Exclusive,
            wait_ms: 0,
            queue: false,
            permits,
            value,
        };
        let any = Predicate::Any(vec![Predicate::Not(Box::new(Predicate::All(leaves)))]);
        let operations = vec![
            Operation::Put {
                key: key.clone(),
                value: value.clone(),
                content_type: content_type.clone(),
                ttl_ms: 60_000,
            },
            Operation::Delete { key: key.clone() },
            Operation::Get { key: b"a".to_vec() },
            Operation::PutEphemeral {
                key: key.clone(),
                value: value.clone(),
                content_type: content_type.clone(),
                ttl_ms: 0,
                session: 5,
            },
            Operation::Add { key: key.clone(), by: i64::MIN },
            Operation::DeleteRange { range: range.clone(), limit: 3 },
            Operation::DeleteRange { range: KeyRange::default(), limit: 3 },
            Operation::DeleteAll { range: range.clone() },
            Operation::List(scan(true)),
            Operation::List(scan(false)),
        ];
        let transaction = |condition| store::Command::Transaction {
            condition,
            then: operations.clone(),
            otherwise: operations[1..].to_vec(),
            max_bytes: decode::READ_BYTES / 4,
        };
        let returning = |command| store::Command::Returning {
            command: Box::new(command),
            max_bytes: decode::READ_BYTES / 4,
        };
        store::Command::Batch(vec![
            put(Condition::Always),
            put(Condition::Absent),
            put(Condition::Exists),
            put(Condition::Versions(vec![7])),
            put(Condition::Versions(vec![])),
            store::Command::Delete { key: key.clone(), condition: Condition::Versions(vec![7, 8]) },
            store::Command::DeletePrefix { prefix: key.clone(), limit: 3 },
            store::Command::DeletePrefix { prefix: Vec::new(), limit: 4 },
            store::Command::DeleteRange { range: range.clone(), limit: 5 },
            store::Command::DeleteAll { range: range.clone() },
            returning(put(Condition::Absent)),
            returning(store::Command::DeleteRange { range: range.clone(), limit: 5 }),
            store::Command::Add {
                key: key.clone(),
                by: -5,
                ttl_ms: 1500,
                condition: Condition::Exists,
            },
            store::Command::Create {
                prefix: key.clone(),
                value: value.clone(),
                content_type: content_type.clone(),
                ttl_ms: 1500,
                ephemeral: true,
            },
            store::Command::Touch {
                key: key.clone(),
                ttl_ms: 1500,
                condition: Condition::Versions(vec![7]),
            },
            transaction(any),
            transaction(Predicate::All(Vec::new())),
            store::Command::Guarded {
                lock: key.clone(),
                token: 9,
                command: Box::new(put(Condition::Always)),
            },
            store::Command::Watch {
                target: Target::Key(key.clone()),
                values: true,
                limit: WATCHES,
            },
            store::Command::Unwatch { watch: 3 },
            store::Command::Downgrade { lock: key.clone(), token: Some(9) },
            store::Command::Acquire {
                lock: key.clone(),
                mode: LockMode::Shared,
                wait_ms: 0,
                queue: true,
            },
            claim(Some(Permits { limit: 5, count: 2 }), None),
            claim(None, Some(lock_value.clone())),
            store::Command::SetLockValue { lock: key.clone(), token: None, value: lock_value },
            store::Command::Unlock { lock: key.clone(), token: None },
            store::Command::Unlock { lock: b"l".to_vec(), token: Some(9) },
            store::Command::Revoke { lock: key.clone(), session: 4 },
            store::Command::Dismiss { lock: key.clone(), session: 5, wait: None },
        ])
    }

    #[test]
    fn shown_commands_can_be_sent_again() {
        let command = everything();
        let Some(Said::Several(shown)) = as_submitted(&command) else {
            panic!("a batch is several")
        };
        let sent: Vec<_> = shown.iter().map(|c| serde_json::json!({ "command": c })).collect();
        let text = serde_json::to_vec(&sent).expect("JSON");
        let read = crate::json::parse(&text, crate::json::JsonBounds::of(&HttpConfig::default()))
            .expect("the same shapes");
        let (config, read_bytes) = (HttpConfig::default(), decode::READ_BYTES);
        let bounds = decode::Bounds { config: &config, session: true, read_bytes };
        assert_eq!(decode::batch(read, bounds).expect("within the limits"), command);
    }

    #[test]
    fn watches_are_shown_as_they_were_sent() {
        for target in [b"\xff".as_slice(), b"a", b""].map(|prefix| Target::Prefix(prefix.to_vec()))
        {
            let command = store::Command::Watch { target, values: false, limit: WATCHES };
            let Some(Said::One(shown)) = as_submitted(&command) else { panic!("it is one") };
            let Command::Watch(shape) = *shown else { panic!("it is a watch") };
            assert_eq!(decode::watch(shape).expect("the same shape"), command);
        }
    }

    #[test]
    fn a_lock_is_shown_as_it_was_asked_for() {
        let shown = |lock: &[u8], wait_ms| {
            let (lock, mode) = (lock.to_vec(), copycat_protocol::locks::LockMode::Shared);
            let as_submitted =
                as_submitted(&store::Command::Lock { lock, mode, wait_ms, queue: true });
            serde_json::to_value(as_submitted).expect("JSON")
        };
        let expected = serde_json::json!({"lock": {"lock": "l", "mode": "shared", "wait": "1500ms",
            "queue": true}});
        assert_eq!(shown(b"l", 1500), expected);
        assert_eq!(
            (&shown(b"\xff", 0)["lock"]["wait"], &shown(b"\xff", 0)["lock"]["lock"]),
            (&None::<u8>.into(), &"/w==".into())
        );
    }
}
