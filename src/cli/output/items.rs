//! Keys and values as text for a terminal.

use serde_json::Value;

/// Formats a key from its fields `key` and `key_encoding`. A prefix marks a key that is not text.
pub(in crate::cli) fn name(item: &Value) -> String {
    marked(&item["key"], &item["key_encoding"])
}

/// Formats the value of a key like its name, if there is one.
pub(in crate::cli) fn value(item: &Value) -> Option<String> {
    item["value"].is_string().then(|| marked(&item["value"], &item["encoding"]))
}

/// Formats a key, and its value if the item has one. Neither contains a tab of its own, since
/// control characters are escaped.
pub(in crate::cli) fn line(item: &Value) -> String {
    match value(item) {
        Some(value) => format!("{}\t{value}", name(item)),
        None => name(item),
    }
}

fn marked(text: &Value, encoding: &Value) -> String {
    let base64 = if encoding == "base64" { "base64:" } else { "" };
    format!("{base64}{}", shown(text))
}

/// Formats a key for a terminal, with control characters escaped.
pub(in crate::cli) fn shown(key: &Value) -> String {
    copycat_text::escape::field(key.as_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_no_text_is_marked() {
        assert_eq!(name(&serde_json::json!({ "key": "AP8=" })), "AP8=");
        assert_eq!(
            name(&serde_json::json!({ "key": "AP8=", "key_encoding": "base64" })),
            "base64:AP8="
        );
        assert_eq!(name(&serde_json::json!({ "key": "a\u{1b}[1m" })), "a\\u{1b}[1m");
    }
}
