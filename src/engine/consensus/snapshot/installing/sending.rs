//! The side that has the snapshot.

use super::{ENTRIES, Engine, Fatal, KEPT, Outgoing};
use crate::message::{Message, SnapshotId, Want, WireEntry};
use copycat_protocol::{Index, Now, ServerId};
use copycat_storage::{Corrupt, Disk, SnapshotStream};
use std::time::Duration;

/// Number of election timeouts after which the snapshot of an idle transfer is offered again. A
/// member that still fetches it asks more often.
const SILENT: u32 = 2;
/// Number of election timeouts that a member has to flush and install what it has fetched.
const INSTALL: u32 = 600;

impl<D: Disk> Engine<D> {
    /// Returns whether a member that has the log before `next` can be sent entries. Otherwise, it
    /// is offered the snapshot.
    pub(in crate::consensus) fn has_entries_from(&self, next: Index) -> bool {
        next >= self.storage.contiguous_from()
            && next > self.storage.resumed_at()
            && !self.withholds(next)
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
    ) -> Result<(), Fatal> {
        self.answer_fetch(now, from, snapshot, want).or_else(|found| {
            self.installing.outgoing.remove(&from);
            self.cannot_send(found)
        })
    }

    fn answer_fetch(
        &mut self,
        now: Now,
        from: ServerId,
        snapshot: SnapshotId,
        want: Want,
    ) -> Result<(), Corrupt> {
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
                let bytes = outgoing.stream.chunk(offset, self.options.piece_bytes)?.to_vec();
                Message::Piece { snapshot, offset, bytes }
            }
            Want::Entries(indexes) => {
                let (mut entries, mut bytes) = (Vec::new(), 0);
                for index in indexes.into_iter().take(ENTRIES) {
                    let Some(entry) = self.storage.get(index)? else {
                        // The log was replaced after the stream began, so the snapshot is no longer
                        // available here.
                        if entries.is_empty() {
                            self.installing.outgoing.remove(&from);
                            self.offer(now, from, 0);
                            return Ok(());
                        }
                        break;
                    };
                    bytes += entry.data.len();
                    entries.push(WireEntry::from(entry.to_owned()));
                    if bytes >= self.options.piece_bytes {
                        break;
                    }
                }
                if let Some((first, last)) = entries.first().zip(entries.last()) {
                    self.storage.release_memory_between(first.index, last.index);
                }
                Message::Pieces { snapshot, entries }
            }
        };
        self.send(from, message);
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
