//! The settings that a server's flags name, compared with those in force in its cluster.
//!
//! Flags set the settings only at the first start of a cluster. If a flag differs from what is in
//! force, the server would not behave as its operator expects, so it refuses to start. If it learns
//! of the difference only while it runs, it stops, unless it has already served. A setting that is
//! changed by a request while the server runs does not conflict with its flags until the next
//! start.

use crate::engine::{Configuration, NamedSettings, Setting, Settings};

/// Returns the reason why a flag is refused, as one line.
pub(crate) fn refused(setting: Setting, given: u64, in_force: u64) -> String {
    let flag = setting.flag();
    let given = setting.text(given);
    let in_force = setting.text(in_force);
    format!(
        "{flag} {given} is not what is in force in this cluster, which is {in_force}: leave the \
         flag out, or change it for all servers by `copycat cluster settings {flag} {given}`"
    )
}

/// Returns a message if the flags differ from the settings in force. They may match either the
/// configuration that is known to be committed or the latest one in the log, which may be about to
/// be committed.
pub(crate) fn differing(
    given: &NamedSettings,
    committed: &Configuration,
    current: &Configuration,
) -> Option<String> {
    given.differs_from(current.settings.as_ref()?)?;
    let (setting, given, in_force) = given.differs_from(committed.settings.as_ref()?)?;
    let line = refused(setting, given, in_force);
    Some(format!("{line}; if that was done while this server was down, start it once without it"))
}

/// The settings that a server's flags name, and what they are compared with while it runs.
#[derive(Debug)]
pub(crate) struct Flags {
    given: NamedSettings,
    /// The settings that are known to be committed.
    known: Option<Settings>,
    /// True if the server has served in this cluster before the cluster had settings. It then
    /// continues with those that it learns.
    upgraded: bool,
}

/// The effect of changed settings on a server.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Learned {
    /// There is nothing to report.
    Nothing,
    /// The operator should know about this.
    Warning(String),
    /// The server must stop.
    Stop(String),
}

impl Flags {
    pub(crate) fn new(given: NamedSettings, known: Option<Settings>, upgraded: bool) -> Self {
        Self { given, known, upgraded }
    }

    /// Compares the flags with the settings that are now known to be committed.
    pub(crate) fn learn(&mut self, committed: Option<Settings>) -> Learned {
        let Some(now) = committed.filter(|now| self.known != Some(*now)) else {
            return Learned::Nothing;
        };
        let first = self.known.replace(now).is_none();
        let Some((setting, given, in_force)) = self.given.differs_from(&now) else {
            return Learned::Nothing;
        };
        let line = refused(setting, given, in_force);
        if first && !self.upgraded {
            return Learned::Stop(line);
        }
        Learned::Warning(format!("the next start of this server will be refused: {line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(ms: u64) -> NamedSettings {
        [(Setting::ElectionTimeout, ms)].into_iter().collect()
    }

    fn with(ms: u64) -> Option<Settings> {
        Some(Settings::default().with(&named(ms)))
    }

    #[test]
    fn differing_flag_is_refused_at_first_comparison() {
        let mut fits = Flags::new(named(700), None, false);
        assert_eq!(fits.learn(None), Learned::Nothing);
        assert_eq!(fits.learn(with(700)), Learned::Nothing);
        let Learned::Warning(line) = fits.learn(with(900)) else { panic!("changed by request") };
        assert!(line.contains("--election-timeout 700ms") && line.contains("900ms"), "{line}");
        assert_eq!(fits.learn(with(900)), Learned::Nothing, "said once");
        let Learned::Stop(line) = Flags::new(named(700), None, false).learn(with(500)) else {
            panic!("it differs")
        };
        assert!(line.contains("`copycat cluster settings --election-timeout 700ms`"), "{line}");
        assert!(matches!(Flags::new(named(700), None, true).learn(with(500)), Learned::Warning(_)));
        assert_eq!(
            Flags::new(NamedSettings::default(), None, false).learn(with(9000)),
            Learned::Nothing
        );
    }

    #[test]
    fn flag_may_match_uncommitted_settings() {
        let configuration = |ms: Option<u64>| Configuration {
            settings: ms.and_then(with),
            ..Configuration::default()
        };
        let differs = |committed, current| {
            differing(&named(700), &configuration(committed), &configuration(current))
        };
        assert_eq!(differs(Some(500), Some(700)), None);
        assert_eq!(differs(Some(700), Some(700)), None);
        assert_eq!(differs(None, None), None);
        assert!(differs(Some(500), Some(500)).is_some() && differs(Some(500), Some(600)).is_some());
    }
}
