//! The puts inside of an etcd command, whose values may stay in the log.

use crate::keys::PutTotals;
use copycat_engine::machine::decode_operation;
use copycat_protocol::store::etcd::{Command, Operation, Put};

/// The first bytes of an encoded command that is a single put.
pub(crate) const PUT: &[u8] = &[0xf0, 6, 0, 1];

/// Decodes a command, if it is an etcd operation on keys.
pub(crate) fn operation_in(command: &[u8]) -> Option<Operation> {
    match decode_operation(command.starts_with(&PUT[..2]).then_some(command)?)? {
        crate::Command::Etcd(Command::Kv(operation)) => Some(operation),
        _ => None,
    }
}

/// Visits the puts of all branches in the order of their numbers.
pub(crate) fn each_put(operation: &Operation, mut visit: impl FnMut(&Put)) {
    operation.visit(&mut |part| {
        if let Operation::Put(put) = part {
            visit(put);
        }
    });
}

/// Visits their values in the same order.
pub(crate) fn change_values(operation: &mut Operation, change: &mut dyn FnMut(&mut Vec<u8>)) {
    match operation {
        Operation::Put(put) => change(&mut put.value),
        Operation::Txn { success, failure, .. } => {
            success.iter_mut().chain(failure).for_each(|part| change_values(part, change));
        }
        Operation::Range(_) | Operation::Delete { .. } => {}
    }
}

/// Returns the number of puts, and the size of their keys and values in bytes.
pub(crate) fn put_totals(operation: &Operation) -> PutTotals {
    let mut count = 0;
    let mut bytes = 0;
    each_put(operation, |put| {
        count += 1;
        bytes += (put.key.len() + put.value.len()) as u64;
    });
    PutTotals { count, bytes }
}
