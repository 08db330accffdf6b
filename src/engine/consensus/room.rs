//! Disk space: what may be written while it runs short, and who leads then.
//!
//! Each server keeps a reserve free ([`Storage::reserve`](copycat_storage::Storage::reserve)) and
//! reports to the leader when it cannot. While a quorum lacks room, the leader logs only entries
//! that free room or end ownership: deletes, lock releases, and session ends. These use the
//! reserve. Snapshots and compactions use it, too, so that room becomes available again. A leader
//! whose own disk is full transfers its leadership to a voter that has room. A follower cannot
//! choose its entries, so any of them may take the reserve's segment for the log. It gives up the
//! rest of the reserve only if nothing can be committed without it.

use super::replication::progress::Progress;
use super::{AppendError, CompactionMode, Engine, Event, Kind, Output, RoleState};
use crate::message::WireEntry;
use crate::sessions::Submit;
use copycat_protocol::report::Report;
use copycat_protocol::{Index, Now, ServerId};
use copycat_storage::Keep;
use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

/// Number of election timeouts between two snapshots taken to free room, and between two attempts
/// to transfer leadership.
const AGAIN: u32 = 4;

/// A server's view of its own disk, and of the members' memory.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct Room {
    /// True if the reserve is not free, or if the next segment would use part of it or is denied.
    pub(super) is_full: bool,
    /// True if the denial is the only reason.
    is_denied: bool,
    /// The free space in bytes at the last check.
    free: Option<u64>,
    /// Time of the next check.
    at: Duration,
    /// True if entries applied since the last snapshot will make the next snapshot, or the log,
    /// smaller.
    pub(super) frees: bool,
    snapshot_at: Duration,
    transfer_at: Duration,
    /// The entry that did not fit beside the space that is kept free, and the time since which it
    /// has not.
    pub(super) refused: Option<(Index, Duration)>,
    /// The time before which this server does not ask for a snapshot in place of that entry.
    pub(super) skip_at: Duration,
    /// See [`Report::capacity`].
    pub(super) capacity: Option<u64>,
    /// The most that this server reports as that.
    pub(super) most_capacity: Option<u64>,
    /// The last report of each other member.
    pub(super) reports: BTreeMap<ServerId, Report>,
    /// The memory limit that each member has reported, in bytes.
    pub(super) memory: BTreeMap<ServerId, u64>,
}

impl Engine {
    /// Returns the free space of the disk in bytes as of the last heartbeat interval, if the system
    /// reports it.
    pub fn free_space(&self) -> Option<u64> {
        self.room.free
    }

    /// Checks the disk once per heartbeat interval.
    pub(super) fn look_for_room(&mut self, now: Now) {
        if now.monotonic < self.room.at {
            return;
        }
        self.room.at = now.monotonic + self.heartbeat_interval();
        // The disk counts as having room again only when one more segment is free. This prevents
        // constant switching. Work that has only begun has made no room.
        let margin = u64::from(self.storage.options().segment_size) + self.storage.lent();
        let more = if self.room.is_full && !self.room.is_denied { margin } else { 0 };
        // If the system does not report the free space, appending will show it.
        self.room.free = self.storage.available().ok();
        let lacks_bytes = self.room.free.is_some_and(|free| !self.storage.is_enough(free, more));
        self.room.is_denied = !lacks_bytes && self.storage.is_denied();
        if self.room.is_denied {
            self.storage.prepare_again();
        }
        let is_full = lacks_bytes || self.room.is_denied;
        self.set_full(is_full);
        if is_full
            && (self.room.frees || self.has_shrunk())
            && now.monotonic >= self.room.snapshot_at
            && !self.is_working()
        {
            self.room.frees = false;
            self.room.snapshot_at = now.monotonic + self.election_timeout() * AGAIN;
            self.background.rounds.major = true;
            if !self.request_snapshot() {
                self.request_compaction(true);
            }
        }
        self.measure_capacity();
        self.ask_to_skip(now);
        self.count_room(now);
    }

    fn set_full(&mut self, is_full: bool) {
        if std::mem::replace(&mut self.room.is_full, is_full) != is_full {
            self.room.frees |= is_full;
            self.outputs.push(Output::Event(Event::Room { member: self.id, is_full }));
        }
    }

    /// Returns whether so many voters are full that those with room are not a majority. Voters that
    /// are not heard cannot be part of a majority now.
    pub(super) fn quorum_is_full(&self, now: Now) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let t = self.vote_timeout();
        let (mut full, mut with_room) = (0, 0);
        for voter in self.configuration().voters() {
            let (is_heard, is_full) = match leader.progress.get(&voter) {
                Some(p) => (now.monotonic < p.heard + t, p.is_full),
                None => (true, self.room.is_full),
            };
            full += usize::from(is_heard && is_full);
            with_room += usize::from(is_heard && !is_full);
        }
        full > 0 && with_room < self.quorum()
    }

    /// On the leader, determines what may be written and whether another server should lead. When
    /// there is room again, all session timeouts restart, because the clients may have been told to
    /// wait.
    fn count_room(&mut self, now: Now) {
        if self.has_handed_over() {
            return;
        }
        let room = !self.quorum_is_full(now);
        let Some(leader) = self.leading() else { return };
        let had = std::mem::replace(&mut leader.room, room);
        if room && !had {
            // If this entry does not fit, there is no room after all.
            let _ = self.append_own(now, Kind::Initialize, CompactionMode::Release, Vec::new());
        }
        if self.room.is_full {
            self.leave_for_room(now);
        }
    }

    /// Transfers leadership to the voter that has room and the most complete log, if there is one.
    /// Returns whether a transfer is under way.
    fn leave_for_room(&mut self, now: Now) -> bool {
        let (id, t) = (self.id, self.vote_timeout());
        let voters: Vec<ServerId> = self.configuration().voters().filter(|&v| v != id).collect();
        let RoleState::Leader(leader) = &self.role else { return false };
        if leader.successor().is_some() {
            return true;
        }
        if now.monotonic < self.room.transfer_at {
            return false;
        }
        let fit = |p: &&Progress| p.answered.is_some() && now.monotonic < p.heard + t && !p.is_full;
        let with_room = voters.into_iter().filter_map(|v| {
            Some((self.may_take_over(v), leader.progress.get(&v).filter(fit)?.counted(), v))
        });
        let Some((.., successor)) = with_room.max() else { return false };
        self.room.transfer_at = now.monotonic + t * AGAIN;
        self.start_transfer(now, Some(successor), None);
        true
    }

    /// On the leader, returns whether there is no room for a submission. Submissions that free room
    /// or end ownership are always accepted.
    pub(super) fn lacks_room(&mut self, now: Now, submit: &Submit, frees: bool) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let bytes = match submit.inner() {
            Submit::Command { operation, .. } => operation.len(),
            Submit::Register { .. } => 0,
            // A token that fills the disk must be revocable.
            Submit::KeepAlive(_)
            | Submit::Unregister { .. }
            | Submit::Access(_)
            | Submit::By(..) => return false,
        };
        let (room, fits) = (leader.room, self.storage.fits(bytes, Keep::Reserve));
        if room && !self.room.is_full && fits || frees {
            return false;
        }
        if !fits {
            self.set_full(true);
        }
        // A majority has room, so another server will lead in a moment.
        !(room && self.leave_for_room(now))
    }

    /// Checks that an entry leaves enough room for a snapshot and a compaction. Only a leader's
    /// first entry is exempt, because without a leader no room can be made.
    pub(super) fn keeps_work(&self, entry: &WireEntry) -> Result<(), AppendError> {
        if entry.kind == Kind::Initialize as u8 || self.storage.fits(entry.data.len(), Keep::Work) {
            return Ok(());
        }
        Err(AppendError::Full(io::ErrorKind::StorageFull.into()))
    }

    /// On the leader, returns whether a member's disk is full, and nothing can be committed without
    /// that member. It must then store all entries that it lacks, and is not told that some of them
    /// are committed; see [`is_needed`](Self::is_needed). Of the other voters, those count that are
    /// heard and can store the next entry.
    pub(super) fn needs_full(&self, now: Now, member: ServerId) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        if !leader.progress.get(&member).is_some_and(|p| p.is_full) {
            return false;
        }
        let t = self.vote_timeout();
        let stores = |p: &Progress| {
            now.monotonic < p.heard + t && (!p.is_full || p.counted() >= self.commit)
        };
        let voters = self.configuration().voters().filter(|&v| v != member);
        let others = voters.filter(|v| leader.progress.get(v).is_none_or(stores));
        others.count() < self.quorum()
    }

    /// On a follower, returns whether to append a leader's entry even though it leaves no room for
    /// a snapshot. The entry is needed if it is still not committed after an election timeout:
    /// nothing after it could be committed either, including deletes.
    pub(super) fn is_needed(&mut self, now: Now, index: Index, commit: Index) -> bool {
        let since = match self.room.refused {
            Some((refused, since)) if refused == index => since,
            _ => now.monotonic,
        };
        self.room.refused = Some((index, since));
        commit < index && now.monotonic >= since + self.election_timeout()
    }

    /// Records whether a member's disk is full, as its reply says.
    pub(super) fn hear_room(&mut self, from: ServerId, is_full: bool) {
        let Some(p) = self.leading().and_then(|leader| leader.progress.get_mut(&from)) else {
            return;
        };
        if std::mem::replace(&mut p.is_full, is_full) != is_full {
            // The next check, which is now due, takes this into account.
            self.room.at = Duration::ZERO;
            self.outputs.push(Output::Event(Event::Room { member: from, is_full }));
        }
    }
}
