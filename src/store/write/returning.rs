//! Commands that return what their keys were before.

use super::KeyWriter;
use crate::command::predicates::PredicateCheck;
use crate::command::{EntryState, OversizeAllowance};
use crate::keys::list;
use crate::keys::record::Record;
use crate::{Command, Event, KeyRange, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::Context;
use std::ops::ControlFlow;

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

/// Returns whether a command may return one item above its limit.
pub(crate) fn allowance(command: &Command, is_extended: bool) -> OversizeAllowance {
    OversizeAllowance { is_unspent: is_extended && limits(command) >= GENEROUS }
}

/// Returns whether the answer to a command may be large if it is applied next.
pub(crate) fn returns_much(
    state: PredicateCheck<'_>,
    command: &Command,
    session: SessionId,
    context: &Context<Event>,
) -> bool {
    let has_much = |range: &KeyRange, limit: u64| {
        let mut sizes =
            (0..limit).zip(list::within(state.keys, range)).map(|(_, record)| size(record));
        sizes.try_fold(LARGE_ANSWER, u64::checked_sub).is_none()
    };
    match command {
        Command::Guarded { command, .. } => returns_much(state, command, session, context),
        Command::Returning { command, .. } => match &**command {
            Command::DeletePrefix { prefix, limit } => {
                has_much(&KeyRange::of_prefix(prefix.clone()), *limit)
            }
            Command::DeleteRange { range, limit } => has_much(range, *limit),
            Command::Put { key, .. } | Command::Delete { key, .. } => {
                state.keys.get(key).is_some_and(|record| size(record) > LARGE_ANSWER)
            }
            _ => false,
        },
        Command::Transaction { condition, then, otherwise, .. } => {
            let operations = if state.holds(condition) { then } else { otherwise };
            let entry_state = &mut EntryState { session, ..EntryState::default() };
            let checked =
                super::dry_run::check(state.keys, operations, entry_state, LARGE_ANSWER, context);
            checked == Err(Output::ResultTooLarge)
        }
        // A part of a batch may read what the parts before it have left.
        _ => limits(command) > LARGE_ANSWER,
    }
}

impl KeyWriter<'_> {
    /// Removes the first keys in a range and returns them. It removes no more than it may return.
    fn take_range(
        &mut self,
        range: &KeyRange,
        limit: u64,
        max_bytes: u64,
        allowance: &mut OversizeAllowance,
        context: &mut Context<Event>,
    ) -> Output {
        let mut items = Vec::new();
        let mut bytes_left = max_bytes;
        let mut matching = list::within(self.keys, range).peekable();
        while (items.len() as u64) < limit
            && let Some(record) = matching.peek()
            && let Some(left) = bytes_left
                .checked_sub(size(record))
                .or_else(|| (items.is_empty() && allowance.spend()).then_some(0))
        {
            items.push(self.values.item(record));
            bytes_left = left;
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

    /// Begins a command that returns its keys as they were before. Breaks with the output if that
    /// is all. Otherwise, the caller executes the command, and then [ends](Self::end_returning) it.
    pub(crate) fn begin_returning(
        &mut self,
        command: &Command,
        max_bytes: u64,
        allowance: &mut OversizeAllowance,
        context: &mut Context<Event>,
    ) -> ControlFlow<Output, Option<Record>> {
        match command {
            Command::DeletePrefix { prefix, limit } => {
                let range = KeyRange::of_prefix(prefix.clone());
                ControlFlow::Break(self.take_range(&range, *limit, max_bytes, allowance, context))
            }
            Command::DeleteRange { range, limit } => {
                ControlFlow::Break(self.take_range(range, *limit, max_bytes, allowance, context))
            }
            Command::Put { key, condition, .. } | Command::Delete { key, condition } => {
                let there = self.keys.get(key.as_slice());
                let is_large = there.is_some_and(|record| {
                    size(record) > max_bytes && condition.holds(Some(record.version()))
                });
                if is_large && !allowance.spend() {
                    return ControlFlow::Break(Output::ResultTooLarge);
                }
                // Not yet copied: `max_bytes` does not bound it if the command fails.
                ControlFlow::Continue(there.cloned())
            }
            _ => ControlFlow::Continue(None),
        }
    }

    /// Adds the record from `before` a command to its output.
    pub(crate) fn end_returning(
        &self,
        command: &Command,
        before: Option<&Record>,
        output: Output,
        context: &Context<Event>,
    ) -> Output {
        match output {
            output @ (Output::Put { .. } | Output::Deleted { .. }) => Output::Returned {
                output: Box::new(output),
                items: before.into_iter().map(|record| self.values.item(record)).collect(),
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
