//! Cluster members: their types, changes to them, and the reasons to refuse a change.

use crate::ids::{Identity, Index, ServerId};
use crate::settings::{NamedSettings, Setting};
use bincode::{Decode, Encode};

/// Maximum number of members, of all types together.
pub const MEMBERS: usize = 64;

/// The highest feature level that this release supports.
///
/// A level covers everything that may be in the log, in a snapshot or in a configuration: kinds of
/// entries, commands, and their parts. Nothing of a level is logged before all members support it.
/// The first release that adds something raises this number, and the version of the peer protocol
/// with it. [`Feature`](crate::format::Feature) lists what each level changes.
pub const LEVEL: u32 = 9;

/// The lowest feature level at which a cluster serves. Entries of lower levels are only replayed,
/// and a leader brings such a cluster to this level first.
pub const OLDEST_LEVEL: u32 = 8;

/// The highest priority of a member. 0 is the lowest.
pub const HIGHEST_PRIORITY: u8 = 9;

/// The priority of a member for which no operator has set one.
pub const DEFAULT_PRIORITY: u8 = 5;

/// The type of a member.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Encode,
    Decode,
    serde::Serialize,
    serde::Deserialize,
)]
pub enum MemberType {
    /// Votes and keeps the state.
    Active,
    /// Keeps the state, but does not vote.
    Passive,
    /// Knows only the configuration.
    Reserve,
}

impl MemberType {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Passive => "passive",
            Self::Reserve => "reserve",
        }
    }
}

impl std::fmt::Display for MemberType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// The reachability of a member, as seen by the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum MemberStatus {
    /// The member responds.
    Available,
    /// The member has missed several rounds of heartbeats.
    Unavailable,
}

impl MemberStatus {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Available => "available",
            Self::Unavailable => "unavailable",
        }
    }
}

impl std::fmt::Display for MemberStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// A membership change, requested by an operator or by a server that joins.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Change {
    /// Adds a server. It joins as a passive (or reserve) member, catches up, and then gets the
    /// requested type.
    Join {
        /// The server's number.
        id: ServerId,
        /// The identity of its data directory.
        identity: Identity,
        /// Its address for other servers.
        peer: String,
        /// Its address for HTTP clients.
        http: String,
        /// The requested type.
        member_type: MemberType,
    },
    /// Changes the type of a member.
    Type {
        /// The member.
        id: ServerId,
        /// The new type.
        member_type: MemberType,
        /// Index of the configuration that the decision was based on.
        configuration: Index,
        /// Change the type even if that loses the quorum.
        force: bool,
    },
    /// Removes a member.
    Remove {
        /// The member.
        id: ServerId,
        /// Index of the configuration that the decision was based on.
        configuration: Index,
        /// Remove the member even if that loses the quorum.
        force: bool,
    },
    /// Changes the settings that all members share.
    Settings {
        /// The new values. Other settings keep theirs.
        named: NamedSettings,
        /// Index of the configuration that the decision was based on.
        configuration: Index,
    },
    /// Sets the priority of a member as a leader.
    Priority {
        /// The member.
        id: ServerId,
        /// The new priority, up to [`HIGHEST_PRIORITY`].
        priority: u8,
        /// Index of the configuration that the decision was based on.
        configuration: Index,
    },
    /// Sets the feature level, which then stays as it is. The highest level that the leader
    /// supports rises again by itself, after an upgrade.
    Level(LevelChange),
}

/// A request to set the feature level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LevelChange {
    /// The level.
    pub level: u32,
    /// True if it is also put in use.
    pub finalize: bool,
}

/// The reason why a configuration change was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum ConfigurationError {
    /// There is no member with this number.
    NotMember(ServerId),
    /// The change was based on an older configuration.
    Stale {
        /// Index of the current configuration.
        current: Index,
    },
    /// Other changes are in progress.
    Busy,
    /// Too few of the remaining voters are reachable.
    LosesQuorum {
        /// Number of voters after the change.
        voters: u32,
        /// Number of these voters that are reachable.
        available: u32,
    },
    /// No voter would remain.
    LastVoter,
    /// A member with this number exists, with another data directory.
    NumberTaken,
    /// Another member has this peer address.
    AddressTaken(ServerId),
    /// The data directory was removed from this cluster.
    Removed,
    /// The cluster has reached its maximum number of members.
    Full,
    /// The member does not vote, so it cannot become the leader.
    NotVoter(ServerId),
    /// The member is not reachable, so it cannot become the leader.
    Unreachable(ServerId),
    /// The member did not take over leadership in time.
    NotTransferred,
    /// The requested value of this setting is out of range.
    OutOfRange(Setting),
    /// The request needs this feature level, which is higher than the current one.
    LevelTooLow(u32),
    /// This member does not support the requested feature level, or has not been heard by the
    /// leader.
    LevelUnsupported(ServerId),
    /// Something of this feature level is in the log or in a snapshot, so the level cannot be
    /// lowered below it.
    LevelInUse(u32),
}

impl std::fmt::Display for ConfigurationError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NotMember(id) => write!(f, "server {id} is not a member"),
            Self::Stale { current } => {
                write!(
                    f,
                    "the configuration has changed meanwhile: check it, and retry with \
                     configuration {current}"
                )
            }
            Self::Busy => f.write_str("other changes are under way: try again"),
            Self::LosesQuorum { voters, available } => write!(
                f,
                "of the {voters} voters that would be left only {available} are reachable and \
                 caught up, which is not a majority: bring servers back first, or use force if \
                 the others are gone for good"
            ),
            Self::LastVoter => f.write_str(
                "the last voter cannot be removed or demoted: nothing would be left \
                     of the cluster",
            ),
            Self::NumberTaken => f.write_str(
                "a member with this number has another data directory: run `copycat cluster \
                 remove` first, or join with another --id",
            ),
            Self::AddressTaken(id) => {
                write!(
                    f,
                    "server {id} has this peer address: run `copycat cluster remove {id}` first, \
                     or use another --peer"
                )
            }
            Self::Removed => f.write_str(
                "this data directory was removed from the cluster: start with an empty one",
            ),
            Self::Full => write!(f, "the cluster already has the maximum of {MEMBERS} members"),
            Self::NotVoter(id) => write!(f, "server {id} does not vote, so it cannot lead"),
            Self::Unreachable(id) => {
                write!(f, "server {id} is not reachable, so it cannot become the leader")
            }
            Self::NotTransferred => {
                f.write_str("the member did not take over in time: the leader stays")
            }
            Self::OutOfRange(setting) => {
                let range = setting.range();
                let least = setting.text(*range.start());
                let most = setting.text(*range.end());
                write!(f, "{setting} is out of its range: give {least} to {most}")
            }
            Self::LevelTooLow(needed) => write!(
                f,
                "this needs feature level {needed}, which is not finalized yet: upgrade all \
                 servers, and run `copycat cluster level --finalize`"
            ),
            Self::LevelUnsupported(id) => write!(
                f,
                "server {id} does not support this feature level, or the leader has not reached \
                 it: start it with a newer release, or remove it"
            ),
            Self::LevelInUse(used) => write!(
                f,
                "features of level {used} are in use, which older releases cannot read: the level \
                 cannot be lower"
            ),
        }
    }
}
