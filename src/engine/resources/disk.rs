//! Disk space: what may be written while it runs short, and who leads then.
//!
//! Each server keeps a reserve free ([`Storage::reserve`](copycat_storage::Storage::reserve)) and
//! reports to the leader when it cannot. While a quorum lacks space, the leader logs only entries
//! that free space or end ownership: deletes, lock releases, and session ends. These use the
//! reserve. Snapshots and compactions use it, too, so that space becomes available again. A leader
//! whose own disk is full transfers its leadership to a voter that has space.

use super::Resources;
use crate::events::Event;
use crate::raft::Raft;
use crate::sessions::Submit;
use copycat_protocol::{CompactionMode, Kind, Now};
use copycat_storage::Headroom;
use std::time::Duration;

/// Number of election timeouts between two snapshots taken to free space, and between two attempts
/// to transfer leadership.
const RETRY_TIMEOUTS: u32 = 4;
/// The segments that a log takes however little it holds: the active one and the next.
pub(crate) const OPEN_SEGMENTS: u64 = 2;
/// The same with those of the reserve.
const FIXED_SEGMENTS: u64 = OPEN_SEGMENTS + 2;

/// A server's view of its own disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Disk {
    check_at: Duration,
    /// True if it counts as full only because the next segment is denied.
    is_denied: bool,
    /// True if entries applied since the last snapshot will make the next snapshot, or the log,
    /// smaller.
    can_free_space: bool,
    snapshot_at: Duration,
    transfer_at: Duration,
    /// True if this leader found at its last check that no majority has space for client writes.
    is_quorum_full: bool,
    /// See [`Report::capacity`](copycat_protocol::report::Report::capacity).
    capacity: Option<u64>,
    /// The most that this server reports as that.
    most_capacity: Option<u64>,
}

impl Resources {
    /// Finds out whether the disk is full, once per heartbeat interval. Returns whether it did.
    pub(crate) fn check_disk(&mut self, raft: &mut Raft, now: Now) -> bool {
        if now.monotonic < self.disk.check_at {
            return false;
        }
        self.disk.check_at = now.monotonic + raft.heartbeat_interval();
        let log = &mut raft.log;
        // The disk counts as having space again only when one more segment is free. This prevents
        // constant switching. Work that has only begun has freed nothing.
        let was_short = log.is_full() && !self.disk.is_denied;
        let margin = if was_short { log.segment_bytes() + log.lent() } else { 0 };
        log.measure_free_space();
        let is_short = log.free_space().is_some_and(|free| !log.is_enough(free, margin));
        self.disk.is_denied = !is_short && log.is_denied();
        if self.disk.is_denied {
            log.prepare_again();
        }
        self.set_full(raft, is_short || self.disk.is_denied);
        true
    }

    pub(crate) fn check_disk_soon(&mut self) {
        self.disk.check_at = Duration::ZERO;
    }

    fn set_full(&mut self, raft: &mut Raft, is_full: bool) {
        if raft.log.is_full() != is_full {
            raft.log.set_full(is_full);
            self.disk.can_free_space |= is_full;
            raft.outbox.report(Event::Room { member: raft.id(), is_full });
        }
    }

    /// Records that an applied entry will make the next snapshot, or the log, smaller.
    pub(crate) fn note_freeing_entry(&mut self) {
        self.disk.can_free_space = true;
    }

    pub(crate) fn can_free_space(&self) -> bool {
        self.disk.can_free_space
    }

    /// Returns whether to take a snapshot now, to free space on a full disk. `has_shrunk` is true
    /// if the state is smaller than at the last one.
    pub(crate) fn wants_snapshot(&mut self, raft: &Raft, now: Now, has_shrunk: bool) -> bool {
        let disk = &mut self.disk;
        let is_due = raft.log.is_full()
            && (disk.can_free_space || has_shrunk)
            && now.monotonic >= disk.snapshot_at;
        if is_due {
            disk.can_free_space = false;
            disk.snapshot_at = now.monotonic + raft.election_timeout() * RETRY_TIMEOUTS;
        }
        is_due
    }

    pub(crate) fn own_capacity(&self) -> Option<u64> {
        self.disk.capacity
    }

    pub(crate) fn limit_capacity(&mut self, bytes: u64) {
        self.disk.most_capacity = Some(bytes);
    }

    /// Updates this server's capacity. It does not fall while a snapshot `is_written` or received,
    /// which would falsify it. Nor must a disk that another program has suddenly filled cost the
    /// cluster its history.
    pub(crate) fn measure_capacity(&mut self, raft: &Raft, is_written: bool) {
        let log = &raft.log;
        let fixed = FIXED_SEGMENTS * log.segment_bytes();
        let most = self.disk.most_capacity.unwrap_or(u64::MAX);
        let usable =
            |free: u64| free.saturating_add(log.file_bytes()).saturating_sub(fixed).min(most);
        let measured = log.free_space().map(usable);
        let is_exact = !log.is_full() && !is_written;
        self.disk.capacity = if is_exact { measured } else { measured.max(self.disk.capacity) };
    }

    /// Returns whether so many voters are full that those with space are not a majority. Voters
    /// that are not heard cannot be part of a majority now.
    pub(crate) fn is_quorum_full(&self, raft: &Raft, now: Now) -> bool {
        let timeout = raft.configurations().vote_timeout();
        let mut full = 0;
        let mut with_space = 0;
        for id in raft.configuration().voters() {
            let is_full = match raft.progress(id) {
                Some(voter) if !voter.is_heard(now, timeout) => continue,
                Some(voter) => voter.is_full,
                None => raft.log.is_full(),
            };
            full += usize::from(is_full);
            with_space += usize::from(!is_full);
        }
        full > 0 && with_space < raft.quorum()
    }

    /// Returns whether this leader accepts all writes, as of its last check.
    pub(crate) fn accepts_writes(&self) -> bool {
        !self.disk.is_quorum_full
    }

    pub(crate) fn end_term(&mut self) {
        self.disk.is_quorum_full = false;
    }

    /// On the leader, determines what may be written and whether another server should lead. When
    /// there is space again, all session timeouts restart, because the clients may have been told
    /// to wait.
    pub(crate) fn check_quorum_space(&mut self, raft: &mut Raft, now: Now) {
        if !raft.is_leader() || raft.has_handed_over() {
            return;
        }
        let was_full = self.disk.is_quorum_full;
        self.disk.is_quorum_full = self.is_quorum_full(raft, now);
        if was_full && !self.disk.is_quorum_full {
            // If this entry does not fit, there is no space after all.
            let _ = raft.append(now, Kind::Initialize, CompactionMode::Release, Vec::new());
        }
        if raft.log.is_full() {
            self.transfer_to_space(raft, now);
        }
    }

    /// Transfers leadership to the voter that has space and the most complete log, if there is one.
    /// Returns whether a transfer is under way.
    fn transfer_to_space(&mut self, raft: &mut Raft, now: Now) -> bool {
        if raft.is_transferring() {
            return true;
        }
        if now.monotonic < self.disk.transfer_at {
            return false;
        }
        let timeout = raft.configurations().vote_timeout();
        let ranked = raft.configuration().voters().filter_map(|id| {
            let voter = raft.progress(id)?;
            let is_fit = voter.answered.is_some() && voter.is_heard(now, timeout) && !voter.is_full;
            is_fit.then(|| (raft.may_take_over(id), voter.quorum_match(), id))
        });
        let Some((.., successor)) = ranked.max() else { return false };
        self.disk.transfer_at = now.monotonic + timeout * RETRY_TIMEOUTS;
        raft.start_transfer(now, Some(successor), None);
        true
    }

    /// On the leader, returns whether there is no space for a submission. Those that end ownership
    /// always have some.
    pub(crate) fn lacks_space(&mut self, raft: &mut Raft, now: Now, submit: &Submit) -> bool {
        let bytes = match submit.inner() {
            Submit::Command { operation, .. } => operation.len(),
            Submit::Register { .. } => 0,
            // A token that fills the disk must be revocable.
            Submit::KeepAlive(_)
            | Submit::Unregister { .. }
            | Submit::Access(_)
            | Submit::By(..) => return false,
        };
        if !raft.log.fits(bytes, Headroom::Reserve) {
            self.set_full(raft, true);
        }
        if self.disk.is_quorum_full {
            return true;
        }
        // A majority has space, so another server may lead in a moment.
        raft.log.is_full() && !self.transfer_to_space(raft, now)
    }
}
