//! Events that an engine reports to its operator.

use crate::raft::{Configuration, Member};
use copycat_protocol::{Index, MemberStatus, MemberType, Role, ServerId, Term};

/// An event worth reporting to an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This server's role has changed.
    Role {
        /// The new role.
        role: Role,
        /// The current term.
        term: Term,
        /// The reason for the change.
        reason: &'static str,
    },
    /// A leader was heard for the first time in its term.
    Leader {
        /// The leader.
        leader: ServerId,
        /// Its term.
        term: Term,
    },
    /// A committed configuration has changed a member.
    Member {
        /// The member.
        member: ServerId,
        /// The change.
        change: MemberChange,
        /// The entry that holds the configuration.
        index: Index,
        /// The reason for the change.
        reason: String,
    },
    /// The committed settings, the feature level or the priority of a member have changed.
    Settings {
        /// The entry that holds the configuration.
        index: Index,
        /// A description of the change.
        reason: String,
    },
    /// A snapshot is durable on this server.
    Snapshot {
        /// The last entry that the snapshot covers.
        index: Index,
    },
    /// Log files were rewritten without the entries that are no longer needed.
    Compacted,
    /// The state was replaced with a snapshot from another server.
    Installed {
        /// The last entry that the snapshot covers.
        index: Index,
    },
    /// A message was rejected because it was invalid, or because its sender was not trusted with
    /// it. Reported once per peer and term.
    NotTaken {
        /// The server id that the peer uses.
        peer: ServerId,
        /// The reason for the rejection.
        why: &'static str,
    },
    /// A server's disk became full except for the reserve, or has room again. Each server reports
    /// its own disk, and the leader also reports those of others.
    Room {
        /// The server with this disk.
        member: ServerId,
        /// True if the disk is full.
        is_full: bool,
    },
    /// A problem in the background that costs only time or disk space.
    Trouble {
        /// A one-line description.
        text: String,
    },
    /// This server was removed from the cluster and must stop.
    Removed {
        /// The entry that holds the configuration.
        index: Index,
    },
}

/// A change of one member between two configurations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The member joined with this type.
    Joined(MemberType),
    /// The member left.
    Left,
    /// The member now has this type.
    Type(MemberType),
    /// The member became available or unavailable.
    Status(MemberStatus),
}

impl std::fmt::Display for MemberChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Joined(member_type) => write!(f, "joined as {member_type}"),
            Self::Left => f.write_str("left"),
            Self::Type(member_type) => write!(f, "is now {member_type}"),
            Self::Status(status) => write!(f, "is {status}"),
        }
    }
}

impl MemberChange {
    /// Returns the member changes from one configuration to another.
    pub(crate) fn between(before: &Configuration, after: &Configuration) -> Vec<(ServerId, Self)> {
        let is_same =
            |old: &Member, new: &Member| old.identity.is_none() || old.identity == new.identity;
        let mut changes = Vec::new();
        for (&id, old) in &before.members {
            if !after.members.get(&id).is_some_and(|new| is_same(old, new)) {
                changes.push((id, Self::Left));
            }
        }
        for (&id, new) in &after.members {
            let Some(old) = before.members.get(&id).filter(|old| is_same(old, new)) else {
                changes.push((id, Self::Joined(new.member_type)));
                continue;
            };
            if old.member_type != new.member_type {
                changes.push((id, Self::Type(new.member_type)));
            }
            if old.status != new.status {
                changes.push((id, Self::Status(new.status)));
            }
        }
        changes
    }
}
