//! Estimates of how long an entry will take, before it is applied.

use super::executor::Executor;
use super::{GREAT_EFFORT, StateMachine, Task};
use crate::sessions::{Keyed, Unregister};
use copycat_protocol::{Kind, decode};
use copycat_storage::EntryRef;

/// Adds up efforts, and stops at [`GREAT_EFFORT`].
pub fn total_effort(parts: impl IntoIterator<Item = u64>) -> u64 {
    let add = |sum: u64, part| sum.checked_add(part).filter(|&sum| sum < GREAT_EFFORT);
    parts.into_iter().try_fold(0, add).unwrap_or(GREAT_EFFORT)
}

impl<M: StateMachine> Executor<M> {
    /// Returns the [effort](StateMachine::effort) of the next entry, with that of the timers that
    /// it makes due.
    pub fn effort(&self, entry: &EntryRef<'_>) -> u64 {
        let command = |operation| self.machine.effort(Task::Command(operation));
        let close = |item: Unregister| self.machine.effort(Task::Close(item.session));
        let entry = super::plain(entry);
        let own = match Kind::from_byte(entry.kind) {
            Some(Kind::Command) => command(entry.data),
            Some(Kind::KeyedCommand) => {
                Keyed::fields(entry.data).map_or(0, |(_, operation, _)| command(operation))
            }
            Some(Kind::Unregister) => {
                total_effort(decode::<Vec<_>>(entry.data).into_iter().flatten().map(close))
            }
            _ => 0,
        };
        if self.next_due().is_none_or(|due| due > entry.time) {
            return own.min(GREAT_EFFORT);
        }
        let timers = self.context.timers.iter().take_while(|timer| timer.due <= entry.time);
        total_effort(timers.map(|timer| self.machine.effort(Task::Timer(&timer))).chain([own]))
    }
}
