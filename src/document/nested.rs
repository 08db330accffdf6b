//! Keys as nested JSON or YAML, which an import turns into the same keys.

use crate::scalar::{self, Meaning};
use crate::tree::{self, Node, OutputBudget, UNQUOTED, Value, is_hidden, is_literal, quote};
use crate::{Entry, Format, JSON, TOML, YAML, json, sections};
use std::ops::ControlFlow;
use std::rc::Rc;

/// The number of levels below which names keep their slashes. Lists in values may add as many.
const LEVELS: usize = tree::DEPTH / 2;
/// The size in bytes from which YAML needs a `?` before a name.
const LONG_NAME: usize = 1000;

/// The keys of one map, in order. Their names begin with the same `skip` bytes.
#[derive(Clone, Copy)]
struct Map<'a> {
    entries: &'a [&'a Entry],
    skip: usize,
    level: usize,
}

enum Field<'a> {
    Value(&'a Entry),
    Map(Map<'a>),
}

impl<'a> Map<'a> {
    fn root(entries: &'a [&'a Entry]) -> Self {
        Self { entries, skip: 0, level: 1 }
    }

    /// Groups the keys by the next part of their names. The keys below one that has a value of its
    /// own keep their slash.
    fn fields(self) -> impl Iterator<Item = (&'a str, Field<'a>)> {
        let Self { entries: all, skip, level } = self;
        let mut rest = all;
        std::iter::from_fn(move || {
            let first = *rest.first()?;
            let has_value = |&end: &usize| {
                all.binary_search_by_key(&&first.name[..end], |entry| &entry.name).is_ok()
            };
            let slashes = first.name[skip..].match_indices('/').map(|(at, _)| skip + at);
            let Some(end) = slashes.filter(|_| level < LEVELS).find(|end| !has_value(end)) else {
                rest = &rest[1..];
                return Some((&first.name[skip..], Field::Value(first)));
            };
            let count = rest.partition_point(|entry| entry.name.starts_with(&first.name[..=end]));
            let inner = Self { entries: &rest[..count], skip: end + 1, level: level + 1 };
            rest = &rest[count..];
            Some((&first.name[skip..end], Field::Map(inner)))
        })
    }
}

/// The receiver of a document. It is called after each value with the text so far, which it may
/// take away. Returning `Break` ends the document there.
pub type Flush<'a> = &'a mut dyn FnMut(&mut String) -> ControlFlow<()>;

fn whole(
    write: fn(&[Entry], &mut String, Flush<'_>) -> ControlFlow<()>,
    entries: &[Entry],
) -> String {
    let mut text = String::new();
    let _ = write(entries, &mut text, &mut |_| ControlFlow::Continue(()));
    text
}

/// A value as its media type has it.
enum Typed<'a> {
    Text,
    /// One that JSON can have without quotes. A list comes with the values that had no quotes. An
    /// object stays a string, because an import would make it several keys.
    Literal,
    List(Rc<Node>, Vec<&'a str>),
    /// One of YAML or TOML, without quotes.
    Yaml(Meaning),
    Toml(Meaning),
}

fn typed(Entry { value, content_type, .. }: &Entry) -> Typed<'_> {
    let trimmed = value.trim_ascii();
    let list = |unquoted| {
        let mut again = String::new();
        let mut budget = OutputBudget::new(Format::Json, value.len(), None);
        let node = trimmed.starts_with('[').then(|| json::read(value).ok()).flatten();
        let node =
            node.filter(|node| node.depth <= LEVELS && budget.json(node, &mut again).is_ok());
        node.map_or(Typed::Text, |node| Typed::List(node, unquoted))
    };
    match &**content_type {
        JSON if is_literal(trimmed) || trimmed == "{}" => Typed::Literal,
        JSON => list(Vec::new()),
        YAML => Typed::Yaml(scalar::meaning(value)),
        TOML => Typed::Toml(scalar::meaning(value)),
        other => match other.strip_prefix(UNQUOTED) {
            Some(words) => list(words.trim_end_matches('"').split(',').collect()),
            None => Typed::Text,
        },
    }
}

fn write_object(map: Map<'_>, indent: &str, to: &mut String, flush: Flush<'_>) -> ControlFlow<()> {
    to.push('{');
    for (at, (name, field)) in map.fields().enumerate() {
        to.extend([if at > 0 { ",\n  " } else { "\n  " }, indent]);
        quote(name, to);
        to.push_str(": ");
        match field {
            Field::Map(inner) => write_object(inner, &format!("{indent}  "), to, flush)?,
            Field::Value(entry) => {
                match typed(entry) {
                    Typed::Literal | Typed::List(..) => to.push_str(entry.value.trim_ascii()),
                    Typed::Yaml(Meaning::Json(json)) | Typed::Toml(Meaning::Json(json)) => {
                        to.push_str(&json);
                    }
                    _ => quote(&entry.value, to),
                }
                flush(to)?;
            }
        }
    }
    to.extend(["\n", indent, "}"]);
    ControlFlow::Continue(())
}

/// Appends keys as a JSON object.
pub fn write_json(entries: &[Entry], to: &mut String, flush: Flush<'_>) -> ControlFlow<()> {
    match &sections::settings(entries)[..] {
        [] => to.push_str("{}"),
        settings => write_object(Map::root(settings), "", to, flush)?,
    }
    to.push('\n');
    ControlFlow::Continue(())
}

/// Returns keys as a JSON object.
#[must_use]
pub fn to_json(entries: &[Entry]) -> String {
    whole(write_json, entries)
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

fn write_literal(literal: &str, to: &mut String) {
    to.push_str(scalar::for_yaml(literal).as_deref().unwrap_or(literal));
}

/// Writes a list, or a part of one, in a single line.
fn write_flow(node: &Node, unquoted: &[&str], to: &mut String) {
    let (all, is_map) = match &node.value {
        Value::Bare(it) if unquoted.contains(&&**it) => return to.push_str(it),
        Value::Bare(it) => return write_literal(it, to),
        Value::Text(it)
            if unquoted.contains(&&**it) && scalar::meaning(it) == Meaning::Disputed =>
        {
            return to.push_str(it);
        }
        Value::Text(it) => return quote(it, to),
        Value::List(all) => (all, false),
        Value::Map(all) => (all, true),
    };
    to.push(if is_map { '{' } else { '[' });
    for (at, part) in all.iter().enumerate() {
        let is_name = is_map && at % 2 == 0;
        to.extend((at > 0).then_some(if is_map && !is_name { ':' } else { ',' }));
        write_flow(part, if is_name { &[] } else { unquoted }, to);
    }
    to.push(if is_map { '}' } else { ']' });
}

fn write_value(entry @ Entry { value, .. }: &Entry, indent: &str, to: &mut String) {
    match typed(entry) {
        Typed::Literal => write_literal(value.trim_ascii(), to),
        Typed::List(node, unquoted) => write_flow(&node, &unquoted, to),
        Typed::Yaml(Meaning::Json(_) | Meaning::Disputed) | Typed::Toml(Meaning::Disputed) => {
            to.push_str(value);
        }
        Typed::Toml(Meaning::Json(literal)) => write_literal(&literal, to),
        Typed::Toml(Meaning::Text) if value.ends_with("nan") && value.len() <= 4 => {
            to.push_str(".nan");
        }
        Typed::Toml(Meaning::Text) if ["inf", "+inf", "-inf"].contains(&&**value) => {
            to.push_str(&value.replace("inf", ".inf"));
        }
        _ if is_block(value) => {
            to.push('|');
            value.lines().for_each(|line| to.extend(["\n", indent, "  ", line]));
        }
        _ => write_word(value, to),
    }
}

fn write_block(map: Map<'_>, indent: &str, to: &mut String, flush: Flush<'_>) -> ControlFlow<()> {
    for (name, field) in map.fields() {
        let mut word = String::new();
        write_word(name, &mut word);
        match word.len() < LONG_NAME {
            true => to.extend([indent, &word, ":"]),
            false => to.extend([indent, "? ", &word, "\n", indent, ":"]),
        }
        match field {
            Field::Map(inner) => {
                to.push('\n');
                write_block(inner, &format!("{indent}  "), to, flush)?;
            }
            Field::Value(entry) => {
                to.extend((!entry.value.is_empty() || entry.content_type != YAML).then_some(' '));
                write_value(entry, indent, to);
                to.push('\n');
                flush(to)?;
            }
        }
    }
    ControlFlow::Continue(())
}

/// Appends keys as a YAML document.
pub fn write_yaml(entries: &[Entry], to: &mut String, flush: Flush<'_>) -> ControlFlow<()> {
    let settings = sections::settings(entries);
    if settings.is_empty() {
        to.push_str("{}\n");
    }
    write_block(Map::root(&settings), "", to, flush)
}

/// Returns keys as a YAML document.
#[must_use]
pub fn to_yaml(entries: &[Entry]) -> String {
    whole(write_yaml, entries)
}
