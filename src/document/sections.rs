//! Keys that only say that a section exists. They are no settings.

use crate::scalar::{self, Meaning};
use crate::{Entry, JSON, YAML};

/// Returns whether a key marks a folder, as Consul's do. The name is that below the prefix.
#[must_use]
pub fn is_folder(name: &str, value: &str) -> bool {
    value.is_empty() && (name.is_empty() || name.ends_with('/'))
}

/// Returns whether a key is what an import makes of a section without contents, such as `flags: {}`
/// or `limits:`.
fn is_empty_section(Entry { value, content_type, .. }: &Entry) -> bool {
    match &**content_type {
        JSON => matches!(value.trim_ascii(), "{}" | "null"),
        YAML => matches!(scalar::meaning(value), Meaning::Json(json) if json == "null"),
        _ => false,
    }
}

/// Returns the keys in the order of their names, without folders, and without the empty sections
/// that have since got keys.
pub(crate) fn settings(entries: &[Entry]) -> Vec<&Entry> {
    let mut sorted: Vec<&Entry> =
        entries.iter().filter(|entry| !is_folder(&entry.name, &entry.value)).collect();
    sorted.sort_by_key(|entry| &entry.name);
    let has_keys = |section: &Entry| {
        let prefix = format!("{}/", section.name);
        let first = sorted.partition_point(|entry| entry.name < prefix);
        sorted.get(first).is_some_and(|entry| entry.name.starts_with(&prefix))
    };
    sorted.iter().copied().filter(|entry| !(is_empty_section(entry) && has_keys(entry))).collect()
}
