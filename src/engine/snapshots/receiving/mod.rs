//! Snapshot transfer (Raft paper, 7). A server that leads or feeds a member offers it a snapshot if
//! the member lacks entries that compaction has dropped. The member fetches the snapshot in chunks,
//! and then replaces its log and state with it.
//!
//! The receiver requests each chunk, several at a time. A slow receiver therefore delays nobody,
//! and lost chunks are requested again. A transfer can continue with any server that has the same
//! snapshot. Everything in a snapshot is committed, so these messages carry no term.

mod rebuilding;
mod skipping;
mod window;

use super::{CHUNK_ENTRIES, IDLE_TIMEOUTS, Work};
use crate::log::weight;
use crate::message::{Message, SnapshotId, Want, WireEntry};
use crate::raft::{FeedProgress, Grace, Raft};
use copycat_protocol::{Index, Now, Role, ServerId, Term};
use copycat_storage::{Incoming, InstallError, Refused, SnapshotInfo, Staged, Storage};
use std::time::Duration;
use window::{Offset, Window};

/// Number of times in a row that a passive member asks for the entries after its new snapshot in
/// vain, before it takes another one. Only one of its feeders has kept them.
const STALLS: u8 = 3;
/// Number of election timeouts after which a snapshot is tried although the last one had no space.
const NO_SPACE_TIMEOUTS: u32 = 20;
/// The report of a snapshot that was received and cannot be stored.
const NOT_KEPT: &str = "a snapshot from a peer could not be kept";

/// The result of the job that makes a received snapshot durable.
pub(crate) type StagingResult = Result<Staged, InstallError>;

impl From<SnapshotInfo> for SnapshotId {
    fn from(info: SnapshotInfo) -> Self {
        Self { index: info.index, term: info.term, checksum: info.checksum }
    }
}

/// Returns whether a snapshot is refused because it is not needed, or not now.
fn is_outdated(e: &InstallError) -> bool {
    matches!(e, InstallError::Stale { .. } | InstallError::InLog(_) | InstallError::Busy)
}

/// A snapshot that this server is fetching.
#[cfg_attr(feature = "planted-bugs", derive(Clone, Debug))]
struct Download {
    id: SnapshotId,
    from: ServerId,
    /// The received data; `None` before the first chunk.
    incoming: Option<Incoming>,
    window: Window,
    /// The time of the last request or chunk. Requests are repeated if no chunk follows.
    asked_at: Duration,
    /// The time at which data last arrived or was copied, or this sender was chosen.
    progressed_at: Duration,
    /// The time until which the link counts as busy with the request or its answer.
    grace_until: Duration,
}

/// A request for the next part of a snapshot.
struct Request {
    want: Want,
    end: Offset,
    /// The size of its answer.
    bytes: u64,
}

impl Download {
    fn is_complete(&self) -> bool {
        self.incoming.as_ref().is_some_and(Incoming::is_complete)
    }

    /// Returns whether nothing has arrived for some time.
    fn is_idle(&self, now: Now, time: Duration) -> bool {
        now.monotonic >= self.grace_until.max(self.progressed_at + time)
    }

    /// Returns the offset of the first thing that is missing.
    fn offset(&self) -> Offset {
        match &self.incoming {
            None => Offset::Byte(0),
            Some(incoming) if !has_all_bytes(incoming) => Offset::Byte(incoming.received()),
            Some(incoming) => Offset::Entry(incoming.next().map_or(Index::MAX, |next| next.index)),
        }
    }

    /// Returns the next request. It asks for no more than the sender puts into a chunk.
    fn next_request(&self, storage: &Storage, chunk: u64) -> Option<Request> {
        match self.window.end().unwrap_or(self.offset()) {
            Offset::Byte(offset) => {
                let size = self.incoming.as_ref().map_or(1, |incoming| incoming.info().size);
                let end = Offset::Byte(size.min(offset + chunk));
                (offset < size).then_some(Request { want: Want::Bytes(offset), end, bytes: chunk })
            }
            Offset::Entry(first) => {
                let mut indexes = Vec::new();
                let mut bytes = 0;
                let mut wanted = storage.wanted(self.incoming.as_ref()?, first).take(CHUNK_ENTRIES);
                while bytes < chunk
                    && let Some(reference) = wanted.next()
                {
                    indexes.push(reference.index);
                    bytes += u64::from(reference.length);
                }
                let end = Offset::Entry(indexes.last()?.checked_add(1)?);
                Some(Request { want: Want::Entries(indexes), end, bytes })
            }
        }
    }

    /// Copies up to a chunk of the next entries from the own log. Returns whether there were any.
    fn copy_own_entries(
        &mut self,
        storage: &mut Storage,
        chunk: u64,
    ) -> Result<bool, InstallError> {
        let Some(incoming) = self.incoming.as_mut().filter(|incoming| has_all_bytes(incoming))
        else {
            return Ok(false);
        };
        let first = incoming.next().map_or(0, |next| next.index);
        let mut last = None;
        let mut bytes = 0;
        while bytes < chunk
            && let Some(next) = incoming.next()
            && storage.stage_own(incoming, 1)? > 0
        {
            bytes += weight(next.length as usize);
            last = Some(next.index);
        }
        last.inspect(|&last| storage.release_memory_between(first, last));
        Ok(last.is_some())
    }
}

/// Returns whether only the entries that a snapshot refers to are missing.
fn has_all_bytes(incoming: &Incoming) -> bool {
    incoming.received() >= incoming.info().size
}

/// The space that the last snapshot would have needed.
#[derive(Clone, Copy, Debug)]
struct Shortage {
    bytes: u64,
    /// The time at which another snapshot is tried without it, since the state may have shrunk.
    until: Duration,
}

/// The snapshot that is on its way to this server. It is downloaded, staged on the disk, and then
/// installed.
#[derive(Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone, Debug))]
pub(crate) struct Receiver {
    download: Option<Download>,
    /// True while a job makes the received snapshot durable.
    is_staging: bool,
    /// A durable snapshot that waits to replace the log, for a flush or for the state machine's
    /// return.
    staged: Option<Staged>,
    /// The term in which the last transfer began.
    offered_in: Term,
    /// The number of [`STALLS`] that are left. Until then, offers are ignored.
    stalls: u8,
    shortage: Option<Shortage>,
    skipping: skipping::Skipping,
}

impl Receiver {
    /// See [`Engine::fetching`](crate::Engine::fetching).
    pub(crate) fn progress(&self) -> Option<(ServerId, SnapshotInfo, u64, u64)> {
        let download = self.download.as_ref()?;
        let incoming = download.incoming.as_ref()?;
        Some((download.from, incoming.info(), incoming.received(), incoming.entries()))
    }

    pub(crate) fn is_receiving(&self) -> bool {
        self.download.is_some() || self.is_staging || self.is_installing()
    }

    /// Returns whether a received snapshot is about to replace the state.
    pub(crate) fn is_installing(&self) -> bool {
        self.staged.is_some()
    }

    pub(crate) fn note_feed(&mut self, progress: FeedProgress) {
        self.stalls = match progress {
            FeedProgress::Advanced if self.stalls > 0 => STALLS,
            FeedProgress::Stalled => self.stalls.saturating_sub(1),
            FeedProgress::Advanced | FeedProgress::CaughtUp => 0,
        };
    }

    pub(crate) fn on_traffic(&mut self, peer: ServerId, grace: Grace) {
        if let Some(download) = self.download.as_mut().filter(|download| download.from == peer) {
            download.grace_until = grace.until(download.progressed_at);
        }
    }

    /// Begins to fetch an offered snapshot, if it is needed.
    pub(crate) fn on_offer(&mut self, raft: &mut Raft, now: Now, from: ServerId, id: SnapshotId) {
        // A candidate may start a transfer, too. It cannot win an election if it lacks entries that
        // the leader has compacted.
        if !can_install(raft) || is_stale_restore(raft, id, raft.leader() == Some(from)) {
            return;
        }
        if id.index <= raft.commit() || raft.log.term(id.index) == Some(id.term) {
            return raft.on_needless_snapshot(id.index);
        }
        let lacks_space = self.shortage.is_some_and(|shortage| {
            now.monotonic < shortage.until
                && raft.log.free_space().is_some_and(|free| free < shortage.bytes)
        });
        // Offers repeat, and each further request would bring the same chunk again. A transfer from
        // another server continues as long as data arrives.
        let goes_on = self.download.as_ref().is_some_and(|download| match download.from == from {
            true => download.id == id,
            false => !download.is_idle(now, raft.election_timeout()),
        });
        if self.is_staging || self.is_installing() || self.stalls > 0 || lacks_space || goes_on {
            return;
        }
        if self.download.as_ref().is_none_or(|download| download.id != id) {
            self.abandon(raft);
        }
        self.offered_in = raft.term();
        self.download = Some(Download {
            id,
            from,
            incoming: self.download.take().and_then(|download| download.incoming),
            window: Window::new(raft.options().chunk_bytes as u64),
            asked_at: now.monotonic,
            progressed_at: now.monotonic,
            grace_until: Duration::ZERO,
        });
        self.fetch(raft, now);
    }

    /// Gives up the download.
    pub(crate) fn abandon(&mut self, raft: &mut Raft) {
        if let Some(incoming) = self.download.take().and_then(|download| download.incoming) {
            raft.log.abandon(incoming);
        }
    }

    /// Requests the next chunks, as far as the window allows.
    fn fetch(&mut self, raft: &mut Raft, now: Now) {
        if self.is_clearing(raft) {
            return;
        }
        let Some(download) = self.download.as_mut().filter(|own| own.from != raft.id()) else {
            return;
        };
        loop {
            download.window.arrived(now.monotonic, download.offset(), raft.election_timeout());
            let chunk = raft.options().chunk_bytes as u64;
            let request =
                download.window.is_open().then(|| download.next_request(&raft.log, chunk));
            let Some(Request { want, end, bytes }) = request.flatten() else { return };
            download.window.ask(now.monotonic, end, bytes);
            download.asked_at = now.monotonic;
            raft.outbox.send(download.from, Message::Fetch { snapshot: download.id, want });
        }
    }

    /// Repeats the requests that are late. If there are none, because the own log has the next
    /// entries, an empty one tells the sender that the snapshot is still needed.
    fn fetch_again(&mut self, raft: &mut Raft, now: Now) {
        let Some(download) = &mut self.download else { return };
        download.asked_at = now.monotonic;
        if download.window.end().is_some() || download.from == raft.id() {
            download.window.restart();
        } else {
            let want = Want::Entries(Vec::new());
            raft.outbox.send(download.from, Message::Fetch { snapshot: download.id, want });
        }
        self.fetch(raft, now);
    }

    fn download_of(&mut self, from: ServerId, id: SnapshotId) -> Option<&mut Download> {
        self.download.as_mut().filter(|download| download.id == id && download.from == from)
    }

    /// Takes a chunk of the snapshot's file.
    pub(crate) fn on_bytes(
        &mut self,
        raft: &mut Raft,
        now: Now,
        from: ServerId,
        id: SnapshotId,
        offset: u64,
        bytes: &[u8],
    ) {
        let Some(download) = self.download_of(from, id).filter(|_| !bytes.is_empty()) else {
            return;
        };
        if Offset::Byte(offset) > download.offset() {
            return download.window.overtaken(download.offset());
        }
        let result = match &mut download.incoming {
            Some(incoming) => incoming.write(offset, bytes).map(drop),
            None => raft.log.receive(bytes).and_then(|incoming| {
                if SnapshotId::from(incoming.info()) != id {
                    raft.log.abandon(incoming);
                    let why = "it is not the snapshot that was offered";
                    return Err(InstallError::Unusable(why.to_owned()));
                }
                download.incoming = Some(incoming);
                Ok(())
            }),
        };
        self.after_chunk(raft, now, result);
    }

    /// Takes a chunk of the entries that the snapshot refers to.
    pub(crate) fn on_entries(
        &mut self,
        raft: &mut Raft,
        now: Now,
        from: ServerId,
        id: SnapshotId,
        entries: &[WireEntry],
    ) {
        let Some(download) = self.download_of(from, id) else { return };
        if entries.first().is_some_and(|first| Offset::Entry(first.index) > download.offset()) {
            return download.window.overtaken(download.offset());
        }
        let Some(incoming) = &mut download.incoming else { return };
        let next = incoming.next().map(|next| next.index);
        // A duplicate or useless message is no progress.
        let Some(first) = entries.iter().position(|entry| Some(entry.index) == next) else {
            return;
        };
        let stage = |entry: &WireEntry| raft.log.stage(incoming, entry.borrow());
        let result = entries[first..].iter().try_for_each(stage);
        self.after_chunk(raft, now, result);
    }

    /// Handles the result of storing a chunk.
    fn after_chunk(&mut self, raft: &mut Raft, now: Now, result: Result<(), InstallError>) {
        match result {
            Ok(()) => {
                if let Some(download) = &mut self.download {
                    download.asked_at = now.monotonic;
                    download.progressed_at = now.monotonic;
                }
                self.fetch(raft, now);
            }
            // A duplicate: the next chunk is on its way, or is requested again if it does not
            // arrive.
            Err(InstallError::Offset { .. } | InstallError::Order { .. }) => {}
            Err(error) => {
                let is_reported = match error {
                    InstallError::NoSpace(bytes) => self.note_shortage(raft, now, bytes),
                    _ => false,
                };
                if !is_reported && !is_outdated(&error) {
                    raft.outbox.warn_of("a snapshot from a peer was not taken", error);
                }
                self.abandon(raft);
            }
        }
    }

    /// Records that the snapshot needs more free bytes than there are. Returns whether the last one
    /// needed about as many.
    fn note_shortage(&mut self, raft: &Raft, now: Now, bytes: u64) -> bool {
        self.plan_to_clear_log(raft, bytes);
        let until = now.monotonic + raft.election_timeout() * NO_SPACE_TIMEOUTS;
        let before = self.shortage.replace(Shortage { bytes, until });
        before.is_some_and(|before| bytes <= before.bytes.saturating_add(before.bytes / 8))
    }

    /// Advances the download: copies own entries, and requests late chunks again. Returns whether
    /// there is more to do at once.
    pub(crate) fn advance(&mut self, raft: &mut Raft, now: Now) -> bool {
        if self.copy_own_bytes(raft, now) {
            return true;
        }
        let Some(download) = &mut self.download else { return false };
        if download.is_idle(now, raft.election_timeout() * IDLE_TIMEOUTS)
            || !raft.keeps_state()
            || download.id.index <= raft.commit()
        {
            self.abandon(raft);
            return false;
        }
        let chunk = raft.options().chunk_bytes as u64;
        let copied = download.copy_own_entries(&mut raft.log, chunk);
        let has_more = matches!(copied, Ok(true));
        // A complete snapshot may wait for a long compaction to end.
        if has_more || download.is_complete() {
            download.progressed_at = now.monotonic;
        }
        match copied {
            Ok(true) => {}
            Ok(false) => self.fetch(raft, now),
            Err(error) => self.after_chunk(raft, now, Err(error)),
        }
        if self.deadline(raft).is_some_and(|at| now.monotonic >= at) {
            self.fetch_again(raft, now);
        }
        has_more
    }

    /// Returns the time at which a late chunk is requested again.
    pub(crate) fn deadline(&self, raft: &Raft) -> Option<Duration> {
        let download = self.download.as_ref()?;
        Some(download.grace_until.max(download.asked_at + raft.heartbeat_interval() * 2))
    }

    /// Returns a job that makes the received snapshot durable, if it is complete.
    pub(super) fn staging_job(&mut self, raft: &mut Raft) -> Option<Work> {
        let incoming = self.download.take_if(|download| download.is_complete())?.incoming?;
        let job = raft.log.received(incoming).map_err(|error| raft.outbox.warn_of(NOT_KEPT, error));
        self.is_staging = job.is_ok();
        job.ok().map(Work::Stage)
    }

    pub(crate) fn on_staged(&mut self, raft: &mut Raft, result: StagingResult) {
        self.is_staging = false;
        match result {
            Ok(staged) => self.staged = Some(staged),
            Err(error) => raft.outbox.warn_of(NOT_KEPT, error),
        }
    }

    /// Replaces the log with the staged snapshot, if there is one and that is possible now. Returns
    /// it then, and the caller must replace the state.
    pub(crate) fn install(&mut self, raft: &mut Raft, now: Now) -> Option<SnapshotInfo> {
        let staged = self.staged.take()?;
        let info = staged.info();
        // Entries that were committed here in the meantime are never taken back (openraft #543).
        let is_stale = info.index <= raft.commit()
            || is_stale_restore(raft, info.into(), self.offered_in == raft.term());
        if !can_install(raft) || is_stale {
            raft.log.abandon_staged(staged);
            return None;
        }
        if raft.machine().is_lent {
            self.staged = Some(staged);
            return None;
        }
        // A candidate must not drop the snapshot. If its election timeout is shorter than a
        // transfer, it would fetch the snapshot again and again.
        if raft.role() == Role::Candidate {
            raft.become_follower(now, "a snapshot takes the place of its log");
        }
        raft.raise_term(now, info.term);
        if let Err(refused) = raft.log.install(staged) {
            let Refused { staged, reason } = *refused;
            if matches!(reason, InstallError::Busy) {
                self.staged = Some(staged);
                return None;
            }
            raft.log.abandon_staged(staged);
            if !is_outdated(&reason) {
                raft.outbox.warn_of(NOT_KEPT, reason);
            }
            return None;
        }
        raft.on_log_replaced();
        self.stalls = STALLS;
        self.shortage = None;
        Some(info)
    }
}

fn can_install(raft: &Raft) -> bool {
    raft.keeps_state() && !raft.is_leader() && !raft.must_discard()
}

/// Returns whether a snapshot may be the restored one of a deposed leader, which must not replace
/// the entries of its successor. `is_current` says that this term's leader offered it.
fn is_stale_restore(raft: &Raft, snapshot: SnapshotId, is_current: bool) -> bool {
    let meta = raft.log.meta();
    let commit = raft.commit();
    let is_outdated = || snapshot.index > commit && Some(snapshot.term) < raft.log.term(commit);
    let is_undecided = || {
        raft.configuration().is_voter(raft.id())
            && (meta.cluster == 0 || raft.log.is_at_restore(commit))
    };
    meta.origin != 0 && meta.former.is_none() && !is_current && (is_outdated() || is_undecided())
}
