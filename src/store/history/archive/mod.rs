//! The last versions of each key that have left the history.
//!
//! Invariant: it is within its budget after each trim, and [`gaps`] has each removal that it lacks.
//!
//! Only queries read it. So it may differ on a server that has only stubs of some changes, which
//! passes them on earlier than the others.

pub(crate) mod gaps;
pub(crate) mod snapshot;
mod trie;

use super::History;
use super::entry::{FRAMING, HistoryEntry, OVERHEAD};
use super::logged_values::UseChanges;
use crate::ChangeKind;
use crate::keys::record::{Author, Meta, Record};
use copycat_engine::Index;
use copycat_engine::machine::values::Location;
use copycat_protocol::format::Feature;
use gaps::Gaps;
use trie::Trie;

/// The number of versions of one key.
const VERSIONS: usize = 10;
const DAY: u64 = 24 * 3600 * 1000;
/// The time for which a version stays after its end, in milliseconds. It may stay a day longer, so
/// that a search for expired ones is rare.
const LIFETIME: u64 = 30 * DAY;
/// Its budget is this fraction of the history's.
const BUDGET_SHARE: u64 = 8;
/// The highest budget in bytes. Each snapshot has all of the archive.
const MOST_BYTES: u64 = 32 << 20;

/// A version, and the change that has replaced or removed it.
#[derive(Clone, Debug)]
pub(super) struct OldVersion {
    /// It holds no entry, whatever it says, but it is a use of a large value.
    pub(super) record: Record,
    pub(super) index: Index,
    /// The number of the change among all, which cursors refer to.
    pub(super) number: u64,
    pub(super) kind: ChangeKind,
    pub(super) remover: Option<Author>,
    /// The log time and the wall-clock time of the change, in milliseconds.
    time: u64,
    pub(super) wall_time: u64,
}

impl OldVersion {
    fn bytes(&self) -> u64 {
        OVERHEAD + self.record.bytes() + self.record.content_type().len() as u64
    }
}

/// The old versions of all keys. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Archive {
    trie: Trie,
    /// The changes of its uses and of those of the history. Each trim empties it.
    pub(super) use_changes: UseChanges,
    pub(super) gaps: Gaps,
}

/// Returns the function that accounts for a version which leaves the archive.
fn leaving<'a>(use_changes: &'a mut UseChanges, gaps: &'a mut Gaps) -> impl FnMut(OldVersion) + 'a {
    |old| {
        use_changes.ended.extend(old.record.location());
        gaps.note(&old.record, old.kind, old.index);
    }
}

impl Archive {
    /// Forgets its gaps: any removal through an index may be missing.
    pub(super) fn reset_gaps(&mut self, floor: Index) {
        self.gaps = Gaps::through(floor);
    }

    /// Returns the size that counts towards its budget.
    pub(crate) fn bytes(&self) -> u64 {
        self.trie.bytes
    }

    pub(crate) fn len(&self) -> u64 {
        self.trie.len
    }

    /// Returns the approximate size in a snapshot and in the log.
    pub(super) fn snapshot_size(&self) -> u64 {
        self.bytes() - self.len() * (OVERHEAD - FRAMING)
    }

    /// Returns the versions of a key, the oldest first.
    pub(super) fn of<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = &'a OldVersion> {
        self.trie.near(key).iter().filter(move |old| old.record.key() == key)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &OldVersion> {
        self.trie.leaves().flatten()
    }

    fn add(&mut self, old: OldVersion, budget: u64) {
        if old.bytes() > budget {
            return self.gaps.note(&old.record, old.kind, old.index);
        }
        self.use_changes.begun.extend(old.record.location());
        self.trie.insert(old, VERSIONS, &mut leaving(&mut self.use_changes, &mut self.gaps));
        self.shrink(budget);
    }

    fn shrink(&mut self, budget: u64) {
        if budget == 0 && self.len() > 0 {
            self.retain(&|_| false);
        }
        while self.bytes() > budget {
            self.trie.evict(&mut leaving(&mut self.use_changes, &mut self.gaps));
        }
    }

    /// Returns whether some versions are due to expire at a log time.
    pub(crate) fn is_due(&self, time: u64) -> bool {
        self.trie.oldest.is_some_and(|oldest| oldest + LIFETIME + DAY <= time)
    }

    /// Drops what exceeds a budget, and what has expired at a log time.
    pub(super) fn trim(&mut self, budget: u64, time: u64) {
        self.shrink(budget);
        if self.is_due(time) {
            self.retain(&|old| old.time + LIFETIME > time);
        }
    }

    /// Drops the versions that have ended through an index.
    pub(super) fn erase(&mut self, through: Index) {
        self.retain(&|old| old.index > through);
    }

    /// Does the same for one key.
    pub(super) fn erase_key(&mut self, key: &[u8], through: Index) {
        self.retain(&|old| old.index > through || old.record.key() != key);
    }

    /// Drops the versions with some of the values in the log.
    pub(super) fn erase_values(&mut self, goes: &impl Fn(Location) -> bool) {
        self.retain(&|old| !old.record.location().is_some_and(goes));
    }

    fn retain(&mut self, stays: &impl Fn(&OldVersion) -> bool) {
        self.trie.retain(stays, &mut leaving(&mut self.use_changes, &mut self.gaps));
    }

    /// Copies `count` versions after the first `passed` to other memory. Returns the number of
    /// those that are done, unless that is all.
    pub(super) fn copy_versions(&mut self, passed: u64, count: u64) -> Option<u64> {
        self.trie.copy_versions(passed..passed + count);
        Some(passed + count).filter(|&done| done < self.len())
    }

    /// Returns its uses of the values in the log.
    pub(crate) fn uses(&self) -> impl Iterator<Item = Location> {
        self.all().filter_map(|old| old.record.location())
    }
}

impl History {
    /// Returns the budget of the archive at a feature level, in bytes.
    pub(super) fn archive_budget(&self, level: u32) -> u64 {
        match self.is_replicated && Feature::OldVersions.is_in(level) {
            true => (self.budget() / BUDGET_SHARE).min(MOST_BYTES),
            false => 0,
        }
    }

    /// Returns whether a version that has ended at an index may stay. One that was meant to end
    /// with a session or a TTL may not.
    fn outlives(&self, record: &Record, end: Index) -> bool {
        let Meta { session, expiry, .. } = record.meta();
        session == 0
            && !(self.is_guarded && expiry.is_some())
            && end > self.erasures.of(record.key())
    }

    /// Takes over the version that a change has ended, if it may stay and an index shows it.
    pub(super) fn archive_change(&mut self, change: HistoryEntry, number: u64, budget: u64) {
        let wall_time = self.time_of(&change);
        let HistoryEntry { index, time, kind, remover, before, .. } = change;
        let Some(record) = before.filter(|record| record.version() < index) else { return };
        if budget == 0 || index <= self.began {
            self.archive.gaps.raise_floor(index);
        } else if !self.outlives(&record, index) {
            self.archive.gaps.note(&record, kind, index);
        } else {
            // The original would pin a page whose other records are leaving.
            let record = record.with(record.meta());
            self.archive
                .add(OldVersion { record, index, number, kind, remover, time, wall_time }, budget);
        }
    }

    /// Puts the archive of a snapshot before the versions that became stubs while reading that.
    /// Their numbers lack the `stubs` that the snapshot had. A load cannot hold or release an
    /// entry, so it leaves out those with large values, and evicts none before the next trim.
    pub(super) fn prepend_archive(&mut self, older: Archive, stubs: u64) {
        let later = std::mem::replace(&mut self.archive, older);
        self.archive.gaps.raise_floor(self.recent.stubs().last.index);
        for old in later.all().filter(|old| old.record.location().is_none()) {
            if !self.outlives(&old.record, old.index) {
                continue;
            }
            let old = OldVersion { number: old.number + stubs, ..old.clone() };
            let has_uses =
                self.archive.of(old.record.key()).any(|old| old.record.location().is_some());
            let most = if has_uses { usize::MAX } else { VERSIONS };
            self.archive.trie.insert(old, most, &mut drop);
        }
    }
}

#[cfg(test)]
impl History {
    pub(crate) fn clear_archive(&mut self) {
        self.archive = Archive::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_of_any_size_move_all_versions() {
        let mut archive = Archive::default();
        for index in 0..40_u8 {
            let (record, kind) = (Record::bare(&[index % 13], &[index]), ChangeKind::Replaced);
            let (index, number, remover) = (index.into(), 0, None);
            archive.add(
                OldVersion { record, index, number, kind, remover, time: 0, wall_time: 0 },
                1 << 20,
            );
        }
        let moved = |before: &Archive, after: &Archive| {
            let pairs = before.all().zip(after.all());
            pairs.filter(|(a, b)| a.record == b.record && !a.record.is(&b.record)).count() as u64
        };
        for step in 1..9 {
            let (first, mut next) = (archive.clone(), Some(0));
            while let Some(passed) = next {
                let before = archive.clone();
                next = archive.copy_versions(passed, step);
                // The up to four versions of a key move together.
                assert!(moved(&before, &archive) < step + 4);
            }
            assert_eq!(moved(&first, &archive), 40);
        }
    }
}
