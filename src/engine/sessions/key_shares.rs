//! The share of each caller in the table of idempotency keys. It follows from the keys. A leader
//! checks it before it logs a command. From feature level 5 on, applying checks it too, so these
//! rules never change without a new level.
//!
//! A caller may have a multiple of what is still free (Choudhury and Hahne, "Dynamic queue length
//! thresholds for shared-memory packet switches", 1998). So a single caller gets most of the table,
//! and the one that fills it is refused before the others.

use std::collections::BTreeMap;

/// That multiple. A caller that is alone gets seven eighths of the table.
const TIMES_FREE: u64 = 7;

/// Returns the caller of a key: the text before its first colon or space. Servers put the caller's
/// token and a space before a key. Keys with neither share a caller.
pub(super) fn caller(key: &str) -> &str {
    key.split_once([':', ' ']).map_or("", |(caller, _)| caller)
}

/// A number of keys, and their size with their answers in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
}

impl Usage {
    /// Takes away one key of this size.
    pub(super) fn remove(&mut self, bytes: u64) {
        self.keys -= 1;
        self.bytes -= bytes;
    }

    /// Returns whether a caller with this usage may have more. `coming` has the number of keys that
    /// are logged but not applied, and the bytes expected for the caller's among them. All count as
    /// the caller's, with at least the average size of its answers.
    pub(super) fn is_fair(self, coming: Self, all: Self, most: Self) -> bool {
        let within = |own: u64, coming: u64, all: u64, most: u64| {
            let free = most.saturating_sub(all + coming);
            free > 0 && own + coming <= free.saturating_mul(TIMES_FREE)
        };
        let average = self.bytes / self.keys.max(1);
        within(self.keys, coming.keys, all.keys, most.keys)
            && within(self.bytes, coming.bytes.max(coming.keys * average), all.bytes, most.bytes)
    }
}

/// The usage of each caller that has a key, and their sum.
#[derive(Clone, Debug, Default)]
pub(super) struct Shares {
    callers: BTreeMap<Box<str>, Usage>,
    pub(super) all: Usage,
}

impl Shares {
    /// Returns the usage of a key's caller.
    pub(super) fn of(&self, key: &str) -> Usage {
        self.callers.get(caller(key)).copied().unwrap_or_default()
    }

    pub(super) fn add(&mut self, key: &str, bytes: u64) {
        for usage in [self.callers.entry(caller(key).into()).or_default(), &mut self.all] {
            usage.keys += 1;
            usage.bytes += bytes;
        }
    }

    pub(super) fn remove(&mut self, key: &str, bytes: u64) {
        let Some(usage) = self.callers.get_mut(caller(key)) else { return };
        usage.remove(bytes);
        self.all.remove(bytes);
        if usage.keys == 0 {
            self.callers.remove(caller(key));
        }
    }
}
