//! The audit lines with the keys that an import or an undo has changed.
//!
//! The state machine chooses those keys, and its output only counts them. So they are read
//! afterwards, from the history or else from the change feed.

use super::Keys;
use crate::audit::KeyLines;
use crate::store::{ChangeKind, Changes, Command, Follow, KeyRange, Output};
use copycat_protocol::audit::Record;
use copycat_protocol::store::history;
use copycat_protocol::{Caller, Consistency, Index, Read, Refusal, Reply};
use copycat_runtime::{self as runtime, JoinHandle};
use std::time::Duration;

/// The time that this server gets to apply the command, which another may have answered.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// The further time that the change feed gets to reach it.
const FEED_TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the range in which a command may change keys, if it is or has an import or an undo.
pub(super) fn changed_range(command: &Command) -> Option<KeyRange> {
    match command {
        Command::Import(import) => Some(import.range.clone()),
        Command::History(history::Command::Undo(undo)) => Some(undo.range.clone()),
        Command::Guarded { command, .. } => changed_range(command),
        Command::Batch(parts) => parts.iter().find_map(changed_range).map(|_| KeyRange::default()),
        _ => None,
    }
}

/// An import or an undo that has changed keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BulkChange {
    operation: &'static str,
    keys: u64,
}

impl BulkChange {
    pub(crate) fn of(output: &Output) -> Option<Self> {
        let change = match output {
            Output::Imported(Ok(done)) => {
                Self { operation: "import", keys: done.created + done.changed + done.deleted }
            }
            Output::Undone(done) => Self { operation: "undo", keys: done.restored + done.deleted },
            Output::Batch(outputs) => {
                let all = outputs.iter().filter_map(Self::of);
                all.reduce(|sum, next| Self { keys: sum.keys + next.keys, ..sum })?
            }
            _ => return None,
        };
        (change.keys > 0).then_some(change)
    }
}

impl Keys {
    /// Carries out an import or an undo in a task of its own, so that its keys are logged even if
    /// the client leaves.
    pub(super) fn change_audited(
        &self,
        command: Command,
        range: KeyRange,
        caller: Caller,
        timeout: Duration,
    ) -> JoinHandle<Result<Reply<Output>, Refusal>> {
        let keys = self.clone();
        runtime::spawn(async move {
            // The feed keeps changes only while it has a subscriber.
            let subscriber = keys.node.changes.subscribe();
            subscriber.follow(0, range.span());
            let reply = keys.node.execute(command, caller, timeout).await?;
            if let Some(change) = BulkChange::of(&reply.output) {
                keys.audit_change(change, range, reply.index).await;
            }
            Ok(reply)
        })
    }

    /// Logs the keys in a range that were changed at an index. If they are no longer known, the
    /// line has only their number.
    pub(crate) async fn audit_change(&self, change: BulkChange, range: KeyRange, index: Index) {
        let Some(audit) = self.node.audit() else { return };
        let mut record = Record { index: Some(index), ..self.node.origin.record(change.operation) };
        let changed = Self::new(self.node.own().await).changed_at(range, index).await;
        if changed.is_empty() {
            record.subjects.more = change.keys;
            return audit.write(&record);
        }
        let audit = audit.clone();
        let write_all = move || {
            let mut lines = KeyLines::new(record, "key", |record| audit.write(record));
            changed.iter().for_each(|key| lines.add(key));
        };
        runtime::compute(write_all).await;
    }

    /// Returns the keys that the command at an index has changed, or none if that is not known.
    async fn changed_at(&self, range: KeyRange, index: Index) -> Vec<Vec<u8>> {
        // A page never splits an index.
        let follow = Follow { range, after: Some(index - 1), limit: 1, values: false };
        let read = Read { consistency: Consistency::Sequential, index, timeout: APPLY_TIMEOUT };
        let mut page = Box::pin(self.changes(follow.clone(), Duration::ZERO, read)).await;
        if let Ok(Reply { output: Changes::Trimmed { .. }, .. }) = page {
            let from_feed = self.further_changes(follow, FEED_TIMEOUT, Read { index: 0, ..read });
            page = Box::pin(from_feed).await;
        }
        let Ok(Reply { output: Changes::Page { changes, .. }, .. }) = page else {
            return Vec::new();
        };
        let own =
            changes.into_iter().filter(|it| it.index == index && it.kind != ChangeKind::Expired);
        own.map(|change| change.key).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_protocol::store::import::{Import, Imported};

    #[test]
    fn imports_are_found_within_other_commands() {
        let range = KeyRange::of_prefix("app/".into());
        let import =
            Import { range: range.clone(), puts: Vec::new(), prune: true, unchanged_since: None };
        let command = Box::new(Command::Import(import));
        let guarded = Command::Guarded { lock: "deploy".into(), token: 1, command };
        let other = Command::Unwatch { watch: 1 };
        assert_eq!(changed_range(&guarded), Some(range));
        assert_eq!(changed_range(&Command::Batch(vec![other.clone()])), None);
        assert_eq!(changed_range(&Command::Batch(vec![other, guarded])), Some(KeyRange::default()));
    }

    #[test]
    fn unchanged_and_skipped_keys_are_no_change() {
        let import = |changed| {
            Output::Imported(Ok(Imported { changed, unchanged: 5, ..Imported::default() }))
        };
        let undo = Output::Undone(history::Undone { restored: 1, deleted: 2, skipped: 4 });
        let batch = Output::Batch(vec![import(1), Output::Done, import(2)]);
        assert_eq!(BulkChange::of(&import(0)), None);
        assert_eq!(BulkChange::of(&undo), Some(BulkChange { operation: "undo", keys: 3 }));
        assert_eq!(BulkChange::of(&batch), Some(BulkChange { operation: "import", keys: 3 }));
    }
}
