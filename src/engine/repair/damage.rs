//! The list of damaged entries. The parts that read the log add to it, and ask it whether to wait.

use crate::raft::Raft;
use copycat_protocol::{Index, Term};
use copycat_storage::{Corrupt, LogReader};
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

/// The number of election timeouts for which requests wait for a repair.
const WAIT_TIMEOUTS: u32 = 3;
/// The maximum number of entries under repair. Further ones are found again.
const ENTRIES: usize = 64;

#[derive(Clone, Debug)]
pub(super) struct DamagedEntry {
    pub(super) corrupt: Corrupt,
    pub(super) term: Term,
    /// The time until which a copy is expected.
    pub(super) expected_until: Duration,
    /// The time of the next step without a copy.
    pub(super) step_at: Duration,
    /// The first keys with values in it, once its failure is reported.
    pub(super) keys: Option<Vec<Vec<u8>>>,
    /// True once a command that shows one of its values need not wait for it.
    pub(super) is_given_up: bool,
    /// The last entry that is known not to give it up.
    pub(super) searched: Index,
}

/// An entry that was not applied, because it is damaged or may need one that is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stall {
    pub(crate) entry: Index,
    pub(crate) damaged: Index,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct KnownDamage {
    pub(super) entries: BTreeMap<Index, DamagedEntry>,
    pub(super) stall: Option<Stall>,
    /// The damage for which the files are about to be set aside.
    pub(super) incurable: Option<Corrupt>,
    /// The number of repairs since the start.
    repairs: u64,
    /// The time of the last poll.
    now: Duration,
}

impl KnownDamage {
    pub(crate) fn pass_time(&mut self, now: Duration) {
        self.now = now;
    }

    /// Forgets the damage of a log that was replaced.
    pub(crate) fn clear(&mut self) {
        *self = Self { repairs: self.repairs, now: self.now, ..Self::default() };
    }

    /// The same for a log that was discarded. Its successor is looked at without a delay.
    pub(crate) fn reset(&mut self) {
        *self = Self { repairs: self.repairs, ..Self::default() };
    }

    /// Returns the time at which a repair goes on without any input.
    pub(crate) fn deadline(&self, raft: &Raft) -> Option<Duration> {
        let is_busy = !self.entries.is_empty() || raft.log.meta().former.is_some();
        is_busy.then(|| self.now + raft.heartbeat_interval())
    }

    /// Handles damage that a read of the log or of the snapshot has found.
    pub(crate) fn report(&mut self, raft: &mut Raft, corrupt: Corrupt) {
        if corrupt.is_in_snapshot() {
            self.distrust_snapshot(raft, corrupt);
        } else {
            self.add_entry(raft, corrupt);
        }
    }

    /// Has the snapshot's file written again from the state.
    pub(super) fn distrust_snapshot(&mut self, raft: &mut Raft, why: impl Display) {
        if !raft.log.is_snapshot_damaged() {
            raft.log.distrust_snapshot();
            self.note_repair(raft, "the snapshot is damaged, and is written again", why);
        }
    }

    pub(super) fn add_entry(&mut self, raft: &Raft, corrupt: Corrupt) {
        let index = corrupt.index;
        // A reader may have met the damage before its repair, or in another log.
        let Some(term) = raft.log.term(index) else { return };
        if !corrupt.is_unreadable() && raft.log.get(index).is_ok() {
            return;
        }
        if self.entries.len() >= ENTRIES && !self.entries.contains_key(&index) {
            // Those that nobody has must not keep out the others.
            let is_old = |&other: &Index, entry: &mut DamagedEntry| {
                self.now >= entry.expected_until
                    && self.stall.is_none_or(|stall| stall.damaged != other)
            };
            if self.entries.extract_if(.., is_old).next().is_none() {
                return;
            }
        }
        self.entries.entry(index).or_insert(DamagedEntry {
            corrupt,
            term,
            expected_until: self.now + raft.election_timeout() * WAIT_TIMEOUTS,
            step_at: self.now,
            keys: None,
            is_given_up: false,
            searched: 0,
        });
    }

    /// Adds the damage that the readers on other threads have found.
    pub(crate) fn collect_from_readers(&mut self, raft: &Raft) {
        for corrupt in raft.log.shared_reader().map(LogReader::take_damage).unwrap_or_default() {
            self.add_entry(raft, corrupt);
        }
    }

    /// Adds the damage that Raft has met in entries for other members.
    pub(crate) fn collect_from_raft(&mut self, raft: &mut Raft) {
        for corrupt in raft.log.take_unsent_damage() {
            self.add_entry(raft, corrupt);
        }
    }

    /// Returns whether the repair of an entry is worth a wait.
    pub(crate) fn expects_repair(&self, index: Index, now: Duration) -> bool {
        self.entries.get(&index).is_some_and(|entry| now < entry.expected_until)
    }

    /// Returns whether no copy of an entry has come in time.
    pub(crate) fn has_failed(&self, index: Index, now: Duration) -> bool {
        self.entries.get(&index).is_some_and(|entry| now >= entry.expected_until)
    }

    pub(crate) fn set_stall(&mut self, stall: Option<Stall>) {
        self.stall = stall;
    }

    /// Lets the next entry wait, because it is damaged itself.
    pub(crate) fn stall_at(&mut self, raft: &Raft, corrupt: Corrupt) {
        self.stall = Some(Stall { entry: corrupt.index, damaged: corrupt.index });
        self.add_entry(raft, corrupt);
    }

    /// Returns whether the next entry waits for its own repair, or for that of a value that it may
    /// read.
    pub(crate) fn stalls(&self, next: Index) -> bool {
        self.stall
            .is_some_and(|stall| stall.entry == next && self.entries.contains_key(&stall.damaged))
            && !self.has_waited_in_vain(next)
    }

    /// Returns whether the next entry has waited for a value that is now given up.
    pub(crate) fn has_waited_in_vain(&self, next: Index) -> bool {
        self.stall.is_some_and(|stall| stall.entry == next && self.can_do_without(stall))
    }

    /// Returns whether a stalled entry is applied although it may need the damaged one.
    pub(crate) fn can_do_without(&self, stall: Stall) -> bool {
        stall.damaged != stall.entry
            && self.entries.get(&stall.damaged).is_some_and(|entry| entry.is_given_up)
    }

    /// Returns the damage for which the files must be set aside, if there is any.
    pub(crate) fn incurable(&self) -> Option<&Corrupt> {
        self.incurable.as_ref()
    }

    pub(super) fn note_repair(&mut self, raft: &mut Raft, what: &'static str, how: impl Display) {
        self.repairs += 1;
        raft.outbox.warn_of(what, how);
    }

    pub(crate) fn repair_count(&self) -> u64 {
        self.repairs
    }
}
