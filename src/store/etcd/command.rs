//! The commands of the etcd API.

use super::{Applied, PlainPut, RESPONSE_BYTES};
use crate::quotas::Weight;
use crate::quotas::growth::Plan;
use crate::{Context, Event, Output, Store};
use copycat_engine::machine::GREAT_EFFORT;
use copycat_protocol::store::etcd::Command::{
    self, Alarm, Compact, Grant, KeepAlive, KeepAlives, Kv, Revoke,
};
use copycat_protocol::store::etcd::{Error, Response};

/// A logged write checks the quotas itself, because etcd's other errors come first. So these plans
/// are only those of a leader, before the log.
impl<'a> Plan<'a> {
    pub(crate) fn add_plain_put(&mut self, PlainPut { key, value, lease }: PlainPut<'a>) {
        if self.index.is_none() && self.store.leases.session_of(lease).is_ok() {
            self.write(key.into(), Weight::new(key, value.len(), ""), true);
        }
    }

    pub(crate) fn add_etcd(&mut self, command: &Command) {
        let store = self.store;
        // A costly operation must not hold up the leader.
        if let (Kv(operation), None) = (command, self.index)
            && store.etcd_cost(command) <= GREAT_EFFORT
        {
            let next = store.history.revisions().latest + 1;
            let planned = super::plan::Plan::make(store, operation, next, RESPONSE_BYTES);
            for write in planned.iter().flat_map(|(_, writes)| writes) {
                let (key, weight) = write.weight();
                self.write(key.to_vec().into(), weight, true);
            }
        }
    }
}

impl Store {
    pub(crate) fn etcd_cost(&self, command: &Command) -> u64 {
        let after = |index| self.history.count_after(index);
        1 + match command {
            Kv(operation) => self.of_etcd_operation(operation),
            Compact(at) => (after(0) - after(at.cast_unsigned())) / 8,
            Revoke(id) => self.leases.session_of(*id).map_or(0, |it| self.close_cost(it)),
            Grant { .. } | KeepAlive(_) | Alarm { .. } => 0,
            // A costly command waits behind others, which a renewal must not.
            KeepAlives(ids) => ids.len() as u64 / 64,
        }
    }

    pub(crate) fn apply_etcd(&mut self, command: &Command, context: &mut Context<Event>) -> Output {
        let applied = self.alarms.check(command).and_then(|()| match *command {
            Kv(ref operation) => self.transact(operation, context),
            Compact(at) if at <= self.compacted() => Err(self.compacted_error()),
            Compact(at) if at > self.revision() => Err(Error::FutureRevision),
            Compact(at) => {
                self.history.compact_revisions(at.cast_unsigned(), context.level());
                Ok(Ok(Response::Done))
            }
            Grant { id, ttl } => self.grant_lease(id, ttl, context),
            Revoke(id) => self.revoke_lease(id, context).map(Ok),
            KeepAlive(id) => {
                self.leases.renew(id, context).map(|ttl| Ok(Response::Lease { id, ttl }))
            }
            KeepAlives(ref ids) => {
                let ttls = ids.iter().map(|&id| self.leases.renew(id, context).ok());
                Ok(Ok(Response::Renewed(ttls.collect())))
            }
            Alarm { alarm, is_raised } => self.alarms.set(alarm, is_raised).map(Ok),
        });
        self.etcd_output(applied)
    }

    pub(super) fn etcd_output(&self, applied: Applied) -> Output {
        match applied {
            Ok(Err(exceeded)) => Output::Exceeded(exceeded),
            Ok(Ok(response)) => Output::Etcd(self.reply(Ok(response))),
            Err(error) => Output::Etcd(self.reply(Err(error))),
        }
    }
}
