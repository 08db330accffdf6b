//! The form of a token's secret.

/// The beginning of each secret, by which people and scanners recognise one.
pub const SECRET_PREFIX: &str = "ct_";
/// The number of hexadecimal digits that follow it.
pub const SECRET_DIGITS: usize = 48;

/// Hides secrets in a text, such as one that a client has put into a path by mistake.
#[must_use]
pub fn without_secrets(mut text: String) -> String {
    let starts: Vec<usize> =
        text.match_indices(SECRET_PREFIX).map(|(at, it)| at + it.len()).collect();
    for digits in starts.into_iter().map(|start| start..start + SECRET_DIGITS) {
        if text.get(digits.clone()).is_some_and(|it| it.bytes().all(|b| b.is_ascii_hexdigit())) {
            text.replace_range(digits, &"*".repeat(SECRET_DIGITS));
        }
    }
    text
}
