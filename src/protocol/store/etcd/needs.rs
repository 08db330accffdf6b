//! The keys that a request names, for access control and audit records.

use super::{Command, Keys, Operation, Query};
use crate::access::{Need, Right};
use crate::audit::Subjects;
use crate::ranges::{KeyRange, behind};

impl Keys {
    /// Reports the need of a right to all of these keys.
    pub fn needs(&self, right: Right, need: &mut dyn FnMut(Need<'_>)) {
        if self.range_end.is_empty() {
            need(Need::Key(&self.key, right));
        } else if behind(&self.key).as_ref() == Some(&self.range_end) {
            need(Need::Range(&KeyRange::of_prefix(self.key.clone()), right));
        } else {
            need(Need::Range(&self.range(), right));
        }
    }
}

impl Operation {
    /// Reports the rights to keys that all branches need.
    pub fn needs(&self, need: &mut dyn FnMut(Need<'_>)) {
        self.visit(&mut |operation| match operation {
            Self::Range(range) => range.keys.needs(Right::Read, need),
            Self::Put(put) => need(Need::Key(&put.key, Right::Write)),
            Self::Delete { keys, .. } => keys.needs(Right::Write, need),
            Self::Txn { compare, .. } => {
                compare.iter().for_each(|compare| compare.keys.needs(Right::Read, need));
            }
        });
    }
}

fn add_lease(id: i64, subjects: &mut Subjects) {
    subjects.add("lease", format!("{id:016x}").as_bytes());
}

impl Command {
    /// Adds the command's keys or its lease to an audit record.
    pub fn add_subjects(&self, subjects: &mut Subjects) {
        match self {
            Self::Kv(operation) => operation.needs(&mut |need| subjects.add_need(need)),
            Self::Compact(_) | Self::Alarm { .. } | Self::Grant { id: 0, .. } => {}
            Self::Grant { id, .. } | Self::Revoke(id) | Self::KeepAlive(id) => {
                add_lease(*id, subjects);
            }
            Self::KeepAlives(ids) => ids.iter().for_each(|&id| add_lease(id, subjects)),
        }
    }
}

impl Query {
    /// Adds the query's keys or its lease to an audit record.
    pub fn add_subjects(&self, subjects: &mut Subjects) {
        match self {
            Self::Kv(operation) => operation.needs(&mut |need| subjects.add_need(need)),
            Self::Events { keys, .. } => keys.needs(Right::Read, &mut |it| subjects.add_need(it)),
            Self::TimeToLive { id, .. } => add_lease(*id, subjects),
            Self::Leases | Self::Status => {}
        }
    }
}
