//! The secrets of tokens.

use copycat_protocol::access::Hash;
use sha2::{Digest, Sha256};
use std::fmt::{self, Write};

/// The beginning of each secret, by which people and scanners recognise one.
pub(crate) const PREFIX: &str = "ct_";
/// The number of random bytes in a secret.
const BYTES: usize = 24;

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

/// Hides secrets in a text, such as one that a client has put into a path by mistake.
pub(crate) fn hide(text: &mut String) {
    let starts: Vec<usize> = text.match_indices(PREFIX).map(|(at, _)| at + PREFIX.len()).collect();
    for digits in starts.into_iter().map(|start| start..start + 2 * BYTES) {
        if text.get(digits.clone()).is_some_and(|it| it.bytes().all(|b| b.is_ascii_hexdigit())) {
            text.replace_range(digits, &"*".repeat(2 * BYTES));
        }
    }
}

/// Returns a new secret and its hash.
pub(crate) fn generate() -> Result<(String, Hash), getrandom::Error> {
    let (mut bytes, mut secret) = ([0; BYTES], PREFIX.to_string());
    getrandom::fill(&mut bytes)?;
    for byte in bytes {
        let _ = write!(secret, "{byte:02x}");
    }
    let hash = hash(&secret);
    Ok((secret, hash))
}
