//! The forms of a token's secret and of a JWT.

/// The beginning of each secret, by which people and scanners recognise one.
pub const SECRET_PREFIX: &str = "ct_";
/// The number of hexadecimal digits that follow it.
pub const SECRET_DIGITS: usize = 48;
/// Maximum length of a secret or a JWT in bytes.
pub const BEARER_BYTES: usize = 8192;
/// The beginning of a JWT: `{"` and a letter, in base64.
const JWT_PREFIX: &str = "eyJ";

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
        if text.get(digits.clone()).is_some_and(|it| it.bytes().all(|b| b.is_ascii_hexdigit())) {
            text.replace_range(digits, &"*".repeat(SECRET_DIGITS));
        }
    }
    let (is_foreign, mut from) = (|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c), 0);
    while let Some(start) = text[from..].find(JWT_PREFIX).map(|at| from + at) {
        from = text[start..].find(is_foreign).map_or(text.len(), |length| start + length);
        if let Some((dot, _)) = text[start..from].match_indices('.').nth(1) {
            let signature = start + dot + 1..from;
            text.replace_range(signature.clone(), &"*".repeat(signature.len()));
        }
    }
    text
}
