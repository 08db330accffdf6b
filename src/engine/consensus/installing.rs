//! Snapshot transfer. A server that leads or feeds a member offers it a snapshot if the member
//! lacks entries that compaction has dropped. The member fetches the snapshot piece by piece, and
//! then replaces its log and state with it.
//!
//! The receiver requests each piece. A slow receiver therefore delays nobody, and lost pieces are
//! requested again. A transfer can continue with any server that has the same snapshot. Everything
//! in a snapshot is committed, so these messages carry no term.

#[allow(unused_imports)] // without planted bugs the macro expands to `false`
use super::planted;
use super::traffic::Excuse;
use super::{Engine, Event, Fatal, Output, RoleState, Unserved, Work};
use crate::message::{Message, SnapshotId, Want, WireEntry};
use copycat_protocol::{Index, Now, ServerId};
use copycat_storage::{
    Disk, Incoming, InstallError, Refused, SnapshotInfo, SnapshotStream, Staged,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// Bytes of a snapshot, or of the entries it refers to, in one message.
const PIECE: usize = 256 * 1024;
/// Maximum number of entries requested at once, and of own entries copied in one step.
const ENTRIES: usize = 128;
/// Number of election timeouts after which an idle transfer is dropped.
const KEPT: u32 = 10;
/// Number of election timeouts after which the snapshot of an idle transfer is offered again. A
/// member that still fetches it asks more often.
const SILENT: u32 = 2;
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
struct Outgoing<D: Disk> {
    stream: SnapshotStream<D::File>,
    /// Time of the last request.
    asked: Duration,
    /// The time until which the link counts as busy with the answer.
    excused: Duration,
}

/// A snapshot that this server is fetching.
struct Receiving<D: Disk> {
    id: SnapshotId,
    from: ServerId,
    /// The received data; `None` before the first piece.
    incoming: Option<Incoming<D>>,
    /// Time of the last request, which is repeated if no piece arrives.
    asked: Duration,
    /// Time at which data last arrived, or this sender was chosen.
    got: Duration,
    /// The time until which the link counts as busy with the request or its answer.
    excused: Duration,
    /// True while entries remain to be copied from the own log.
    copying: bool,
}

/// The snapshot transfers under way.
pub(super) struct Installing<D: Disk> {
    outgoing: BTreeMap<ServerId, Outgoing<D>>,
    receiving: Option<Receiving<D>>,
    /// True while a job makes the received snapshot durable.
    staging: bool,
    /// A durable snapshot that waits to replace the log, for a flush or for the state machine's
    /// return.
    staged: Option<Staged<D>>,
}

impl<D: Disk> Default for Installing<D> {
    fn default() -> Self {
        Self { outgoing: BTreeMap::new(), receiving: None, staging: false, staged: None }
    }
}

impl<D: Disk> Installing<D> {
    /// Records traffic between this server and a peer.
    pub(super) fn excuse(&mut self, peer: ServerId, excuse: Excuse) {
        if let Some(outgoing) = self.outgoing.get_mut(&peer) {
            outgoing.excused = excuse.until(outgoing.asked);
        }
        if let Some(receiving) = self.receiving.as_mut().filter(|r| r.from == peer) {
            receiving.excused = excuse.until(receiving.got);
        }
    }
}

impl<D: Disk> Engine<D> {
    pub(super) fn is_receiving(&self) -> bool {
        self.installing.receiving.is_some()
            || self.installing.staging
            || self.installing.staged.is_some()
    }

    /// Returns whether a received snapshot is about to replace the state.
    pub(super) fn is_installing(&self) -> bool {
        self.installing.staged.is_some()
    }

    /// Returns whether a member that has the log before `next` can be sent entries. Otherwise, it
    /// is offered the snapshot.
    pub(super) fn has_entries_from(&self, next: Index) -> bool {
        next >= self.storage.contiguous_from()
    }

    /// Offers the snapshot to a member that has the log through `has`, unless it is fetching one. A
    /// member that was restarted, or gave the transfer up, is offered the same snapshot again: it
    /// is kept for that member until the transfer is dropped.
    pub(super) fn offer(&mut self, now: Now, to: ServerId, has: Index) {
        let silent = self.election_timeout() * SILENT;
        let outgoing = self.installing.outgoing.get(&to).filter(|o| o.stream.info().index > has);
        let info = match outgoing {
            Some(outgoing) if now.monotonic < outgoing.asked + silent => None,
            Some(outgoing) => Some(outgoing.stream.info()),
            None => self.storage.snapshot(),
        };
        if let Some(info) = info {
            self.send(to, Message::Offer { snapshot: info.into() });
        }
    }

    pub(super) fn on_fetch(
        &mut self,
        now: Now,
        from: ServerId,
        snapshot: SnapshotId,
        want: Want,
    ) -> Result<(), Fatal> {
        let asked = now.monotonic;
        let wanted = |stream: &SnapshotStream<D::File>| SnapshotId::from(stream.info()) == snapshot;
        if !self.installing.outgoing.get(&from).is_some_and(|o| wanted(&o.stream)) {
            self.installing.outgoing.remove(&from);
            match self.storage.stream().filter(wanted) {
                Some(stream) => {
                    let outgoing = Outgoing { stream, asked, excused: Duration::ZERO };
                    self.installing.outgoing.insert(from, outgoing);
                }
                None => {
                    self.offer(now, from, 0);
                    return Ok(());
                }
            }
        }
        let Some(outgoing) = self.installing.outgoing.get_mut(&from) else { return Ok(()) };
        outgoing.asked = asked;
        let message = match want {
            Want::Bytes(offset) => {
                let bytes = outgoing.stream.chunk(offset, PIECE)?.to_vec();
                Message::Piece { snapshot, offset, bytes }
            }
            Want::Entries(indexes) => {
                let (mut entries, mut bytes) = (Vec::new(), 0);
                for index in indexes.into_iter().take(ENTRIES) {
                    let Some(entry) = self.storage.get(index)? else {
                        // The log was replaced after the stream began, so the snapshot is no longer
                        // available here.
                        if entries.is_empty() && !planted!(self.options, PiecesOfNothing) {
                            self.installing.outgoing.remove(&from);
                            self.offer(now, from, 0);
                            return Ok(());
                        }
                        break;
                    };
                    bytes += entry.data.len();
                    entries.push(WireEntry::from(entry.to_owned()));
                    if bytes >= PIECE {
                        break;
                    }
                }
                Message::Pieces { snapshot, entries }
            }
        };
        self.send(from, message);
        Ok(())
    }

    pub(super) fn on_offer(&mut self, now: Now, from: ServerId, id: SnapshotId) {
        // A candidate may start a transfer, too. It cannot win an election if it lacks entries that
        // the leader has compacted.
        if !self.is_stateful() || matches!(self.role, RoleState::Leader(_)) || self.discard {
            return;
        }
        if id.index <= self.commit || self.storage.term(id.index) == Some(id.term) {
            // The log here contains the snapshot's last entry, so that entry is committed here as
            // well.
            let known = id.index.max(self.commit);
            if known > self.commit {
                self.set_commit(known);
            }
            if let RoleState::Follower(f) = &mut self.role {
                f.verified = f.verified.max(known);
                (f.told, f.feed.told) = (0, 0);
            }
            return;
        }
        if self.installing.staging || self.installing.staged.is_some() {
            return;
        }
        // Offers repeat, and each further request would bring the same piece again. A transfer from
        // another server continues as long as data arrives.
        let goes_on = |r: &Receiving<D>| match r.from == from {
            true => r.id == id,
            false => now.monotonic < r.excused.max(r.got + self.election_timeout()),
        };
        if self.installing.receiving.as_ref().is_some_and(goes_on) {
            return;
        }
        if self.installing.receiving.as_ref().is_none_or(|r| r.id != id) {
            self.abandon();
            let (asked, excused, got) = (Duration::ZERO, Duration::ZERO, now.monotonic);
            self.installing.receiving =
                Some(Receiving { id, from, incoming: None, asked, got, excused, copying: false });
        }
        if let Some(receiving) = &mut self.installing.receiving {
            (receiving.from, receiving.got) = (from, now.monotonic);
        }
        self.fetch(now);
    }

    /// Gives up the snapshot that is being received.
    pub(super) fn abandon(&mut self) {
        if let Some(incoming) = self.installing.receiving.take().and_then(|r| r.incoming) {
            self.storage.abandon(incoming);
        }
    }

    /// Requests the next missing piece or entries.
    fn fetch(&mut self, now: Now) {
        let Some(receiving) = &mut self.installing.receiving else { return };
        let want = match &receiving.incoming {
            None => Want::Bytes(0),
            Some(incoming) if incoming.received() < incoming.info().size => {
                Want::Bytes(incoming.received())
            }
            Some(incoming) => Want::Entries(self.storage.wanted(incoming, ENTRIES)),
        };
        receiving.asked = now.monotonic;
        let (from, snapshot) = (receiving.from, receiving.id);
        if !matches!(&want, Want::Entries(none) if none.is_empty()) {
            self.send(from, Message::Fetch { snapshot, want });
        }
    }

    pub(super) fn on_piece(
        &mut self,
        now: Now,
        from: ServerId,
        id: SnapshotId,
        offset: u64,
        bytes: &[u8],
    ) {
        let wanted = |r: &&mut Receiving<D>| r.id == id && r.from == from && !bytes.is_empty();
        let Some(receiving) = self.installing.receiving.as_mut().filter(wanted) else { return };
        let result = match &mut receiving.incoming {
            None if offset == 0 => self.storage.receive(bytes).and_then(|incoming| {
                if SnapshotId::from(incoming.info()) != id {
                    self.storage.abandon(incoming);
                    return Err(InstallError::Unusable(
                        "it is not the snapshot that was offered".to_owned(),
                    ));
                }
                receiving.incoming = Some(incoming);
                Ok(())
            }),
            None => return,
            Some(incoming) => incoming.write(offset, bytes).map(drop),
        };
        if result.is_ok() {
            receiving.got = now.monotonic;
        }
        self.go_on(now, result);
    }

    pub(super) fn on_pieces(
        &mut self,
        now: Now,
        from: ServerId,
        id: SnapshotId,
        entries: Vec<WireEntry>,
    ) {
        let Some(receiving) =
            self.installing.receiving.as_mut().filter(|r| r.id == id && r.from == from)
        else {
            return;
        };
        let Some(incoming) = &mut receiving.incoming else { return };
        let (mut result, mut staged) = (Ok(()), false);
        for entry in entries {
            // The next entries may be in the own log.
            result = self.storage.stage_own(incoming, ENTRIES).map(drop);
            if result.is_ok() && incoming.next().is_some_and(|next| next.index == entry.index) {
                result = self.storage.stage(incoming, entry.borrow());
                staged |= result.is_ok();
            }
            if result.is_err() {
                break;
            }
        }
        // A duplicate or useless message triggers no request. Otherwise, two requests would be
        // under way from then on, or a storm of them.
        if staged && let Some(receiving) = &mut self.installing.receiving {
            receiving.got = now.monotonic;
        }
        if staged || result.is_err() {
            self.go_on(now, result);
        }
    }

    fn go_on(&mut self, now: Now, result: Result<(), InstallError>) {
        match result {
            Ok(()) => {}
            // A duplicate: the next piece is on its way, or is requested again if it does not
            // arrive.
            Err(InstallError::Offset { .. } | InstallError::Order { .. }) => return,
            Err(e) => {
                if !is_outdated(&e) {
                    self.complain("a snapshot from a peer was not taken", e);
                }
                return self.abandon();
            }
        }
        let Some(receiving) = &mut self.installing.receiving else { return };
        let whole = receiving.incoming.as_ref().is_some_and(|i| i.received() == i.info().size);
        receiving.copying = whole;
        if !whole {
            self.fetch(now);
        }
    }

    /// Advances the transfers: requests late pieces again, copies own entries, and drops snapshots
    /// that are no longer fetched. Returns whether there is more to do at once.
    pub(super) fn install_on(&mut self, now: Now) -> Result<bool, Fatal> {
        if let Some(staged) = self.installing.staged.take() {
            self.install(now, staged)?;
        }
        if !self.is_stateful() {
            self.abandon();
        }
        let patience = self.election_timeout() * KEPT;
        self.installing.outgoing.retain(|_, o| now.monotonic < o.excused.max(o.asked + patience));
        let Some(receiving) = &mut self.installing.receiving else { return Ok(false) };
        if now.monotonic >= receiving.excused.max(receiving.got + patience) {
            self.abandon();
            return Ok(false);
        }
        let mut more = false;
        let mut result = Ok(());
        if receiving.copying
            && let Some(incoming) = &mut receiving.incoming
        {
            let copied = self.storage.stage_own(incoming, ENTRIES);
            more = matches!(copied, Ok(copied) if copied > 0);
            if !more {
                receiving.copying = false;
                if copied.is_ok() && !incoming.is_complete() {
                    self.fetch(now);
                }
            }
            result = copied.map(drop);
        }
        if result.is_err() {
            self.go_on(now, result);
            return Ok(false);
        }
        if self.fetch_at().is_some_and(|at| now.monotonic >= at) {
            self.fetch(now);
        }
        Ok(more)
    }

    /// Returns the time at which a late piece is requested again.
    pub(super) fn fetch_at(&self) -> Option<Duration> {
        let receiving = self.installing.receiving.as_ref()?;
        Some(receiving.excused.max(receiving.asked + self.heartbeat_interval() * 2))
    }

    /// Returns a job that makes the received snapshot durable, if it is complete.
    pub(super) fn staging(&mut self) -> Option<Work<D>> {
        let complete = |r: &Receiving<D>| r.incoming.as_ref().is_some_and(Incoming::is_complete);
        if !self.installing.receiving.as_ref().is_some_and(complete) {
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

    pub(super) fn staged(
        &mut self,
        now: Now,
        result: Result<Staged<D>, InstallError>,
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
    fn install(&mut self, now: Now, staged: Staged<D>) -> Result<(), Fatal> {
        let info = staged.info();
        let leads = matches!(self.role, RoleState::Leader(_));
        // Entries that were committed here in the meantime are never taken back (openraft #543).
        if leads || !self.is_stateful() || self.discard || info.index <= self.commit {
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
            if planted!(self.options, CandidateDropsSnapshot) {
                self.storage.abandon_staged(staged);
                return Ok(());
            }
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
        // The whole log is gone, and with it its uncommitted configurations, even those below the
        // snapshot.
        self.configurations.roll_back(0);
        self.become_snapshot()?;
        self.clock.note(info.time, now);
        // The answers to requests at or below the snapshot's index are not known here.
        while let Some(&(at, _, _, id)) = self.pending.first()
            && at <= info.index
        {
            self.pending.pop_first();
            let none = planted!(self.options, InstallSaysNotApplied);
            self.decline(
                id,
                if none { Unserved::NotLeader { leader: None } } else { Unserved::Lost },
            );
        }
        self.settle_term(info.term);
        self.set_commit(info.index);
        if let RoleState::Follower(f) = &mut self.role {
            f.verified = info.index;
            (f.told, f.feed.told) = (0, 0);
        }
        self.outputs.push(Output::Event(Event::Installed { index: info.index }));
        Ok(())
    }
}

#[cfg(feature = "planted-bugs")]
mod explore {
    use super::{Disk, Incoming, Installing, Outgoing, Receiving, Staged};
    use std::fmt;

    impl<D: Disk> Clone for Installing<D>
    where
        Incoming<D>: Clone,
        Staged<D>: Clone,
    {
        fn clone(&self) -> Self {
            let outgoing = |o: &Outgoing<D>| Outgoing { stream: o.stream.clone(), ..*o };
            Self {
                outgoing: self.outgoing.iter().map(|(&to, o)| (to, outgoing(o))).collect(),
                receiving: self
                    .receiving
                    .as_ref()
                    .map(|r| Receiving { incoming: r.incoming.clone(), ..*r }),
                staging: self.staging,
                staged: self.staged.clone(),
            }
        }
    }

    impl<D: Disk> fmt::Debug for Installing<D> {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            for (to, o) in &self.outgoing {
                write!(f, "{to} {:?} {:?} {:?}", o.stream, o.asked, o.excused)?;
            }
            if let Some(Receiving { id, from, incoming, asked, got, excused, copying }) =
                &self.receiving
            {
                write!(f, "{id:?} {from} {incoming:?} {asked:?} {got:?} {excused:?} {copying}")?;
            }
            write!(f, "{} {:?}", self.staging, self.staged)
        }
    }
}
