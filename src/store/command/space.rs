//! The effect of a command on the space of the log.

use super::puts;
use crate::{Command, Operation};
use copycat_engine::machine::CompactionMode::{self, Release, Snapshot, Tombstone};
use copycat_protocol::store::{etcd, history};

/// Returns the mode of the part that the log drops last. The store's modes rise in that order.
fn last_dropped(modes: impl Iterator<Item = CompactionMode>) -> CompactionMode {
    modes.max_by_key(|&mode| mode as u8).unwrap_or(Release)
}

fn deletes(operation: &etcd::Operation) -> bool {
    let mut found = false;
    operation.visit(&mut |part| found |= matches!(part, etcd::Operation::Delete { .. }));
    found
}

/// Returns when the log may drop a command's entry.
pub(crate) fn mode(command: &Command) -> CompactionMode {
    use Command as C;
    match command {
        C::Put { ttl_ms, .. } | C::Create { ttl_ms, .. } | C::Add { ttl_ms, .. } => {
            puts::mode(*ttl_ms)
        }
        // All servers must have a removal before it is dropped.
        C::Delete { .. }
        | C::DeletePrefix { .. }
        | C::DeleteRange { .. }
        | C::DeleteAll { .. }
        | C::Etcd(etcd::Command::Revoke(_)) => Tombstone,
        C::Import(import) => {
            last_dropped(import.puts.iter().map(mode).chain(import.prune.then_some(Tombstone)))
        }
        C::Etcd(etcd::Command::Kv(operation)) if deletes(operation) => Tombstone,
        C::Etcd(etcd::Command::Kv(_)) | C::Acknowledge { .. } => Release,
        C::Transaction { then, otherwise, .. } => {
            last_dropped(then.iter().chain(otherwise).map(|operation| match operation.put() {
                Some(put) => puts::mode(put.ttl_ms),
                None if operation.deletes() => Tombstone,
                None => Release,
            }))
        }
        C::Batch(_) | C::Guarded { .. } | C::Returning { .. } => {
            last_dropped(command.parts().iter().map(mode))
        }
        // No other command has a value that could stay in its entry without a hold.
        _ => Snapshot,
    }
}

/// Returns whether a command is logged even if the disks or the quotas are full.
pub(crate) fn frees(command: &Command) -> bool {
    use Command as C;
    match command {
        C::Transaction { then, otherwise, .. } => {
            let mut all = then.iter().chain(otherwise);
            all.clone().any(Operation::deletes)
                && all.all(|operation| operation.deletes() || operation.reads())
        }
        C::Batch(_) | C::Guarded { .. } | C::Returning { .. } => {
            !command.parts().is_empty() && command.parts().iter().all(frees)
        }
        C::Import(import) => import.prune && import.puts.is_empty(),
        C::Etcd(etcd::Command::Kv(operation)) => {
            deletes(operation) && crate::etcd::put_totals(operation).count == 0
        }
        C::Put { .. }
        | C::Create { .. }
        | C::Add { .. }
        | C::Touch { .. }
        | C::Watch { .. }
        | C::Subscribe { .. }
        | C::Lock { .. }
        | C::Acquire { .. }
        | C::Claim { .. }
        | C::Wait { .. }
        | C::LockInNewSession { .. }
        | C::SetLockValue { .. }
        | C::Downgrade { .. }
        | C::SetMemory { .. }
        | C::Acknowledge { .. }
        | C::History(history::Command::Undo(_))
        | C::Etcd(etcd::Command::Grant { .. }) => false,
        // An operator must be able to stop the client that fills the disk.
        C::SetQuota(_)
        | C::Delete { .. }
        | C::DeletePrefix { .. }
        | C::DeleteRange { .. }
        | C::DeleteAll { .. }
        | C::Inline { .. }
        | C::Unwatch { .. }
        | C::Resync { .. }
        | C::BoundEvents { .. }
        | C::Unlock { .. }
        | C::Revoke { .. }
        | C::Dismiss { .. }
        | C::EndWait { .. }
        | C::Abandon { .. }
        | C::EndOrphans(_)
        | C::History(_)
        | C::Values(_)
        | C::Etcd(_) => true,
    }
}
