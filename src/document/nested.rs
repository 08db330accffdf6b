//! Keys as nested JSON or YAML, which an import turns into the same keys.

use crate::tree::{self, Room, is_hidden, is_literal, quote};
use crate::{Entry, json};

/// The number of levels below which names keep their slashes. Lists in values may add as many.
const LEVELS: usize = tree::DEPTH / 2;
/// The size in bytes from which YAML needs a `?` before a name.
const LONG_NAME: usize = 1000;

enum Field<'a> {
    Value(&'a Entry),
    Map(Vec<(&'a str, Field<'a>)>),
}

/// Groups sorted keys by the part of their names after `skip` bytes. The keys below one that has a
/// value of its own keep their slash.
fn nest<'a>(mut entries: &[&'a Entry], skip: usize, level: usize) -> Vec<(&'a str, Field<'a>)> {
    let (all, mut fields) = (entries, Vec::new());
    while let Some(&first) = entries.first() {
        let has_value =
            |&end: &usize| all.binary_search_by_key(&&first.name[..end], |it| &it.name).is_ok();
        let slashes = first.name[skip..].match_indices('/').map(|(at, _)| skip + at);
        let Some(end) = slashes.filter(|_| level < LEVELS).find(|end| !has_value(end)) else {
            fields.push((&first.name[skip..], Field::Value(first)));
            entries = &entries[1..];
            continue;
        };
        let count = entries.partition_point(|it| it.name.starts_with(&first.name[..=end]));
        fields.push((
            &first.name[skip..end],
            Field::Map(nest(&entries[..count], end + 1, level + 1)),
        ));
        entries = &entries[count..];
    }
    fields
}

fn nested(entries: &[Entry]) -> Vec<(&str, Field<'_>)> {
    let mut sorted = Vec::from_iter(entries);
    sorted.sort_by_key(|entry| &entry.name);
    nest(&sorted, 0, 1)
}

/// Returns whether a value can stand without quotes, and be imported with the same bytes.
fn is_raw(Entry { value, is_json, .. }: &Entry) -> bool {
    let is_list = || {
        let (mut again, mut room) = (String::new(), Room::for_text(value.len()));
        let node = json::read(value).ok().filter(|node| node.depth <= LEVELS);
        node.is_some_and(|node| room.json(&node, &mut again).is_ok()) && again == *value
    };
    *is_json && (is_literal(value) || value == "{}" || value.starts_with('[') && is_list())
}

fn write_json(fields: &[(&str, Field<'_>)], indent: &str, to: &mut String) {
    to.push('{');
    for (at, (name, field)) in fields.iter().enumerate() {
        to.extend([if at > 0 { ",\n  " } else { "\n  " }, indent]);
        quote(name, to);
        to.push_str(": ");
        match field {
            Field::Map(inner) => write_json(inner, &format!("{indent}  "), to),
            Field::Value(entry) if is_raw(entry) => to.push_str(&entry.value),
            Field::Value(entry) => quote(&entry.value, to),
        }
    }
    to.extend(["\n", indent, "}"]);
}

/// Writes keys as a JSON object.
#[must_use]
pub fn to_json(entries: &[Entry]) -> String {
    let mut text = String::new();
    write_json(&nested(entries), "", &mut text);
    text + "\n"
}

/// Writes a string, without quotes if no version of YAML takes it for anything else.
fn write_word(text: &str, to: &mut String) {
    let words = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
    if text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-./".contains(c))
        && !words.iter().any(|word| word.eq_ignore_ascii_case(text))
    {
        return to.push_str(text);
    }
    quote(text, to);
}

/// Returns whether a text is several lines that a block of YAML keeps as they are.
fn is_block(text: &str) -> bool {
    let Some(lines) = text.strip_suffix('\n') else { return false };
    lines.contains('\n')
        && !lines.starts_with(char::is_whitespace)
        && !lines.ends_with(char::is_whitespace)
        && !lines.contains(|c| is_hidden(c) && c != '\n')
}

fn write_yaml(fields: &[(&str, Field<'_>)], indent: &str, to: &mut String) {
    for (name, field) in fields {
        let mut word = String::new();
        write_word(name, &mut word);
        match word.len() < LONG_NAME {
            true => to.extend([indent, &word, ":"]),
            false => to.extend([indent, "? ", &word, "\n", indent, ":"]),
        }
        match field {
            Field::Map(inner) => {
                to.push('\n');
                write_yaml(inner, &format!("{indent}  "), to);
            }
            Field::Value(entry) if is_raw(entry) => to.extend([" ", &entry.value, "\n"]),
            Field::Value(entry) if is_block(&entry.value) => {
                to.push_str(" |\n");
                entry.value.lines().for_each(|line| to.extend([indent, "  ", line, "\n"]));
            }
            Field::Value(entry) => {
                to.push(' ');
                write_word(&entry.value, to);
                to.push('\n');
            }
        }
    }
}

/// Writes keys as a YAML document.
#[must_use]
pub fn to_yaml(entries: &[Entry]) -> String {
    let mut text = String::from(if entries.is_empty() { "{}\n" } else { "" });
    write_yaml(&nested(entries), "", &mut text);
    text
}
