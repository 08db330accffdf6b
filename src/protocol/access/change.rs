//! The changes of roles and tokens, and the names that they may use.

use super::issuer::{Binding, IssuerOptions, NewIssuer, are_few};
use super::role::Role;
use super::{Hash, PREFIX_BYTES, ROLES_OF_TOKEN, RULES, TOKENS, TokenId, is_name};
use crate::format::Feature;
use crate::format::fields::Fields;
use crate::ids::Index;
use bincode::{Decode, Encode};

/// The name of the role that has all rights, and of the first token.
pub const ADMIN: &str = "admin";

/// A certificate acts as the token that is named this and its common name. The prefix keeps it
/// from the rights of a token that has its name by chance, such as `admin`.
pub const CERTIFICATE: &str = "cert@";
/// Maximum length of such a common name in bytes. Those of Kubernetes exceed X.509's 64 characters.
pub const COMMON_NAME_BYTES: usize = 512;
/// The hash of no secret. With it as the only token, a cluster is closed to all clients until a
/// member [enables](AccessChange::Enable) tokens again.
pub const UNCLAIMED: Hash = [0; 32];
/// Another such hash. It keeps a restored cluster closed until its members have added the tokens
/// that their restores have printed.
pub const AWAITED: Hash = [0xff; 32];

/// Returns whether a token may have this name. That of a certificate may be any line of text.
#[must_use]
pub fn is_token_name(name: &str) -> bool {
    let is_line = |it: &str| it.len() <= COMMON_NAME_BYTES && !it.contains(char::is_control);
    is_name(name) || name.strip_prefix(CERTIFICATE).is_some_and(is_line)
}

/// The properties of a token that is to be created.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct NewToken {
    /// The name in audit logs. Several tokens may have the same one.
    pub name: String,
    /// The hash of the secret.
    pub hash: Hash,
    /// The names of its roles.
    pub roles: Vec<String>,
    /// Its lifetime in milliseconds of log time; 0 if it does not expire.
    pub ttl_ms: u64,
    /// Its maximum rate at each server; 0 if there is none.
    pub requests_per_second: u32,
}

impl NewToken {
    /// Returns a token that has all rights and no end.
    #[must_use]
    pub fn admin(hash: Hash) -> Self {
        let name = ADMIN.into();
        let roles = vec![ADMIN.into()];
        Self { name, hash, roles, ttl_ms: 0, requests_per_second: 0 }
    }
}

/// A new secret for a token.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Rotation {
    /// The hash of the secret.
    pub hash: Hash,
    /// The milliseconds of log time for which the earlier secrets still work.
    pub grace_ms: u64,
    /// The token's new lifetime in milliseconds; 0 if it keeps its end.
    pub ttl_ms: u64,
}

/// A change of the table. It is in the log: only ever add variants at the end.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum AccessChange {
    /// Turns tokens on, and creates the first one with this hash.
    Enable(Hash),
    /// Turns tokens off, and deletes all of them and all roles.
    Disable,
    /// Creates or replaces the role with this name.
    PutRole(String, Role),
    /// Deletes the role with this name.
    DeleteRole(String),
    /// Creates a token.
    CreateToken(NewToken),
    /// Revokes a token.
    Revoke(TokenId),
    /// Gives a token a new secret. From here on, the changes need feature level 8.
    Rotate(TokenId, Rotation),
    /// Creates a token as which JWTs act. It has no secret, so its hash is ignored.
    CreateBound(NewToken, Binding),
    /// Creates or replaces the issuer with this name.
    PutIssuer(String, NewIssuer),
    /// Deletes the issuer with this name.
    DeleteIssuer(String),
    /// Records the keys that a member has fetched.
    SetKeys {
        /// The name of the issuer.
        issuer: String,
        /// The index of the issuer before the fetch. If it has changed since, nothing happens.
        index: Index,
        /// The keys. There are none if the issuer has withdrawn them all.
        keys: Vec<String>,
    },
    /// Records the Unix times in milliseconds at which a member has last seen some tokens.
    NoteUses(Vec<(TokenId, u64)>),
    /// Works like [`PutIssuer`](Self::PutIssuer), and needs feature level 9.
    PutIssuerWith(String, NewIssuer, IssuerOptions),
}

impl AccessChange {
    /// Returns the change that creates or replaces an issuer, at the lowest possible level.
    #[must_use]
    pub fn put_issuer(name: String, new: NewIssuer, options: IssuerOptions) -> Self {
        match options.is_empty() {
            true => Self::PutIssuer(name, new),
            false => Self::PutIssuerWith(name, new, options),
        }
    }

    /// Returns the feature level from which it may be logged.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::PutIssuerWith(..) => Feature::People.level(),
            _ => crate::OLDEST_LEVEL,
        }
    }

    /// Returns whether the change is within the bounds, and may be logged.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        match self {
            Self::PutRole(name, Role { rules, .. }) => {
                let are_short = rules.iter().all(|rule| rule.prefix.len() <= PREFIX_BYTES);
                is_name(name) && rules.len() <= RULES && are_short
            }
            Self::DeleteRole(name) | Self::DeleteIssuer(name) => is_name(name),
            Self::CreateToken(new) => is_token_name(&new.name) && new.roles.len() <= ROLES_OF_TOKEN,
            Self::CreateBound(new, binding) => {
                is_name(&new.name) && new.roles.len() <= ROLES_OF_TOKEN && binding.is_valid()
            }
            Self::PutIssuer(name, new) => is_name(name) && new.is_valid(),
            Self::PutIssuerWith(name, new, options) => {
                is_name(name) && new.is_valid() && options.is_valid()
            }
            Self::SetKeys { issuer, keys, .. } => is_name(issuer) && are_few(keys),
            Self::NoteUses(uses) => uses.len() <= TOKENS,
            Self::Enable(_) | Self::Disable | Self::Revoke(_) | Self::Rotate(..) => true,
        }
    }
}
