//! The secrets of tokens.

use copycat_protocol::access::{Hash, SECRET_DIGITS, SECRET_PREFIX};
use sha2::{Digest, Sha256};
use std::fmt::{self, Write};

/// The secret of a token. Debug output does not show it.
#[derive(Clone, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub(crate) struct Secret(pub(crate) String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// Returns the hash of a secret. With 192 random bits, it needs neither a salt nor a slow function.
pub(crate) fn hash(secret: &str) -> Hash {
    Sha256::digest(secret).into()
}

/// Returns a new secret and its hash.
pub fn generate() -> Result<(String, Hash), getrandom::Error> {
    let (mut bytes, mut secret) = ([0; SECRET_DIGITS / 2], SECRET_PREFIX.to_string());
    getrandom::fill(&mut bytes)?;
    for byte in bytes {
        let _ = write!(secret, "{byte:02x}");
    }
    let hash = hash(&secret);
    Ok((secret, hash))
}
