//! The cost that the parts of one command add to each other.

use crate::{Command, Operation};
use copycat_engine::machine::total_effort;

/// The work that the parts of one command cause each other, which the earlier state hides.
#[derive(Clone, Copy, Default)]
pub(super) struct Interplay {
    watches: u64,
    /// The cost of reading all that the parts so far have put.
    written: u64,
    /// The cost of the lists that may contain those keys.
    listed: u64,
}

impl Interplay {
    pub(super) fn after(self, command: &Command) -> Self {
        match command {
            Command::Watch { .. } | Command::Subscribe { .. } => {
                Self { watches: self.watches + 1, ..self }
            }
            Command::Put { value, .. } | Command::Create { value, .. } => self.after_put(value),
            Command::Add { .. } => self.after_put(&[]),
            Command::Transaction { then, otherwise, .. } => {
                then.iter().chain(otherwise).fold(self, Self::after_operation)
            }
            Command::Batch(all) => all.iter().fold(self, Self::after),
            Command::Guarded { command, .. } | Command::Returning { command, .. } => {
                self.after(command)
            }
            _ => self,
        }
    }

    fn after_operation(self, operation: &Operation) -> Self {
        match operation {
            Operation::Put { value, .. } | Operation::PutEphemeral { value, .. } => {
                self.after_put(value)
            }
            Operation::Add { .. } => self.after_put(&[]),
            Operation::List(_) => Self { listed: self.listed + self.written, ..self },
            _ => self,
        }
    }

    fn after_put(self, value: &[u8]) -> Self {
        Self { written: self.written + 1 + value.len() as u64 / 1024, ..self }
    }

    /// Adds this work to that of the parts alone. Each new watch may see each of the other steps.
    pub(super) fn effort(self, alone: u64) -> u64 {
        let events = alone.saturating_sub(self.watches) * self.watches;
        total_effort([alone, events, self.listed]).max(alone)
    }
}
