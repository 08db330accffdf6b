//! The memory limits of the members, and the commands that a leader declines because of them.

use super::Engine;
use crate::Configuration;
use crate::machine::values;
use copycat_protocol::format::Feature;
use copycat_protocol::settings::sessions_for;
use copycat_protocol::{Outcome, RequestId, ServerId, Settings, Submit};

/// Queued events may take this fraction of the least memory, and so may idempotency keys.
const SHARE: u64 = 8;
/// The bytes of memory that yield no such share, because the process and its buffers need them, and
/// the share that a small server has all the same.
const FIXED: (u64, u64) = (192 << 20, 8 << 20);

impl Engine {
    /// Records the memory limit of this server or of another member, in bytes.
    pub fn set_memory(&mut self, member: ServerId, bytes: u64) {
        self.room.memory.insert(member, bytes);
    }

    /// Tells the state machine the memory limit of the process in bytes. Returns false while the
    /// state is lent.
    pub fn limit_memory(&mut self, bytes: u64) -> bool {
        self.machine.limit_memory(bytes);
        self.executor_slot.resident_mut().map(|state| state.limit_memory(bytes)).is_some()
    }

    /// Returns the lowest known memory limit of the voters, in bytes.
    pub fn least_memory(&self) -> Option<u64> {
        self.memory_limits().flatten().min()
    }

    /// Returns this server's memory limit in bytes, if it has no vote and so lowers no quota.
    pub fn passive_memory(&self) -> Option<u64> {
        self.room.memory.get(&self.id).copied().filter(|_| !self.configuration().is_voter(self.id))
    }

    /// Lowers a bound in bytes to the share of memory that the smallest voter has for it.
    pub(super) fn within_memory(&self, bytes: u64) -> u64 {
        let share = |all: u64| (all.saturating_sub(FIXED.0) / SHARE).max(FIXED.1.min(all / SHARE));
        self.least_memory().map_or(bytes, |memory| bytes.min(share(memory)))
    }

    /// Returns the bytes that the unacknowledged answers of all sessions may take.
    pub(super) fn answer_bytes(&self) -> Option<u64> {
        self.least_memory().map(|memory| (memory / 32).max(FIXED.1))
    }

    /// Returns whether the answers of all sessions take too much memory for this one to add to
    /// them. Those that hold more than an equal share have to acknowledge theirs first.
    pub(super) fn lacks_memory_for_answers(&self, session: u64) -> bool {
        let (sessions, most) = (self.state().sessions(), self.answer_bytes().unwrap_or(u64::MAX));
        let own = || sessions.get(session).map_or(0, crate::sessions::Session::answer_weight);
        sessions.answer_weight >= most
            || sessions.answer_weight >= most / 2 && own() * sessions.len() as u64 >= most / 2
    }

    /// Returns the limit of each voter, if it is known. Other members never limit the voters.
    pub(super) fn memory_limits(&self) -> impl Iterator<Item = Option<u64>> {
        self.configuration().voters().map(|id| self.room.memory.get(&id).copied())
    }

    /// Returns the limit on sessions that fits the memory, if the one in force follows it and
    /// differs. It rises only if all voters have reported: the smallest one may be down.
    pub(super) fn wanted_sessions(&self) -> Option<u64> {
        let now = self.settings().auto_sessions.then(|| self.settings().sessions)?;
        let fitting = sessions_for(self.least_memory()?);
        (fitting < now || fitting > now && self.memory_limits().all(|it| it.is_some()))
            .then_some(fitting)
    }

    /// Replaces the fixed default limit on sessions, in the configuration that ends an upgrade.
    pub(super) fn upgrade_sessions(&self, next: &mut Configuration) {
        let (before, own) = (self.configuration(), self.options.settings);
        let passed = before.feature_level.allowed + 1..=next.feature_level.allowed;
        if before.cluster != 0
            && passed.contains(&Feature::AutoSessions.level())
            && own.auto_sessions
            && let Some(settings) = &mut next.settings
            && settings.sessions == Settings::default().sessions
        {
            settings.sessions = self.least_memory().map_or(own.sessions, sessions_for);
            settings.auto_sessions = true;
        }
    }

    /// Declines a new command if the applied state leaves no memory or disk for it, and returns
    /// whether it did. This keeps a flood of them out of the log.
    pub(super) fn declines_for_space(&mut self, id: RequestId, submit: &Submit) -> bool {
        let Submit::Command { operation, .. } = submit else { return false };
        let Some(capacity) = self.capacity() else { return false };
        let reason = values::if_cached(|| self.state().decline_command(operation, capacity));
        let Some(reason) = reason.flatten() else { return false };
        self.reply(id, self.answer_of(self.applied(), Outcome::Output(reason)));
        true
    }
}
