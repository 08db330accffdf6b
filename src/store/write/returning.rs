//! Removals of many keys, and commands that return what the keys were before.

use crate::command::{Allowance, Turn};
use crate::keys::list;
use crate::{Command, Context, Event, KeyRange, Output, Record, SessionId, Store};

/// Returns the size of a returned key, in bytes. It decides how many keys a command removes, so it
/// never changes without a new feature level.
fn size(record: &Record) -> u64 {
    (record.key().len() + record.content_type().len() + record.value_len()) as u64
}

/// The sum of a command's limits from which it may exceed one of them, in bytes. A caller with less
/// has asked for a small answer.
const GENEROUS: u64 = 32 * 1024;
/// The size of the returned keys and values above which an answer counts as large, in bytes.
const LARGE_ANSWER: u64 = 4096;

/// Returns the sum of the limits on what the parts of a command return, in bytes.
fn limits(command: &Command) -> u64 {
    match command {
        Command::Returning { max_bytes, .. } | Command::Transaction { max_bytes, .. } => *max_bytes,
        Command::Guarded { command, .. } => limits(command),
        Command::Batch(commands) => commands.iter().map(limits).fold(0, u64::saturating_add),
        _ => 0,
    }
}

impl Store {
    pub(crate) fn allowance(&self, command: &Command) -> Allowance {
        Allowance(self.is_extended && limits(command) >= GENEROUS)
    }

    /// Returns whether the answer to a command may be large if it is applied next.
    pub(crate) fn returns_much(
        &self,
        command: &Command,
        session: SessionId,
        context: &Context<Event>,
    ) -> bool {
        let has_much = |range: &KeyRange, limit: u64| {
            let mut sizes = (0..limit).zip(list::within(&self.keys, range)).map(|it| size(it.1));
            sizes.try_fold(LARGE_ANSWER, u64::checked_sub).is_none()
        };
        match command {
            Command::Guarded { command, .. } => self.returns_much(command, session, context),
            Command::Returning { command, .. } => match &**command {
                Command::DeletePrefix { prefix, limit } => {
                    has_much(&KeyRange::of_prefix(prefix.clone()), *limit)
                }
                Command::DeleteRange { range, limit } => has_much(range, *limit),
                Command::Put { key, .. } | Command::Delete { key, .. } => {
                    self.keys.get(key).is_some_and(|record| size(record) > LARGE_ANSWER)
                }
                _ => false,
            },
            Command::Transaction { condition, then, otherwise, .. } => {
                let operations = if self.holds(condition) { then } else { otherwise };
                let turn = &mut Turn { session, ..Turn::default() };
                let rehearsed = self.rehearse(operations, turn, LARGE_ANSWER, context);
                rehearsed == Err(Output::ResultTooLarge)
            }
            // A part of a batch may read what the parts before it have left.
            _ => limits(command) > LARGE_ANSWER,
        }
    }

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
        let count = records.len() as u64;
        self.remove_all(records, context);
        (count, more)
    }

    /// Removes the first keys in a range and returns them. It removes no more than it may return.
    fn take_range(
        &mut self,
        range: &KeyRange,
        limit: u64,
        max_bytes: u64,
        allowance: &mut Allowance,
        context: &mut Context<Event>,
    ) -> Output {
        let (mut items, mut room) = (Vec::new(), max_bytes);
        let mut matching = list::within(&self.keys, range).peekable();
        while (items.len() as u64) < limit
            && let Some(record) = matching.peek()
            && let Some(left) = room
                .checked_sub(size(record))
                .or_else(|| (items.is_empty() && allowance.spend()).then_some(0))
        {
            items.push(self.item(record));
            room = left;
            matching.next();
        }
        let more = matching.peek().is_some();
        drop(matching);
        if items.is_empty() && more && limit > 0 {
            return Output::ResultTooLarge;
        }
        for item in &items {
            self.remove(&item.key, context);
        }
        let output = Box::new(Output::DeletedMany { deleted: items.len() as u64, more });
        Output::Returned { output, items }
    }

    /// Executes a command that changes or removes keys, and returns these as they were before.
    pub(crate) fn returning(
        &mut self,
        command: &Command,
        max_bytes: u64,
        allowance: &mut Allowance,
        context: &mut Context<Event>,
        apply: impl FnOnce(&mut Self, &mut Context<Event>) -> Output,
    ) -> Output {
        let before = match command {
            Command::DeletePrefix { prefix, limit } => {
                let range = KeyRange::of_prefix(prefix.clone());
                return self.take_range(&range, *limit, max_bytes, allowance, context);
            }
            Command::DeleteRange { range, limit } => {
                return self.take_range(range, *limit, max_bytes, allowance, context);
            }
            Command::Put { key, condition, .. } | Command::Delete { key, condition } => {
                let there = self.keys.get(key.as_slice());
                let is_large = there.is_some_and(|record| {
                    size(record) > max_bytes && condition.holds(Some(record.version()))
                });
                if is_large && !allowance.spend() {
                    return Output::ResultTooLarge;
                }
                // Not yet copied: `max_bytes` does not bound it if the command fails.
                there.cloned()
            }
            _ => None,
        };
        match apply(self, context) {
            output @ (Output::Put { .. } | Output::Deleted { .. }) => Output::Returned {
                output: Box::new(output),
                items: before.iter().map(|it| self.item(it)).collect(),
            },
            Output::Added { value }
                if let Command::Add { key, .. } = command
                    && let Some(expires_in_ms) = self.expires_in(key, context) =>
            {
                Output::AddedExpiring { value, expires_in_ms }
            }
            output => output,
        }
    }

    fn expires_in(&self, key: &[u8], context: &Context<Event>) -> Option<u64> {
        let timer = self.keys.get(key)?.meta().expiry?.timer;
        Some(context.due(timer)?.saturating_sub(context.time()))
    }
}
