//! Escaping of text that others have chosen, so that it cannot control a terminal.

use std::fmt::Write;

/// Returns true for C0 and C1 controls, line separators, and the controls of text direction.
#[must_use]
pub fn is_control(c: char) -> bool {
    let is_mark = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}');
    c.is_control() || is_mark || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{206f}')
}

/// Escapes all controls, so that the text stays within its line and column.
#[must_use]
pub fn field(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_control(c) { escaped.extend(c.escape_default()) } else { escaped.push(c) }
    }
    escaped
}

/// Escapes invalid UTF-8, and all controls except tabs and line ends. JSON keeps its meaning.
#[must_use]
pub fn lines(bytes: &[u8]) -> String {
    let mut escaped = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        let text = chunk.valid();
        for (at, c) in text.char_indices() {
            if !is_control(c) || matches!(c, '\t' | '\n') || text[at..].starts_with("\r\n") {
                escaped.push(c);
            } else {
                let _ = write!(escaped, "\\u{:04x}", u32::from(c));
            }
        }
        escaped.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    escaped
}
