//! The meanings that earlier releases have hidden in numbers, names and ids.
//!
//! These functions turn them into named fields, and back for a lower feature level or a released
//! type. No other code knows the spellings, and no new one may be added.

use super::AddedSetting::AutoSessions;
use super::{AddedSettings, Feature, Grant, Registration, RoleFields, SessionFields};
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

/// Returns a change of settings as a cluster of this feature level takes it.
#[must_use]
pub fn spell_settings(mut named: NamedSettings, level: u32) -> NamedSettings {
    if !Feature::NumberedFields.is_in(level) {
        if named.added().has_auto_sessions() {
            named.set(Setting::Sessions, SESSION_STEP);
        }
        named.set_added(AutoSessions, None);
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

/// Returns the number of leases, and whether alarms follow them, as one number.
#[must_use]
pub fn pack_leases(count: u64, has_alarms: bool) -> u64 {
    count | if has_alarms { HAS_ALARMS } else { 0 }
}

/// Reverses [`pack_leases`].
#[must_use]
pub fn unpack_leases(packed: u64) -> (u64, bool) {
    (packed & !HAS_ALARMS, packed & HAS_ALARMS != 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::AccessChange;
    use crate::internal::AccessEntry;
    use crate::{decode, encode};

    #[test]
    fn backup_right_is_a_rule_at_level_6_and_a_field_at_level_7() {
        let fields = RoleFields { backup: true };
        let entry =
            AccessEntry { change: AccessChange::PutRole("r".into(), Role::default()), fields };
        let [old, new] = [6, 7].map(|level| entry.clone().encode(level));
        assert_eq!(old, b"\x02\x01r\x01\x0ecluster:backup\0\0\0\0");
        assert_eq!(new, b"\x02\x01r\0\0\0\x01\x01\x01\x01");
        for bytes in [old, new] {
            assert_eq!(AccessEntry::decode(&bytes).as_ref(), Ok(&entry));
        }
    }

    #[test]
    fn nesting_is_in_the_name_at_level_6_and_a_field_at_level_7() {
        let old = b"\x07\x0ea (within 3,4)\0\x05\x06";
        let mut entry = Registration::decode(old).unwrap();
        assert_eq!((&entry.fields.within, entry.encode(6)), (&vec![4, 3], old.to_vec()));
        (entry.view.name, entry.view.window_ms) = ("a".into(), 9);
        assert_eq!(entry.encode(7), b"\x07\x01a\0\x05\x06\x09\0\x01\x01\x03\x02\x04\x03");
        assert_eq!(Registration::decode(&entry.encode(7)), Ok(entry));
    }

    #[test]
    fn auto_is_a_number_at_level_6_and_a_setting_at_level_7() {
        let mut auto = NamedSettings::default();
        auto.set_added(AutoSessions, Some(1));
        let [old, new] = [6, 7].map(|level| encode(&spell_settings(auto.clone(), level)));
        assert_eq!((&*old, &*new), (&[1, 3, 251, 255, 31][..], &[1, 11, 1][..]));
        for (bytes, is_auto) in [(old, true), (new, true), (vec![1, 3, 99], false)] {
            let read = read_settings(&decode(&bytes).unwrap());
            assert_eq!(read.added()[AutoSessions], Some(is_auto.into()));
        }
    }
}
