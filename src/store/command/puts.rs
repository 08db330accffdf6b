//! The puts of a command. They are numbered from 0 in the order in which they stand in it, whether
//! they are executed or not.

pub(crate) use copycat_protocol::format::tags::Guard;
pub(crate) use copycat_protocol::store::Put;

use crate::keys::PutTotals;
use crate::{Command, Operation, etcd};
use copycat_engine::machine::{CompactionMode, decode_operation, encode_operation};
use copycat_protocol::bounded_decoder;
use copycat_protocol::format::tags::{PUT, rewritten};
use copycat_protocol::store::etcd::Command::Kv;
use copycat_protocol::store::import::Import;

/// Returns the compaction mode of a put with this TTL.
pub(crate) fn mode(ttl_ms: u64) -> CompactionMode {
    if ttl_ms > 0 { CompactionMode::Expiring } else { CompactionMode::Release }
}

/// Returns the number of puts among these operations.
pub(crate) fn count_in(operations: &[Operation]) -> u32 {
    operations.iter().filter_map(Operation::put).map(|_| 1).sum()
}

/// Returns the key that a command creates below a prefix: with the index of its entry in 20 digits
/// and, if other puts come before it in that entry, its number among them. So the keys are in the
/// order of their creation. (6 digits are enough for all parts that a command may have.)
pub(crate) fn created(prefix: &[u8], index: u64, put_number: u32) -> Vec<u8> {
    let number = match put_number {
        0 => format!("{index:020}"),
        put_number => format!("{index:020}-{put_number:06}"),
    };
    [prefix, number.as_bytes()].concat()
}

/// Returns the number of puts in a command.
pub(crate) fn count(command: &Command) -> u32 {
    match command {
        Command::Put { .. } | Command::Create { .. } => 1,
        Command::Transaction { then, otherwise, .. } => count_in(then) + count_in(otherwise),
        Command::Batch(commands) | Command::Import(Import { puts: commands, .. }) => {
            commands.iter().map(count).sum()
        }
        Command::Guarded { command, .. } | Command::Returning { command, .. } => count(command),
        _ => 0,
    }
}

/// Returns the key and the value in an encoded command, if that is a single put. Unlike the
/// decoding of the command, this allocates nothing, and does not check the other fields.
pub(crate) fn single(operation: &[u8]) -> Option<(&[u8], &[u8])> {
    let operation = rewritten(operation).unwrap_or(operation);
    let fields = operation.strip_prefix(&[PUT]).or_else(|| operation.strip_prefix(etcd::PUT))?;
    bounded_decoder::take(fields).ok().map(|(put, _)| put)
}

/// Visits the value of each put of a command, in the order of their numbers.
pub(super) fn each_value(command: &Command, visit: &mut dyn FnMut(&[u8])) {
    match command {
        Command::Put { value, .. } | Command::Create { value, .. } => visit(value),
        Command::Transaction { then, otherwise, .. } => {
            then.iter()
                .chain(otherwise)
                .filter_map(Operation::put)
                .for_each(|put| visit(put.value));
        }
        Command::Batch(commands) | Command::Import(Import { puts: commands, .. }) => {
            commands.iter().for_each(|part| each_value(part, visit));
        }
        Command::Guarded { command, .. } | Command::Returning { command, .. } => {
            each_value(command, visit);
        }
        _ => {}
    }
}

/// Returns the size of the keys and values of a command's puts, in bytes.
fn put_bytes(command: &Command) -> u64 {
    let size = |put: Put<'_>| (put.key.len() + put.value.len()) as u64;
    match command {
        Command::Put { key, value, .. } | Command::Create { prefix: key, value, .. } => {
            (key.len() + value.len()) as u64
        }
        Command::Transaction { then, otherwise, .. } => {
            then.iter().chain(otherwise).filter_map(Operation::put).map(size).sum()
        }
        Command::Batch(commands) | Command::Import(Import { puts: commands, .. }) => {
            commands.iter().map(put_bytes).sum()
        }
        Command::Guarded { command, .. } | Command::Returning { command, .. } => put_bytes(command),
        _ => 0,
    }
}

pub(crate) fn totals(command: &Command) -> PutTotals {
    PutTotals { count: count(command), bytes: put_bytes(command) }
}

/// Keys with their values.
type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// Returns the puts of the encoded command at an index, in the order of their numbers.
pub(crate) fn decode(operation: &[u8], index: u64) -> Option<(PutTotals, Pairs)> {
    let mut pairs = Vec::new();
    if let Some(operation) = etcd::operation_in(operation) {
        etcd::each_put(&operation, |put| pairs.push((put.key.clone(), put.value.clone())));
        return Some((etcd::put_totals(&operation), pairs));
    }
    let command = decode_operation(operation)?;
    let totals = totals(&command);
    values(command, index, &mut pairs);
    Some((totals, pairs))
}

/// Returns an encoded command without the values in its conditions and puts, except for the live
/// ones. They are recognized by their numbers and values.
pub(crate) fn emptied(operation: &[u8], is_live: impl Fn(u32, &[u8]) -> bool) -> Option<Vec<u8>> {
    let mut put_numbers = 0..;
    let mut empty = |value: &mut Vec<u8>| {
        if !put_numbers.next().is_some_and(|put_number| is_live(put_number, value)) {
            value.clear();
        }
    };
    let mut command = decode_operation(operation)?;
    match &mut command {
        Command::Etcd(Kv(operation)) => etcd::change_values(operation, &mut empty),
        other => change_values(other, &mut empty),
    }
    super::conditions::remove(&mut command);
    Some(encode_operation(&command))
}

/// Works like [`each_value`], with the right to change them.
fn change_values(command: &mut Command, change: &mut dyn FnMut(&mut Vec<u8>)) {
    match command {
        Command::Put { value, .. } | Command::Create { value, .. } => change(value),
        Command::Transaction { then, otherwise, .. } => {
            for operation in then.iter_mut().chain(otherwise) {
                if let Operation::Put { value, .. }
                | Operation::PutEphemeral { value, .. }
                | Operation::PutKeeping { value, .. } = operation
                {
                    change(value);
                }
            }
        }
        Command::Batch(commands) | Command::Import(Import { puts: commands, .. }) => {
            commands.iter_mut().for_each(|part| change_values(part, change));
        }
        Command::Guarded { command, .. } | Command::Returning { command, .. } => {
            change_values(command, change);
        }
        _ => {}
    }
}

/// Collects the key and value of each put of the command at an index, in the order of their
/// numbers.
fn values(command: Command, index: u64, to: &mut Pairs) {
    match command {
        Command::Put { key, value, .. } => to.push((key, value)),
        Command::Create { prefix, value, .. } => {
            let put_number = u32::try_from(to.len()).unwrap_or(u32::MAX);
            to.push((created(&prefix, index, put_number), value));
        }
        Command::Transaction { then, otherwise, .. } => {
            to.extend(then.into_iter().chain(otherwise).filter_map(|operation| match operation {
                Operation::Put { key, value, .. }
                | Operation::PutEphemeral { key, value, .. }
                | Operation::PutKeeping { key, value, .. } => Some((key, value)),
                _ => None,
            }));
        }
        Command::Batch(commands) | Command::Import(Import { puts: commands, .. }) => {
            commands.into_iter().for_each(|command| values(command, index, to));
        }
        Command::Guarded { command, .. } | Command::Returning { command, .. } => {
            values(*command, index, to);
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_put_is_a_single_put() {
        let (key, value, condition) = (b"key".to_vec(), vec![7; 300], crate::Condition::Always);
        let delete = Command::Delete { key: key.clone(), condition: condition.clone() };
        let content_type = String::new();
        let put = Command::Put {
            key,
            value,
            content_type,
            ttl_ms: 1,
            ephemeral: true,
            keep: false,
            condition,
        };
        assert_eq!(single(&encode_operation(&put)), Some((&b"key"[..], &[7; 300][..])));
        assert_eq!(single(&encode_operation(&delete)), None);
        assert_eq!(single(&encode_operation(&Command::Batch(vec![put]))), None);
    }
}
