//! The dry run of a transaction. A transaction that cannot be executed as a whole must have no
//! effect, and whether it can also depends on the effects of its own operations.

use crate::command::EntryState;
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::keys::{list, numbers};
use crate::{Event, KeyRange, Operation, Output};
use copycat_engine::machine::Context;
use std::collections::BTreeMap;

fn remove_first(keys: &mut RecordTree, range: &KeyRange, limit: u64) {
    let gone = (0..limit).zip(list::within(keys, range)).map(|(_, record)| record.clone());
    for record in gone.collect::<Vec<_>>() {
        keys.remove(record.key());
    }
}

/// Returns how many bytes of values these operations would read, which are puts, deletions and
/// gets. [`check`] counts for all others.
fn read_bytes(keys: &RecordTree, operations: &[Operation]) -> u64 {
    let mut written = BTreeMap::<&[u8], usize>::new();
    let mut bytes = 0;
    for operation in operations {
        match operation {
            Operation::Put { key, value, .. } => {
                written.insert(key, value.len());
            }
            Operation::Delete { key } => {
                written.insert(key, 0);
            }
            Operation::Get { key } => {
                let stored = || keys.get(key.as_slice()).map_or(0, Record::value_len);
                bytes += written.get(key.as_slice()).copied().unwrap_or_else(stored) as u64;
            }
            _ => {}
        }
    }
    bytes
}

/// Returns the output of the transaction if these operations cannot be executed: they would
/// read more than `max_bytes`, add to a value that is not a number, or bind a key to a session
/// that is not open, or cut a range that is to be whole.
pub(crate) fn check(
    keys: &RecordTree,
    operations: &[Operation],
    entry_state: &mut EntryState,
    max_bytes: u64,
    context: &Context<Event>,
) -> Result<(), Output> {
    let is_simple = |one: &Operation| {
        matches!(one, Operation::Put { .. } | Operation::Delete { .. } | Operation::Get { .. })
    };
    if operations.iter().all(is_simple) {
        let fits = read_bytes(keys, operations) <= max_bytes;
        return if fits { Ok(()) } else { Err(Output::ResultTooLarge) };
    }
    let mut keys = keys.clone();
    let mut left = max_bytes;
    for operation in operations {
        let read = match operation {
            Operation::Put { key, value, .. } | Operation::PutKeeping { key, value, .. } => {
                keys.insert(Record::bare(key, value));
                0
            }
            Operation::PutEphemeral { key, value, session, .. } => {
                match if *session == 0 { entry_state.session } else { *session } {
                    0 => return Err(Output::NoSession),
                    session if !context.is_open(session) => {
                        return Err(Output::SessionNotOpen { session });
                    }
                    _ => {}
                }
                keys.insert(Record::bare(key, value));
                0
            }
            Operation::Add { key, by } => {
                let sum = numbers::sum(&keys, key, *by)?;
                keys.insert(Record::bare(key, sum.to_string().as_bytes()));
                0
            }
            Operation::Delete { key } => {
                keys.remove(key.as_slice());
                0
            }
            Operation::DeleteRange { range, limit } => {
                remove_first(&mut keys, range, *limit);
                0
            }
            Operation::DeleteAll { range } => {
                let count = entry_state.range_budget.count(&keys, range)?;
                remove_first(&mut keys, range, count);
                0
            }
            Operation::Get { key } => {
                keys.get(key.as_slice()).map_or(0, |record| record.value_len() as u64)
            }
            Operation::List(scan) => list::measure(&keys, scan).bytes,
            Operation::ListAll(scan) => entry_state.range_budget.list(&keys, scan)?,
        };
        left = left.checked_sub(read).ok_or(Output::ResultTooLarge)?;
    }
    Ok(())
}
