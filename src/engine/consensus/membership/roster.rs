//! The configuration as the engine keeps and stores it.

use super::configuration::{Configuration, FeatureLevel};
use bincode::de::{Decoder, read::Reader};
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use copycat_protocol::format::Feature;
use copycat_protocol::internal::{AddedSettings, fields::Fields, legacy};
use copycat_protocol::{LEVEL, MemberType, ServerId, Settings, numbered_fields};
use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

numbered_fields! {
    /// The properties of a member that [`Member`](crate::Member) lacks.
    pub struct MemberFields {
        /// Its priority as a leader, if an operator has set one.
        1 => priority: Option<u8>,
        /// The zone that it has last reported, or nothing.
        2 => zone: String,
        /// True if it has last reported that automatic replacement must leave its type alone.
        3 => is_barred: bool,
        /// The voter whose place automatic replacement has given it.
        4 => stands_in_for: Option<ServerId>,
        /// The type that the operator has chosen, while automatic replacement has given it another.
        5 => chosen_type: Option<MemberType>,
    }
}

numbered_fields! {
    /// The properties of a cluster that [`Configuration`] lacks.
    pub struct ClusterFields {
        /// The further settings.
        1 => settings: AddedSettings,
        /// The members that have further properties.
        2 => members: BTreeMap<ServerId, MemberFields>,
    }
}

/// A cluster's members and settings. It dereferences to the released view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    /// The released view.
    pub view: Configuration,
    /// The other properties.
    pub fields: ClusterFields,
}

impl Deref for Roster {
    type Target = Configuration;

    fn deref(&self) -> &Configuration {
        &self.view
    }
}

impl DerefMut for Roster {
    fn deref_mut(&mut self) -> &mut Configuration {
        &mut self.view
    }
}

impl From<Configuration> for Roster {
    fn from(view: Configuration) -> Self {
        let member = |(&id, &priority)| {
            (id, MemberFields { priority: Some(priority), ..MemberFields::default() })
        };
        let fields = ClusterFields {
            settings: view.settings.as_ref().map(legacy::added_settings).unwrap_or_default(),
            members: view.priorities.iter().map(member).collect(),
        };
        Self { view, fields }
    }
}

impl Roster {
    /// Takes over the settings of the cluster from which this one is restored.
    pub fn inherit_settings(&mut self, old: &Self) {
        (self.view.settings, self.fields.settings) = (old.settings, old.fields.settings);
    }

    /// Gives a new cluster the settings of its first leader.
    pub(in crate::consensus) fn settle(&mut self, own: Settings) {
        (self.view.settings, self.fields.settings) = (Some(own), legacy::added_settings(&own));
    }

    pub(super) fn set_priority(&mut self, id: ServerId, priority: u8) {
        self.fields.members.entry(id).or_default().priority = Some(priority);
        self.view.priorities.insert(id, priority);
    }

    /// Changes the fields of a member.
    pub(super) fn update(&mut self, id: ServerId, change: impl FnOnce(&mut MemberFields)) {
        change(self.fields.members.entry(id).or_default());
        self.fields.members.retain(|_, fields| !fields.is_empty());
    }

    /// Makes the types of a member and of its stand-ins permanent.
    pub(super) fn end_standing_in(&mut self, id: ServerId) {
        self.fields.members.retain(|&member, fields| {
            if id == member || fields.stands_in_for == Some(id) {
                (fields.stands_in_for, fields.chosen_type) = (None, None);
            }
            !fields.is_empty()
        });
    }

    /// Removes a member and remembers the identity of its data directory.
    pub(super) fn remove(&mut self, id: ServerId) {
        self.end_standing_in(id);
        self.fields.members.remove(&id);
        self.view.remove(id);
    }
}

/// First byte of a configuration with a form number. No configuration of version 0.1.0 begins with
/// it, because no encoded number does.
pub(super) const MARK: u8 = 0xff;

impl Encode for Roster {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        let Configuration { index, cluster, members, wanted, removed, .. } = &self.view;
        let FeatureLevel { allowed, used, held } = self.feature_level;
        let form = u8::try_from(used).unwrap_or(u8::MAX);
        (MARK, form, index, cluster, legacy::pack_level(allowed, held)).encode(encoder)?;
        (members, wanted, removed, &self.reason, self.settings).encode(encoder)?;
        if Feature::NumberedFields.is_in(used) {
            self.fields.encode(encoder)?;
        } else if Feature::Priorities.is_in(used) {
            self.priorities.encode(encoder)?;
        }
        Ok(())
    }
}

impl<C> Decode<C> for Roster {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        let has_form = decoder.reader().peek_read(1) == Some(&[MARK]);
        let form = if has_form { <(u8, u8)>::decode(decoder)?.1 } else { 0 };
        let used = u32::from(form).max(1);
        if used > LEVEL {
            return Err(DecodeError::Other("a later release has written it: run that release"));
        }
        let (index, cluster, level, members, wanted, removed, reason) = Decode::decode(decoder)?;
        let (allowed, held) = legacy::unpack_level(level);
        let mut view = Configuration {
            index,
            cluster,
            feature_level: FeatureLevel { allowed: allowed.max(used), used, held },
            members,
            wanted,
            removed,
            reason,
            settings: if form == 0 { None } else { Decode::decode(decoder)? },
            priorities: BTreeMap::new(),
        };
        if Feature::NumberedFields.is_in(used) {
            let fields = ClusterFields::decode(decoder)?;
            let members = fields.members.iter();
            view.priorities = members.filter_map(|(&id, it)| Some((id, it.priority?))).collect();
            return Ok(Self { view, fields });
        }
        if Feature::Priorities.is_in(used) {
            view.priorities = Decode::decode(decoder)?;
        }
        Ok(view.into())
    }
}

impl Encode for Configuration {
    fn encode<E: Encoder>(&self, encoder: &mut E) -> Result<(), EncodeError> {
        Roster::from(self.clone()).encode(encoder)
    }
}

impl<C> Decode<C> for Configuration {
    fn decode<D: Decoder<Context = C>>(decoder: &mut D) -> Result<Self, DecodeError> {
        Roster::decode(decoder).map(|roster| roster.view)
    }
}

#[cfg(test)]
mod tests {
    use super::super::stack::Configurations;
    use super::*;
    use crate::{decode, encode};
    use copycat_protocol::internal::{AddedSetting, fields};

    /// Returns a roster with a setting that its view does not imply.
    fn of_level_7() -> Roster {
        let mut roster = Roster::from(Configuration::bootstrap([(1, "a".into())]));
        roster.feature_level = FeatureLevel { allowed: 7, used: 7, held: false };
        roster.fields.settings[AddedSetting::AutoSessions] = Some(1);
        roster.set_priority(1, 9);
        roster
    }

    #[test]
    fn fields_follow_the_view_and_unknown_ones_are_refused() {
        let (roster, tail) = (of_level_7(), [2, 1, 3, 1, 11, 1, 2, 7, 1, 1, 1, 1, 2, 1, 9]);
        let bytes = encode(&roster);
        assert!(bytes.ends_with(&tail), "{bytes:?}");
        assert_eq!((decode(&bytes), decode(&bytes)), (Ok(roster.view.clone()), Ok(roster)));
        // The numbers of a field of the cluster, of a setting, and of a field of the member.
        for at in [1, 4, 11] {
            let mut later = bytes.clone();
            later[bytes.len() - tail.len() + at] = 99;
            assert!(fields::is_unknown(&decode::<Roster>(&later).unwrap_err()), "{at}");
        }
    }

    #[test]
    fn joining_member_gets_the_fields_from_its_log() {
        let mut stack = Configurations::new(5, of_level_7().view);
        stack.push(4, of_level_7());
        assert!(!stack.current().fields.settings.has_auto_sessions());
        stack.push(5, of_level_7());
        assert_eq!(stack.current(), &of_level_7());
    }
}
