//! Signs of copied or slow data directories, for `/readyz?verbose` and `copycat doctor`.

use crate::clock;
use crate::engine::ServerId;
use copycat_api::notes::{Note, NoteKind};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The time after the last sign of a second server until it counts as stopped.
const LASTS: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct DirectoryWarnings {
    is_own: AtomicBool,
    is_on_probation: AtomicBool,
    /// The latency of this server's fsyncs in milliseconds, or 0 unless they are slow.
    slow_ms: AtomicU64,
    /// The members as which two servers run, each with the time of the last sign.
    twins: Mutex<BTreeMap<ServerId, Duration>>,
}

impl DirectoryWarnings {
    fn twins(&self) -> MutexGuard<'_, BTreeMap<ServerId, Duration>> {
        let mut twins = self.twins.lock().unwrap_or_else(PoisonError::into_inner);
        twins.retain(|_, at| clock::monotonic() < *at + LASTS);
        twins
    }

    /// Records whether this server has started on a copy.
    pub(crate) fn set_own(&self, is_copy: bool) {
        self.is_own.store(is_copy, Ordering::Relaxed);
    }

    /// Records whether this server's copy has yet to catch up. Returns the previous value.
    pub(crate) fn set_probation(&self, is_on: bool) -> bool {
        self.is_on_probation.swap(is_on, Ordering::Relaxed)
    }

    /// Records the latency of this server's fsyncs, if they are slow.
    pub(crate) fn set_slow(&self, latency: Option<Duration>) {
        let ms = u64::try_from(latency.unwrap_or_default().as_millis()).unwrap_or(u64::MAX);
        self.slow_ms.store(ms, Ordering::Relaxed);
    }

    /// Records that two servers run as this member. Returns whether that is new.
    pub(crate) fn add_twin(&self, member: ServerId) -> bool {
        self.twins().insert(member, clock::monotonic()).is_none()
    }

    /// Returns one note for each finding.
    pub(crate) fn notes(&self) -> Vec<Note> {
        let own = "the directory of this server was copied or put back before this start";
        let rule = if self.is_on_probation.load(Ordering::Relaxed) {
            ": until it has caught up, it votes only if every voter takes part (see --trust-copy)"
        } else {
            ""
        };
        let own = self.is_own.load(Ordering::Relaxed).then(|| format!("{own}{rule}"));
        let ms = self.slow_ms.load(Ordering::Relaxed);
        let slow =
            (ms > 0).then(|| format!("the disk of this server is slow: an fsync takes {ms} ms"));
        let twin = |id| (NoteKind::Twin, format!("two servers run as server {id}"));
        let own = own.map(|text| (NoteKind::Copy, text));
        let slow = slow.map(|text| (NoteKind::SlowDisk, text));
        self.twins().keys().copied().map(twin).chain(own).chain(slow).collect()
    }
}
