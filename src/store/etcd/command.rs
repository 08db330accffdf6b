//! The commands of the etcd API.

use super::{PlainPut, RESPONSE_BYTES, load};
use crate::bounds::Sums;
use crate::quotas::Weight;
use crate::quotas::growth::{Odds, Plan};
use crate::subject::{Reply, Subject, Turn};
use crate::{Context, Event, Store};
use copycat_engine::machine::{CompactionMode, GREAT_EFFORT, Principal};
use copycat_extension::Output;
use copycat_extension::etcd::Command::{Alarm, Compact, Grant, KeepAlive, KeepAlives, Kv, Revoke};
use copycat_extension::etcd::{self, Error, Operation, Response};
use copycat_protocol::access::{AccessError, Right, Space};
use copycat_protocol::audit::Subjects;

pub(crate) enum Command<'a> {
    Put(PlainPut<'a>),
    Other(&'a etcd::Command),
}

fn deletes(operation: &Operation) -> bool {
    let mut found = false;
    operation.visit(&mut |it| found |= matches!(it, Operation::Delete { .. }));
    found
}

impl<'a> Subject<'a> for Command<'a> {
    fn validate(&self, _: &mut Sums) -> bool {
        match self {
            Self::Other(Kv(operation)) => operation.validate().is_ok(),
            Self::Other(KeepAlives(ids)) => (1..=etcd::RENEWALS).contains(&ids.len()),
            Self::Other(Compact(_) | Alarm { .. } | Grant { .. } | Revoke(_) | KeepAlive(_))
            | Self::Put(_) => true,
        }
    }

    fn mode(&self) -> CompactionMode {
        match self {
            Self::Other(Kv(operation)) if deletes(operation) => CompactionMode::Tombstone,
            Self::Other(Revoke(_)) => CompactionMode::Tombstone,
            Self::Other(Kv(_)) | Self::Put(_) => CompactionMode::Release,
            Self::Other(
                Compact(_) | Alarm { .. } | Grant { .. } | KeepAlive(_) | KeepAlives(_),
            ) => CompactionMode::Snapshot,
        }
    }

    fn frees(&self) -> bool {
        match self {
            Self::Other(Kv(operation)) => deletes(operation) && load(operation).0 == 0,
            Self::Other(Compact(_) | Alarm { .. } | Revoke(_) | KeepAlive(_) | KeepAlives(_)) => {
                true
            }
            Self::Other(Grant { .. }) | Self::Put(_) => false,
        }
    }

    fn authorize(&self, store: &Store, caller: &Principal<'_>) -> Result<(), AccessError> {
        match self {
            Self::Put(put) => {
                caller.rights.check(Space::Keys, put.key, Right::Write)?;
                store.check_lease(put.lease, Right::Write, caller.rights)
            }
            Self::Other(command) => store.authorize_etcd(command, caller.rights),
        }
    }

    fn audit(&self, subjects: &mut Subjects) {
        match self {
            Self::Put(put) => subjects.add("key", put.key),
            Self::Other(command) => command.add_subjects(subjects),
        }
    }

    fn cost(&self, store: &Store) -> u64 {
        let after = |index| store.history.count_after(index);
        match self {
            Self::Put(put) => store.of_key(put.key),
            Self::Other(Kv(operation)) => 1 + store.of_etcd_operation(operation),
            Self::Other(Compact(at)) => 1 + (after(0) - after(at.cast_unsigned())) / 8,
            Self::Other(Revoke(id)) => {
                1 + store.leases.session_of(*id).map_or(0, |it| store.of_close(it))
            }
            Self::Other(Grant { .. } | KeepAlive(_) | Alarm { .. }) => 1,
            // A costly command waits behind others, which a renewal must not.
            Self::Other(KeepAlives(ids)) => 1 + ids.len() as u64 / 64,
        }
    }

    fn grow(&self, plan: &mut Plan<'a>, _: Odds) {
        let store = plan.store;
        match *self {
            // A logged write checks the quotas itself, because etcd's other errors come first.
            _ if plan.index.is_some() => {}
            Self::Put(PlainPut { key, value, lease }) if store.leases.session_of(lease).is_ok() => {
                plan.write(key.into(), Weight::new(key, value.len(), ""), true);
            }
            // A costly operation must not hold up the leader.
            Self::Other(Kv(operation)) if self.cost(store) <= GREAT_EFFORT => {
                let next = store.history.revisions().latest + 1;
                let planned = super::plan::Plan::make(store, operation, next, RESPONSE_BYTES);
                for write in planned.iter().flat_map(|(_, writes)| writes) {
                    let (key, weight) = write.weight();
                    plan.write(key.to_vec().into(), weight, true);
                }
            }
            Self::Put(_) | Self::Other(_) => {}
        }
    }

    fn apply(&self, store: &mut Store, _: &mut Turn, context: &mut Context<Event>) -> Reply {
        let result = match *self {
            Self::Put(put) => store.apply_plain_put(put, context),
            Self::Other(command) => store.alarms.check(command).and_then(|()| match *command {
                Kv(ref operation) => store.transact(operation, context),
                Compact(at) if at <= store.compacted() => Err(store.compacted_error()),
                Compact(at) if at > store.revision() => Err(Error::FutureRevision),
                Compact(at) => {
                    store.history.compact_revisions(at.cast_unsigned(), context.level());
                    Ok(Response::Done)
                }
                Grant { id, ttl } => store.grant_lease(id, ttl, context),
                Revoke(id) => store.revoke_lease(id, context),
                KeepAlive(id) => {
                    store.leases.renew(id, context).map(|ttl| Response::Lease { id, ttl })
                }
                KeepAlives(ref ids) => {
                    let ttls = ids.iter().map(|&id| store.leases.renew(id, context).ok());
                    Ok(Response::Renewed(ttls.collect()))
                }
                Alarm { alarm, is_raised } => store.alarms.set(alarm, is_raised),
            }),
        };
        Reply::Extended(Output::Etcd(store.reply(result)))
    }
}
