//! The values in the conditions of a command. They are often those that it replaces, so an erasure
//! must reach them.

use crate::{Command, Predicate};
use copycat_protocol::store::etcd::{self, Operation, Target};

fn compares(predicate: &Predicate) -> bool {
    match predicate {
        Predicate::All(all) | Predicate::Any(all) => all.iter().any(compares),
        Predicate::Not(not) => compares(not),
        Predicate::Value { .. } | Predicate::ValueBetween { .. } => true,
        _ => false,
    }
}

/// Returns whether a command has any.
pub(crate) fn has_values(command: &Command) -> bool {
    match command {
        Command::Transaction { condition, .. } => compares(condition),
        Command::Batch(all) => all.iter().any(has_values),
        Command::Guarded { command, .. } | Command::Returning { command, .. } => {
            has_values(command)
        }
        Command::Etcd(etcd::Command::Kv(root)) => {
            let mut found = false;
            root.visit(&mut |operation| {
                found |= matches!(operation, Operation::Txn { compare, .. }
                    if compare.iter().any(|check| matches!(check.target, Target::Value(_))));
            });
            found
        }
        _ => false,
    }
}

/// Removes the conditions from a command that is kept only for the values of its puts.
pub(crate) fn remove(command: &mut Command) {
    match command {
        Command::Transaction { condition, .. } if compares(condition) => {
            *condition = Predicate::All(Vec::new());
        }
        Command::Batch(all) => all.iter_mut().for_each(remove),
        Command::Guarded { command, .. } | Command::Returning { command, .. } => remove(command),
        Command::Etcd(etcd::Command::Kv(root)) => remove_compares(root),
        _ => {}
    }
}

fn remove_compares(operation: &mut Operation) {
    if let Operation::Txn { compare, success, failure } = operation {
        compare.retain(|check| !matches!(check.target, Target::Value(_)));
        success.iter_mut().chain(failure).for_each(remove_compares);
    }
}
