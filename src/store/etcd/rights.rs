//! The rights that the etcd API needs. As in etcd, a range needs the right to all of its keys, and
//! a lease belongs to whoever may write the keys that it has.

use super::{EtcdReader, each_put};
use crate::KeyRange;
use copycat_protocol::access::{AccessError, ClusterRight, Need, Right, Rights, Space};
use copycat_protocol::store::etcd::{Command, Operation, Query};
use std::collections::BTreeSet;

fn check_keys(operation: &Operation, rights: Rights<'_>) -> Result<(), AccessError> {
    let mut verdict = Ok(());
    operation.needs(&mut |need| {
        verdict = verdict.and_then(|()| match need {
            Need::Key(key, right) => rights.check(Space::Keys, key, right),
            Need::Range(range, right) => rights.check_range(range, right),
            _ => rights.check_cluster(ClusterRight::Admin),
        });
    });
    verdict
}

impl EtcdReader<'_> {
    /// Checks a right to all keys of a lease.
    pub(crate) fn check_lease(
        &self,
        id: i64,
        right: Right,
        rights: Rights<'_>,
    ) -> Result<(), AccessError> {
        let Some(keys) = self.keys_of_lease(id) else { return Ok(()) };
        let Some((first, last)) = keys.iter().next().zip(keys.iter().next_back()) else {
            return Ok(());
        };
        // One rule usually covers them all.
        let start = first.key().to_vec();
        let end = Some([last.key(), &[0]].concat());
        rights.check_range(&KeyRange { start, end, ..KeyRange::default() }, right).or_else(|_| {
            keys.iter().try_for_each(|record| rights.check(Space::Keys, record.key(), right))
        })
    }

    pub(crate) fn authorize_etcd(
        &self,
        command: &Command,
        rights: Rights<'_>,
    ) -> Result<(), AccessError> {
        match command {
            Command::Kv(operation) => {
                check_keys(operation, rights)?;
                let mut leases = BTreeSet::new();
                each_put(operation, |put| leases.extend((put.lease != 0).then_some(put.lease)));
                leases.into_iter().try_for_each(|id| self.check_lease(id, Right::Write, rights))
            }
            // It drops the history of all keys.
            Command::Compact(_) => rights
                .check_range(&KeyRange::default(), Right::Write)
                .or_else(|_| rights.check_cluster(ClusterRight::Admin)),
            Command::Alarm { .. } => rights.check_cluster(ClusterRight::Admin),
            Command::Grant { .. } => rights.sessions().then_some(()).ok_or(AccessError::Sessions),
            Command::Revoke(id) | Command::KeepAlive(id) => {
                if !rights.sessions() && self.keys_of_lease(*id).is_none_or(|keys| keys.len() == 0)
                {
                    return Err(AccessError::Sessions);
                }
                self.check_lease(*id, Right::Write, rights)
            }
            Command::KeepAlives(ids) => {
                ids.iter().try_for_each(|&id| self.authorize_etcd(&Command::KeepAlive(id), rights))
            }
        }
    }

    /// Checks that a command reads no value which was gone before the caller's token existed. A
    /// server may have only stubs of those changes, so only a leader checks this, before the log.
    pub(crate) fn authorize_past_reads(
        &self,
        command: &Command,
        rights: Rights<'_>,
    ) -> Result<(), AccessError> {
        match command {
            Command::Kv(operation)
                if self.history.hides_revision(operation, rights)
                    > self.history.hides_revision(operation, Rights::ALL) =>
            {
                Err(AccessError::Keys(Right::Write))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn authorize_etcd_query(
        &self,
        query: &Query,
        rights: Rights<'_>,
    ) -> Result<(), AccessError> {
        match query {
            Query::Kv(operation) => check_keys(operation, rights),
            Query::Events { keys, .. } => rights.check_range(&keys.range(), Right::Read),
            Query::TimeToLive { id, keys } => {
                if !rights.sessions() && rights.cluster() < ClusterRight::Read {
                    rights.visible(Space::Keys, &KeyRange::default())?;
                }
                if *keys { self.check_lease(*id, Right::Read, rights) } else { Ok(()) }
            }
            Query::Leases if !rights.sessions() => rights.check_cluster(ClusterRight::Read),
            Query::Leases | Query::Status => Ok(()),
        }
    }
}
