//! Measurements of a server, for `/metrics`, and the times of the stages of its commands.
//!
//! The tasks and threads of the server raise counters here, which costs an atomic addition each.
//! Only a reader adds anything up. Without the HTTP API there is no reader.

mod backups;
mod clock;
mod copies;
mod etcd;
pub(super) mod feed;
pub(super) mod lag;
pub(crate) mod timeline;
pub(super) mod view;
pub(super) mod votes;
pub(super) mod watchdog;

use super::budgets::Budgets;
use crate::engine::ServerId;
use crate::engine::sessions::EndReason;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use timeline::Timeline;

/// The reasons for which ended sessions are counted.
pub(crate) const END_REASONS: [EndReason; 3] =
    [EndReason::Closed, EndReason::TimedOut, EndReason::QueueFull];

/// A function that returns the report of a server about itself, for other servers.
type Reporter = Box<dyn Fn() -> Vec<u8> + Send + Sync>;

/// The measurements of a server, shared by its parts.
#[derive(Default)]
pub(crate) struct Monitor {
    /// The number of times that this server learned of a new leader, itself included.
    pub(crate) leader_changes: AtomicU64,
    /// The durations of the log's flushes.
    pub(crate) flushes: Times,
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
    pub(crate) sessions_ended: [AtomicU64; 3],
    /// The numbers of open connections from peers and from native clients.
    pub(crate) peers: Arc<AtomicU64>,
    pub(crate) clients: Arc<AtomicU64>,
    pub(crate) backups: Arc<backups::Backups>,
    pub(crate) budgets: Budgets,
    pub(crate) copies: copies::Copies,
    pub(crate) etcd: etcd::EtcdPorts,
    pub(crate) timeline: Timeline,
    round_trips: Mutex<BTreeMap<ServerId, Duration>>,
    reporter: OnceLock<Reporter>,
}

impl fmt::Debug for Monitor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Monitor").finish_non_exhaustive()
    }
}

impl Monitor {
    fn trips(&self) -> MutexGuard<'_, BTreeMap<ServerId, Duration>> {
        self.round_trips.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the time from the latest ping of a peer to its answer.
    pub(crate) fn answered(&self, peer: ServerId, after: Duration) {
        self.trips().insert(peer, after);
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

/// The number of doublings that are told apart: from a microsecond to half an hour.
pub(crate) const DOUBLINGS: usize = 32;

/// The distribution of durations, by powers of two.
#[derive(Debug, Default)]
pub(crate) struct Times {
    /// The number of durations below 1, 2, 4, 8 … microseconds, and not below the bound before. The
    /// last one also counts all longer ones.
    doublings: [AtomicU64; DOUBLINGS],
    sum_us: AtomicU64,
}

impl Times {
    pub(crate) fn add(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let doubling = (u64::BITS - us.leading_zeros()) as usize;
        self.doublings[doubling.min(DOUBLINGS - 1)].fetch_add(1, Ordering::Relaxed);
        self.sum_us.fetch_add(us, Ordering::Relaxed);
    }

    /// Returns the counts by doubling, and the sum.
    pub(crate) fn get(&self) -> ([u64; DOUBLINGS], Duration) {
        let counts = std::array::from_fn(|at| self.doublings[at].load(Ordering::Relaxed));
        (counts, Duration::from_micros(self.sum_us.load(Ordering::Relaxed)))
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
    fn durations_are_counted_by_powers_of_two() {
        let times = Times::default();
        for us in [0, 1, 2, 3, 4, 1023, 1024, u64::MAX / 1000] {
            times.add(Duration::from_micros(us));
        }
        let (counts, _) = times.get();
        assert_eq!(&counts[..4], [1, 1, 2, 1]);
        assert_eq!((counts[10], counts[11], counts[DOUBLINGS - 1]), (1, 1, 1));
    }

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
