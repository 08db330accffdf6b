//! Estimates of the keys that a task changes and the events that it sends.

use super::{Command, KeyRange, Operation, Store, TimerData, list, puts};
use copycat_engine::machine::{GREAT_EFFORT, Task, decode_operation, total_effort};

/// The size in bytes from which a command with parts is not decoded for an estimate.
const LONG: usize = 32 * 1024;

impl Store {
    pub(super) fn estimate(&self, task: Task<'_>) -> u64 {
        match task {
            Task::Command(bytes) => match puts::borrowed(bytes) {
                Some((_, put)) => self.of_key(put.key),
                None if bytes.len() >= LONG => GREAT_EFFORT,
                None => decode_operation(bytes).map_or(0, |command| self.of_command(&command)),
            },
            Task::Close(session) => self.parts.get(&session).map_or(0, |part| {
                let others = (part.locks.len() + part.watches.len()) as u64;
                total_effort(part.keys.iter().map(|it| self.of_delete(it.key())).chain([others]))
            }),
            Task::Timer(timer) => match decode_operation(&timer.data) {
                Some(TimerData::Key(key)) => self.of_delete(&key),
                _ => 1,
            },
        }
    }

    fn of_key(&self, key: &[u8]) -> u64 {
        1 + self.watches.count(key)
    }

    fn of_delete(&self, key: &[u8]) -> u64 {
        self.of_key(key) + self.defrag.0.copies(self.keys.len())
    }

    fn of_range(&self, range: &KeyRange, limit: u64) -> u64 {
        let records = (0..limit).zip(list::within(&self.keys, range));
        1 + total_effort(records.map(|(_, record)| self.of_delete(record.key())))
    }

    fn of_command(&self, command: &Command) -> u64 {
        match command {
            Command::Put { key, .. }
            | Command::Add { key, .. }
            | Command::Create { prefix: key, .. } => self.of_key(key),
            Command::Delete { key, .. } => self.of_delete(key),
            Command::DeletePrefix { prefix, limit } => {
                self.of_range(&KeyRange::of_prefix(prefix.clone()), *limit)
            }
            Command::DeleteRange { range, limit } => self.of_range(range, *limit),
            Command::Transaction { then, otherwise, .. } => {
                total_effort(then.iter().chain(otherwise).map(|one| self.of_operation(one)))
            }
            Command::Batch(all) => total_effort(all.iter().map(|one| self.of_command(one))),
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                self.of_command(command)
            }
            Command::Inline { keys } => keys.len() as u64,
            _ => 1,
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
                1 + total_effort(
                    (0..scan.limit).zip(list::within(&self.keys, &scan.range)).map(|_| 1),
                )
            }
            Operation::Get { .. } => 1,
        }
    }
}
