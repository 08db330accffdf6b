//! The members of the cluster, and the stack of configurations in the log.

use super::roster::Roster;
use bincode::de::BorrowDecoder;
use bincode::error::DecodeError;
use bincode::{BorrowDecode, Decode, Encode};
use copycat_protocol::{DEFAULT_PRIORITY, Settings};
use copycat_protocol::{Identity, Index, MemberStatus, MemberType, ServerId};
use copycat_storage::{Disk, Meta, Storage};
use std::collections::BTreeMap;

/// One member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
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
///
/// It is encoded either as in version 0.1.0 (all fields but the last two, in order), or as a mark
/// that no such configuration begins with, the number of the form, and the fields. The form is the
/// feature level that is in use, so a server that does not support that level refuses the
/// configuration, and the log with it.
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
    /// The priorities that operators have given to members. Written from form 2 on.
    pub priorities: BTreeMap<ServerId, u8>,
}

impl<'de, C> BorrowDecode<'de, C> for Configuration {
    fn borrow_decode<D: BorrowDecoder<'de, Context = C>>(
        decoder: &mut D,
    ) -> Result<Self, DecodeError> {
        Self::decode(decoder)
    }
}

impl Configuration {
    /// Creates the first configuration, in which all of these members vote. Each comes with its
    /// peer address.
    pub fn bootstrap(members: impl IntoIterator<Item = (ServerId, String)>) -> Self {
        let member = |peer| Member {
            member_type: MemberType::Active,
            status: MemberStatus::Available,
            peer,
            http: String::new(),
            identity: None,
            becoming: None,
        };
        let members = members.into_iter().map(|(id, peer)| (id, member(peer))).collect();
        let mut configuration = Self { members, ..Self::default() };
        configuration.count_wanted();
        configuration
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
        self.priorities.get(&id).copied().unwrap_or(DEFAULT_PRIORITY)
    }

    /// Returns whether a member is marked as available.
    #[must_use]
    pub fn is_available(&self, id: ServerId) -> bool {
        self.members.get(&id).is_some_and(|m| m.status == MemberStatus::Available)
    }

    /// Sets the wanted numbers of active and passive members to the current ones.
    pub(in crate::consensus) fn count_wanted(&mut self) {
        let goals = || self.members.values().map(|m| m.becoming.unwrap_or(m.member_type));
        let count = |of| u32::try_from(goals().filter(|&t| t == of).count()).unwrap_or(u32::MAX);
        self.wanted = (count(MemberType::Active), count(MemberType::Passive));
    }

    /// Removes a member and remembers the identity of its data directory.
    pub(in crate::consensus) fn remove(&mut self, id: ServerId) {
        self.priorities.remove(&id);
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
            let place = self.of_type(MemberType::Passive).take_while(|&p| p != passive).count();
            let first = place % feeders.len();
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

/// The latest configuration known to be committed (or that the server was started with), and all
/// configurations above it in the log, oldest first. The last one is in force from the moment it is
/// in the log, and is rolled back with its entry (Raft dissertation, 4.1).
///
/// Invariant: indexes increase, and all but the first are above the commit index.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Configurations {
    stack: Vec<(Index, Roster)>,
}

impl Configurations {
    /// Starts the stack with `known`. `index` is the entry that holds it, or 0 if no entry holds it
    /// yet.
    pub(in crate::consensus) fn new(index: Index, known: impl Into<Roster>) -> Self {
        Self { stack: vec![(index, known.into())] }
    }

    /// Returns the committed configuration and all above it, oldest first.
    pub(in crate::consensus) fn all(&self) -> impl Iterator<Item = &Configuration> {
        self.stack.iter().map(|(_, roster)| &roster.view)
    }

    pub(in crate::consensus) fn current(&self) -> &Roster {
        &self.stack[self.stack.len() - 1].1
    }

    /// Returns the index of the entry that holds the current configuration.
    pub(in crate::consensus) fn entry(&self) -> Index {
        self.stack[self.stack.len() - 1].0
    }

    /// Returns the latest configuration known to be committed, with the index of its entry.
    pub(in crate::consensus) fn committed(&self) -> (Index, &Roster) {
        (self.stack[0].0, &self.stack[0].1)
    }

    /// Returns whether this server has this type in any of the configurations, committed or not.
    pub(in crate::consensus) fn have_type(
        &self,
        id: ServerId,
        identity: Identity,
        member_type: MemberType,
    ) -> bool {
        self.stack.iter().any(|(_, c)| c.type_of(id) == Some(member_type) && c.admits(id, identity))
    }

    /// Returns whether this sender votes in any of the configurations, committed or not.
    pub(in crate::consensus) fn have_voter(&self, id: ServerId, identity: Identity) -> bool {
        self.have_type(id, identity, MemberType::Active)
    }

    /// Returns whether this sender is a member in any of the configurations.
    pub(in crate::consensus) fn have_member(&self, id: ServerId, identity: Identity) -> bool {
        self.stack.iter().any(|(_, c)| c.admits(id, identity))
    }

    /// Returns whether any of the configurations has a voter.
    pub(in crate::consensus) fn have_voters(&self) -> bool {
        self.stack.iter().any(|(_, c)| c.voters().next().is_some())
    }

    /// Returns whether this server is the only voter of the committed configuration and of all that
    /// may follow it.
    pub(in crate::consensus) fn are_alone(&self, id: ServerId) -> bool {
        self.stack.iter().all(|(_, c)| c.voters().eq([id]))
    }

    /// Returns whether this starting server certainly led the last term itself, so that no leader
    /// it followed can hold a lease. This holds if the last entry is of the term in which it voted
    /// for itself, and nobody could be elected without its vote when that term began. Its vote for
    /// itself is not enough, because a candidate may have followed another leader in the same term.
    pub(in crate::consensus) fn led_alone<D: Disk>(
        &self,
        id: ServerId,
        storage: &Storage<D>,
        meta: &Meta,
    ) -> bool {
        let began = storage.term_start(storage.last_index());
        let led = meta.vote == id && meta.term == storage.last_term() && !meta.lost;
        led && self.are_alone(id) && self.committed().0 < began
    }

    /// Adds a configuration that is now in the log. One at or below the last known entry is old and
    /// ignored: a new member receives the newest configuration first, and finds the earlier ones in
    /// its log later.
    pub(in crate::consensus) fn push(&mut self, index: Index, configuration: impl Into<Roster>) {
        if index > self.entry() {
            self.stack.push((index, configuration.into()));
        } else {
            self.complete(index, &configuration.into());
        }
    }

    /// Adds the numbered fields to the committed configuration. A message carries only the view.
    pub(in crate::consensus) fn complete(&mut self, index: Index, whole: &Roster) {
        let (at, committed) = &mut self.stack[0];
        if (*at, &committed.view) == (index, &whole.view) {
            committed.fields.clone_from(&whole.fields);
        }
    }

    /// Drops the configurations above `last`, whose entries are gone. Returns whether the
    /// configuration in force has changed.
    pub(in crate::consensus) fn roll_back(&mut self, last: Index) -> bool {
        let before = self.stack.len();
        while self.stack.len() > 1 && self.entry() > last {
            self.stack.pop();
        }
        self.stack.len() != before
    }

    /// Marks everything through `commit` as committed. Removes the superseded configurations and
    /// returns them, oldest first.
    pub(in crate::consensus) fn commit(&mut self, commit: Index) -> Vec<(Index, Roster)> {
        let keep = self.stack.iter().rposition(|&(index, _)| index <= commit).unwrap_or(0);
        self.stack.drain(..keep).collect()
    }

    /// Adopts a committed configuration that did not come through the log, but from the leader or
    /// in a snapshot. Returns the previously committed one, or `None` if the new one is not newer.
    pub(in crate::consensus) fn learn(
        &mut self,
        index: Index,
        configuration: impl Into<Roster>,
    ) -> Option<Roster> {
        if index <= self.stack[0].0 {
            return None;
        }
        let keep = self.stack.iter().position(|&(i, _)| i > index).unwrap_or(self.stack.len());
        let before = self.stack.drain(..keep).next();
        self.stack.insert(0, (index, configuration.into()));
        before.map(|(_, before)| before)
    }
}

#[cfg(test)]
mod tests {
    use super::super::roster::MARK;
    use super::*;
    use copycat_protocol::LEVEL;

    fn roster(ids: &[ServerId]) -> Roster {
        of(ids).into()
    }

    fn of(ids: &[ServerId]) -> Configuration {
        Configuration::bootstrap(ids.iter().map(|&id| (id, format!("host-{id}:1"))))
    }

    #[test]
    fn the_configuration_in_force_is_rolled_back_with_its_entry() {
        let mut c = Configurations::new(0, roster(&[1]));
        c.push(3, roster(&[1, 2]));
        c.push(7, roster(&[1, 2, 3]));
        assert_eq!(c.current(), &roster(&[1, 2, 3]));
        assert!(c.roll_back(6));
        assert_eq!((c.entry(), c.current()), (3, &roster(&[1, 2])));
        assert!(!c.roll_back(3));
        assert!(c.roll_back(0));
        assert_eq!(c.current(), &roster(&[1]));
    }

    #[test]
    fn committed_configuration_is_not_rolled_back() {
        let mut c = Configurations::new(0, roster(&[1]));
        c.push(3, roster(&[1, 2]));
        c.push(7, roster(&[1, 2, 3]));
        assert_eq!(c.commit(5), [(0, roster(&[1]))]);
        assert!(c.roll_back(5));
        assert!(!c.roll_back(0));
        assert_eq!((c.entry(), c.committed()), (3, (3, &roster(&[1, 2]))));
    }

    #[test]
    fn older_configuration_is_ignored() {
        let mut c = Configurations::new(9, roster(&[1, 2, 3]));
        c.push(3, roster(&[1]));
        assert_eq!((c.entry(), c.current()), (9, &roster(&[1, 2, 3])));
        assert_eq!(c.learn(9, roster(&[1])), None);
        assert_eq!(c.learn(12, roster(&[2, 3])), Some(roster(&[1, 2, 3])));
        assert_eq!(c.committed(), (12, &roster(&[2, 3])));
    }

    #[test]
    fn learned_configuration_replaces_committed_and_earlier_ones() {
        let mut c = Configurations::new(2, roster(&[1]));
        c.push(3, roster(&[1, 2]));
        c.push(9, roster(&[1, 2, 3]));
        assert_eq!(c.learn(5, roster(&[1, 2])), Some(roster(&[1])));
        assert_eq!((c.committed(), c.current()), ((5, &roster(&[1, 2])), &roster(&[1, 2, 3])));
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
        c.priorities.insert(2, 9);
        let new = encode(&c);
        assert_eq!((new[1], decode(&new)), (2, Ok(c.clone())));
        c.remove(2);
        assert_eq!(c.priority_of(2), DEFAULT_PRIORITY, "a server that joins under this number");
    }
}
