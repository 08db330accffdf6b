//! Removals of many keys, and commands that return what the keys were before.

use super::list;
use crate::{Command, Context, Event, KeyRange, Output, Record, SessionId, Store};
#[allow(unused_imports)] // without planted bugs the macro expands to `false`
use copycat_engine::planted_here;

/// Returns the size of a returned key, in bytes. It decides how many keys a command removes, so it
/// never changes without a new feature level.
fn size(record: &Record) -> u64 {
    (record.key().len() + record.content_type().len() + record.value().len()) as u64
}

impl Store {
    /// Removes the first keys in a range. Returns how many it removed, and whether there are more.
    pub(crate) fn remove_range(
        &mut self,
        range: &KeyRange,
        limit: u64,
        context: &mut Context<Event>,
    ) -> (u64, bool) {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let mut matching = list::within(&self.keys, range).cloned();
        let records: Vec<Record> = matching.by_ref().take(limit).collect();
        let more = matching.next().is_some();
        drop(matching);
        for record in &records {
            self.remove(record.key(), context);
        }
        (records.len() as u64, more)
    }

    /// Removes the first keys in a range and returns them. It removes no more than it may return.
    fn take_range(
        &mut self,
        range: &KeyRange,
        limit: u64,
        max_bytes: u64,
        context: &mut Context<Event>,
    ) -> Output {
        let (mut items, mut room) = (Vec::new(), max_bytes);
        let mut matching = list::within(&self.keys, range).peekable();
        while (items.len() as u64) < limit
            && let Some(record) = matching.peek()
            && let Some(left) = room.checked_sub(size(record))
        {
            items.push(record.item(true));
            room = left;
            matching.next();
        }
        let more = matching.peek().is_some();
        drop(matching);
        if items.is_empty() && more && limit > 0 {
            return Output::ResultTooLarge;
        }
        let stay = usize::from(more && planted_here!(context, ReturnsWhatStays));
        let taken = items.len() - stay.min(items.len());
        for item in &items[..taken] {
            self.remove(&item.key, context);
        }
        let output = Box::new(Output::DeletedMany { deleted: items.len() as u64, more });
        Output::Returned { output, items }
    }

    /// Executes a command that changes or removes keys, and returns these as they were before.
    pub(crate) fn returning(
        &mut self,
        command: Command,
        max_bytes: u64,
        (session, place): (SessionId, u32),
        context: &mut Context<Event>,
    ) -> Output {
        let before = match &command {
            Command::DeletePrefix { prefix, limit } => {
                let range = KeyRange::of_prefix(prefix.clone());
                return self.take_range(&range, *limit, max_bytes, context);
            }
            Command::DeleteRange { range, limit } => {
                return self.take_range(range, *limit, max_bytes, context);
            }
            Command::Put { key, condition, .. } | Command::Delete { key, condition } => {
                let there = self.keys.get(key.as_slice());
                let is_large = there.is_some_and(|record| {
                    size(record) > max_bytes && condition.holds(Some(record.version()))
                });
                if is_large {
                    return Output::ResultTooLarge;
                }
                // Not yet copied: `max_bytes` does not bound it if the command fails.
                there.cloned()
            }
            _ => None,
        };
        match self.command(command, session, &mut { place }, context) {
            output @ (Output::Put { .. } | Output::Deleted { .. }) => Output::Returned {
                output: Box::new(output),
                items: before.iter().map(|it| it.item(true)).collect(),
            },
            output => output,
        }
    }
}
