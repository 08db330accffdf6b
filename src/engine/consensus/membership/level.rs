//! The feature level: which features may be in the log.
//!
//! During a rolling upgrade, members of two releases work together. Nothing is logged that one of
//! them cannot read. The leader raises the level when all members support a higher one
//! ([`LEVEL`]). It can be lowered again, to go back to the release before, until something of the
//! level is logged. For that, a configuration that marks the level as used precedes the first such
//! entry. It is in every log and snapshot that has the entry, so every leader knows. An operator
//! can finalize a level, which marks it as used. A new cluster has no release to go back to, and
//! uses its level from the start.

use super::change::Known;
use super::roster::Roster;
use crate::consensus::{Configuration, Engine, FeatureLevel, Member, RoleState, Unserved};
use copycat_protocol::internal::legacy::LevelChange;
use copycat_protocol::{ConfigurationError, LEVEL, Refusal, ServerId};
use copycat_storage::Disk;

impl Roster {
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
        level: u32,
        known: &Known<'_>,
    ) -> Result<Option<Self>, ConfigurationError> {
        let LevelChange { level, finalize } = LevelChange::of(level);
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
        let view = Configuration { feature_level, reason, ..self.view.clone() };
        Ok((feature_level != before).then(|| Self { view, fields: self.fields.clone() }))
    }
}

impl<D: Disk> Engine<D> {
    /// Returns the feature level at which an entry that is appended now will be applied.
    pub(in crate::consensus) fn used_level(&self) -> u32 {
        self.configuration().feature_level.used
    }

    /// Returns the feature level that this leader wants to be in force. It is raised if all members
    /// support more, and marked as used if the cluster is new or a command waits for that.
    pub(in crate::consensus) fn wanted_level(&self, known: &Known<'_>) -> FeatureLevel {
        let current = self.configurations.current();
        let mut level = current.feature_level;
        let most = if level.held { 0 } else { self.options.hold_level.min(LEVEL) };
        let supported =
            (level.allowed + 1..=most).rev().find(|&l| current.lacks(l, known).is_none());
        level.allowed = supported.unwrap_or(level.allowed);
        if current.cluster == 0 {
            level.used = level.allowed;
        } else if let RoleState::Leader(leader) = &self.role {
            level.used = level.used.max(leader.wants_level.min(level.allowed));
        }
        level
    }

    /// Returns the reason why a leader calls a command malformed. One that runs the release before
    /// cannot know that the command is of a higher feature level.
    pub(crate) fn why_malformed(&self, operation: &[u8]) -> Refusal {
        match self.machine.traits(operation).map(|it| it.level) {
            Some(level) if level > self.configuration().feature_level.allowed => {
                Refusal::Configuration(ConfigurationError::LevelTooLow(level))
            }
            _ => Refusal::Malformed,
        }
    }

    /// Returns the reason why a command of this feature level cannot be logged now, if there is
    /// one. The first command of a level waits until the level is marked as used.
    pub(in crate::consensus) fn lacks_level(&mut self, level: u32) -> Option<Unserved> {
        let FeatureLevel { allowed, used, .. } = self.configuration().feature_level;
        if level <= used {
            return None;
        }
        if level > allowed {
            return Some(Refusal::Configuration(ConfigurationError::LevelTooLow(level)).into());
        }
        if let Some(leader) = self.leading() {
            leader.wants_level = leader.wants_level.max(level);
        }
        // The request desk submits it again.
        Some(Unserved::NotLeader { leader: None })
    }
}
