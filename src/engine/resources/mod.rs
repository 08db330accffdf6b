//! The memory and the disks of the members, and what a leader accepts when they run short.
//!
//! Members send each other a [`Report`] about themselves, outside of the log. Only voters limit the
//! cluster, and a minority of small disks does not. This part measures the disk, transfers
//! leadership away from a full one, and tells the others their limits. It reads no state machine.

mod disk;
mod memory;

pub(crate) use disk::OPEN_SEGMENTS;

use crate::machine::Capacity;
use crate::raft::Raft;
use copycat_protocol::ServerId;
use copycat_protocol::layout::check_zone;
use copycat_protocol::report::Report;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Resources {
    disk: disk::Disk,
    /// The memory limit that each member has reported, in bytes.
    memory: BTreeMap<ServerId, u64>,
    /// The last report of each other member.
    reports: BTreeMap<ServerId, Report>,
}

impl Resources {
    pub(crate) fn set_report(&mut self, raft: &Raft, member: ServerId, mut report: Report) {
        if check_zone(&report.zone).is_err() {
            report.zone.clear();
        }
        self.reports.insert(member, report);
        self.reports.retain(|id, _| raft.configuration().members.contains_key(id));
    }

    pub(crate) fn report_of(&self, member: ServerId) -> Option<&Report> {
        self.reports.get(&member)
    }

    /// See [`Engine::capacity`](crate::Engine::capacity).
    pub(crate) fn capacity(&self, raft: &Raft) -> Option<Capacity> {
        let disks = || self.disks_of_voters(raft).map(|bytes| bytes.unwrap_or(u64::MAX));
        let is_common =
            |&size: &u64| disks().filter(|&other| other >= size).count() >= raft.quorum();
        let disk = disks().filter(is_common).max().filter(|&bytes| bytes < u64::MAX);
        Some(Capacity { memory: self.least_memory(raft)?, disk })
    }

    /// Returns the capacity of each voter's disk, if it is known.
    pub(crate) fn disks_of_voters(&self, raft: &Raft) -> impl Iterator<Item = Option<u64>> {
        raft.configuration().voters().map(|id| match id == raft.id() {
            true => self.own_capacity(),
            false => self.reports.get(&id)?.capacity,
        })
    }

    /// Returns the bytes per second that a majority of the voters can take, if they have reported
    /// a limit.
    pub(crate) fn write_rate_of_majority(&self, raft: &Raft) -> Option<u64> {
        if self.reports.values().all(|report| report.rate.is_none()) {
            return None;
        }
        let configuration = raft.configuration();
        let can_store = |&id: &ServerId| {
            configuration.is_available(id) && raft.progress(id).is_none_or(|voter| !voter.is_full)
        };
        let rate = |id| self.reports.get(&id).and_then(|report| report.rate).unwrap_or(u64::MAX);
        let mut rates: Vec<_> = configuration.voters().filter(can_store).map(rate).collect();
        rates.sort_unstable_by(|a, b| b.cmp(a));
        rates.get(raft.quorum() - 1).copied().filter(|&rate| rate < u64::MAX)
    }
}
