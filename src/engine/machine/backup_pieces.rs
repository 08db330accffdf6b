//! The state of an executor on its way through a continuous backup, which has effects instead of
//! entries. No other executor agrees with an amended one.

use super::{Context, Executor, StateMachine};
use crate::sessions::RecentKeys;
use copycat_protocol::access::Access;
use copycat_protocol::codec::DecodeError;
use copycat_protocol::{Index, Settings};

impl<M: StateMachine> Executor<M> {
    /// Returns an index after which the table of tokens, the settings and the feature level have
    /// not changed, and no token or secret has ended. Notes of uses do not count.
    pub fn rules_changed(&self) -> Index {
        self.rules_changed
    }

    /// Returns the cluster's settings, and the feature level in use.
    pub fn settings_and_level(&self) -> (Option<Settings>, u32) {
        (self.context.settings, self.context.level)
    }

    /// Changes the machine without an entry.
    pub fn amend<T>(&mut self, change: impl FnOnce(&mut M, &mut Context<M::Event>) -> T) -> T {
        let result = change(&mut self.machine, &mut self.context);
        self.settle();
        self.released.clear();
        result
    }

    /// Takes the idempotency keys of the commands after an index.
    pub fn keys_after(&self, index: Index) -> RecentKeys {
        self.context.sessions.keys.after(index)
    }

    /// Adds a page of the idempotency keys of a state with this log time.
    ///
    /// # Errors
    /// If the page is malformed.
    pub fn add_keys(&mut self, page: &[u8], time: u64) -> Result<(), DecodeError> {
        self.context.sessions.keys.add(page, time)
    }

    /// Replaces the table of tokens.
    pub fn set_access(&mut self, access: Access) {
        self.context.principals.access = access.into();
    }

    /// Moves on to an index and a log time, unless it is beyond them. No timer fires.
    pub fn skip_to(&mut self, index: Index, time: u64) {
        self.applied = self.applied.max(index);
        self.time = self.time.max(time);
        self.context.turn_to(self.applied, self.time);
    }
}
