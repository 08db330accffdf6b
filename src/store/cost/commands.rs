//! Estimates of the keys that a command changes or reads, and of the events that it sends.

use super::{CostEstimator, LISTED, read_cost};
use crate::keys::list;
use crate::{Command, KeyRange, Operation, Quota};
use copycat_engine::machine::{GREAT_EFFORT, total_effort};
use copycat_protocol::store::import::Import;
use copycat_protocol::store::limits::WHOLE_KEYS;
use copycat_protocol::store::values;

impl CostEstimator<'_> {
    pub(crate) fn command_cost(&self, command: &Command) -> u64 {
        Interaction::default().after(command).cost(self.cost_alone(command))
    }

    /// Returns the cost of a command as if each of its parts met the present state.
    fn cost_alone(&self, command: &Command) -> u64 {
        use Command as C;
        match command {
            C::Put { key, .. } | C::Create { prefix: key, .. } | C::Add { key, .. } => {
                self.key_cost(key)
            }
            C::Delete { key, .. } => self.key_cost(key),
            C::DeletePrefix { prefix, limit } => {
                self.range_cost(&KeyRange::of_prefix(prefix.clone()), *limit)
            }
            C::DeleteRange { range, limit } => self.range_cost(range, *limit),
            C::DeleteAll { range } => self.range_cost(range, WHOLE_KEYS),
            C::Import(import) => self.import_cost(import),
            C::Inline { keys } => keys.len() as u64,
            C::Transaction { then, otherwise, .. } => total_effort(
                then.iter().chain(otherwise).map(|operation| self.operation_cost(operation)),
            ),
            C::Batch(parts) => total_effort(parts.iter().map(|part| self.cost_alone(part))),
            C::Guarded { command, .. }
            | C::Returning { command, .. }
            | C::Wait { request: command, .. }
            | C::LockInNewSession { request: command, .. } => self.cost_alone(command),
            C::Claim { lock, refuse_deadlock: true, .. } => {
                let steps =
                    self.locks.get(lock).map_or(0, |found| self.locks.search_steps(found, true));
                self.lock_cost(lock) + steps / LISTED
            }
            C::Lock { lock, .. }
            | C::Acquire { lock, .. }
            | C::Claim { lock, .. }
            | C::SetLockValue { lock, .. } => self.lock_cost(lock),
            C::Downgrade { lock, .. }
            | C::Unlock { lock, .. }
            | C::Revoke { lock, .. }
            | C::Dismiss { lock, .. }
            | C::EndWait { lock, .. }
            | C::Abandon { lock, .. } => self.release_cost(lock) + self.lock_sessions_cost(lock),
            C::EndOrphans(_) => self.locks.waiter_count() as u64,
            // It counts the keys with its prefix.
            C::SetQuota(Quota::Prefix { .. }) => GREAT_EFFORT.min(self.keys.len() as u64),
            C::Acknowledge { keys } => keys.len() as u64,
            C::History(command) => 1 + self.history_cost(command),
            C::Etcd(command) => self.etcd_cost(command),
            C::Values(values::Command::Rescue { .. } | values::Command::Lose(_)) => {
                1 + self.keys.len() as u64 / 8
            }
            C::Values(values::Command::Moved(_)) => 1 + self.history.archive().len() / 8,
            C::Touch { .. }
            | C::Watch { .. }
            | C::Subscribe { .. }
            | C::Unwatch { .. }
            | C::Resync { .. }
            | C::BoundEvents { .. }
            | C::SetQuota(_)
            | C::SetMemory { .. }
            | C::Values(_) => 1,
        }
    }

    pub(super) fn import_cost(&self, import: &Import) -> u64 {
        let puts = import
            .each_put()
            .map(|(put, _)| self.key_cost(put.key) + self.keys.get(put.key).map_or(0, read_cost));
        let scans = import.prune || import.unchanged_since.is_some();
        let range = scans.then(|| self.range_cost(&import.range, WHOLE_KEYS));
        let search = import.unchanged_since.map(|since| self.history.count_after(since) / LISTED);
        total_effort(puts.chain(range).chain(search))
    }

    fn operation_cost(&self, operation: &Operation) -> u64 {
        match operation {
            Operation::Put { key, .. }
            | Operation::PutEphemeral { key, .. }
            | Operation::PutKeeping { key, .. }
            | Operation::Add { key, .. } => self.key_cost(key),
            Operation::Delete { key } => self.key_cost(key),
            Operation::DeleteRange { range, limit } => self.range_cost(range, *limit),
            Operation::DeleteAll { range } => self.range_cost(range, WHOLE_KEYS),
            Operation::List(scan) | Operation::ListAll(scan) => {
                let records = (0..scan.limit).zip(list::within(self.keys, &scan.range));
                let first =
                    records.map(|(_, record)| if scan.values { read_cost(record) } else { 1 });
                // The page may have other keys than the first ones, with larger values.
                let skips = scan.descending || scan.from.is_some() || scan.separator.is_some();
                let most = scan.max_bytes.min(self.keys.sizes().all) / 1024;
                1 + total_effort(first.chain((skips && scan.values).then_some(most)))
            }
            Operation::Get { key } => self.keys.get(key).map_or(1, read_cost),
        }
    }
}

/// The work that the parts of one command cause each other, which the earlier state hides.
#[derive(Clone, Copy, Default)]
struct Interaction {
    watches: u64,
    /// The cost of reading all that the parts so far have put.
    written: u64,
    /// The cost of the lists that may contain those keys.
    listed: u64,
}

impl Interaction {
    fn after(self, command: &Command) -> Self {
        match command {
            Command::Watch { .. } | Command::Subscribe { .. } => {
                Self { watches: self.watches + 1, ..self }
            }
            Command::Put { value, .. } | Command::Create { value, .. } => self.after_put(value),
            Command::Add { .. } => self.after_put(&[]),
            Command::Transaction { then, otherwise, .. } => {
                then.iter().chain(otherwise).fold(self, Self::after_operation)
            }
            Command::Batch(_) | Command::Import(_) => {
                command.parts().iter().fold(self, Self::after)
            }
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                self.after(command)
            }
            _ => self,
        }
    }

    fn after_operation(self, operation: &Operation) -> Self {
        match operation {
            _ if let Some(put) = operation.put() => self.after_put(put.value),
            Operation::Add { .. } => self.after_put(&[]),
            Operation::List(_) | Operation::ListAll(_) => {
                Self { listed: self.listed + self.written, ..self }
            }
            _ => self,
        }
    }

    fn after_put(self, value: &[u8]) -> Self {
        Self { written: self.written + 1 + value.len() as u64 / 1024, ..self }
    }

    /// Adds this work to that of the parts alone. Each new watch may see each of the other steps.
    fn cost(self, alone: u64) -> u64 {
        let events = alone.saturating_sub(self.watches) * self.watches;
        total_effort([alone, events, self.listed]).max(alone)
    }
}
