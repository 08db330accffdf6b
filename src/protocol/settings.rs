//! Settings that all members of a cluster share: the timing that safety depends on, and the limits
//! of the replicated state.
//!
//! Settings are part of the replicated configuration and are changed by a command
//! ([`Change::Settings`](crate::Change::Settings)). Settings of a single server are in the engine's
//! `Options`.

use crate::entries::Limits;
use crate::format::legacy::{SESSION_STEP, is_auto};
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

const KIB: u64 = 1024;
const MIB: u64 = 1024 * KIB;
const GIB: u64 = 1024 * MIB;

/// Upper bound for [`Settings::largest_entry`]. A message between servers must fit the entry and
/// its envelope.
pub const LARGEST_ENTRY: u64 = 28 * MIB;

/// Returns the automatic limit on sessions for voters with this much memory.
#[must_use]
pub fn sessions_for(memory: u64) -> u64 {
    (memory / (64 << 20)).clamp(1, Setting::Sessions.range().end() / SESSION_STEP) * SESSION_STEP
}

/// The number of [`Settings::auto_sessions`], which follows those of [`Setting`].
pub const AUTO_SESSIONS: u32 = 11;

/// The name of a setting. The order of the variants is in the log and on the wire: new ones come
/// last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Setting {
    /// See [`Settings::election_timeout`].
    ElectionTimeout,
    /// See [`Settings::clock_drift_permille`].
    ClockDrift,
    /// See [`Settings::largest_entry`].
    LargestEntry,
    /// See [`Settings::sessions`].
    Sessions,
    /// See [`Settings::session_answers`].
    SessionAnswers,
    /// See [`Settings::session_answer_bytes`].
    SessionAnswerBytes,
    /// See [`Settings::session_limits`].
    SessionEvents,
    /// See [`Settings::session_limits`].
    SessionEventBytes,
    /// See [`Settings::keys`].
    Keys,
    /// See [`Settings::key_bytes`].
    KeyBytes,
    /// See [`Settings::idempotency_window`].
    IdempotencyWindow,
}

impl Setting {
    /// All settings, in order.
    pub const ALL: [Self; 11] = [
        Self::ElectionTimeout,
        Self::ClockDrift,
        Self::LargestEntry,
        Self::Sessions,
        Self::SessionAnswers,
        Self::SessionAnswerBytes,
        Self::SessionEvents,
        Self::SessionEventBytes,
        Self::Keys,
        Self::KeyBytes,
        Self::IdempotencyWindow,
    ];

    /// Returns the name in JSON. With dashes instead of underscores, it is also the name of the
    /// flag.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ElectionTimeout => "election_timeout",
            Self::ClockDrift => "clock_drift_permille",
            Self::LargestEntry => "largest_entry",
            Self::Sessions => "sessions",
            Self::SessionAnswers => "session_answers",
            Self::SessionAnswerBytes => "session_answer_bytes",
            Self::SessionEvents => "session_events",
            Self::SessionEventBytes => "session_event_bytes",
            Self::Keys => "idempotency_keys",
            Self::KeyBytes => "idempotency_key_bytes",
            Self::IdempotencyWindow => "idempotency_window",
        }
    }

    /// Returns the command-line flag.
    #[must_use]
    pub fn flag(self) -> String {
        format!("--{}", self.name().replace('_', "-"))
    }

    /// Returns whether the value is a time in milliseconds.
    #[must_use]
    pub const fn is_time(self) -> bool {
        matches!(self, Self::ElectionTimeout | Self::IdempotencyWindow)
    }

    /// Returns the allowed range: times in milliseconds, sizes in bytes.
    #[must_use]
    pub const fn range(self) -> RangeInclusive<u64> {
        match self {
            Self::ElectionTimeout => 50..=60_000,
            Self::ClockDrift => 0..=500,
            Self::LargestEntry => 16 * KIB..=LARGEST_ENTRY,
            Self::Sessions | Self::SessionAnswers => 1..=1_000_000,
            Self::SessionAnswerBytes | Self::SessionEventBytes | Self::KeyBytes => 64 * KIB..=GIB,
            Self::SessionEvents | Self::Keys => 1..=10_000_000,
            Self::IdempotencyWindow => 1000..=24 * 3_600_000,
        }
    }

    /// Formats a value for people, for example `10s` for a time of 10,000.
    #[must_use]
    pub fn text(self, value: u64) -> String {
        match value {
            ms if !self.is_time() => ms.to_string(),
            ms if ms >= 60_000 && ms.is_multiple_of(60_000) => format!("{}m", ms / 60_000),
            ms if ms >= 1000 && ms.is_multiple_of(1000) => format!("{}s", ms / 1000),
            ms => format!("{ms}ms"),
        }
    }
}

impl std::fmt::Display for Setting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// A subset of the settings with their values, times in milliseconds. Settings that are not
/// included remain unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedSettings {
    values: BTreeMap<Setting, u64>,
    /// True to let the limit on sessions follow the memory.
    pub auto_sessions: bool,
}

impl Encode for NamedSettings {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let values = self.iter().map(|(setting, value)| (setting as u32, value));
        Vec::from_iter(values.chain(self.auto_sessions.then_some((AUTO_SESSIONS, 1))))
            .encode(encoder)
    }
}

impl<C> Decode<C> for NamedSettings {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut named = Self::default();
        for (number, value) in Vec::<(u32, u64)>::decode(decoder)? {
            match Setting::ALL.get(number as usize) {
                Some(&setting) => named.set(setting, value),
                None if number == AUTO_SESSIONS => named.auto_sessions = value == 1,
                None => return Err(DecodeError::Other("a setting of a later release")),
            }
        }
        Ok(named)
    }
}

bincode::impl_borrow_decode!(NamedSettings);

impl NamedSettings {
    /// Sets a value, replacing an earlier one.
    pub fn set(&mut self, setting: Setting, value: u64) {
        self.values.insert(setting, value);
    }

    /// Sets a time, truncated to whole milliseconds.
    pub fn set_time(&mut self, setting: Setting, value: Duration) {
        self.set(setting, milliseconds(value));
    }

    /// Returns the value of a setting, if it is included.
    #[must_use]
    pub fn get(&self, setting: Setting) -> Option<u64> {
        self.values.get(&setting).copied()
    }

    /// Iterates over the included settings, in order.
    pub fn iter(&self) -> impl Iterator<Item = (Setting, u64)> + '_ {
        self.values.iter().map(|(&setting, &value)| (setting, value))
    }

    /// Returns whether no setting is included.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the first setting with a value out of its range.
    #[must_use]
    pub fn out_of_range(&self) -> Option<Setting> {
        self.iter()
            .find(|(setting, value)| !setting.range().contains(value))
            .map(|(setting, _)| setting)
    }

    /// Returns the first setting that differs in `settings`, with its value here and its value
    /// there.
    #[must_use]
    pub fn differs_from(&self, settings: &Settings) -> Option<(Setting, u64, u64)> {
        self.iter()
            .map(|(setting, value)| (setting, value, settings.get(setting)))
            .find(|(_, here, there)| here != there)
    }
}

impl FromIterator<(Setting, u64)> for NamedSettings {
    fn from_iter<I: IntoIterator<Item = (Setting, u64)>>(items: I) -> Self {
        Self { values: items.into_iter().collect(), auto_sessions: false }
    }
}

/// The settings that all members of a cluster share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The election timeout T, in whole milliseconds. A follower that hears from no leader for a
    /// random time in \[T, 2T) requests votes, and it grants no vote within T of hearing from one.
    /// Leases depend on this.
    pub election_timeout: Duration,
    /// Maximum clock drift between two members during T, in thousandths of T. It is subtracted from
    /// every lease.
    pub clock_drift_permille: u32,
    /// Maximum size of the data in an entry, in bytes, for requests of clients. The log segments of
    /// each member are large enough for it.
    pub largest_entry: u64,
    /// Maximum number of open sessions. At the limit, no new session is registered.
    pub sessions: u64,
    /// True if leaders adjust that limit to the memory of the smallest voter.
    pub auto_sessions: bool,
    /// Maximum number of unacknowledged replies of a session, including those in flight. At the
    /// limit, the session gets no new command.
    pub session_answers: u64,
    /// Maximum total size of these replies in bytes. At the limit, the session gets no new command.
    pub session_answer_bytes: u64,
    /// Maximum number and total size of a session's unacknowledged events. A session over the limit
    /// is ended, unless the state machine condenses them, as the store does for watches.
    pub session_limits: Limits,
    /// Maximum number of idempotency keys whose replies are kept. At the limit, commands with new
    /// keys are refused.
    pub keys: u64,
    /// Maximum total size of these replies in bytes. At the limit, commands with new keys are
    /// refused.
    pub key_bytes: u64,
    /// Time for which the reply to a command with an idempotency key is kept, in log time and whole
    /// milliseconds.
    pub idempotency_window: Duration,
}

impl Default for Settings {
    /// Returns the settings of version 0.1.0, where they were built in or set by flags.
    fn default() -> Self {
        Self {
            election_timeout: Duration::from_millis(500),
            clock_drift_permille: 100,
            largest_entry: 8 * MIB,
            sessions: 64 * KIB,
            auto_sessions: false,
            session_answers: 1024,
            session_answer_bytes: 4 * MIB,
            session_limits: Limits { events: 16 * KIB, event_bytes: 8 * MIB },
            keys: 256 * KIB,
            key_bytes: 64 * MIB,
            idempotency_window: Duration::from_secs(600),
        }
    }
}

fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Settings {
    /// Returns the value of a setting, times in milliseconds.
    #[must_use]
    pub fn get(&self, setting: Setting) -> u64 {
        match setting {
            Setting::ElectionTimeout => milliseconds(self.election_timeout),
            Setting::ClockDrift => u64::from(self.clock_drift_permille),
            Setting::LargestEntry => self.largest_entry,
            Setting::Sessions => self.sessions,
            Setting::SessionAnswers => self.session_answers,
            Setting::SessionAnswerBytes => self.session_answer_bytes,
            Setting::SessionEvents => self.session_limits.events,
            Setting::SessionEventBytes => self.session_limits.event_bytes,
            Setting::Keys => self.keys,
            Setting::KeyBytes => self.key_bytes,
            Setting::IdempotencyWindow => milliseconds(self.idempotency_window),
        }
    }

    fn set(&mut self, setting: Setting, value: u64) {
        match setting {
            Setting::ElectionTimeout => self.election_timeout = Duration::from_millis(value),
            Setting::ClockDrift => {
                self.clock_drift_permille = u32::try_from(value).unwrap_or(u32::MAX);
            }
            Setting::LargestEntry => self.largest_entry = value,
            Setting::Sessions => self.sessions = value,
            Setting::SessionAnswers => self.session_answers = value,
            Setting::SessionAnswerBytes => self.session_answer_bytes = value,
            Setting::SessionEvents => self.session_limits.events = value,
            Setting::SessionEventBytes => self.session_limits.event_bytes = value,
            Setting::Keys => self.keys = value,
            Setting::KeyBytes => self.key_bytes = value,
            Setting::IdempotencyWindow => self.idempotency_window = Duration::from_millis(value),
        }
    }

    /// Returns these settings with the values in `named` replaced.
    #[must_use]
    pub fn with(mut self, named: &NamedSettings) -> Self {
        named.iter().for_each(|(setting, value)| self.set(setting, value));
        self.auto_sessions &= named.get(Setting::Sessions).is_none();
        self.auto_sessions |= named.auto_sessions;
        self
    }

    /// Returns the values of all settings.
    #[must_use]
    pub fn named(&self) -> NamedSettings {
        Setting::ALL.into_iter().map(|setting| (setting, self.get(setting))).collect()
    }

    /// Returns the election timeout less the allowance for drift. A lease lasts a quarter of it,
    /// from the sending of its round of heartbeats.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.election_timeout - self.election_timeout * self.clock_drift_permille / 1000
    }

    /// Returns whether computations with these settings cannot overflow. The settings may come from
    /// untrusted bytes.
    fn is_sound(&self) -> bool {
        let day = Duration::from_secs(24 * 3600);
        self.clock_drift_permille <= 1000
            && (Duration::from_millis(1)..=day).contains(&self.election_timeout)
            && self.idempotency_window <= day * 366
    }
}

impl Encode for Settings {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        self.named().encode(encoder)
    }
}

impl<C> Decode<C> for Settings {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let mut settings = Self::default().with(&NamedSettings::decode(decoder)?);
        settings.auto_sessions = is_auto(settings.sessions);
        if settings.is_sound() { Ok(settings) } else { Err(DecodeError::Other("invalid settings")) }
    }
}

bincode::impl_borrow_decode!(Settings);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{decode, encode};

    #[test]
    fn settings_survive_encoding_and_what_was_not_written_has_its_default() {
        let mut settings = Settings::default();
        for (setting, value) in Setting::ALL.into_iter().zip(100..) {
            settings.set(setting, value);
            assert_eq!(settings.get(setting), value, "{setting}");
        }
        assert_eq!(decode(&encode(&settings)), Ok(settings));
        let some: NamedSettings = [(Setting::ElectionTimeout, 700)].into_iter().collect();
        let expected =
            Settings { election_timeout: Duration::from_millis(700), ..Settings::default() };
        assert_eq!(decode(&encode(&some)), Ok(expected), "written before there were others");
        assert_eq!(Settings::default().with(&Settings::default().named()), Settings::default());
    }

    #[test]
    fn settings_that_would_overflow_are_refused() {
        for (setting, value) in [
            (Setting::ElectionTimeout, u64::MAX),
            (Setting::ElectionTimeout, 0),
            (Setting::ClockDrift, 1001),
            (Setting::ClockDrift, u64::MAX),
            (Setting::IdempotencyWindow, u64::MAX),
        ] {
            let named: NamedSettings = [(setting, value)].into_iter().collect();
            assert!(decode::<Settings>(&encode(&named)).is_err(), "{setting} {value}");
        }
        assert!(decode::<Settings>(&[1, 99, 1]).is_err(), "a setting of a later release");
    }

    #[test]
    fn ranges_hold_the_defaults_and_are_sound() {
        for setting in Setting::ALL {
            assert!(setting.range().contains(&Settings::default().get(setting)), "{setting}");
            for end in [*setting.range().start(), *setting.range().end()] {
                let named: NamedSettings = [(setting, end)].into_iter().collect();
                assert_eq!(named.out_of_range(), None);
                assert!(Settings::default().with(&named).is_sound(), "{setting} {end}");
            }
        }
        let off: NamedSettings = [(Setting::Sessions, 5), (Setting::Keys, 0)].into_iter().collect();
        assert_eq!(off.out_of_range(), Some(Setting::Keys));
        assert_eq!(off.differs_from(&Settings::default()), Some((Setting::Sessions, 5, 65_536)));
        assert_eq!(NamedSettings::default().differs_from(&Settings::default()), None);
    }

    #[test]
    fn setting_values_are_formatted_for_people() {
        let texts = [500, 1000, 1500, 60_000, 90_000, 600_000, 0]
            .map(|ms| Setting::ElectionTimeout.text(ms));
        assert_eq!(texts, ["500ms", "1s", "1500ms", "1m", "90s", "10m", "0ms"]);
        assert_eq!(Setting::LargestEntry.text(1000), "1000");
        assert_eq!(Setting::ElectionTimeout.flag(), "--election-timeout");
    }
}
