//! Hooks for the explorer in `tests/sim/explorer`, beyond the driver's interface: they fork an
//! engine, hash its state, and end an election timeout at will.

use super::election::Phase;
use super::{Engine, ExecutorSlot, RoleState};
use crate::machine::StateMachine;
use copycat_protocol::Now;
use std::fmt::{self, Write};
use std::time::Duration;

/// Seed that makes every draw the greatest, so that random timeouts are as long as possible. The
/// explorer ends them early; see [`Engine::may_time_out`].
pub(super) const STEADY: u64 = u64::MAX;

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
        assert!(self.paused.is_none(), "a compaction cannot be copied");
        Self {
            id: self.id,
            options: self.options.clone(),
            random: self.random,
            storage: self.storage.clone(),
            recent: self.recent.clone(),
            executor_slot: match &self.executor_slot {
                ExecutorSlot::Resident(_) => {
                    ExecutorSlot::Resident(Box::new(self.executor::<M>().expect("here").clone()))
                }
                ExecutorSlot::Out(seen, live) => ExecutorSlot::Out(*seen, live.clone()),
            },
            deferred: self.deferred.clone(),
            listening: self.listening,
            machine: self.machine.clone(),
            role: self.role.clone(),
            leader: self.leader,
            commit: self.commit,
            configurations: self.configurations.clone(),
            discard: self.discard,
            offsets_sessions: self.offsets_sessions,
            background: self.background.clone(),
            paused: None,
            cold: self.cold.clone(),
            repairs: self.repairs.clone(),
            room: self.room.clone(),
            installing: self.installing.clone(),
            global: self.global,
            feeding: self.feeding.clone(),
            transfer_reply: self.transfer_reply,
            attempts: self.attempts.clone(),
            met: self.met.clone(),
            placement: self.placement.clone(),
            replacement_patience: self.replacement_patience,
            clock: self.clock.clone(),
            heard: self.heard,
            suspects: self.suspects,
            voters: self.voters.clone(),
            start: self.start,
            configuration_durable: self.configuration_durable,
            configuration_written: self.configuration_written,
            term_sequence: self.term_sequence,
            promises: self.promises.clone(),
            pending: self.pending.clone(),
            settled_term: self.settled_term,
            too_large: self.too_large,
            drained: self.drained,
            reads: self.reads.clone(),
            latency: self.latency,
            probation: self.probation.clone(),
            hung_at: self.hung_at,
            agreed: self.agreed,
            compared: self.compared,
            diverged: self.diverged,
            outputs: Vec::new(),
        }
    }

    /// Writes everything that the engine's decisions depend on, except the entries of its log and
    /// the time.
    ///
    /// # Errors
    /// Returns the errors of `to`.
    pub fn fingerprint(&self, to: &mut impl Write) -> fmt::Result {
        let storage = &self.storage;
        let (meta, seen) = (storage.meta(), self.seen());
        write!(to, "{meta:?}{}", storage.first_index())?;
        write!(to, "{:?}{}", storage.snapshot().map(|s| s.index), storage.is_snapshot_pending())?;
        write!(to, "{} {}", storage.last_index(), storage.durable_index())?;
        write!(
            to,
            "{} {}",
            storage.durable_sequence() >= self.term_sequence,
            storage.is_flushed()
        )?;
        write!(to, "{:?}{:?}{}", self.role, self.leader, self.commit)?;
        write!(to, "{}{:?}", storage.is_copy(), self.probation)?;
        write!(to, "{:?}{:?}", self.configurations, self.attempts)?;
        write!(to, "{} {} {:?}", self.discard, self.global, self.background)?;
        write!(to, "{:?}{:?}{:?}", self.installing, self.feeding, self.transfer_reply)?;
        write!(to, "{:?}{:?}{:?}{:?}", self.met, self.heard, self.promises, self.pending)?;
        write!(to, "{:?}{:?}{:?}{:?}", self.reads, self.latency, self.hung_at, self.agreed)?;
        write!(
            to,
            "{:?}{} {} {:?}",
            self.voters, self.start, self.configuration_durable, self.configuration_written
        )?;
        write!(to, "{} {} {}", seen.applied, seen.digest, self.suspects)
    }

    /// Returns the end of this leader's lease, if it has one.
    pub fn lease(&self) -> Option<Duration> {
        self.lease_end()
    }

    /// Replaces the seed of the engine's random numbers.
    pub fn reseed(&mut self, seed: u64) {
        self.random = seed;
    }

    /// Makes every draw the greatest from now on, and extends a random timeout that is already
    /// running to the longest.
    pub fn steady(&mut self, now: Now) {
        self.random = STEADY;
        let t = self.election_timeout();
        if let RoleState::Follower(f) = &mut self.role
            && f.deadline >= now.monotonic + t
        {
            f.deadline = now.monotonic + t + t * 1023 / 1024;
        }
    }

    /// Returns whether the election timeout, which is the longest possible, could have expired by
    /// now had a shorter one been drawn.
    pub fn may_time_out(&self, now: Now) -> bool {
        // A delay lies in [T, 2T); a poll is repeated after a quarter of one.
        let drawn = self.election_timeout() * 1023 / 1024;
        match &self.role {
            RoleState::Follower(f) => f.deadline <= now.monotonic + drawn,
            RoleState::Candidate(c) if c.phase == Phase::Poll => {
                c.deadline <= now.monotonic + drawn / 4
            }
            RoleState::Candidate(c) => c.deadline <= now.monotonic + drawn,
            RoleState::Leader(_) => false,
        }
    }

    /// Ends the election timeout now.
    pub fn time_out(&mut self, now: Now) {
        match &mut self.role {
            RoleState::Follower(f) => f.deadline = now.monotonic,
            RoleState::Candidate(c) => c.deadline = now.monotonic,
            RoleState::Leader(_) => {}
        }
    }
}
