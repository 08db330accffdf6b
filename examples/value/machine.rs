//! A register: a single value that can be set and read.

use copycat::{Bincode, Commit, Context, Held, Persistence, SnapshotError, StateMachine};

/// The register. Its state is the last entry that set it, the only one that the log keeps.
#[derive(Default)]
pub struct Register(Option<(String, Held)>);

impl Register {
    /// Returns the value, if it was ever set.
    pub fn value(&self) -> Option<String> {
        self.0.as_ref().map(|(value, _)| value.clone())
    }
}

impl StateMachine for Register {
    /// The new value.
    type Command = String;
    type Query = ();
    /// The previous value.
    type Output = Option<String>;
    type Answer = Option<String>;
    type Event = ();
    type Codec = Bincode;

    const PERSISTENCE: Persistence<Self> = Persistence::HELD_ENTRIES;

    fn apply(&mut self, commit: Commit<String>, context: &mut Context<()>) -> Option<String> {
        let held = context.hold();
        let (value, before) = self.0.replace((commit.operation, held))?;
        // Allows the log to drop the previous entry.
        context.release(before);
        Some(value)
    }

    fn query(&self, (): ()) -> Option<String> {
        self.value()
    }

    fn clear(&mut self) -> Result<(), SnapshotError> {
        self.0 = None;
        Ok(())
    }
}
