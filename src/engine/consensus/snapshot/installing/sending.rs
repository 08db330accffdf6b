//! The side that has the snapshot.

use super::{ENTRIES, Engine, KEPT, Outgoing};
use crate::consensus::cold::{Entries, Order};
use crate::message::{Message, SnapshotId, Want, WireEntry};
use copycat_protocol::{Index, Now, ServerId};
use copycat_storage::{Corrupt, Entry, SnapshotStream, Unread};
use std::collections::VecDeque;
use std::time::Duration;

/// Number of election timeouts after which the snapshot of an idle transfer is offered again. A
/// member that still fetches it asks more often.
const SILENT: u32 = 2;
/// Number of election timeouts that a member has to flush and install what it has fetched.
const INSTALL: u32 = 600;
/// Maximum number of a member's requests that wait for the disk.
const WANTED: usize = 256;

impl Engine {
    /// Returns whether a member that has the log before `next` can be sent entries. Otherwise, it
    /// is offered the snapshot.
    pub(in crate::consensus) fn has_entries_from(&self, next: Index) -> bool {
        next >= self.storage.contiguous_from()
            && next > self.storage.resumed_at()
            && next > self.repairs.withheld
    }

    /// Offers the snapshot to a member that has the log through `has`, unless it is fetching one. A
    /// member that was restarted, or gave the transfer up, is offered the same snapshot again: it
    /// is kept for that member until the transfer is dropped.
    pub(in crate::consensus) fn offer(&mut self, now: Now, to: ServerId, has: Index) {
        // An earlier snapshot would not replace the lost writes that the member may have.
        let least = self.storage.resumed_at();
        if self.storage.snapshot().map_or(0, |it| it.index) < least {
            if self.applied() >= least && !self.is_working() {
                self.request_snapshot();
            }
            return;
        }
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

    pub(in crate::consensus) fn on_fetch(
        &mut self,
        now: Now,
        from: ServerId,
        snapshot: SnapshotId,
        want: Want,
    ) {
        if let Err(found) = self.answer_fetch(now, from, snapshot, want) {
            self.cannot_send(from, found);
        }
    }

    /// Handles damage in a piece. The member asks again, and gets the entry once that is repaired,
    /// or else is offered a snapshot that does not need it.
    fn cannot_send(&mut self, to: ServerId, found: Corrupt) {
        self.installing.outgoing.remove(&to);
        self.found_damage(found);
    }

    fn answer_fetch(
        &mut self,
        now: Now,
        from: ServerId,
        snapshot: SnapshotId,
        want: Want,
    ) -> Result<(), Corrupt> {
        let asked = now.monotonic;
        let wanted = |stream: &SnapshotStream| SnapshotId::from(stream.info()) == snapshot;
        if !self.installing.outgoing.get(&from).is_some_and(|o| wanted(&o.stream)) {
            self.installing.outgoing.remove(&from);
            match self.storage.stream().filter(wanted) {
                Some(stream) => {
                    let (excused, wanted) = (Duration::ZERO, VecDeque::new());
                    let outgoing = Outgoing { stream, asked, excused, wanted };
                    self.installing.outgoing.insert(from, outgoing);
                }
                None => {
                    self.offer(now, from, 0);
                    self.show_commit(now);
                    return Ok(());
                }
            }
        }
        let Some(outgoing) = self.installing.outgoing.get_mut(&from) else { return Ok(()) };
        outgoing.asked = asked;
        match want {
            Want::Bytes(offset) => {
                let bytes = outgoing.stream.chunk(offset, self.options.piece_bytes)?.to_vec();
                self.send(from, Message::Piece { snapshot, offset, bytes });
            }
            Want::Entries(mut indexes) => {
                indexes.truncate(ENTRIES);
                if self.cold.elsewhere().is_none() {
                    let entries = self.read_pieces(&indexes);
                    return self.answer_with(now, from, snapshot, entries);
                }
                // A member repeats the requests that are late.
                if outgoing.wanted.len() < WANTED && !outgoing.wanted.contains(&indexes) {
                    outgoing.wanted.push_back(indexes);
                }
                self.order_pieces(from);
            }
        }
        Ok(())
    }

    /// Reads entries for a piece on this thread.
    fn read_pieces(&self, indexes: &[Index]) -> Vec<Result<Entry, Unread>> {
        let mut left = self.options.piece_bytes;
        let entries = indexes.iter().map_while(|&index| {
            let entry = (left > 0).then(|| self.storage.get(index))?.map_err(Unread::Damaged);
            let entry = entry.and_then(|found| found.ok_or(Unread::Gone(index)));
            left = left.saturating_sub(entry.as_ref().map_or(0, |it| it.data.len()));
            Some(entry.map(|it| it.to_owned()))
        });
        let entries = entries.collect();
        if let Some((&first, &last)) = indexes.first().zip(indexes.last()) {
            self.storage.release_memory_between(first, last);
        }
        entries
    }

    /// Has the next entries for a member read. One job at a time keeps the answers in order.
    fn order_pieces(&mut self, to: ServerId) {
        if let Some(outgoing) = self.installing.outgoing.get(&to)
            && let Some(indexes) = outgoing.wanted.front().cloned()
            && let Some(log) = self.cold.elsewhere().cloned()
            && self.installing.reading.insert(to)
        {
            let entries = Entries { log, indexes, bytes: self.options.piece_bytes };
            self.cold.orders.push_back(Order::Pieces(to, outgoing.stream.info().into(), entries));
        }
    }

    /// Sends the entries that a job has read.
    pub(in crate::consensus) fn send_pieces(
        &mut self,
        now: Now,
        to: ServerId,
        snapshot: SnapshotId,
        entries: Vec<Result<Entry, Unread>>,
    ) {
        self.installing.reading.remove(&to);
        if let Some(outgoing) = self.installing.outgoing.get_mut(&to)
            && SnapshotId::from(outgoing.stream.info()) == snapshot
        {
            outgoing.wanted.pop_front();
            if let Err(found) = self.answer_with(now, to, snapshot, entries) {
                self.cannot_send(to, found);
            }
        }
        self.order_pieces(to);
    }

    fn answer_with(
        &mut self,
        now: Now,
        to: ServerId,
        snapshot: SnapshotId,
        read: Vec<Result<Entry, Unread>>,
    ) -> Result<(), Corrupt> {
        let mut entries = Vec::new();
        for entry in read {
            match entry {
                Ok(entry) => entries.push(WireEntry::from(entry)),
                Err(Unread::Damaged(found)) if entries.is_empty() => return Err(found),
                // The log was replaced after the stream began, so the snapshot is no longer
                // available here.
                Err(_) if entries.is_empty() => {
                    self.installing.outgoing.remove(&to);
                    self.offer(now, to, 0);
                    return Ok(());
                }
                Err(_) => break,
            }
        }
        self.send(to, Message::Pieces { snapshot, entries });
        Ok(())
    }

    /// Drops the snapshots that are no longer fetched or installed.
    pub(super) fn drop_idle_streams(&mut self, now: Now) {
        let mut outgoing = std::mem::take(&mut self.installing.outgoing);
        outgoing.retain(|&to, o| {
            let kept = if self.awaits_install(to, o.stream.info().index) { INSTALL } else { KEPT };
            now.monotonic < o.excused.max(o.asked + self.election_timeout() * kept)
        });
        self.installing.outgoing = outgoing;
    }
}
