//! Transactions: a condition that chooses between two lists of operations.

use super::updates::{self, is_between, number};
use super::{list, puts};
use crate::bounds::{READ_BYTES, Sums, is_put_small};
use crate::effort::of_read;
use crate::quotas::Weight;
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Subject, Turn};
use crate::{Context, Event, Life, Operation, OperationOutput, Output, Predicate, Store, Value};
use copycat_engine::machine::{CompactionMode, Principal, total_effort};
use copycat_protocol::access::{AccessError, Need, Visible};
use copycat_protocol::audit::Subjects;

pub(crate) struct Transaction<'a> {
    pub(crate) condition: &'a Predicate,
    pub(crate) then: &'a [Operation],
    pub(crate) otherwise: &'a [Operation],
    pub(crate) max_bytes: u64,
}

fn reads(operation: &Operation) -> bool {
    matches!(operation, Operation::Get { .. } | Operation::List(_))
}

fn deletes(operation: &Operation) -> bool {
    matches!(operation, Operation::Delete { .. } | Operation::DeleteRange { .. })
}

impl Transaction<'_> {
    fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.then.iter().chain(self.otherwise)
    }

    fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        self.condition.needs(need);
        self.operations().for_each(|operation| operation.needs(need));
    }
}

impl<'a> Subject<'a> for Transaction<'a> {
    fn validate(&self, sums: &mut Sums) -> bool {
        let is_small = sums.count(self.operations().count() as u64)
            && (!self.operations().any(reads) || sums.read(self.max_bytes));
        is_small
            && self.operations().all(|operation| match operation {
                Operation::Put { key, content_type, .. }
                | Operation::PutEphemeral { key, content_type, .. } => {
                    is_put_small(key, content_type)
                }
                Operation::Add { key, .. } => is_put_small(key, ""),
                Operation::DeleteRange { limit, .. } => sums.delete(*limit),
                // An item takes much more memory than the bytes of a short key.
                Operation::List(scan) => sums.count(scan.limit) && scan.max_bytes <= READ_BYTES,
                Operation::Delete { .. } | Operation::Get { .. } => true,
            })
    }

    fn mode(&self) -> CompactionMode {
        puts::last_dropped(self.operations().map(|operation| match operation {
            Operation::Put { ttl_ms, .. } | Operation::PutEphemeral { ttl_ms, .. } => {
                puts::mode(*ttl_ms)
            }
            _ if deletes(operation) => CompactionMode::Tombstone,
            _ => CompactionMode::Release,
        }))
    }

    fn frees(&self) -> bool {
        self.operations().any(deletes) && self.operations().all(|it| deletes(it) || reads(it))
    }

    fn authorize(&self, _: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        caller.check_all(|need| self.needs(need))
    }

    fn audit(&self, subjects: &mut Subjects) {
        self.needs(&mut |need| subjects.add_need(need));
    }

    fn cost(&self, store: &Store) -> u64 {
        total_effort(self.operations().map(|operation| store.of_operation(operation)))
    }

    fn grow(&self, plan: &mut Plan<'a>, odds: Odds) {
        let (branches, is_certain) = match odds {
            Odds::Alone if plan.store.holds(self.condition) => ([self.then, &[]], true),
            Odds::Alone => ([self.otherwise, &[]], true),
            Odds::Certain | Odds::Possible => ([self.then, self.otherwise], false),
        };
        for operation in branches.into_iter().flatten() {
            match operation {
                Operation::Put { key, value, content_type, .. }
                | Operation::PutEphemeral { key, value, content_type, .. } => {
                    plan.write(key.into(), Weight::new(key, value.len(), content_type), is_certain);
                }
                Operation::Add { key, by } => plan.write(key.into(), plan.of_sum(key, *by), false),
                Operation::Delete { key } => plan.write(key.into(), Weight::default(), is_certain),
                Operation::DeleteRange { range, limit } => {
                    plan.remove_range(range, *limit, is_certain);
                }
                Operation::Get { .. } | Operation::List(_) => {}
            }
        }
    }

    fn apply(&self, store: &mut Store, turn: &mut Turn, context: &mut Context<Event>) -> Reply {
        let succeeded = store.holds(self.condition);
        turn.place += if succeeded { 0 } else { puts::puts_of(self.then) };
        let operations = if succeeded { self.then } else { self.otherwise };
        let mut rehearsed = store.rehearse(operations, turn.session, self.max_bytes, context);
        // A transaction that also deletes takes an item from a queue.
        if rehearsed == Err(Output::ResultTooLarge)
            && operations.iter().any(deletes)
            && let Some(raised) = turn.allowance.raise(self.max_bytes)
        {
            rehearsed = store.rehearse(operations, turn.session, raised, context);
        }
        Reply::Released(rehearsed.err().unwrap_or_else(|| {
            let results = operations.iter().map(|it| store.operate(it, turn, context)).collect();
            Output::Transaction { succeeded, results }
        }))
    }
}

impl Store {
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
                let value = there.map(|record| self.values.reader().value(record));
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
            Operation::Put { key, value, content_type, ttl_ms }
            | Operation::PutEphemeral { key, value, content_type, ttl_ms, .. } => {
                let session = match *operation {
                    Operation::PutEphemeral { session: 0, .. } => turn.session,
                    Operation::PutEphemeral { session, .. } => session,
                    _ => 0,
                };
                let (life, place) = (Life::New(*ttl_ms), turn.place);
                turn.place += 1;
                let value = Value { value, content_type, life, session, place };
                OperationOutput::Put { created: self.put(key, value, context) }
            }
            Operation::Delete { key } => {
                OperationOutput::Deleted { version: self.remove(key, context) }
            }
            Operation::DeleteRange { range, limit } => {
                let (deleted, more) = self.remove_range(range, *limit, context);
                OperationOutput::DeletedMany { deleted, more }
            }
            Operation::Get { key } => {
                OperationOutput::Value(self.keys.get(key).map(|r| self.item(r)))
            }
            Operation::List(scan) => {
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

    fn of_operation(&self, operation: &Operation) -> u64 {
        match operation {
            Operation::Put { key, .. }
            | Operation::PutEphemeral { key, .. }
            | Operation::Add { key, .. } => self.of_key(key),
            Operation::Delete { key } => self.of_delete(key),
            Operation::DeleteRange { range, limit } => self.of_range(range, *limit),
            Operation::List(scan) => {
                let records = (0..scan.limit).zip(list::within(&self.keys, &scan.range));
                let first = records.map(|(_, it)| if scan.values { of_read(it) } else { 1 });
                // The page may have other keys than the first ones, with larger values.
                let skips = scan.descending || scan.from.is_some() || scan.separator.is_some();
                let most = scan.max_bytes.min(self.sizes.all) / 1024;
                1 + total_effort(first.chain((skips && scan.values).then_some(most)))
            }
            Operation::Get { key } => self.keys.get(key).map_or(1, of_read),
        }
    }
}
