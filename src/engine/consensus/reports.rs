//! The reports that members send each other about themselves.

use super::Engine;
use crate::machine::Capacity;
use copycat_protocol::ServerId;
use copycat_protocol::layout::check_zone;
use copycat_protocol::report::Report;

/// The segments that a log takes however little it holds: the active one and the next.
const OPEN_SEGMENTS: u64 = 2;
/// The same with those of the reserve.
const FIXED_SEGMENTS: u64 = OPEN_SEGMENTS + 2;

impl Engine {
    /// Returns this server's report, or `None` while its state is lent.
    pub fn report(&self) -> Option<Report> {
        let files = self.storage.file_bytes();
        let [keys, history] = self.executor_slot.resident()?.disk_bytes();
        let (lost_values, lost_keys) = self.executor_slot.resident()?.lost_keys();
        let keys = keys.min(files);
        let history = history.min(files - keys);
        let (log, segment) = (files - keys - history, self.storage.options().segment_size);
        Some(Report {
            capacity: self.room.capacity,
            rate: self.own_write_rate(),
            is_full: self.room.is_full,
            free: self.free_space().unwrap_or(0),
            keys,
            history,
            log,
            dead: log.saturating_sub(OPEN_SEGMENTS * u64::from(segment)),
            zone: self.placement.zone.clone(),
            is_barred: self.placement.is_barred,
            holds_level: self.holds_level(),
            damage: self.damage(),
            repairs: self.repairs.count,
            lost_values,
            lost_keys,
            erased: Some(self.erased_through()),
            ..Report::default()
        })
    }

    /// Records the report of another member.
    pub fn set_report(&mut self, member: ServerId, mut report: Report) {
        if check_zone(&report.zone).is_err() {
            report.zone.clear();
        }
        let members = &self.configurations.current().members;
        self.room.reports.insert(member, report);
        self.room.reports.retain(|id, _| members.contains_key(id));
    }

    /// Lets the disk count as no larger than this for the quota, in bytes.
    pub fn limit_capacity(&mut self, bytes: u64) {
        self.room.most_capacity = Some(bytes);
    }

    /// Updates this server's capacity. A snapshot that is being written or received would falsify
    /// it. A disk that another program has suddenly filled must not cost the cluster its history.
    pub(super) fn measure_capacity(&mut self) {
        let fixed = FIXED_SEGMENTS * u64::from(self.storage.options().segment_size);
        let own = self.storage.file_bytes();
        let seen = self.free_space().map(|free| free.saturating_add(own).saturating_sub(fixed));
        let seen = seen.map(|bytes| bytes.min(self.room.most_capacity.unwrap_or(u64::MAX)));
        let is_exact = !self.room.is_full && !self.is_working() && !self.is_receiving();
        self.room.capacity = if is_exact { seen } else { seen.max(self.room.capacity) };
    }

    /// Returns the sizes that bound the data, if any voter has reported its memory. A minority of
    /// small disks does not limit the cluster.
    pub fn capacity(&self) -> Option<Capacity> {
        let disks = || self.capacities().map(|bytes| bytes.unwrap_or(u64::MAX));
        let is_common = |&bytes: &u64| disks().filter(|&it| it >= bytes).count() >= self.quorum();
        let disk = disks().filter(is_common).max().filter(|&bytes| bytes < u64::MAX);
        Some(Capacity { memory: self.least_memory()?, disk })
    }

    /// Returns the capacity of each voter, if it is known.
    pub(super) fn capacities(&self) -> impl Iterator<Item = Option<u64>> {
        self.configuration().voters().map(|id| match id == self.id {
            true => self.room.capacity,
            false => self.room.reports.get(&id)?.capacity,
        })
    }
}
