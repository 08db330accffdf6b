//! The results of verifications, which spare a server reading all backups for each new one.

use super::medium::Stamp;
use super::name::Name;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The time after which a file is read again, because a disk can damage it without a write.
const VALID: Duration = Duration::from_secs(24 * 3600);

struct Verdict {
    stamp: Stamp,
    at: Instant,
    is_good: bool,
}

/// The verdicts on the files at one location. Clones share them.
#[derive(Clone, Default)]
pub struct Verdicts(Arc<Mutex<BTreeMap<Name, Verdict>>>);

impl Verdicts {
    /// Returns whether a file is good, unless it has to be read.
    pub(super) fn get(&self, name: Name, stamp: &Stamp) -> Option<bool> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = all.get(&name).filter(|it| it.stamp == *stamp && it.at.elapsed() < VALID);
        found.map(|it| it.is_good)
    }

    pub(super) fn set(&self, name: Name, stamp: Stamp, is_good: bool) {
        let verdict = Verdict { stamp, at: Instant::now(), is_good };
        self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(name, verdict);
    }

    /// Forgets the files that are gone.
    pub(super) fn retain(&self, exists: impl Fn(&Name) -> bool) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).retain(|name, _| exists(name));
    }
}
