//! Keys and values as lines of text. Different ones never look the same.

use serde_json::Value;

/// Formats a key from its fields `key` and `key_encoding`. A prefix marks a key that is not text.
pub(in crate::cli) fn name(item: &Value) -> String {
    marked(&item["key"], &item["key_encoding"])
}

/// Formats a key for a line whose fields are separated by spaces.
pub(in crate::cli) fn word(item: &Value) -> String {
    name(item).replace(' ', "\\u{20}")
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
    let text = escaped(text.as_str().unwrap_or_default());
    match text.strip_prefix("base64:") {
        _ if encoding == "base64" => format!("base64:{text}"),
        Some(rest) => format!("base64\\u{{3a}}{rest}"),
        None => text,
    }
}

/// Escapes control characters, and the backslash with which an escape begins.
pub(super) fn escaped(text: &str) -> String {
    copycat_text::escape::field(&text.replace('\\', "\\\\"))
}

/// Formats a key for a terminal, with control characters escaped.
pub(in crate::cli) fn shown(key: &Value) -> String {
    copycat_text::escape::field(key.as_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_keys_and_values_never_print_the_same() {
        let parts = ["", "\\", "n", "\n", "\t", "t", " ", "u{20}", "u{3a}", "base64", ":", "/w=="];
        let texts = parts.map(|a| parts.map(|b| parts.map(|c| [a, b, c].concat())));
        let texts = texts.iter().flatten().flatten().map(String::as_bytes);
        let all = std::collections::BTreeSet::from_iter(texts.chain([&b"\xff"[..]]));
        let items = all.iter().map(|it| crate::cli::http::listing::item(it.to_vec(), it.to_vec()));
        for format in [name, word, |item: &Value| value(item).unwrap_or_default()] {
            let printed =
                std::collections::BTreeSet::from_iter(items.clone().map(|it| format(&it)));
            assert_eq!(printed.len(), all.len());
        }
    }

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
