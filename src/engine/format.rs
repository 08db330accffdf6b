//! The encoding of a configuration.
//!
//! Version 0.1.0 wrote its first fields in order. Later releases write a mark that no such
//! configuration begins with, the number of the form, those fields, and further ones. The form is
//! the feature level in use, so a server that does not support that level refuses the
//! configuration, and the log with it.

use crate::{Configuration, FeatureLevel, Member};
use bincode::de::{Decoder, read::Reader};
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};
use copycat_protocol::format::fields::{self, Fields};
use copycat_protocol::format::{Feature, legacy};
use copycat_protocol::settings::AUTO_SESSIONS;
use copycat_protocol::{LEVEL, MemberType, ServerId, numbered_fields};
use std::collections::BTreeMap;

/// First byte of a configuration with a form number. No encoded number begins with it.
pub(crate) const MARK: u8 = 0xff;

numbered_fields! {
    struct MemberFields {
        1 => priority: Option<u8>,
        2 => zone: String,
        3 => is_barred: bool,
        4 => stands_in_for: Option<ServerId>,
        5 => chosen_type: Option<MemberType>,
    }
}

numbered_fields! {
    struct ClusterFields {
        /// The numbers and values of the settings that their own encoding lacks.
        1 => settings: Vec<(u32, u64)>,
        2 => members: BTreeMap<ServerId, MemberFields>,
    }
}

impl ClusterFields {
    fn of(configuration: &Configuration) -> Self {
        let member = |(&id, member): (&ServerId, &Member)| {
            let Member { priority, is_barred, stands_in_for, chosen_type, .. } = *member;
            let zone = member.zone.clone();
            let fields = MemberFields { priority, zone, is_barred, stands_in_for, chosen_type };
            (!fields.is_empty()).then_some((id, fields))
        };
        let auto =
            configuration.settings.map(|settings| (AUTO_SESSIONS, settings.auto_sessions.into()));
        let members = configuration.members.iter().filter_map(member).collect();
        Self { settings: Vec::from_iter(auto), members }
    }

    fn add_to(self, configuration: &mut Configuration) -> Result<(), DecodeError> {
        for (number, value) in self.settings {
            if number != AUTO_SESSIONS {
                return Err(DecodeError::OtherString(fields::unknown(number).to_string()));
            }
            configuration
                .settings
                .iter_mut()
                .for_each(|settings| settings.auto_sessions = value == 1);
        }
        for (id, fields) in self.members {
            let MemberFields { priority, zone, is_barred, stands_in_for, chosen_type } = fields;
            if let Some(member) = configuration.members.get_mut(&id) {
                member.priority = priority;
                member.zone = zone;
                member.is_barred = is_barred;
                member.stands_in_for = stands_in_for;
                member.chosen_type = chosen_type;
            }
        }
        Ok(())
    }
}

impl Encode for Member {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        let Self { member_type, status, peer, http, identity, becoming, .. } = self;
        (member_type, status, peer, http, identity, becoming).encode(to)
    }
}

impl<C> Decode<C> for Member {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        let (member_type, status, peer, http, identity, becoming) = Decode::decode(from)?;
        Ok(Self { status, http, identity, becoming, ..Self::new(member_type, peer) })
    }
}

impl Encode for Configuration {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        let Self { index, cluster, members, wanted, removed, reason, settings, .. } = self;
        let FeatureLevel { allowed, used, held } = self.feature_level;
        let form = u8::try_from(used).unwrap_or(u8::MAX);
        (MARK, form, index, cluster, legacy::pack_level(allowed, held)).encode(to)?;
        (members, wanted, removed, reason, settings).encode(to)?;
        // A server stores the configuration of an old level until the migration is committed.
        if Feature::NumberedFields.is_in(used) {
            ClusterFields::of(self).encode(to)?;
        } else if Feature::Priorities.is_in(used) {
            Vec::from_iter(self.priorities()).encode(to)?;
        }
        Ok(())
    }
}

impl<C> Decode<C> for Configuration {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        let has_form = from.reader().peek_read(1) == Some(&[MARK]);
        let form = if has_form { <(u8, u8)>::decode(from)?.1 } else { 0 };
        let used = u32::from(form).max(1);
        if used > LEVEL {
            return Err(DecodeError::Other("a later release has written it: run that release"));
        }
        let (index, cluster, level, members, wanted, removed, reason) = Decode::decode(from)?;
        let (allowed, held) = legacy::unpack_level(level);
        let feature_level = FeatureLevel { allowed: allowed.max(used), used, held };
        let settings = if form == 0 { None } else { Decode::decode(from)? };
        let mut all =
            Self { index, cluster, feature_level, members, wanted, removed, reason, settings };
        if Feature::NumberedFields.is_in(used) {
            ClusterFields::decode(from)?.add_to(&mut all)?;
        } else if Feature::Priorities.is_in(used) {
            for (id, priority) in Vec::<(ServerId, u8)>::decode(from)? {
                all.members.entry(id).and_modify(|member| member.priority = Some(priority));
            }
        }
        Ok(all)
    }
}

bincode::impl_borrow_decode!(Configuration);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Settings, decode, encode};

    #[test]
    fn numbered_fields_come_last_and_unknown_ones_are_refused() {
        let mut whole = Configuration::bootstrap([(1, "a".into())]);
        whole.feature_level = FeatureLevel { allowed: 7, used: 7, held: false };
        whole.settings = Some(Settings { auto_sessions: true, ..Settings::default() });
        whole.members.get_mut(&1).unwrap().priority = Some(9);
        let (bytes, tail) = (encode(&whole), [2, 1, 3, 1, 11, 1, 2, 7, 1, 1, 1, 1, 2, 1, 9]);
        assert!(bytes.ends_with(&tail), "{bytes:?}");
        assert_eq!(decode(&bytes), Ok(whole));
        // The numbers of a field of the cluster, of a setting, and of a field of the member.
        for at in [1, 4, 11] {
            let mut later = bytes.clone();
            later[bytes.len() - tail.len() + at] = 99;
            assert!(fields::is_unknown(&decode::<Configuration>(&later).unwrap_err()), "{at}");
        }
    }

    #[test]
    fn automatic_sessions_are_a_number_at_level_6_and_a_field_at_level_7() {
        for (used, auto_sessions) in [(6, true), (7, false)] {
            let feature_level = FeatureLevel { allowed: used, used, held: false };
            let settings = Some(Settings { sessions: 8191, ..Settings::default() });
            let bytes = encode(&Configuration { feature_level, settings, ..Default::default() });
            let read = decode::<Configuration>(&bytes).unwrap().settings.unwrap();
            assert_eq!(read.auto_sessions, auto_sessions);
        }
    }
}
