//! Transactions: a condition that chooses between two lists of operations.

use super::{KeyWriter, dry_run};
use crate::command::{EntryState, puts};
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
        entry_state: &mut EntryState,
        context: &mut Context<Event>,
    ) -> Output {
        entry_state.put_number += if succeeded { 0 } else { puts::count_in(then) };
        let operations = if succeeded { then } else { otherwise };
        let range_budget = entry_state.range_budget;
        let mut checked = dry_run::check(self.keys, operations, entry_state, max_bytes, context);
        // A transaction that also deletes takes an item from a queue.
        if checked == Err(Output::ResultTooLarge)
            && operations.iter().any(Operation::deletes)
            && let Some(raised) = entry_state.allowance.raise(max_bytes)
        {
            entry_state.range_budget = range_budget;
            checked = dry_run::check(self.keys, operations, entry_state, raised, context);
        }
        checked.err().unwrap_or_else(|| {
            let results = self.in_run(|writer| {
                let operate = |operation| writer.operate(operation, entry_state, context);
                operations.iter().map(operate).collect()
            });
            Output::Transaction { succeeded, results }
        })
    }

    /// Executes an operation of a transaction that has passed its dry run.
    fn operate(
        &mut self,
        operation: &Operation,
        entry_state: &mut EntryState,
        context: &mut Context<Event>,
    ) -> OperationOutput {
        match operation {
            Operation::Put { .. }
            | Operation::PutEphemeral { .. }
            | Operation::PutKeeping { .. } => {
                let session = match *operation {
                    Operation::PutEphemeral { session: other @ 1.., .. } => other,
                    _ => entry_state.session,
                };
                let put = operation.put().expect("it is a put");
                let value = self.value_to_put(put, session, entry_state.put_number);
                entry_state.put_number += 1;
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
                    list::page(self.keys, self.values.resolver(), scan, &Visible::ALL);
                OperationOutput::Page { items, next }
            }
            Operation::Add { key, by } => {
                // The dry run has found the same sum.
                let value = numbers::sum(self.keys, key, *by).unwrap_or_default();
                self.put_integer(key, value, 0, context);
                OperationOutput::Added { value }
            }
        }
    }
}
