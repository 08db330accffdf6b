//! The side of a transfer that has the snapshot; see [`Receiver`](super::Receiver).

use super::laggards::awaits_install;
use super::{CHUNK_ENTRIES, IDLE_TIMEOUTS, Snapshots};
use crate::log::{Entries, Read};
use crate::message::{Message, SnapshotId, Want, WireEntry};
use crate::raft::{Grace, Raft};
use crate::repair::KnownDamage;
use copycat_protocol::{Index, Now, ServerId};
use copycat_storage::{Corrupt, Entry, SnapshotStream, Unread};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Number of election timeouts after which the snapshot of an idle transfer is offered again. A
/// member that still fetches it asks more often.
const SILENT_TIMEOUTS: u32 = 2;
/// Number of election timeouts that a member has to flush and install what it has fetched.
const INSTALL_TIMEOUTS: u32 = 600;
/// Maximum number of a member's requests that wait for the disk.
const REQUESTS: usize = 256;

/// A snapshot that another server is fetching from this one.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
struct Outgoing {
    stream: SnapshotStream,
    /// The time of the last request.
    asked_at: Duration,
    /// The time until which the link counts as busy with the answer.
    grace_until: Duration,
    /// The requests for entries that are not answered yet.
    requests: VecDeque<Vec<Index>>,
}

impl Outgoing {
    fn id(&self) -> SnapshotId {
        self.stream.info().into()
    }
}

#[derive(Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct Uploads {
    outgoing: BTreeMap<ServerId, Outgoing>,
    /// The members for which a job reads entries.
    reading: BTreeSet<ServerId>,
}

#[cfg(feature = "planted-bugs")]
impl Uploads {
    pub(super) fn fingerprint(&self, to: &mut impl std::fmt::Write) -> std::fmt::Result {
        self.outgoing.iter().try_for_each(|(id, Outgoing { stream, asked_at, grace_until, .. })| {
            write!(to, "{id} {stream:?} {asked_at:?} {grace_until:?}")
        })
    }
}

impl Snapshots {
    /// Returns the index of the snapshot that a member fetches or installs.
    pub(crate) fn fetched_by(&self, member: ServerId) -> Option<Index> {
        self.uploads.outgoing.get(&member).map(|outgoing| outgoing.id().index)
    }

    pub(crate) fn on_traffic(&mut self, peer: ServerId, grace: Grace) {
        if let Some(outgoing) = self.uploads.outgoing.get_mut(&peer) {
            outgoing.grace_until = grace.until(outgoing.asked_at);
        }
    }

    /// Offers the snapshot to a member that has the log through `has`, unless it is fetching one. A
    /// member that was restarted, or gave the transfer up, is offered the same snapshot again: it
    /// is kept for that member until the transfer is dropped.
    pub(crate) fn offer(&mut self, raft: &mut Raft, now: Now, to: ServerId, has: Index) {
        // An earlier snapshot would not replace the lost writes that the member may have.
        let least = raft.log.resumed_at();
        if raft.log.snapshot_index() < least {
            if raft.applied() >= least && !self.is_working(raft) {
                self.request_snapshot(raft);
            }
            return;
        }
        let silence = raft.election_timeout() * SILENT_TIMEOUTS;
        let snapshot = match self.uploads.outgoing.get(&to).filter(|sent| sent.id().index > has) {
            Some(outgoing) if now.monotonic < outgoing.asked_at + silence => None,
            Some(outgoing) => Some(outgoing.id()),
            None => raft.log.snapshot().map(SnapshotId::from),
        };
        if let Some(snapshot) = snapshot {
            raft.outbox.send(to, Message::Offer { snapshot });
        }
    }

    /// Answers a request for a part of a snapshot.
    pub(crate) fn on_fetch(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        now: Now,
        from: ServerId,
        snapshot: SnapshotId,
        want: Want,
    ) {
        let Some(outgoing) = self.outgoing(raft, now, from, snapshot) else {
            self.offer(raft, now, from, 0);
            // A member that is about to give up its log waits to see a commit without it. Its
            // request is repeated.
            if raft.is_leader() && raft.commit() == raft.log.last_index() {
                let _ = raft.append_tick(now);
            }
            return;
        };
        match want {
            Want::Bytes(offset) => {
                match outgoing.stream.chunk(offset, raft.options().chunk_bytes) {
                    Ok(bytes) => {
                        raft.outbox
                            .send(from, Message::Chunk { snapshot, offset, bytes: bytes.to_vec() });
                    }
                    Err(corrupt) => self.end_by_damage(raft, damage, from, corrupt),
                }
            }
            Want::Entries(mut indexes) => {
                indexes.truncate(CHUNK_ENTRIES);
                if raft.log.job_reader().is_none() {
                    let entries = read_entries(raft, &indexes);
                    return self.send_entries(raft, damage, now, from, snapshot, entries);
                }
                // A member repeats the requests that are late.
                if outgoing.requests.len() < REQUESTS && !outgoing.requests.contains(&indexes) {
                    outgoing.requests.push_back(indexes);
                }
                self.read_next_request(raft, from);
            }
        }
    }

    /// Returns the transfer of a snapshot to a member, and begins it if this server has that one.
    fn outgoing(
        &mut self,
        raft: &mut Raft,
        now: Now,
        to: ServerId,
        snapshot: SnapshotId,
    ) -> Option<&mut Outgoing> {
        let all = &mut self.uploads.outgoing;
        if all.get(&to).is_none_or(|outgoing| outgoing.id() != snapshot) {
            all.remove(&to);
            let stream =
                raft.log.stream().filter(|own| SnapshotId::from(own.info()) == snapshot)?;
            let requests = VecDeque::new();
            let asked_at = now.monotonic;
            all.insert(to, Outgoing { stream, asked_at, grace_until: Duration::ZERO, requests });
        }
        let outgoing = all.get_mut(&to)?;
        outgoing.asked_at = now.monotonic;
        Some(outgoing)
    }

    /// Handles damage in a chunk. The member asks again, and gets the entry once that is repaired,
    /// or else is offered a snapshot that does not need it.
    fn end_by_damage(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        to: ServerId,
        corrupt: Corrupt,
    ) {
        self.uploads.outgoing.remove(&to);
        damage.report(raft, corrupt);
    }

    /// Has the next entries for a member read. One job at a time keeps the answers in order.
    fn read_next_request(&mut self, raft: &mut Raft, to: ServerId) {
        if let Some(outgoing) = self.uploads.outgoing.get(&to)
            && let Some(indexes) = outgoing.requests.front().cloned()
            && let Some(log) = raft.log.job_reader().cloned()
            && self.uploads.reading.insert(to)
        {
            let entries = Entries { log, indexes, bytes: raft.options().chunk_bytes };
            raft.log.read_in_background(Read::SnapshotEntries {
                to,
                snapshot: outgoing.id(),
                entries,
            });
        }
    }

    /// Sends the entries that a job has read.
    pub(crate) fn on_entries_read(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        now: Now,
        to: ServerId,
        snapshot: SnapshotId,
        entries: Vec<Result<Entry, Unread>>,
    ) {
        self.uploads.reading.remove(&to);
        if let Some(outgoing) = self.uploads.outgoing.get_mut(&to)
            && outgoing.id() == snapshot
        {
            outgoing.requests.pop_front();
            self.send_entries(raft, damage, now, to, snapshot, entries);
        }
        self.read_next_request(raft, to);
    }

    /// Sends the entries before the first one that could not be read.
    fn send_entries(
        &mut self,
        raft: &mut Raft,
        damage: &mut KnownDamage,
        now: Now,
        to: ServerId,
        snapshot: SnapshotId,
        read: Vec<Result<Entry, Unread>>,
    ) {
        let mut entries = Vec::new();
        for entry in read {
            match entry {
                Ok(entry) => entries.push(WireEntry::from(entry)),
                Err(_) if !entries.is_empty() => break,
                Err(Unread::Damaged(corrupt)) => {
                    return self.end_by_damage(raft, damage, to, corrupt);
                }
                // The log was replaced after the stream began, so the snapshot is no longer
                // available here.
                Err(_) => {
                    self.uploads.outgoing.remove(&to);
                    return self.offer(raft, now, to, 0);
                }
            }
        }
        raft.outbox.send(to, Message::ChunkEntries { snapshot, entries });
    }

    /// Drops the snapshots that are no longer fetched or installed.
    pub(crate) fn drop_idle_transfers(&mut self, raft: &Raft, now: Now) {
        self.uploads.outgoing.retain(|&to, outgoing| {
            let timeouts = match awaits_install(raft, to, outgoing.id().index) {
                true => INSTALL_TIMEOUTS,
                false => IDLE_TIMEOUTS,
            };
            let idle_at = outgoing.asked_at + raft.election_timeout() * timeouts;
            now.monotonic < outgoing.grace_until.max(idle_at)
        });
    }
}

/// Reads the entries for a chunk on this thread.
fn read_entries(raft: &Raft, indexes: &[Index]) -> Vec<Result<Entry, Unread>> {
    let mut left = raft.options().chunk_bytes;
    let entries = indexes.iter().map_while(|&index| {
        let entry = (left > 0).then(|| raft.log.get(index))?.map_err(Unread::Damaged);
        let entry = entry.and_then(|found| found.ok_or(Unread::Gone(index)));
        left = left.saturating_sub(entry.as_ref().map_or(0, |entry| entry.data.len()));
        Some(entry.map(|entry| entry.to_owned()))
    });
    let entries = entries.collect();
    if let Some((&first, &last)) = indexes.first().zip(indexes.last()) {
        raft.log.release_memory_between(first, last);
    }
    entries
}
