//! Keep-alives. Those that arrive while the last ones are replicated share one entry, so that their
//! cost does not grow with the number of sessions.

use super::Submitter;
use crate::fatal::Fatal;
use copycat_protocol::{CompactionMode, Kind, Refusal, encode};
use copycat_storage::AppendError;

/// Maximum number of keep-alives in one entry.
const KEEP_ALIVES: usize = 1024;

impl Submitter<'_> {
    /// Appends the waiting keep-alives, if the last ones are committed.
    pub(crate) fn append_keep_alives(&mut self) -> Result<(), Fatal> {
        let Self { commands, raft, applier, now, .. } = self;
        if commands.keep_alives.is_empty()
            || commands.keep_alive_index > raft.commit()
            || raft.has_handed_over()
        {
            return Ok(());
        }
        let count = commands.keep_alives.len().min(KEEP_ALIVES);
        let (requests, items): (Vec<_>, Vec<_>) = commands.keep_alives.drain(..count).unzip();
        match raft.append(*now, Kind::KeepAlive, CompactionMode::Release, encode(&items)) {
            Ok(index) => {
                commands.keep_alive_index = index;
                for (id, item) in requests.into_iter().zip(0..) {
                    applier.await_entry(raft, id, index, item);
                }
            }
            Err(AppendError::Full(_)) => {
                requests.into_iter().for_each(|id| raft.outbox.decline(id, Refusal::StorageFull));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}
