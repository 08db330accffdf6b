//! The secrets of tokens: their form, their hashes, and how they are hidden.

use super::Hash;
use sha2::{Digest, Sha256};
use std::fmt::{self, Write};

/// The beginning of each secret, by which people and scanners recognise one.
pub const SECRET_PREFIX: &str = "ct_";
/// The number of hexadecimal digits that follow it.
pub const SECRET_DIGITS: usize = 48;
/// Maximum length of a secret or a JWT in bytes. Entra's have about 12 KiB with its maximum of 200
/// groups, and the default limit of a header block is 16 KiB.
pub const BEARER_BYTES: usize = 15 * 1024;
/// The beginning of a JWT: `{"` and a letter, in base64.
const JWT_PREFIX: &str = "eyJ";

/// The secret of a token. Debug output does not show it.
#[derive(Clone, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// Returns the hash of a secret. With 192 random bits, it needs neither a salt nor a slow function.
pub fn hash(secret: &str) -> Hash {
    Sha256::digest(secret).into()
}

/// Returns a new secret and its hash.
pub fn generate() -> Result<(String, Hash), getrandom::Error> {
    let mut bytes = [0; SECRET_DIGITS / 2];
    let mut secret = SECRET_PREFIX.to_string();
    getrandom::fill(&mut bytes)?;
    for byte in bytes {
        let _ = write!(secret, "{byte:02x}");
    }
    let hash = hash(&secret);
    Ok((secret, hash))
}

/// Returns whether a bearer token is meant as a JWT.
#[must_use]
pub fn is_jwt(bearer: &str) -> bool {
    !bearer.starts_with(SECRET_PREFIX) && bearer.contains('.')
}

/// Hides secrets and JWTs in a text, such as one that a client has put into a path by mistake.
#[must_use]
pub fn without_secrets(mut text: String) -> String {
    let starts: Vec<usize> =
        text.match_indices(SECRET_PREFIX).map(|(at, it)| at + it.len()).collect();
    for digits in starts.into_iter().map(|start| start..start + SECRET_DIGITS) {
        if text
            .get(digits.clone())
            .is_some_and(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()))
        {
            text.replace_range(digits, &"*".repeat(SECRET_DIGITS));
        }
    }
    let is_foreign = |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c);
    let mut from = 0;
    while let Some(start) = text[from..].find(JWT_PREFIX).map(|at| from + at) {
        from = text[start..].find(is_foreign).map_or(text.len(), |length| start + length);
        if let Some((dot, _)) = text[start..from].match_indices('.').nth(1) {
            let signature = start + dot + 1..from;
            text.replace_range(signature.clone(), &"*".repeat(signature.len()));
        }
    }
    text
}
