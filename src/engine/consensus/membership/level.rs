//! The feature level: which features may be in the log.
//!
//! During a rolling upgrade, members of two releases work together. Nothing is logged that one of
//! them cannot read. The leader raises the level when all members support a higher one
//! ([`LEVEL`]). It can be lowered again, to go back to the release before, until it is finalized:
//! by an operator, or by the leader a day later. Only then are its commands logged and its rules
//! applied. A new cluster has no release to go back to, and uses its level from the start.

use super::change::Known;
use crate::consensus::{Configuration, Engine, FeatureLevel, Member};
use crate::machine::Traits;
use copycat_protocol::LevelChange;
use copycat_protocol::{ConfigurationError, LEVEL, Now, OLDEST_LEVEL, Refusal, ServerId};
use copycat_storage::Meta;

/// The log time for which the way back from an upgrade stays open. That stands still while the
/// servers are stopped, as they are after an upgrade that went wrong.
const FINALIZE_AFTER_MS: u64 = 24 * 3_600_000;

impl Configuration {
    /// Returns a member that does not support a feature level, or of which the leader does not know
    /// it. A member without a known identity was never there: it is refused if it is too old.
    pub(in crate::consensus) fn lacks(&self, level: u32, known: &Known<'_>) -> Option<ServerId> {
        let lacks = |(id, member): &(&ServerId, &Member)| match (known.level)(**id) {
            Some(supported) => supported < level,
            None => member.identity.is_some(),
        };
        self.members.iter().find(lacks).map(|(&id, _)| id)
    }

    /// Returns the configuration with the feature level that an operator requests, or `None` if
    /// that changes nothing.
    pub(in crate::consensus) fn with_level(
        &self,
        LevelChange { level, finalize }: LevelChange,
        known: &Known<'_>,
    ) -> Result<Option<Self>, ConfigurationError> {
        let before = self.feature_level;
        if level < before.used {
            return Err(ConfigurationError::LevelInUse(before.used));
        }
        if level > LEVEL {
            return Err(ConfigurationError::LevelUnsupported(known.me));
        }
        if level > before.allowed
            && let Some(id) = self.lacks(level, known)
        {
            return Err(ConfigurationError::LevelUnsupported(id));
        }
        let used = if finalize { level } else { before.used };
        let feature_level = FeatureLevel { allowed: level, used, held: level < LEVEL };
        let reason = format!("the feature level was set to {level} by request");
        Ok((feature_level != before).then(|| Self { feature_level, reason, ..self.clone() }))
    }
}

impl Engine {
    /// Returns the feature level that this leader wants to be in force.
    pub(in crate::consensus) fn wanted_level(&self, now: Now, known: &Known<'_>) -> FeatureLevel {
        let current = self.configurations.current();
        // Every release that can talk to this one supports that level, and old holds are void.
        let oldest = FeatureLevel { allowed: OLDEST_LEVEL, used: OLDEST_LEVEL, held: false };
        if current.needs_migration() {
            return oldest;
        }
        let mut level =
            Some(current.feature_level).filter(|it| it.used >= OLDEST_LEVEL).unwrap_or(oldest);
        let most = if level.held { 0 } else { self.options.hold_level.min(LEVEL) };
        let supported =
            (level.allowed + 1..=most).rev().find(|&l| current.lacks(l, known).is_none());
        let has_reported =
            |id| id == self.id || !current.is_available(id) || self.room.reports.contains_key(&id);
        if self.finalizes_in(now) == Some(0) && current.voters().all(has_reported) {
            level.used = level.allowed;
        }
        level.allowed = supported.unwrap_or(level.allowed);
        if current.cluster == 0 {
            level.used = level.allowed;
        }
        level
    }

    /// Returns the milliseconds after which this server, if it leads then, finalizes the raised
    /// level. Returns `None` if there is none, or if a member holds the level.
    pub fn finalizes_in(&self, now: Now) -> Option<u64> {
        Some(self.finalizes_at()?.saturating_sub(self.clock.estimate(now.monotonic)))
    }

    /// Returns the log time of that.
    pub(in crate::consensus) fn finalizes_at(&self) -> Option<u64> {
        let (configuration, raised_at) = (self.configuration(), self.storage.meta().raised_at);
        let FeatureLevel { allowed, used, held } = configuration.feature_level;
        let holds = |id| self.room.reports.get(id).is_some_and(|it| it.holds_level);
        let is_held = held || self.holds_level() || configuration.members.keys().any(holds);
        (used < allowed && raised_at > 0 && !is_held).then(|| raised_at + FINALIZE_AFTER_MS)
    }

    pub(in crate::consensus) fn holds_level(&self) -> bool {
        self.options.hold_level < LEVEL
    }

    /// Records when this server has learned that the level was raised. The time cannot be in the
    /// log, which the previous release must still read.
    pub(in crate::consensus) fn time_raised_level(&mut self, now: Now) {
        let FeatureLevel { allowed, used, .. } = self.committed_configuration().feature_level;
        let raised_at = self.storage.meta().raised_at;
        let time = self.clock.estimate(now.monotonic);
        // A time in the future is the wall time that 0.6.0 recorded, or log time has been lost.
        if used < allowed && time > 0 && !(1..=time).contains(&raised_at) {
            self.set_raised_at(time);
        }
    }

    pub(super) fn set_raised_at(&mut self, raised_at: u64) {
        if self.storage.meta().raised_at != raised_at {
            self.storage.set_meta(Meta { raised_at, ..self.storage.meta().clone() });
        }
    }

    /// Returns the reason why a leader calls a command malformed. One that runs the release before
    /// cannot know that the command is of a higher feature level.
    pub(crate) fn why_malformed(&self, operation: &[u8]) -> Refusal {
        let too_low = |it: Traits| self.require_level(it.level).err();
        self.machine.traits(operation).and_then(too_low).unwrap_or(Refusal::Malformed)
    }

    /// Refuses a command of a feature level that is not finalized.
    pub(in crate::consensus) fn require_level(&self, level: u32) -> Result<(), Refusal> {
        let too_low = Refusal::Configuration(ConfigurationError::LevelTooLow(level));
        if level <= self.configuration().feature_level.used { Ok(()) } else { Err(too_low) }
    }
}
