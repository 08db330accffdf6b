//! The meanings that earlier releases have hidden in numbers, names and ids.
//!
//! These functions turn them into named fields, and back for a lower feature level or a released
//! type. No other code knows the spellings, and no new one may be added.

use super::AddedSetting::AutoSessions;
use super::{AddedSettings, Grant, Registration, RoleFields, SessionFields};
use crate::access::{Role, Rule};
use crate::entries::Register;
use crate::{Change, Index, NamedSettings, Setting, Settings, Term};

/// A limit on sessions that is a multiple of this prime stands for `auto`.
const SESSION_STEP: u64 = 8191;

/// Returns the automatic limit on sessions for voters with this much memory.
#[must_use]
pub fn sessions_for(memory: u64) -> u64 {
    (memory / (64 << 20)).clamp(1, Setting::Sessions.range().end() / SESSION_STEP) * SESSION_STEP
}

/// Returns whether a limit on sessions is the old spelling of `auto`.
#[must_use]
pub fn is_auto(sessions: u64) -> bool {
    sessions > 0 && sessions.is_multiple_of(SESSION_STEP)
}

/// Returns the settings that the released ones imply.
#[must_use]
pub fn added_settings(settings: &Settings) -> AddedSettings {
    read_settings(&settings.named()).added()
}

/// Returns a change of settings with all of its meaning in named settings.
#[must_use]
pub fn read_settings(named: &NamedSettings) -> NamedSettings {
    let mut named = named.clone();
    if let Some(sessions) = named.get(Setting::Sessions) {
        named.set_added(AutoSessions, Some(is_auto(sessions).into()));
    }
    named
}

/// A request to set the feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelChange {
    /// The level.
    pub level: u32,
    /// True if it is also put in use.
    pub finalize: bool,
}

/// The bit of [`Change::Level`] that finalizes. Older releases refuse it as an unknown level.
const FINALIZE: u32 = 1 << 31;

impl LevelChange {
    /// Reads the number of a [`Change::Level`].
    #[must_use]
    pub fn of(number: u32) -> Self {
        Self { level: number & !FINALIZE, finalize: number & FINALIZE != 0 }
    }

    /// Returns the released request.
    #[must_use]
    pub fn change(self) -> Change {
        Change::Level(self.level.min(FINALIZE - 1) | if self.finalize { FINALIZE } else { 0 })
    }
}

/// Returns the allowed feature level, and whether it is held, as one number. It stands where the
/// configurations of version 0.1.0 have a 0.
#[must_use]
pub fn pack_level(allowed: u32, held: bool) -> u32 {
    allowed.saturating_sub(1) * 2 + u32::from(held)
}

/// Reverses [`pack_level`].
#[must_use]
pub fn unpack_level(packed: u32) -> (u32, bool) {
    (packed / 2 + 1, packed % 2 == 1)
}

/// The beginning of a cluster. Its id says this at every level: an id never changes, and is all
/// that a restored server or a reserve member learns from the released messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Founding {
    /// The index after which it began, if it was restored.
    pub restored_at: Option<Index>,
    /// The difference between the id of a session and the index of its registration.
    pub session_offset: u64,
}

/// The last bits of the id of a cluster with a session offset.
const OFFSET_MARK: u64 = 0x5e55_1075_0001;
const OFFSET_MASK: u64 = (1 << 48) - 1;

impl Founding {
    /// Offsets lie between this number and its double, so that session ids have ten digits.
    pub const LEAST_OFFSET: u64 = 1_000_000_000;

    /// Reads a cluster's id.
    #[must_use]
    pub fn of(cluster: u128) -> Self {
        #[allow(clippy::cast_possible_truncation)] // the two halves
        let (high, low) = ((cluster >> 64) as u64, cluster as u64);
        let offset = Self::LEAST_OFFSET + high % Self::LEAST_OFFSET;
        Self {
            restored_at: (low != 0 && low.is_multiple_of(2)).then_some(low >> 1),
            session_offset: if low & OFFSET_MASK == OFFSET_MARK { offset } else { 0 },
        }
    }

    /// Makes the id of a new cluster from random numbers. A restored cluster gets no offset, since
    /// its indexes are new anyway.
    #[must_use]
    pub fn id([high, low]: [u64; 2], restored_at: Option<Index>, has_offset: bool) -> u128 {
        let low = match restored_at {
            Some(index) => index << 1,
            None if has_offset => low & !OFFSET_MASK | OFFSET_MARK,
            None => low | 1,
        };
        u128::from(high) << 64 | u128::from(low)
    }
}

/// The term in the state of a restored snapshot. The real one is in the header of its file.
pub const RESTORED_TERM: Term = Term::MAX;

/// Reads a released registration, whose name may end with ` (within 61,64)`. The last eight count.
#[must_use]
pub fn registration(view: Register) -> Registration {
    Registration { fields: SessionFields { within: outer_sessions(&view.name) }, view }
}

/// Returns the sessions that the name of a new one says it is within.
#[must_use]
pub fn outer_sessions(name: &str) -> Vec<u64> {
    let list = name.strip_suffix(')').and_then(|it| it.rsplit_once(" (within "));
    let within: Option<_> =
        list.and_then(|(_, it)| it.rsplit(',').take(8).map(|id| id.parse().ok()).collect());
    within.unwrap_or_default()
}

/// Returns the end of the name of a session that is opened within another.
#[must_use]
pub fn within(outer: u64) -> String {
    format!(" (within {outer})")
}

/// The prefix of a last rule without rights, which stands for the right to take backups. The API
/// of every release refuses such rules, so no other role has it.
const BACKUP: &[u8] = b"cluster:backup";

/// Returns whether a released role has the right to take backups.
pub(crate) const fn has_backup(role: &Role) -> bool {
    let [.., Rule { prefix, keys: None, locks: None }] = role.rules.as_slice() else {
        return false;
    };
    matches!(prefix.as_slice(), BACKUP)
}

/// Reads a released role.
#[must_use]
pub fn grant(mut role: Role) -> Grant {
    let backup = has_backup(&role);
    role.rules.pop_if(|_| backup);
    Grant { role, fields: RoleFields { backup } }
}

/// Reverses [`grant`].
#[must_use]
pub fn role(Grant { mut role, fields }: Grant) -> Role {
    let rule = || Rule { prefix: BACKUP.into(), keys: None, locks: None };
    role.rules.extend(fields.backup.then(rule));
    role
}

/// The bit in a snapshot's number of leases that says that etcd's alarms follow them.
const HAS_ALARMS: u64 = 1 << 63;

/// Splits that number of a snapshot below level 7.
#[must_use]
pub fn unpack_leases(packed: u64) -> (u64, bool) {
    (packed & !HAS_ALARMS, packed & HAS_ALARMS != 0)
}
