//! Reads of the log on other threads.

use super::Driver;
use crate::engine::Index;
use crate::inbox::Event;
use async_channel::Sender;
use copycat_runtime as runtime;
use copycat_storage::{Entry, Unread};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Takes entries up to `bytes` in total, but at least one.
fn gather(
    entries: impl Iterator<Item = Result<Entry, String>>,
    bytes: usize,
) -> Result<Vec<Entry>, String> {
    let mut found = Vec::new();
    let mut sum = 0;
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
    /// Starts the engine's reads, whose number it limits.
    pub(super) fn start_reads(&mut self) {
        while let Some(job) = self.engine.read_job() {
            let inbox = self.inbox.clone();
            let run = AssertUnwindSafe(|| job.run());
            runtime::spawn_blocking(move || inbox.deliver(Event::Read(catch_unwind(run))));
        }
    }

    /// Replies with up to `limit` entries from `from` on, without those that compaction has
    /// dropped, up to `bytes` in total, but at least one.
    pub(super) fn send_entries(
        &mut self,
        from: Index,
        limit: usize,
        bytes: usize,
        reply: Sender<Result<Vec<Entry>, String>>,
    ) {
        let log = self.engine.committed_entries().unwrap_or_default().pinned();
        let storage = self.engine.storage();
        let first = storage.next_entry(from);
        let indexes = std::iter::successors(first, |index| storage.next_entry(index + 1));
        let (old, recent): (Vec<_>, Vec<_>) = indexes.take(limit).partition(|&at| log.has(at));
        let get = |index| match storage.get(index) {
            Ok(entry) => entry.map(|entry| Ok(entry.to_owned())),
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
