//! Levels of rights, and the reasons to refuse a caller.

use crate::code::Code;
use bincode::{Decode, Encode};

/// A right to keys or locks. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum Right {
    /// No access.
    #[default]
    None,
    /// Reading and watching.
    Read,
    /// Changing keys, or taking locks.
    Write,
}

impl Right {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Read => "read",
            Self::Write => "write",
        }
    }
}

/// A right to the cluster. Each includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
pub enum ClusterRight {
    /// No access.
    #[default]
    None,
    /// Reading the state of members, sessions and metrics.
    Read,
    /// Members, settings, the log, snapshots, roles and tokens.
    Admin,
}

impl ClusterRight {
    /// Returns the name shown to users.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Read => "read",
            Self::Admin => "admin",
        }
    }
}

/// The reason why a caller, or a change of roles and tokens, was refused. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, thiserror::Error)]
pub enum AccessError {
    /// The caller has no token.
    #[error("this cluster needs a token")]
    NoToken,
    /// The caller's token does not exist any more, or never did.
    #[error("the token is unknown, revoked or expired")]
    BadToken,
    /// The token lacks this right to a key.
    #[error("the token lacks the right keys:{} to a key or range of this request", .0.name())]
    Keys(Right),
    /// The token lacks this right to a lock.
    #[error("the token lacks the right locks:{} to a lock of this request", .0.name())]
    Locks(Right),
    /// The token may not have sessions.
    #[error("the token lacks the right sessions")]
    Sessions,
    /// The token lacks this right to the cluster.
    #[error("the token lacks the right cluster:{}", .0.name())]
    Cluster(ClusterRight),
    /// Another token has registered the session.
    #[error("the session belongs to another token")]
    ForeignSession,
    /// The token has exceeded its rate at this server.
    #[error("the token has exceeded its requests_per_second")]
    TooFast,
    /// The token has too many connections to this server.
    #[error("the token has too many connections to this server (--connections-per-token)")]
    TooManyConnections,
    /// Tokens are on already.
    #[error("tokens are on already, and the first one is shown only once")]
    Enabled,
    /// Tokens are off.
    #[error("tokens are off: run copycat auth enable first")]
    Disabled,
    /// A role does not exist.
    #[error("there is no such role")]
    NoSuchRole,
    /// A token does not exist.
    #[error("there is no such token")]
    NoSuchToken,
    /// The role `admin` cannot be changed.
    #[error("the role admin cannot be changed or deleted")]
    BuiltIn,
    /// A token has the role that is to be deleted.
    #[error("token {0} has this role: revoke it first, or take the rights out of the role")]
    RoleInUse(u64),
    /// No administrator would be left.
    #[error("this is the last token with the role admin and no expiry: create another one first")]
    LastAdmin,
    /// A bound of the table is exceeded.
    #[error(
        "the limit of {} roles or {} tokens is reached: delete some",
        super::ROLES,
        super::TOKENS
    )]
    Full,
}

impl AccessError {
    /// Returns the error code in the HTTP API.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::NoToken | Self::BadToken => Code::Unauthenticated,
            Self::Keys(_)
            | Self::Locks(_)
            | Self::Sessions
            | Self::Cluster(_)
            | Self::ForeignSession => Code::Forbidden,
            Self::TooFast | Self::TooManyConnections => Code::TooManyRequests,
            Self::NoSuchRole => Code::RoleNotFound,
            Self::NoSuchToken => Code::TokenNotFound,
            Self::Enabled
            | Self::Disabled
            | Self::BuiltIn
            | Self::RoleInUse(_)
            | Self::LastAdmin
            | Self::Full => Code::AuthConflict,
        }
    }

    /// Returns whether the same request may succeed a moment later.
    #[must_use]
    pub const fn is_passing(&self) -> bool {
        matches!(self, Self::TooFast | Self::TooManyConnections)
    }
}
