//! The cluster's settings that `Setting` lacks.

use super::fields;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// A setting. Its number continues those of `Setting`, so new ones come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddedSetting {
    /// 1 if the limit on sessions follows the memory of the smallest voter.
    AutoSessions,
}

const ALL: [AddedSetting; 1] = [AddedSetting::AutoSessions];
/// The number of the first one. The released type has eleven, and cannot grow.
const FIRST: u32 = 11;

/// The values of some of these settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AddedSettings([Option<u64>; ALL.len()]);

impl std::ops::Index<AddedSetting> for AddedSettings {
    type Output = Option<u64>;

    fn index(&self, setting: AddedSetting) -> &Option<u64> {
        &self.0[setting as usize]
    }
}

impl std::ops::IndexMut<AddedSetting> for AddedSettings {
    fn index_mut(&mut self, setting: AddedSetting) -> &mut Option<u64> {
        &mut self.0[setting as usize]
    }
}

impl AddedSettings {
    /// Returns whether leaders adjust the limit on sessions to the memory.
    #[must_use]
    pub fn has_auto_sessions(&self) -> bool {
        self[AddedSetting::AutoSessions] == Some(1)
    }

    /// Returns these settings with the values of `changes`.
    #[must_use]
    pub fn with(self, changes: Self) -> Self {
        Self(std::array::from_fn(|at| changes.0[at].or(self.0[at])))
    }

    pub(crate) fn numbered(&self) -> impl Iterator<Item = (u32, u64)> {
        (FIRST..).zip(self.0).filter_map(|(number, value)| Some((number, value?)))
    }

    pub(crate) fn by_number(&mut self, number: u32) -> Option<&mut Option<u64>> {
        self.0.get_mut(number.checked_sub(FIRST)? as usize)
    }
}

impl Serialize for AddedSettings {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.numbered()).serialize(to)
    }
}

impl<'de> Deserialize<'de> for AddedSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let mut all = Self::default();
        for (number, value) in Vec::deserialize(from)? {
            let unknown = || Error::custom(fields::unknown(number));
            *all.by_number(number).ok_or_else(unknown)? = Some(value);
        }
        Ok(all)
    }
}
