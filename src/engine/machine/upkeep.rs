//! The input of [`StateMachine::upkeep`].

use super::{Codec, Resolve, Sessions, StateMachine};
use copycat_protocol::Index;

/// The limits of a leader, and the state that the engine keeps beside the machine.
pub struct Upkeep<'a> {
    /// The feature level that commands may have.
    pub level: u32,
    /// The maximum size of a command in bytes.
    pub largest_command: u64,
    /// The size in bytes up to which dead parts of held entries are not worth a command. There is
    /// no limit while a disk is full.
    pub dead_bytes: u64,
    /// The bytes of values that may be logged again, so that their old entries can go.
    pub move_bytes: u64,
    /// The bound on [`Sessions::queued_weight`], in bytes.
    pub event_bytes: u64,
    /// The memory limit of the smallest voter that has reported one, in bytes.
    pub memory: Option<u64>,
    /// True if all voters have reported their memory limits.
    pub knows_all_memory: bool,
    /// The bytes that the state may take on the smallest disk of a voter that has reported one.
    pub disk: Option<u64>,
    /// True if all voters have reported their disks.
    pub knows_all_disks: bool,
    /// The current log time in milliseconds.
    pub time: u64,
    /// True if the disk of an available voter is full.
    pub is_full: bool,
    /// True from the time when full disks stop all writes, until no voter's disk is full.
    pub lacks_space: bool,
    /// The first index of the leader's term that was not applied at its last upkeep.
    pub first_new: Index,
    /// The milliseconds by which log time is behind the leader's wall clock, if that is set.
    pub lag_ms: Option<i64>,
    /// The client sessions.
    pub sessions: &'a Sessions,
    /// Returns the bytes of the command of a held entry.
    pub resolve: &'a Resolve<'a>,
}

impl std::fmt::Debug for Upkeep<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Upkeep").field("level", &self.level).finish_non_exhaustive()
    }
}

impl Upkeep<'_> {
    /// Returns the command of a held entry, or `None` if it cannot be read. `M` must be the machine
    /// that is asked.
    #[must_use]
    pub fn command<M: StateMachine>(&self, index: Index) -> Option<M::Command> {
        M::Codec::decode(&self.operation(index)?)
    }

    /// Works like [`command`](Self::command), but does not decode it.
    #[must_use]
    pub fn operation(&self, index: Index) -> Option<Vec<u8>> {
        (self.resolve)(index)
    }
}
