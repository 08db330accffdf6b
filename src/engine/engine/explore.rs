//! Hooks for the explorer in `tests/sim/explorer`, beyond the driver's interface: they fork an
//! engine, hash its state, and end an election timeout at will.

use super::Engine;
use crate::Bug;
use crate::machine::StateMachine;
use crate::raft::Raft;
use copycat_protocol::Now;
use std::fmt::{self, Write};
use std::time::Duration;

/// Switches on the bug of the options, if that is one of the storage.
pub(super) fn plant_in_storage(raft: &mut Raft) {
    match raft.options().bug {
        Some(Bug::ReleasedDroppedAtOnce) => raft.log.plant_compaction_above_the_snapshot(),
        Some(Bug::FlushWithoutBuffer) => raft.log.plant_flush_without_buffer(),
        _ => {}
    }
}

impl Engine {
    /// Returns an independent copy. The disk handle is
    /// copied as it is: the caller must ensure that the copy works on files of its own.
    ///
    /// # Panics
    /// Panics if the engine was created for another type of state machine.
    pub fn fork<M>(&self) -> Self
    where
        M: StateMachine + Clone,
        M::Event: Clone,
    {
        Self {
            raft: self.raft.clone(),
            validator: self.validator.clone(),
            autopilot: self.autopilot.clone(),
            applier: self.applier.fork::<M>(),
            queries: self.queries.clone(),
            commands: self.commands.clone(),
            expiry: self.expiry.clone(),
            upkeep: self.upkeep.clone(),
            snapshots: self.snapshots.fork(),
            receiver: self.receiver.clone(),
            resources: self.resources.clone(),
            damage: self.damage.clone(),
            repairs: self.repairs.clone(),
            ..*self
        }
    }

    /// Writes everything that the engine's decisions depend on, except the entries of its log and
    /// the time.
    ///
    /// # Errors
    /// Returns the errors of `to`.
    pub fn fingerprint(&self, to: &mut impl Write) -> fmt::Result {
        self.raft.fingerprint(to)?;
        self.applier.fingerprint(to)?;
        self.snapshots.fingerprint(to)?;
        write!(to, "{:?}{:?}{:?}{:?}", self.validator, self.receiver, self.queries, self.commands)?;
        write!(to, "{:?}{:?}{:?}", self.expiry, self.ticks, self.upkeep)?;
        write!(to, "{}", self.resources.accepts_writes())
    }

    /// Returns the end of this leader's lease, if it has one.
    pub fn lease(&self) -> Option<Duration> {
        self.raft.lease_end()
    }

    /// Replaces the seed of the engine's random numbers.
    pub fn reseed(&mut self, seed: u64) {
        self.raft.reseed(seed);
    }

    /// Makes every draw the greatest from now on, and extends a random timeout that is already
    /// running to the longest.
    pub fn steady(&mut self, now: Now) {
        self.raft.steady(now);
    }

    /// Returns whether the election timeout, which is the longest possible, could have expired by
    /// now had a shorter one been drawn.
    pub fn may_time_out(&self, now: Now) -> bool {
        self.raft.may_time_out(now)
    }

    /// Ends the election timeout now.
    pub fn time_out(&mut self, now: Now) {
        self.raft.time_out(now);
    }
}
