//! Reads of the log on other threads, and the exchange of entries for repairs.

use super::Driver;
use crate::engine::{Index, Now, RequestId, ServerId, decode, encode};
use crate::inbox::Event;
use crate::peer::frame::Question;
use async_channel::Sender;
use copycat_runtime as runtime;
use copycat_storage::{Entry, Unread};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// The time for which a member's copy of an entry is awaited.
const PATIENCE: Duration = Duration::from_secs(10);

fn encode_copy(Entry { index, term, time, session, sequence, kind, mode, data }: Entry) -> Vec<u8> {
    encode(&(index, term, time, session, sequence, kind, mode, data))
}

fn decode_copy(bytes: &[u8]) -> Option<Entry> {
    let (index, term, time, session, sequence, kind, mode, data) = decode(bytes).ok()?;
    Some(Entry { index, term, time, session, sequence, kind, mode, data })
}

/// Takes entries up to `bytes` in total, but at least one.
fn gather(
    entries: impl Iterator<Item = Result<Entry, String>>,
    bytes: usize,
) -> Result<Vec<Entry>, String> {
    let (mut found, mut sum) = (Vec::new(), 0);
    for entry in entries {
        let entry = entry?;
        sum += entry.data.len();
        if sum > bytes && !found.is_empty() {
            break;
        }
        found.push(entry);
    }
    Ok(found)
}

impl Driver {
    /// Starts the engine's reads, whose number it limits, and asks for its damaged entries.
    pub(super) fn start_reads(&mut self, now: Now) {
        while let Some(job) = self.engine.read_job() {
            let (inbox, run) = (self.inbox.clone(), AssertUnwindSafe(|| job.run()));
            runtime::spawn_blocking(move || inbox.deliver(Event::Read(catch_unwind(run))));
        }
        for (member, index) in self.engine.damaged(now) {
            let (inbox, (reply, answer)) = (self.inbox.clone(), async_channel::bounded(1));
            self.ask(member, Question::Entry(index), reply);
            runtime::spawn(runtime::timeout(PATIENCE, async move {
                if let Some(copy) =
                    answer.recv().await.ok().flatten().as_deref().and_then(decode_copy)
                {
                    inbox.bring(Event::Mend(copy)).await;
                }
            }));
        }
    }

    /// Answers a [`Question::Entry`].
    pub(super) fn send_copy(&mut self, to: ServerId, id: RequestId, index: Index) {
        let (log, inbox) = (self.engine.committed_entries(), self.inbox.clone());
        runtime::spawn(async move {
            let entry = runtime::read_disk(false, move || log?.entry(index, true).ok()).await;
            let answer = entry.map(encode_copy).unwrap_or_default();
            inbox.bring(Event::Copied { to, id, answer }).await;
        });
    }

    /// Replies with up to `limit` entries from `from` on, without those that compaction has
    /// dropped, up to `bytes` in total, but at least one.
    pub(super) fn send_entries(
        &mut self,
        (from, limit, bytes): (Index, usize, usize),
        reply: Sender<Result<Vec<Entry>, String>>,
    ) {
        let log = self.engine.committed_entries().unwrap_or_default().pinned();
        let storage = self.engine.storage();
        let first = storage.next_entry(from);
        let indexes = std::iter::successors(first, |index| storage.next_entry(index + 1));
        let (old, recent): (Vec<_>, Vec<_>) = indexes.take(limit).partition(|&at| log.has(at));
        let get = |index| match storage.get(index) {
            Ok(entry) => entry.map(|it| Ok(it.to_owned())),
            Err(damage) => Some(Err(damage.to_string())),
        };
        let recent = gather(recent.into_iter().filter_map(get), bytes);
        let read = move || {
            let old = old.into_iter().filter_map(|index| match log.entry(index, true) {
                Err(Unread::Gone(_)) => None,
                read => Some(read.map_err(|why| why.to_string())),
            });
            gather(old.chain(recent?.into_iter().map(Ok)), bytes)
        };
        // The caller may have left.
        runtime::spawn(async move { drop(reply.try_send(runtime::read_disk(false, read).await)) });
    }
}
