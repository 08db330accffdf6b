//! Transactions: a condition that chooses between two lists of operations.

use super::updates::{self, is_between, number};
use crate::command::{Turn, puts};
use crate::keys::list;
use crate::{Context, Event, Operation, OperationOutput, Output, Predicate, Store};
use copycat_protocol::access::Visible;

impl Store {
    pub(crate) fn transaction(
        &mut self,
        condition: &Predicate,
        [then, otherwise]: [&[Operation]; 2],
        max_bytes: u64,
        turn: &mut Turn,
        context: &mut Context<Event>,
    ) -> Output {
        let succeeded = self.holds(condition);
        turn.place += if succeeded { 0 } else { puts::puts_of(then) };
        let operations = if succeeded { then } else { otherwise };
        let whole = turn.whole;
        let mut rehearsed = self.rehearse(operations, turn, max_bytes, context);
        // A transaction that also deletes takes an item from a queue.
        if rehearsed == Err(Output::ResultTooLarge)
            && operations.iter().any(Operation::deletes)
            && let Some(raised) = turn.allowance.raise(max_bytes)
        {
            turn.whole = whole;
            rehearsed = self.rehearse(operations, turn, raised, context);
        }
        rehearsed.err().unwrap_or_else(|| {
            let results = operations.iter().map(|it| self.operate(it, turn, context)).collect();
            Output::Transaction { succeeded, results }
        })
    }

    pub(crate) fn holds(&self, predicate: &Predicate) -> bool {
        match predicate {
            Predicate::All(all) => all.iter().all(|p| self.holds(p)),
            Predicate::Any(any) => any.iter().any(|p| self.holds(p)),
            Predicate::Not(not) => !self.holds(not),
            Predicate::Version { key, version } => self.version(key).unwrap_or(0) == *version,
            Predicate::Exists { key, exists } => self.keys.contains_key(key.as_slice()) == *exists,
            Predicate::Value { key, value } => {
                self.keys.get(key.as_slice()).is_some_and(|r| self.values.reader().equals(r, value))
            }
            Predicate::Lock { lock, token } => self.token_holds(lock, *token),
            Predicate::VersionBetween { key, above, below } => {
                is_between(&self.version(key).unwrap_or(0), above.as_ref(), below.as_ref())
            }
            Predicate::ValueBetween { key, above, below } => {
                let there = self.keys.get(key.as_slice());
                let value = there.map(|record| self.values.reader().decisive(record));
                value.is_some_and(|it| is_between(&*it, above.as_deref(), below.as_deref()))
            }
            Predicate::NumberBetween { key, above, below } => {
                let number = self.keys.get(key.as_slice()).and_then(|r| number(r.resident()?));
                number.is_some_and(|n| is_between(&n, above.as_ref(), below.as_ref()))
            }
            Predicate::Empty { range, empty } => {
                list::within(&self.keys, range).next().is_none() == *empty
            }
        }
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
                OperationOutput::Value(self.keys.get(key).map(|r| self.item(r)))
            }
            Operation::List(scan) | Operation::ListAll(scan) => {
                let (items, next) =
                    list::page(&self.keys, self.values.reader(), scan, &Visible::ALL);
                OperationOutput::Page { items, next }
            }
            Operation::Add { key, by } => {
                // The rehearsal has found the same sum.
                let value = updates::sum(&self.keys, key, *by).unwrap_or_default();
                self.put_number(key, value, 0, context);
                OperationOutput::Added { value }
            }
        }
    }
}
