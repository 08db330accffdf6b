//! Snapshot transfer. A server that leads or feeds a member offers it a snapshot if the member
//! lacks entries that compaction has dropped. The member fetches the snapshot piece by piece, and
//! then replaces its log and state with it.
//!
//! The receiver requests each piece, several at a time. A slow receiver therefore delays nobody,
//! and lost pieces are requested again. A transfer can continue with any server that has the same
//! snapshot. Everything in a snapshot is committed, so these messages carry no term.

mod rebuilding;
mod sending;
mod skipping;
mod window;

use crate::consensus::apply::executor_slot::weight;
use crate::consensus::replication::traffic::Excuse;
use crate::consensus::{ApplyJob, Engine, Fatal, RoleState, Unserved, Work};
use crate::message::{Message, SnapshotId, Want, WireEntry};
use copycat_protocol::{Index, Now, ServerId, Term};
use copycat_storage::{
    Incoming, InstallError, Refused, SnapshotInfo, SnapshotStream, Staged, Storage,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use window::{Position, Window};

/// Maximum number of entries in a piece.
const ENTRIES: usize = 128;
/// Number of election timeouts after which an idle transfer is dropped.
const KEPT: u32 = 10;
/// Number of times in a row that a passive member asks for the entries after its new snapshot in
/// vain, before it takes another one. Only one of its feeders has kept them.
const STALLS: u8 = 3;
/// Number of election timeouts after which a snapshot is tried although the last one had no room.
const CRAMPED: u32 = 20;
/// The report of a snapshot that was received and cannot be stored.
const NOT_KEPT: &str = "a snapshot from a peer could not be kept";

impl From<SnapshotInfo> for SnapshotId {
    fn from(info: SnapshotInfo) -> Self {
        Self { index: info.index, term: info.term, checksum: info.checksum }
    }
}

/// Returns whether a snapshot is refused because it is not needed, or not now.
fn is_outdated(e: &InstallError) -> bool {
    matches!(e, InstallError::Stale { .. } | InstallError::InLog(_) | InstallError::Busy)
}

/// A snapshot that another server is fetching from this one.
struct Outgoing {
    stream: SnapshotStream,
    /// Time of the last request.
    asked: Duration,
    /// The time until which the link counts as busy with the answer.
    excused: Duration,
    /// The requests for entries that are not answered yet.
    wanted: VecDeque<Vec<Index>>,
}

/// A snapshot that this server is fetching.
struct Receiving {
    id: SnapshotId,
    from: ServerId,
    /// The received data; `None` before the first piece.
    incoming: Option<Incoming>,
    window: Window,
    /// Time of the last request or piece. Requests are repeated if no piece follows.
    asked: Duration,
    /// Time at which data last arrived or was copied, or this sender was chosen.
    got: Duration,
    /// The time until which the link counts as busy with the request or its answer.
    excused: Duration,
}

impl Receiving {
    fn is_complete(&self) -> bool {
        self.incoming.as_ref().is_some_and(Incoming::is_complete)
    }

    /// Returns the position of the first thing that is missing.
    fn position(&self) -> Position {
        match &self.incoming {
            None => Position::Byte(0),
            Some(it) if it.received() < it.info().size => Position::Byte(it.received()),
            Some(it) => Position::Entry(it.next().map_or(Index::MAX, |next| next.index)),
        }
    }

    /// Returns the next request, its end, and the size of its answer in bytes. It asks for no more
    /// than the sender puts into a piece.
    fn request(&self, storage: &Storage, piece: u64) -> Option<(Want, Position, u64)> {
        match self.window.end().unwrap_or(self.position()) {
            Position::Byte(offset) => {
                let size = self.incoming.as_ref().map_or(1, |it| it.info().size);
                let end = Position::Byte(size.min(offset + piece));
                (offset < size).then_some((Want::Bytes(offset), end, piece))
            }
            Position::Entry(first) => {
                let (mut indexes, mut bytes) = (Vec::new(), 0);
                let mut wanted = storage.wanted(self.incoming.as_ref()?, first).take(ENTRIES);
                while bytes < piece
                    && let Some(reference) = wanted.next()
                {
                    indexes.push(reference.index);
                    bytes += u64::from(reference.length);
                }
                let end = Position::Entry(indexes.last()?.checked_add(1)?);
                Some((Want::Entries(indexes), end, bytes))
            }
        }
    }

    /// Copies up to a piece of the next entries from the own log. Returns whether there were any.
    fn copy(&mut self, storage: &mut Storage, piece: u64) -> Result<bool, InstallError> {
        let whole = self.incoming.as_mut().filter(|it| it.received() == it.info().size);
        let (Some(incoming), mut bytes) = (whole, 0) else { return Ok(false) };
        let mut copied = None;
        while bytes < piece
            && let Some(next) = incoming.next()
            && storage.stage_own(incoming, 1)? > 0
        {
            bytes += weight(next.length as usize);
            copied.get_or_insert([next.index; 2])[1] = next.index;
        }
        copied.inspect(|&[first, last]| storage.release_memory_between(first, last));
        Ok(bytes > 0)
    }
}

/// The snapshot transfers under way.
#[derive(Default)]
pub(in crate::consensus) struct Installing {
    outgoing: BTreeMap<ServerId, Outgoing>,
    /// The members for which a job reads entries.
    reading: BTreeSet<ServerId>,
    receiving: Option<Receiving>,
    /// True while a job makes the received snapshot durable.
    staging: bool,
    /// A durable snapshot that waits to replace the log, for a flush or for the state machine's
    /// return.
    staged: Option<Staged>,
    /// The job that loads an installed snapshot, until the driver takes it.
    pub(in crate::consensus) load: Option<ApplyJob>,
    /// The number of [`STALLS`] that are left. Until then, offers are ignored.
    stalls: u8,
    /// The term in which the last transfer began.
    offered_in: Term,
    /// The free bytes that the last snapshot would have needed, and the time at which another one
    /// is tried without them, since the state may have shrunk.
    cramped: Option<(u64, Duration)>,
    /// The write with which the log was last given up for a snapshot's sake, or 0.
    cleared: u64,
    wish: Option<skipping::Wish>,
}

impl Installing {
    /// Returns the index of the snapshot that a member fetches or installs.
    pub(in crate::consensus) fn fetched_by(&self, member: ServerId) -> Option<Index> {
        self.outgoing.get(&member).map(|o| o.stream.info().index)
    }

    /// Records whether this passive member has got any entries since it last looked.
    pub(in crate::consensus) fn note_fed(&mut self, is_fed: bool) {
        if self.stalls > 0 {
            self.stalls = if is_fed { STALLS } else { self.stalls - 1 };
        }
    }

    /// Records that this member waits for no feeder.
    pub(in crate::consensus) fn note_caught_up(&mut self) {
        self.stalls = 0;
    }

    /// Records traffic between this server and a peer.
    pub(in crate::consensus) fn excuse(&mut self, peer: ServerId, excuse: Excuse) {
        if let Some(outgoing) = self.outgoing.get_mut(&peer) {
            outgoing.excused = excuse.until(outgoing.asked);
        }
        if let Some(receiving) = self.receiving.as_mut().filter(|r| r.from == peer) {
            receiving.excused = excuse.until(receiving.got);
        }
    }
}

impl Engine {
    /// Returns the sender of the snapshot that is being fetched, its sizes, and the bytes and the
    /// entries that are here.
    pub fn fetching(&self) -> Option<(ServerId, SnapshotInfo, u64, u64)> {
        let Receiving { from, incoming, .. } = self.installing.receiving.as_ref()?;
        incoming.as_ref().map(|it| (*from, it.info(), it.received(), it.entries()))
    }

    pub(in crate::consensus) fn is_receiving(&self) -> bool {
        self.installing.receiving.is_some()
            || self.installing.staging
            || self.installing.staged.is_some()
    }

    /// Returns whether a received snapshot is about to replace the state.
    pub(in crate::consensus) fn is_installing(&self) -> bool {
        self.installing.staged.is_some()
    }

    pub(in crate::consensus) fn on_offer(&mut self, now: Now, from: ServerId, id: SnapshotId) {
        // A candidate may start a transfer, too. It cannot win an election if it lacks entries that
        // the leader has compacted.
        if !self.is_stateful() || matches!(self.role, RoleState::Leader(_)) || self.discard {
            return;
        }
        if self.is_stale_restore(id, self.leader == Some(from)) {
            return;
        }
        if id.index <= self.commit || self.storage.term(id.index) == Some(id.term) {
            // The log here contains the snapshot's last entry, so that entry is committed here as
            // well.
            let known = id.index.max(self.shared_commit());
            if known > self.commit {
                self.set_commit(known);
            }
            self.verify_committed(known);
            if let RoleState::Follower(f) = &mut self.role {
                (f.acked_index, f.feed.acked_index) = (0, 0);
            }
            return;
        }
        if self.installing.staging || self.is_installing() || self.installing.stalls > 0 {
            return;
        }
        if let Some((needed, until)) = self.installing.cramped
            && now.monotonic < until
            && self.free_space().is_some_and(|free| free < needed)
        {
            return;
        }
        // Offers repeat, and each further request would bring the same piece again. A transfer from
        // another server continues as long as data arrives.
        let goes_on = |r: &Receiving| match r.from == from {
            true => r.id == id,
            false => now.monotonic < r.excused.max(r.got + self.election_timeout()),
        };
        if self.installing.receiving.as_ref().is_some_and(goes_on) {
            return;
        }
        if self.installing.receiving.as_ref().is_none_or(|r| r.id != id) {
            self.abandon();
        }
        let incoming = self.installing.receiving.take().and_then(|r| r.incoming);
        self.installing.offered_in = self.term();
        let window = Window::new(self.options.piece_bytes as u64);
        let (asked, got, excused) = (now.monotonic, now.monotonic, Duration::ZERO);
        self.installing.receiving =
            Some(Receiving { id, from, incoming, window, asked, got, excused });
        self.fetch(now);
    }

    /// Gives up the snapshot that is being received.
    pub(in crate::consensus) fn abandon(&mut self) {
        if let Some(incoming) = self.installing.receiving.take().and_then(|r| r.incoming) {
            self.storage.abandon(incoming);
        }
    }

    /// Requests the next pieces, as far as the window has room.
    fn fetch(&mut self, now: Now) {
        let (piece, too_long) = (self.options.piece_bytes as u64, self.election_timeout());
        while !self.is_clearing()
            && let Some(r) = self.installing.receiving.as_mut().filter(|r| r.from != self.id)
        {
            r.window.arrived(now.monotonic, r.position(), too_long);
            let request = r.window.has_room().then(|| r.request(&self.storage, piece));
            let Some((want, end, bytes)) = request.flatten() else { return };
            r.window.ask(now.monotonic, end, bytes);
            r.asked = now.monotonic;
            let (from, snapshot) = (r.from, r.id);
            self.send(from, Message::Fetch { snapshot, want });
        }
    }

    /// Repeats the requests that are late. If there are none, because the own log has the next
    /// entries, an empty one tells the sender that the snapshot is still needed.
    fn fetch_again(&mut self, now: Now) {
        let Some(r) = &mut self.installing.receiving else { return };
        r.asked = now.monotonic;
        if r.window.end().is_some() || r.from == self.id {
            r.window.restart();
        } else {
            let (from, snapshot) = (r.from, r.id);
            self.send(from, Message::Fetch { snapshot, want: Want::Entries(Vec::new()) });
        }
        self.fetch(now);
    }

    pub(in crate::consensus) fn on_piece(
        &mut self,
        now: Now,
        from: ServerId,
        id: SnapshotId,
        offset: u64,
        bytes: &[u8],
    ) {
        let wanted = |r: &&mut Receiving| r.id == id && r.from == from && !bytes.is_empty();
        let Some(receiving) = self.installing.receiving.as_mut().filter(wanted) else { return };
        if Position::Byte(offset) > receiving.position() {
            return receiving.window.overtaken(receiving.position());
        }
        let result = match &mut receiving.incoming {
            None => self.storage.receive(bytes).and_then(|incoming| {
                if SnapshotId::from(incoming.info()) != id {
                    self.storage.abandon(incoming);
                    return Err(InstallError::Unusable(
                        "it is not the snapshot that was offered".to_owned(),
                    ));
                }
                receiving.incoming = Some(incoming);
                Ok(())
            }),
            Some(incoming) => incoming.write(offset, bytes).map(drop),
        };
        self.go_on(now, result);
    }

    pub(in crate::consensus) fn on_pieces(
        &mut self,
        now: Now,
        from: ServerId,
        id: SnapshotId,
        entries: &[WireEntry],
    ) {
        let Some(receiving) =
            self.installing.receiving.as_mut().filter(|r| r.id == id && r.from == from)
        else {
            return;
        };
        if entries.first().is_some_and(|e| Position::Entry(e.index) > receiving.position()) {
            return receiving.window.overtaken(receiving.position());
        }
        let Some(incoming) = &mut receiving.incoming else { return };
        let next = incoming.next().map(|next| next.index);
        // A duplicate or useless message is no progress.
        let Some(first) = entries.iter().position(|e| Some(e.index) == next) else { return };
        let stage = |entry: &WireEntry| self.storage.stage(incoming, entry.borrow());
        let result = entries[first..].iter().try_for_each(stage);
        self.go_on(now, result);
    }

    /// Handles the result of taking a piece.
    fn go_on(&mut self, now: Now, result: Result<(), InstallError>) {
        match result {
            Ok(()) => {
                if let Some(receiving) = &mut self.installing.receiving {
                    (receiving.asked, receiving.got) = (now.monotonic, now.monotonic);
                }
                self.fetch(now);
            }
            // A duplicate: the next piece is on its way, or is requested again if it does not
            // arrive.
            Err(InstallError::Offset { .. } | InstallError::Order { .. }) => {}
            Err(e) => {
                if let InstallError::NoRoom(needed) = e {
                    self.wish_to_clear(needed);
                }
                let until = now.monotonic + self.election_timeout() * CRAMPED;
                let is_known = match e {
                    InstallError::NoRoom(needed) => self
                        .installing
                        .cramped
                        .replace((needed, until))
                        .is_some_and(|(before, _)| needed <= before.saturating_add(before / 8)),
                    _ => false,
                };
                if !is_known && !is_outdated(&e) {
                    self.complain("a snapshot from a peer was not taken", e);
                }
                self.abandon();
            }
        }
    }

    /// Advances the transfers: requests late pieces again, copies own entries, and drops snapshots
    /// that are no longer fetched. Returns whether there is more to do at once.
    pub(in crate::consensus) fn install_on(&mut self, now: Now) -> Result<bool, Fatal> {
        self.clear_for_snapshot(now);
        if let Some(staged) = self.installing.staged.take() {
            self.install(now, staged)?;
        }
        self.drop_idle_streams(now);
        if self.copy_own_bytes(now) {
            return Ok(true);
        }
        let Some(r) = &self.installing.receiving else { return Ok(false) };
        let is_idle = now.monotonic >= r.excused.max(r.got + self.election_timeout() * KEPT);
        if is_idle || !self.is_stateful() || r.id.index <= self.commit {
            self.abandon();
        }
        let Some(receiving) = &mut self.installing.receiving else { return Ok(false) };
        let copied = receiving.copy(&mut self.storage, self.options.piece_bytes as u64);
        let more = matches!(copied, Ok(true));
        // A complete snapshot may wait for a long compaction to end.
        let is_busy = more || receiving.is_complete();
        if is_busy {
            receiving.got = now.monotonic;
        }
        match copied {
            Ok(true) => {}
            Ok(false) => self.fetch(now),
            Err(e) => self.go_on(now, Err(e)),
        }
        if self.fetch_at().is_some_and(|at| now.monotonic >= at) {
            self.fetch_again(now);
        }
        Ok(more)
    }

    /// Returns the time at which a late piece is requested again.
    pub(in crate::consensus) fn fetch_at(&self) -> Option<Duration> {
        let receiving = self.installing.receiving.as_ref()?;
        Some(receiving.excused.max(receiving.asked + self.heartbeat_interval() * 2))
    }

    /// Returns a job that makes the received snapshot durable, if it is complete.
    pub(in crate::consensus) fn staging(&mut self) -> Option<Work> {
        if !self.installing.receiving.as_ref().is_some_and(Receiving::is_complete) {
            return None;
        }
        let incoming = self.installing.receiving.take()?.incoming?;
        match self.storage.received(incoming) {
            Ok(job) => {
                self.installing.staging = true;
                Some(Work::Stage(job))
            }
            Err(e) => {
                self.complain(NOT_KEPT, e);
                None
            }
        }
    }

    pub(in crate::consensus) fn staged(
        &mut self,
        now: Now,
        result: Result<Staged, InstallError>,
    ) -> Result<(), Fatal> {
        self.installing.staging = false;
        match result {
            Ok(staged) => self.install(now, staged),
            Err(e) => {
                self.complain(NOT_KEPT, e);
                Ok(())
            }
        }
    }

    /// Replaces log and state with a received snapshot.
    fn install(&mut self, now: Now, staged: Staged) -> Result<(), Fatal> {
        let info = staged.info();
        let leads = matches!(self.role, RoleState::Leader(_));
        // Entries that were committed here in the meantime are never taken back (openraft #543).
        let is_stale = info.index <= self.commit
            || self.is_stale_restore(info.into(), self.installing.offered_in == self.term());
        if leads || !self.is_stateful() || self.discard || is_stale {
            self.storage.abandon_staged(staged);
            return Ok(());
        }
        if !self.is_resident() {
            self.installing.staged = Some(staged);
            return Ok(());
        }
        // A candidate must not drop the snapshot. If its election timeout is shorter than a
        // transfer, it would fetch the snapshot again and again.
        if matches!(self.role, RoleState::Candidate(_)) {
            self.become_follower(now, "a snapshot takes the place of its log");
        }
        self.raise_term(now, info.term);
        if let Err(refused) = self.storage.install(staged) {
            let Refused { staged, reason } = *refused;
            match reason {
                InstallError::Busy => self.installing.staged = Some(staged),
                reason => {
                    self.storage.abandon_staged(staged);
                    if !is_outdated(&reason) {
                        self.complain(NOT_KEPT, reason);
                    }
                }
            }
            return Ok(());
        }
        self.recent.clear();
        self.repairs.forget_log();
        (self.installing.stalls, self.installing.cramped) = (STALLS, None);
        // The whole log is gone, and with it its uncommitted configurations, even those below the
        // snapshot.
        self.configurations.roll_back(0);
        let lends = self.options.machine_thread || self.options.lent_effort < u64::MAX;
        if let Err(error) = self.become_snapshot(lends) {
            return self.drop_unloadable(error);
        }
        self.clock.note(info.time, now);
        // The answers to requests at or below the snapshot's index are not known here.
        while let Some(&(at, _, _, id)) = self.pending.first()
            && at <= info.index
        {
            self.pending.pop_first();
            self.decline(id, Unserved::Lost);
        }
        self.settle_term(info.term);
        self.set_commit(info.index);
        if let RoleState::Follower(f) = &mut self.role {
            (f.verified, f.acked_index, f.feed.acked_index) = (0, 0, 0);
        }
        self.verify_committed(info.index);
        Ok(())
    }
}

#[cfg(feature = "planted-bugs")]
mod explore {
    use super::{Installing, Outgoing, Receiving};
    use std::fmt;

    impl Clone for Installing {
        fn clone(&self) -> Self {
            assert!(self.load.is_none(), "a lent executor cannot be copied");
            let outgoing = |o: &Outgoing| Outgoing {
                stream: o.stream.clone(),
                wanted: o.wanted.clone(),
                ..*o
            };
            Self {
                outgoing: self.outgoing.iter().map(|(&to, o)| (to, outgoing(o))).collect(),
                receiving: self.receiving.as_ref().map(|r| Receiving {
                    incoming: r.incoming.clone(),
                    window: r.window.clone(),
                    ..*r
                }),
                reading: self.reading.clone(),
                staging: self.staging,
                staged: self.staged.clone(),
                load: None,
                stalls: self.stalls,
                offered_in: self.offered_in,
                cramped: self.cramped,
                cleared: self.cleared,
                wish: self.wish,
            }
        }
    }

    impl fmt::Debug for Installing {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            for (to, o) in &self.outgoing {
                write!(f, "{to} {:?} {:?} {:?}", o.stream, o.asked, o.excused)?;
            }
            if let Some(Receiving { id, from, incoming, asked, got, excused, window }) =
                &self.receiving
            {
                write!(f, "{id:?} {from} {incoming:?} {asked:?} {got:?} {excused:?} {window:?}")?;
            }
            write!(f, "{:?} ", self.wish)?;
            write!(f, "{} {:?} {} {:?}", self.staging, self.staged, self.stalls, self.cramped)
        }
    }
}
