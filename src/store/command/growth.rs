//! What a command would store, as the quotas check it.

use super::puts::Put;
use super::validity::DELETED_KEYS;
use crate::etcd::PlainPut;
use crate::quotas::Weight;
use crate::quotas::growth::{Execution, GrowthPlan};
use crate::write::import::pruned;
use crate::{Command, Condition, KeyRange, Operation, Store};
use copycat_engine::machine::GREAT_EFFORT;
use copycat_protocol::store::etcd;
use copycat_protocol::store::import::Import;
use copycat_protocol::store::limits::default_type;

impl<'a> GrowthPlan<'a> {
    pub(super) fn add_put(
        &mut self,
        store: &'a Store,
        put: Put<'a>,
        condition: &Condition,
        execution: Execution,
    ) {
        let content_type = match store.keys.type_to_put(put, self.level) {
            Ok(content_type) => content_type,
            Err(_) if execution == Execution::OnlyCommand => return,
            // An earlier part may replace the scalar.
            Err(_) => default_type(put.value),
        };
        let weight = Weight::new(put.key, put.value.len(), content_type);
        let may_mismatch = content_type != put.content_type && execution != Execution::OnlyCommand;
        let is_certain = execution >= Execution::Certain && !put.ephemeral && !may_mismatch;
        self.write_if(put.key, condition, weight, is_certain);
    }

    pub(super) fn add_command(
        &mut self,
        store: &'a Store,
        command: &'a Command,
        execution: Execution,
    ) {
        use Command as C;
        let is_certain = execution >= Execution::Certain;
        match command {
            &C::Put {
                ref key,
                ref value,
                ref content_type,
                ttl_ms,
                ephemeral,
                keep,
                ref condition,
            } => {
                let put = Put { key, value, content_type, ttl_ms, ephemeral, keep };
                self.add_put(store, put, condition, execution);
            }
            C::Create { prefix, value, content_type, .. } => {
                self.create(prefix, value.len(), content_type, store.is_extended);
            }
            C::Add { key, by, condition, .. } => {
                self.write_if(key, condition, self.of_sum(key, *by), false);
            }
            C::Delete { key, condition } => {
                self.write_if(key, condition, Weight::default(), is_certain);
            }
            C::DeletePrefix { prefix, limit } => {
                self.remove_range(&KeyRange::of_prefix(prefix.clone()), *limit, is_certain);
            }
            C::DeleteRange { range, limit } => self.remove_range(range, *limit, is_certain),
            // It may be refused, while the other parts of its batch are executed.
            C::DeleteAll { .. } => {}
            C::Import(import) => {
                self.add_import(store, import, execution == Execution::OnlyCommand);
            }
            C::Transaction { condition, then, otherwise, .. } => {
                let is_known = execution == Execution::OnlyCommand;
                let branches: [&[_]; 2] = match is_known {
                    true if store.predicates().holds(condition) => [then, &[]],
                    true => [otherwise, &[]],
                    false => [then, otherwise],
                };
                branches
                    .into_iter()
                    .flatten()
                    .for_each(|operation| self.add_operation(operation, is_known));
            }
            C::Batch(parts) => {
                let execution = execution.min(Execution::Certain);
                parts.iter().for_each(|part| self.add_command(store, part, execution));
            }
            C::Guarded { lock, token, command } if execution == Execution::OnlyCommand => {
                if store.locks.token_holds(lock, *token) {
                    self.add_command(store, command, execution);
                }
            }
            C::Guarded { command, .. } | C::Returning { command, .. } => {
                self.add_command(store, command, Execution::Possible);
            }
            C::Watch { .. }
            | C::Subscribe { .. }
            | C::Lock { .. }
            | C::Acquire { .. }
            | C::Claim { .. }
            | C::Wait { .. }
            | C::LockInNewSession { .. }
            | C::SetLockValue { .. } => self.claims += 1,
            C::Etcd(command) => self.add_etcd(store, command),
            // Finding the keys of an undo is costly, so it checks the quotas itself.
            C::History(_)
            | C::Touch { .. }
            | C::Inline { .. }
            | C::Unwatch { .. }
            | C::Resync { .. }
            | C::BoundEvents { .. }
            | C::Downgrade { .. }
            | C::Unlock { .. }
            | C::Revoke { .. }
            | C::Dismiss { .. }
            | C::EndWait { .. }
            | C::Abandon { .. }
            | C::EndOrphans(_)
            | C::SetQuota(_)
            | C::SetMemory { .. }
            | C::Acknowledge { .. }
            | C::Values(_) => {}
        }
    }

    /// Only as the whole command is an import certain to have either all its effects or none.
    fn add_import(&mut self, store: &'a Store, import: &'a Import, is_certain: bool) {
        for (put, only_creates) in import.each_put() {
            if !(is_certain && only_creates && store.keys.version(put.key).is_some()) {
                let weight = Weight::new(put.key, put.value.len(), put.content_type);
                self.write(put.key.into(), weight, is_certain);
            }
        }
        // It hardly adds more than it has puts, so this check stays quick.
        let freed = if is_certain { DELETED_KEYS + import.puts.len() as u64 } else { 0 };
        for (_, record) in (0..freed).zip(pruned(&store.keys, import)) {
            self.write(record.key().into(), Weight::default(), true);
        }
    }

    fn add_operation(&mut self, operation: &'a Operation, is_certain: bool) {
        match operation {
            Operation::Put { key, value, content_type, .. }
            | Operation::PutEphemeral { key, value, content_type, .. }
            | Operation::PutKeeping { key, value, content_type, .. } => {
                self.write(key.into(), Weight::new(key, value.len(), content_type), is_certain);
            }
            Operation::Add { key, by } => self.write(key.into(), self.of_sum(key, *by), false),
            Operation::Delete { key } => self.write(key.into(), Weight::default(), is_certain),
            Operation::DeleteRange { range, limit } => self.remove_range(range, *limit, is_certain),
            // Only the first keys count as freed, so that this check stays quick.
            Operation::DeleteAll { range } => self.remove_range(range, DELETED_KEYS, is_certain),
            Operation::Get { .. } | Operation::List(_) | Operation::ListAll(_) => {}
        }
    }
}

/// A logged write checks the quotas itself, because etcd's other errors come first. So these plans
/// are only those of a leader, before the log.
impl<'a> GrowthPlan<'a> {
    pub(super) fn add_plain_put(
        &mut self,
        store: &Store,
        PlainPut { key, value, lease }: PlainPut<'a>,
    ) {
        if self.index.is_none() && store.etcd.leases().session_of(lease).is_ok() {
            self.write(key.into(), Weight::new(key, value.len(), ""), true);
        }
    }

    fn add_etcd(&mut self, store: &Store, command: &etcd::Command) {
        // A costly operation must not hold up the leader.
        if let (etcd::Command::Kv(operation), None) = (command, self.index)
            && store.costs().etcd_cost(command) <= GREAT_EFFORT
        {
            let write = |key: &[u8], weight| self.write(key.to_vec().into(), weight, true);
            store.etcd_reader().planned_weights(operation, write);
        }
    }
}
