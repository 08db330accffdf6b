//! Keys and values as lines of text. Different ones never look the same.

use crate::cli::http::encoded::{Encoded, HasName, HasValue};

/// Formats the name of a key or a lock. A prefix marks one that is not text.
pub(in crate::cli) fn name(item: &impl HasName) -> String {
    marked(item.name())
}

/// Formats a key for a line whose fields are separated by spaces.
pub(in crate::cli) fn word(item: &impl HasName) -> String {
    name(item).replace(' ', "\\u{20}")
}

/// Formats the value of a key like its name, if there is one.
pub(in crate::cli) fn value(item: &impl HasValue) -> Option<String> {
    item.value().map(marked)
}

/// Formats a key, and its value if the item has one. Neither contains a tab of its own, since
/// control characters are escaped.
pub(in crate::cli) fn line(item: &(impl HasName + HasValue)) -> String {
    match value(item) {
        Some(value) => format!("{}\t{value}", name(item)),
        None => name(item),
    }
}

fn marked(Encoded { text, is_base64 }: Encoded<'_>) -> String {
    let text = escaped(text);
    match text.strip_prefix("base64:") {
        _ if is_base64 => format!("base64:{text}"),
        Some(rest) => format!("base64\\u{{3a}}{rest}"),
        None => text,
    }
}

/// Escapes control characters, and the backslash with which an escape begins.
pub(super) fn escaped(text: &str) -> String {
    copycat_text::escape::field(&text.replace('\\', "\\\\"))
}

/// Formats a key for a terminal, with control characters escaped.
pub(in crate::cli) fn shown(key: &str) -> String {
    copycat_text::escape::field(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use copycat_api::keys::Key;

    #[test]
    fn different_keys_and_values_never_print_the_same() {
        let parts = ["", "\\", "n", "\n", "\t", "t", " ", "u{20}", "u{3a}", "base64", ":", "/w=="];
        let texts = parts.map(|a| parts.map(|b| parts.map(|c| [a, b, c].concat())));
        let texts = texts.iter().flatten().flatten().map(String::as_bytes);
        let all = std::collections::BTreeSet::from_iter(texts.chain([&b"\xff"[..]]));
        let item = |bytes: &&[u8]| {
            let (text, encoding) = copycat_api::text::into_text(bytes.to_vec());
            Key {
                key: text.clone().into(),
                key_encoding: Some(encoding),
                value: Some(text.into()),
                encoding: Some(encoding),
                ..Key::default()
            }
        };
        let items = all.iter().map(item);
        let formats: [fn(&Key<'static>) -> String; 3] =
            [name, word, |item| value(item).unwrap_or_default()];
        for format in formats {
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
