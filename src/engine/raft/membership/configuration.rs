//! The members of the cluster.

use copycat_protocol::{
    ConfigurationError, Identity, Index, MemberStatus, MemberType, Refusal, ServerId,
};
use copycat_protocol::{DEFAULT_PRIORITY, OLDEST_LEVEL, Settings};
use std::collections::BTreeMap;

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's type.
    pub member_type: MemberType,
    /// The member's availability, as seen by the leader.
    pub status: MemberStatus,
    /// The member's address for its peers.
    pub peer: String,
    /// The member's address for HTTP clients; empty until it is learned.
    pub http: String,
    /// The identity of the member's data directory; `None` until it is learned.
    pub identity: Option<Identity>,
    /// The type that the member will have as soon as possible. Any later leader completes the
    /// change.
    pub becoming: Option<MemberType>,
    /// Its priority as a leader, if an operator has set one.
    pub priority: Option<u8>,
    /// The zone that it has last reported, or nothing.
    pub zone: String,
    /// True if it has last reported that automatic replacement must leave its type alone.
    pub is_barred: bool,
    /// The voter whose place automatic replacement has given it.
    pub stands_in_for: Option<ServerId>,
    /// The type that the operator has chosen, while automatic replacement has given it another.
    pub chosen_type: Option<MemberType>,
}

impl Member {
    /// Creates an available member of which only its peer address is known.
    #[must_use]
    pub fn new(member_type: MemberType, peer: String) -> Self {
        Self {
            member_type,
            status: MemberStatus::Available,
            peer,
            http: String::new(),
            identity: None,
            becoming: None,
            priority: None,
            zone: String::new(),
            is_barred: false,
            stands_in_for: None,
            chosen_type: None,
        }
    }
}

/// The feature level of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureLevel {
    /// The highest level that may be logged.
    pub allowed: u32,
    /// The highest level of anything in the log or in a snapshot.
    pub used: u32,
    /// True if an operator has set the level, so that leaders do not raise it.
    pub held: bool,
}

impl Default for FeatureLevel {
    fn default() -> Self {
        Self { allowed: 1, used: 1, held: false }
    }
}

/// Number of removed identities that a configuration remembers.
const REMOVED: usize = 64;

/// The cluster's configuration, replicated as a whole in one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Configuration {
    /// Index of the last change that was decided, such as a change of a member's type or address.
    /// New changes refer to it. Learning an identity or an HTTP address does not move it.
    pub index: Index,
    /// The cluster's id, created by its first leader; 0 before that.
    pub cluster: u128,
    /// The level of the features that the log may contain.
    pub feature_level: FeatureLevel,
    /// The members by id.
    pub members: BTreeMap<ServerId, Member>,
    /// The numbers of active and passive members that operators asked for. Automatic replacement
    /// restores them.
    pub wanted: (u32, u32),
    /// The identities of the data directories removed last, oldest first. A server with such a
    /// directory is notified, and never readmitted.
    pub removed: Vec<Identity>,
    /// The reason for writing this configuration.
    pub reason: String,
    /// The settings that all members share; `None` until a first leader has set them, and in
    /// configurations written by version 0.1.0.
    pub settings: Option<Settings>,
}

impl Configuration {
    /// Creates the first configuration, in which all of these members vote. Each comes with its
    /// peer address.
    pub fn bootstrap(members: impl IntoIterator<Item = (ServerId, String)>) -> Self {
        let member = |peer| Member::new(MemberType::Active, peer);
        let members = members.into_iter().map(|(id, peer)| (id, member(peer))).collect();
        let mut configuration = Self { members, ..Self::default() };
        configuration.count_wanted();
        configuration
    }

    /// Returns whether the cluster is too old to serve, until a leader has raised its level.
    #[must_use]
    pub fn needs_migration(&self) -> bool {
        self.cluster != 0 && self.feature_level.used < OLDEST_LEVEL
    }

    /// Returns whether the cluster has its id, and a feature level at which it serves.
    pub(crate) fn is_founded(&self) -> bool {
        self.cluster != 0 && !self.needs_migration()
    }

    /// Refuses a command of a feature level that is not finalized.
    pub(crate) fn require_level(&self, level: u32) -> Result<(), Refusal> {
        let too_low = Refusal::Configuration(ConfigurationError::LevelTooLow(level));
        if level <= self.feature_level.used { Ok(()) } else { Err(too_low) }
    }

    /// Returns the members of a type, in order.
    pub fn of_type(&self, member_type: MemberType) -> impl Iterator<Item = ServerId> + '_ {
        self.members.iter().filter(move |(_, m)| m.member_type == member_type).map(|(&id, _)| id)
    }

    /// Returns a member's type, or `None` if there is no such member.
    #[must_use]
    pub fn type_of(&self, id: ServerId) -> Option<MemberType> {
        self.members.get(&id).map(|m| m.member_type)
    }

    /// Returns the priority of a member as a leader.
    #[must_use]
    pub fn priority_of(&self, id: ServerId) -> u8 {
        self.members.get(&id).and_then(|member| member.priority).unwrap_or(DEFAULT_PRIORITY)
    }

    /// Returns the priorities that operators have given to members.
    pub(crate) fn priorities(&self) -> impl Iterator<Item = (ServerId, u8)> {
        self.members.iter().filter_map(|(&id, member)| Some((id, member.priority?)))
    }

    /// Makes the types of a member and of its stand-ins permanent.
    pub(super) fn end_standing_in(&mut self, id: ServerId) {
        for (&other, member) in &mut self.members {
            if other == id || member.stands_in_for == Some(id) {
                member.stands_in_for = None;
                member.chosen_type = None;
            }
        }
    }

    /// Returns whether a member is marked as available.
    #[must_use]
    pub fn is_available(&self, id: ServerId) -> bool {
        self.members.get(&id).is_some_and(|m| m.status == MemberStatus::Available)
    }

    /// Sets the wanted numbers of active and passive members to the current ones.
    pub(crate) fn count_wanted(&mut self) {
        let goals = || self.members.values().map(|m| m.becoming.unwrap_or(m.member_type));
        let count = |of| u32::try_from(goals().filter(|&t| t == of).count()).unwrap_or(u32::MAX);
        self.wanted = (count(MemberType::Active), count(MemberType::Passive));
    }

    /// Removes a member and remembers the identity of its data directory.
    pub(crate) fn remove(&mut self, id: ServerId) {
        self.end_standing_in(id);
        if let Some(identity) = self.members.remove(&id).and_then(|m| m.identity) {
            self.removed.push(identity);
            let surplus = self.removed.len().saturating_sub(REMOVED);
            self.removed.drain(..surplus);
        }
    }

    /// Returns whether this data directory was removed from the cluster.
    #[must_use]
    pub fn has_removed(&self, identity: Identity) -> bool {
        self.removed.contains(&identity)
    }

    /// Returns the servers that may feed a passive member, its assigned feeder first. These are the
    /// available followers, rotated so that the passive members are spread over them, and finally
    /// the leader.
    #[must_use]
    pub fn feeders_of(&self, passive: ServerId, leader: ServerId) -> Vec<ServerId> {
        let mut feeders: Vec<ServerId> = self
            .voters()
            .filter(|&v| v != leader && v != passive && self.is_available(v))
            .collect();
        if !feeders.is_empty() {
            let position = self.of_type(MemberType::Passive).take_while(|&p| p != passive).count();
            let first = position % feeders.len();
            feeders.rotate_left(first);
        }
        feeders.push(leader);
        feeders
    }

    /// Returns whether a member votes.
    #[must_use]
    pub fn is_voter(&self, id: ServerId) -> bool {
        self.type_of(id) == Some(MemberType::Active)
    }

    /// Returns the voting members, in order.
    pub fn voters(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.of_type(MemberType::Active)
    }

    /// Returns whether a sender is the member that the configuration names. A member whose identity
    /// is not yet known matches any identity.
    #[must_use]
    pub fn admits(&self, id: ServerId, identity: Identity) -> bool {
        self.members.get(&id).is_some_and(|m| m.identity.is_none_or(|known| known == identity))
    }

    /// Returns whether both configurations have the same members at the same peer addresses.
    #[must_use]
    pub fn same_members(&self, other: &Self) -> bool {
        let addresses =
            |c: &Self| c.members.iter().map(|(&id, m)| (id, m.peer.clone())).collect::<Vec<_>>();
        addresses(self) == addresses(other)
    }

    /// Returns a checksum of the initial member list, which peers compare before the cluster has an
    /// id.
    #[must_use]
    pub fn digest(&self) -> u32 {
        self.members.iter().fold(0, |crc, (id, m)| {
            let crc = crc32c::crc32c_append(crc, &id.to_le_bytes());
            crc32c::crc32c_append(crc32c::crc32c_append(crc, m.peer.as_bytes()), &[0])
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::MARK;
    use copycat_protocol::LEVEL;

    fn of(ids: &[ServerId]) -> Configuration {
        Configuration::bootstrap(ids.iter().map(|&id| (id, format!("host-{id}:1"))))
    }

    #[test]
    fn another_identity_is_not_the_member() {
        let mut c = of(&[1, 2]);
        assert!(c.admits(1, 77), "not yet learned");
        assert!(!c.admits(3, 77), "no member");
        c.members.get_mut(&1).expect("member").identity = Some(5);
        assert!(c.admits(1, 5) && !c.admits(1, 77));
        c.remove(1);
        assert!(c.has_removed(5) && !c.admits(1, 5));
    }

    #[test]
    fn passive_members_are_spread_over_the_available_followers() {
        let mut c = of(&[1, 2, 3, 4, 5, 6]);
        for passive in 4..=6 {
            c.members.get_mut(&passive).expect("member").member_type = MemberType::Passive;
        }
        assert_eq!([4, 5, 6].map(|p| c.feeders_of(p, 1)[0]), [2, 3, 2]);
        assert_eq!(c.feeders_of(5, 1), [3, 2, 1]);
        c.members.get_mut(&3).expect("member").status = MemberStatus::Unavailable;
        assert_eq!([4, 5].map(|p| c.feeders_of(p, 1)[0]), [2, 2]);
        c.members.get_mut(&2).expect("member").status = MemberStatus::Unavailable;
        assert_eq!(c.feeders_of(4, 1), [1], "the leader feeds when no follower can");
    }

    #[test]
    fn the_digest_depends_on_ids_and_addresses() {
        assert_eq!(of(&[1, 2]).digest(), of(&[1, 2]).digest());
        assert_ne!(of(&[1, 2]).digest(), of(&[1, 3]).digest());
        let moved = Configuration::bootstrap([(1, "a".into()), (2, "b".into())]);
        assert_ne!(moved.digest(), of(&[1, 2]).digest());
    }

    /// A configuration as version 0.1.0 wrote it in an entry. In its file and in snapshots, the
    /// index of that entry precedes it.
    const OF_0_1_0: &str = "\
        11fe7766554433221100efcdab8967452301000301000008686f73742d313a310000000200000868\
        6f73742d323a3108686f73742d323a3201160003010108686f73742d333a31000001000300012c16\
        73657276657220332061736b656420746f206a6f696e";

    fn bytes(hex: &str) -> Vec<u8> {
        (0..hex.len() / 2)
            .map(|i| u8::from_str_radix(&hex[2 * i..2 * i + 2], 16).expect("hex"))
            .collect()
    }

    #[test]
    fn a_configuration_of_version_0_1_0_is_one_without_settings() {
        use crate::{DecodeError, decode, encode};
        let mut c = of(&[1, 2, 3]);
        (c.index, c.cluster) = (17, 0x0123_4567_89ab_cdef_0011_2233_4455_6677);
        let member = c.members.get_mut(&2).expect("member");
        (member.identity, member.http) = (Some(22), "host-2:2".into());
        let member = c.members.get_mut(&3).expect("member");
        member.member_type = MemberType::Passive;
        (member.status, member.becoming) = (MemberStatus::Unavailable, Some(MemberType::Active));
        c.removed.push(44);
        c.reason = "server 3 asked to join".into();
        let old = bytes(OF_0_1_0);
        assert_eq!(decode(&old), Ok(c.clone()));
        let in_file: Vec<u8> = [19].into_iter().chain(old.iter().copied()).collect();
        assert_eq!(decode(&in_file), Ok((19_u64, c.clone())));
        // A larger index takes more bytes, but none begins with the mark.
        for index in [0, 250, 251, 255, 65_535, 65_536, u64::from(u32::MAX), u64::MAX] {
            let later: Vec<u8> =
                encode(&index).into_iter().chain(old[1..].iter().copied()).collect();
            assert_eq!(decode::<Configuration>(&later).map(|c| c.index), Ok(index));
        }
        for settings in [None, Some(Settings::default())] {
            c.settings = settings;
            let new = encode(&(19_u64, c.clone()));
            assert_eq!(&new[1..3], [MARK, 1]);
            assert_eq!(decode(&new), Ok((19_u64, c.clone())));
            for end in 0..new.len() {
                assert!(decode::<(u64, Configuration)>(&new[..end]).is_err(), "{end}");
            }
        }
        let next = u8::try_from(LEVEL + 1).expect("a small number");
        let later: Result<Configuration, DecodeError> = decode(&[MARK, next, 0]);
        assert!(later.is_err_and(|e| e.to_string().contains("later release")));
    }

    #[test]
    fn form_is_the_feature_level_in_use() {
        use crate::{decode, encode};
        let mut c = of(&[1, 2]);
        let (plain, level_at) = (encode(&c), 4);
        assert_eq!((plain[1], plain[level_at]), (1, 0), "as written before there were levels");
        for (allowed, held, packed) in [(1, true, 1), (2, false, 2), (2, true, 3)] {
            c.feature_level = FeatureLevel { allowed, used: 1, held };
            let mut bytes = encode(&c);
            assert_eq!(decode(&bytes), Ok(c.clone()));
            assert_eq!(std::mem::replace(&mut bytes[level_at], 0), packed);
            assert_eq!(bytes, plain, "a release without levels can read it");
        }
        c.feature_level.used = 2;
        c.members.get_mut(&2).unwrap().priority = Some(9);
        let new = encode(&c);
        assert_eq!((new[1], decode(&new)), (2, Ok(c.clone())));
        c.remove(2);
        assert_eq!(c.priority_of(2), DEFAULT_PRIORITY, "a server that joins under this number");
    }
}
