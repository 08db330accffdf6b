//! Measurements of a server, for `/metrics`, and the times of the stages of its commands.
//!
//! The tasks and threads of the server raise counters here, which costs an atomic addition each.
//! Only a reader adds anything up. Without the HTTP API there is no reader.

mod backups;
mod clock;
mod directory_warnings;
pub(crate) mod etcd;
pub(crate) mod events;
pub(super) mod feed;
pub(super) mod lag;
pub(crate) mod timeline;
pub(super) mod view;
pub(super) mod votes;
pub(super) mod watchdog;

use super::budgets::Budgets;
use crate::engine::ServerId;
use crate::engine::sessions::EndReason;
use copycat_protocol::limits::Usage;
use copycat_protocol::report::Report;
use copycat_runtime::meter::Meter;
use copycat_runtime::requests::Times;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use timeline::Timeline;

/// The reasons for which ended sessions are counted.
pub(crate) const END_REASONS: [EndReason; 4] =
    [EndReason::Closed, EndReason::TimedOut, EndReason::QueueFull, EndReason::Revoked];

/// A function that returns the report of a server about itself, for other servers.
type Reporter = Box<dyn Fn() -> Vec<u8> + Send + Sync>;

/// The measurements of a server, shared by its parts.
#[derive(Default)]
pub(crate) struct Monitor {
    pub(crate) meter: Meter,
    /// The last known usage of the limits of the replicated state.
    pub(crate) state_limits: Mutex<Vec<Usage>>,
    /// The number of times that this server learned of a new leader, itself included.
    pub(crate) leader_changes: AtomicU64,
    /// The durations of the log's flushes.
    flushes: Mutex<Times>,
    /// The number of entries that became durable.
    pub(crate) flushed_entries: AtomicU64,
    /// The numbers of finished minor and major compactions.
    pub(crate) compactions: [AtomicU64; 2],
    /// True if this server is one of several pods.
    pub(crate) has_siblings: AtomicBool,
    /// True while a compaction runs.
    pub(crate) is_compacting: AtomicBool,
    /// The time that the latest snapshot took, in microseconds; 0 before the first.
    pub(crate) snapshot_us: AtomicU64,
    /// The numbers of sessions that have ended, in the order of [`END_REASONS`].
    pub(crate) sessions_ended: [AtomicU64; END_REASONS.len()],
    /// The numbers of open connections from peers and from native clients.
    pub(crate) peers: Arc<AtomicU64>,
    pub(crate) clients: Arc<AtomicU64>,
    pub(crate) backups: Arc<backups::Backups>,
    pub(crate) budgets: Budgets,
    pub(crate) directory_warnings: directory_warnings::DirectoryWarnings,
    pub(crate) etcd: etcd::EtcdPorts,
    pub(crate) timeline: Timeline,
    round_trips: Mutex<BTreeMap<ServerId, Duration>>,
    reporter: OnceLock<Reporter>,
    reports: Arc<Mutex<BTreeMap<ServerId, Report>>>,
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").finish_non_exhaustive()
    }
}

impl Monitor {
    /// Says how to free a member's disk, and what takes its space.
    pub(crate) fn disk_advice(&self, member: ServerId) -> String {
        let advice = |report: &Report| format!("{} ({})", report.remedy(), report.usage());
        self.reports().get(&member).map_or_else(|| "free up space there".into(), advice)
    }

    /// Returns the last report of each member's disk, with this server's.
    pub(crate) fn reports(&self) -> std::sync::MutexGuard<'_, BTreeMap<ServerId, Report>> {
        self.reports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the source of the status of the backups, which is given the members' reports.
    pub(crate) fn show_backups<F>(&self, status: F)
    where
        F: Fn(BTreeMap<ServerId, Report>) -> Option<copycat_api::backups::BackupStatus>,
        F: Send + Sync + 'static,
    {
        let reports = self.reports.clone();
        self.backups.show(move || {
            let reports = reports.lock().unwrap_or_else(PoisonError::into_inner).clone();
            status(reports)
        });
    }

    pub(crate) fn flushes(&self) -> MutexGuard<'_, Times> {
        self.flushes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn trips(&self) -> MutexGuard<'_, BTreeMap<ServerId, Duration>> {
        self.round_trips.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the time from the latest ping of a peer to its answer.
    pub(crate) fn answered(&self, peer: ServerId, after: Duration) {
        self.trips().insert(peer, after);
        self.etcd.round_trips().entry(peer).or_default().add(after);
    }

    /// Forgets a peer whose connection has ended.
    pub(crate) fn disconnected(&self, peer: ServerId) {
        self.trips().remove(&peer);
    }

    /// Returns the round-trip time to each connected peer that has answered a ping.
    pub(crate) fn round_trips(&self) -> BTreeMap<ServerId, Duration> {
        self.trips().clone()
    }

    /// Sets the function that reports on this server. Only the first call has an effect.
    pub(crate) fn report_by(&self, reporter: impl Fn() -> Vec<u8> + Send + Sync + 'static) {
        let _ = self.reporter.set(Box::new(reporter));
    }

    /// Returns this server's report, which is empty if it has no HTTP API.
    pub(crate) fn report(&self) -> Vec<u8> {
        self.reporter.get().map(|reporter| reporter()).unwrap_or_default()
    }
}

/// An open connection. It is counted until this is dropped.
#[derive(Debug)]
pub(crate) struct Open(Arc<AtomicU64>);

impl Open {
    pub(crate) fn count(in_: &Arc<AtomicU64>) -> Self {
        in_.fetch_add(1, Ordering::Relaxed);
        Self(in_.clone())
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_is_counted_while_it_is_open() {
        let count = Arc::default();
        let (first, second) = (Open::count(&count), Open::count(&count));
        drop(first);
        assert_eq!(count.load(Ordering::Relaxed), 1);
        drop(second);
        assert_eq!(count.load(Ordering::Relaxed), 0);
    }
}
