//! Deprecated names of earlier releases. Each stands for the type or call that replaced it.

use crate::machine::{Codec, CompactionMode, Executor, StateMachine};
use crate::options::Options;
use std::time::Duration;

/// The reply to a command or a query.
#[deprecated(since = "0.2.0", note = "use `Reply`")]
pub type Response = copycat_protocol::Reply;

impl Options {
    /// Returns how long a flush may take before a leader with these settings steps down.
    #[deprecated(since = "0.2.0", note = "use `Engine::flush_stall`")]
    #[must_use]
    pub fn flush_stall(&self) -> Duration {
        Duration::from_secs(2).max(self.settings.election_timeout * 4)
    }

    /// Returns the duration of a lease with these settings.
    #[deprecated(since = "0.2.0", note = "use `Settings::lease`")]
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.settings.lease()
    }
}

impl<M: StateMachine> Executor<M> {
    /// Returns the compaction mode of a command, or `None` if the bytes do not encode one.
    #[deprecated(since = "0.2.0", note = "use `StateMachine::mode`")]
    #[must_use]
    pub fn mode(operation: &[u8]) -> Option<CompactionMode> {
        Some(M::mode(&M::Codec::decode(operation)?))
    }
}
