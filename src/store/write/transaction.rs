//! Transactions: a condition that chooses between two lists of operations.

use super::{KeyWriter, dry_run};
use crate::command::{Turn, puts};
use crate::keys::{list, numbers};
use crate::{Event, Operation, OperationOutput, Output};
use copycat_engine::machine::Context;
use copycat_protocol::access::Visible;

impl KeyWriter<'_> {
    /// Executes `then` if the condition has `succeeded`, or else `otherwise`.
    pub(crate) fn transaction(
        &mut self,
        succeeded: bool,
        then: &[Operation],
        otherwise: &[Operation],
        max_bytes: u64,
        turn: &mut Turn,
        context: &mut Context<Event>,
    ) -> Output {
        turn.place += if succeeded { 0 } else { puts::puts_of(then) };
        let operations = if succeeded { then } else { otherwise };
        let whole = turn.whole;
        let mut rehearsed = dry_run::rehearse(self.keys, operations, turn, max_bytes, context);
        // A transaction that also deletes takes an item from a queue.
        if rehearsed == Err(Output::ResultTooLarge)
            && operations.iter().any(Operation::deletes)
            && let Some(raised) = turn.allowance.raise(max_bytes)
        {
            turn.whole = whole;
            rehearsed = dry_run::rehearse(self.keys, operations, turn, raised, context);
        }
        rehearsed.err().unwrap_or_else(|| {
            let results =
                operations.iter().map(|operation| self.operate(operation, turn, context)).collect();
            Output::Transaction { succeeded, results }
        })
    }

    /// Executes an operation of a transaction that was rehearsed.
    fn operate(
        &mut self,
        operation: &Operation,
        turn: &mut Turn,
        context: &mut Context<Event>,
    ) -> OperationOutput {
        match operation {
            Operation::Put { .. }
            | Operation::PutEphemeral { .. }
            | Operation::PutKeeping { .. } => {
                let session = match *operation {
                    Operation::PutEphemeral { session: other @ 1.., .. } => other,
                    _ => turn.session,
                };
                let put = operation.put().expect("it is a put");
                let value = self.value_to_put(put, session, turn.place);
                turn.place += 1;
                OperationOutput::Put { created: self.put(put.key, value, context) }
            }
            Operation::Delete { key } => {
                OperationOutput::Deleted { version: self.remove(key, context) }
            }
            Operation::DeleteRange { range, limit } => {
                let (deleted, more) = self.remove_range(range, *limit, context);
                OperationOutput::DeletedMany { deleted, more }
            }
            Operation::DeleteAll { range } => {
                let (deleted, more) = self.remove_range(range, u64::MAX, context);
                OperationOutput::DeletedMany { deleted, more }
            }
            Operation::Get { key } => {
                OperationOutput::Value(self.keys.get(key).map(|record| self.values.item(record)))
            }
            Operation::List(scan) | Operation::ListAll(scan) => {
                let (items, next) =
                    list::page(self.keys, self.values.reader(), scan, &Visible::ALL);
                OperationOutput::Page { items, next }
            }
            Operation::Add { key, by } => {
                // The rehearsal has found the same sum.
                let value = numbers::sum(self.keys, key, *by).unwrap_or_default();
                self.put_number(key, value, 0, context);
                OperationOutput::Added { value }
            }
        }
    }
}
