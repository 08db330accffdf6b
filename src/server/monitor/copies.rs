//! Signs of copied data directories, for `/readyz?verbose` and `copycat doctor`.

use crate::clock;
use crate::engine::ServerId;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The time after the last sign of a second server until it counts as stopped.
const LASTS: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct Copies {
    is_own: AtomicBool,
    /// The members as which two servers run, each with the time of the last sign.
    twins: Mutex<BTreeMap<ServerId, Duration>>,
}

impl Copies {
    fn twins(&self) -> MutexGuard<'_, BTreeMap<ServerId, Duration>> {
        let mut twins = self.twins.lock().unwrap_or_else(PoisonError::into_inner);
        twins.retain(|_, at| clock::monotonic() < *at + LASTS);
        twins
    }

    /// Records whether this server has started on a copy.
    pub(crate) fn set_own(&self, is_copy: bool) {
        self.is_own.store(is_copy, Ordering::Relaxed);
    }

    /// Records that two servers run as this member. Returns whether that is new.
    pub(crate) fn add_twin(&self, member: ServerId) -> bool {
        self.twins().insert(member, clock::monotonic()).is_none()
    }

    /// Returns one line for each finding.
    pub(crate) fn notes(&self) -> Vec<String> {
        let own = "the directory of this server was copied or put back before this start";
        let own = self.is_own.load(Ordering::Relaxed).then(|| own.to_string());
        self.twins().keys().map(|id| format!("two servers run as server {id}")).chain(own).collect()
    }
}
