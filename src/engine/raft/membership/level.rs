//! Requests to change the feature level, which is a part of the configuration; see
//! `autopilot/level.rs`.

use super::change::LeaderView;
use super::configuration::{Configuration, FeatureLevel, Member};
use copycat_protocol::{ConfigurationError, LEVEL, LevelChange, ServerId};

impl Configuration {
    /// Returns a member that does not support a feature level, or of which the leader does not know
    /// it. A member without a known identity was never there: it is refused if it is too old.
    pub(crate) fn member_below(&self, level: u32, view: &LeaderView<'_>) -> Option<ServerId> {
        let lacks = |(id, member): &(&ServerId, &Member)| match (view.level)(**id) {
            Some(supported) => supported < level,
            None => member.identity.is_some(),
        };
        self.members.iter().find(lacks).map(|(&id, _)| id)
    }

    /// Returns the configuration with the feature level that an operator requests, or `None` if
    /// that changes nothing.
    pub(super) fn with_level(
        &self,
        change: LevelChange,
        view: &LeaderView<'_>,
    ) -> Result<Option<Self>, ConfigurationError> {
        let LevelChange { level, finalize } = change;
        let before = self.feature_level;
        if level < before.used {
            return Err(ConfigurationError::LevelInUse(before.used));
        }
        if level > LEVEL {
            return Err(ConfigurationError::LevelUnsupported(view.me));
        }
        if level > before.allowed
            && let Some(id) = self.member_below(level, view)
        {
            return Err(ConfigurationError::LevelUnsupported(id));
        }
        let used = if finalize { level } else { before.used };
        let feature_level = FeatureLevel { allowed: level, used, held: level < LEVEL };
        let reason = format!("the feature level was set to {level} by request");
        Ok((feature_level != before).then(|| Self { feature_level, reason, ..self.clone() }))
    }
}
