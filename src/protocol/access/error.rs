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

/// The reason why a JWT acts as no token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, thiserror::Error)]
#[allow(missing_docs)]
pub enum JwtFault {
    #[error("it is malformed or too long, or lacks one of the claims iss, aud and exp")]
    Malformed,
    #[error("its algorithm must be one of RS, PS, ES256, ES384 and EdDSA, and fit its key")]
    Algorithm,
    #[error("its claim iss is not the URL of any issuer: see copycat auth issuer list")]
    Issuer,
    #[error("it names a key that its issuer does not have")]
    Key,
    #[error("it is not signed by a key of its issuer")]
    Signature,
    #[error("its claim aud lacks the audience of this cluster: see copycat auth issuer list")]
    Audience,
    #[error("it has expired")]
    Expired,
    #[error("it is not valid yet: compare the clocks of the issuer and the server")]
    Early,
    #[error("no token is bound to its claims: see copycat auth token list")]
    Unbound,
    #[error(
        "it matches the tokens {0} and {1}, which needs the claim sub and feature level 9: see \
         copycat status"
    )]
    Ambiguous(u64, u64),
    #[error("it matches more than {} tokens: revoke some", super::MATCHED_TOKENS)]
    TooManyTokens,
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
    /// Another token, or another subject of a JWT, has registered the session.
    #[error("the session belongs to another token or subject")]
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
    #[error(
        "this is the last token with the role admin, a secret and no expiry: create another one \
         first"
    )]
    LastAdmin,
    /// A bound of the table is exceeded.
    #[error(
        "the limit of {} roles, {} tokens or {} issuers is reached: delete some",
        super::ROLES,
        super::TOKENS,
        super::ISSUERS
    )]
    Full,
    /// The caller's JWT acts as no token.
    #[error("the JWT is refused: {0}")]
    BadJwt(JwtFault),
    /// The key of the caller's JWT is unknown, and its issuer could not be asked for it yet.
    #[error(
        "this server could not yet get the JWT's key from its issuer: see copycat auth issuer list"
    )]
    IssuerUnavailable,
    /// An issuer does not exist.
    #[error("there is no such issuer")]
    NoSuchIssuer,
    /// A token is bound to the issuer that is to be deleted.
    #[error("token {0} is bound to this issuer: revoke it first")]
    IssuerInUse(u64),
    /// The token that is to be rotated is bound to an issuer.
    #[error("this token is bound to an issuer, so it has no secret to rotate")]
    NoSecret,
    /// Too many secrets of a token are in their grace period.
    #[error(
        "the token has {} old secrets that still work: wait, or end them with a grace of 0s",
        super::OLD_SECRETS
    )]
    TooManySecrets,
    /// The reply to a rotation could get lost, and leave no administrator with a secret.
    #[error(
        "this is the last token with the role admin, so a lost reply would lock everybody out: \
         give a grace of at least 1m, or create a second admin and then revoke this one"
    )]
    ShortGrace,
}

impl AccessError {
    /// Returns the error code in the HTTP API.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::NoToken | Self::BadToken | Self::BadJwt(_) => Code::Unauthenticated,
            Self::IssuerUnavailable => Code::IssuerUnavailable,
            Self::NoSuchIssuer => Code::IssuerNotFound,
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
            | Self::IssuerInUse(_)
            | Self::NoSecret
            | Self::TooManySecrets
            | Self::ShortGrace
            | Self::LastAdmin
            | Self::Full => Code::AuthConflict,
        }
    }

    /// Returns whether the same request may succeed a moment later.
    #[must_use]
    pub const fn is_passing(&self) -> bool {
        matches!(self, Self::TooFast | Self::TooManyConnections | Self::IssuerUnavailable)
    }
}
