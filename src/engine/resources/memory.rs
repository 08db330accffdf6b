//! The memory limits of the members, and the bounds that follow from them.

use super::Resources;
use crate::raft::Raft;
use copycat_protocol::ServerId;

/// Queued events may take this fraction of the least memory, and so may idempotency keys.
const SHARE: u64 = 8;
/// The bytes of memory that yield no such share, because the process and its buffers need them.
const FIXED_BYTES: u64 = 192 << 20;
/// The share that a small server has all the same.
const LEAST_SHARE_BYTES: u64 = 8 << 20;

impl Resources {
    pub(crate) fn set_memory(&mut self, member: ServerId, bytes: u64) {
        self.memory.insert(member, bytes);
    }

    pub(crate) fn memory_of(&self, member: ServerId) -> Option<u64> {
        self.memory.get(&member).copied()
    }

    /// Returns the limit of each voter, if it is known. Other members never limit the voters.
    pub(crate) fn memory_of_voters(&self, raft: &Raft) -> impl Iterator<Item = Option<u64>> {
        raft.configuration().voters().map(|id| self.memory_of(id))
    }

    /// Returns the lowest known limit of the voters, in bytes.
    pub(crate) fn least_memory(&self, raft: &Raft) -> Option<u64> {
        self.memory_of_voters(raft).flatten().min()
    }

    /// Lowers a bound in bytes to the share of memory that the smallest voter has for it.
    pub(crate) fn within_memory(&self, raft: &Raft, bytes: u64) -> u64 {
        let Some(memory) = self.least_memory(raft) else { return bytes };
        let share = memory.saturating_sub(FIXED_BYTES) / SHARE;
        bytes.min(share.max(LEAST_SHARE_BYTES.min(memory / SHARE)))
    }

    /// Returns the bytes that the unacknowledged answers of all sessions may take.
    pub(crate) fn answer_bytes(&self, raft: &Raft) -> Option<u64> {
        self.least_memory(raft).map(|memory| (memory / 32).max(LEAST_SHARE_BYTES))
    }
}
