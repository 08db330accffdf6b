//! Access control: tokens, roles, and the rights that they give.
//!
//! The [`Access`] table is replicated state. Only applied entries change it, so all servers
//! authorize a logged command alike.

mod bearer;
mod caller;
mod change;
mod error;
mod issuer;
mod names;
mod needs;
mod rights;
mod role;
pub mod secret;
mod table;
#[cfg(test)]
mod tests;
mod token;

pub use bearer::{Bearer, Jwt, Proof, Signer};
pub use caller::{ForwardedCaller, JwtCaller, SubjectId, is_person_name};
pub use change::{ADMIN, AccessChange, NewToken, Rotation};
pub use change::{AWAITED, CERTIFICATE, COMMON_NAME_BYTES, UNCLAIMED, is_token_name};
pub use error::{AccessError, ClusterRight, JwtFault, Right};
pub use issuer::{Binding, Issuer, IssuerOptions, NewIssuer};
pub use names::Names;
pub use needs::Need;
pub use rights::{Rights, Space, Visible};
pub use role::{Role, Rule, check_literal};
pub use secret::{BEARER_BYTES, SECRET_DIGITS, SECRET_PREFIX, is_jwt, without_secrets};
pub use table::Access;
pub use token::Token;

/// The id of a token: the index of the entry that created it.
pub type TokenId = u64;
/// The SHA-256 hash of a token's secret. Servers keep nothing else of it.
pub type Hash = [u8; 32];

/// Stands for a caller without a token.
pub const ANONYMOUS: TokenId = 0;
/// Stands for a member itself, and for the program that embeds it. It has all rights.
pub const MEMBER: TokenId = TokenId::MAX;

/// Maximum number of tokens.
pub const TOKENS: usize = 4096;
/// Maximum number of roles.
pub const ROLES: usize = 256;
/// Maximum number of roles of one token.
pub const ROLES_OF_TOKEN: usize = 16;
/// Maximum number of rules of one role.
pub const RULES: usize = 64;
/// Maximum length of a rule's prefix in bytes.
pub const PREFIX_BYTES: usize = 255;
/// Maximum length of the name of a role or a token in bytes.
pub const NAME_BYTES: usize = 64;
/// Maximum number of a token's replaced secrets that are still in their grace period.
pub const OLD_SECRETS: usize = 16;
/// Maximum number of issuers.
pub const ISSUERS: usize = 32;
/// Maximum size of an issuer's public keys in bytes. That is about 80 keys of RSA.
pub const ISSUER_KEY_BYTES: usize = 32 * 1024;
/// Maximum number of tokens that one JWT may match.
pub const MATCHED_TOKENS: usize = 256;
/// Maximum length of the name of a person in bytes.
pub const PERSON_BYTES: usize = 256;
/// Maximum number of claims of one token.
pub const CLAIMS: usize = 8;
/// Maximum length of a URL, an audience, and the name or the value of a claim, in bytes.
pub const CLAIM_BYTES: usize = 512;

/// Returns whether a role or a token may have this name.
#[must_use]
pub const fn is_name(name: &str) -> bool {
    let [first, rest @ ..] = name.as_bytes() else { return false };
    let mut rest = rest;
    while let [next, others @ ..] = rest
        && (next.is_ascii_alphanumeric() || matches!(next, b'-' | b'_' | b'.' | b'@'))
    {
        rest = others;
    }
    name.len() <= NAME_BYTES && first.is_ascii_alphanumeric() && rest.is_empty()
}
