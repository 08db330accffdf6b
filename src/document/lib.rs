//! Configuration files as keys, and back. This crate is internal.
//!
//! Nested names join with `/`, a list becomes one value in JSON, and values keep their spelling.
//! A key's media type says how to read that spelling.
//!
//! It works on text in memory, and knows no server and no store.

#![doc(hidden)]

pub mod env;
mod json;
mod nested;
mod properties;
mod scalar;
mod sections;
#[cfg(test)]
mod tests;
mod toml;
mod tree;
mod yaml;

pub use nested::{Flush, to_json, to_yaml, write_json, write_yaml};
pub use sections::is_folder;
use std::borrow::Cow;
use std::num::NonZeroUsize;

/// The media type of a string.
pub const TEXT: &str = "text/plain; charset=utf-8";
/// The media type of a list, and of anything else that is spelled as in JSON.
pub const JSON: &str = "application/json";
/// The media types of a value without quotes that JSON would spell differently, such as `False`.
pub const YAML: &str = "application/yaml";
const TOML: &str = "application/toml";

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs)]
pub enum Format {
    Json,
    Yaml,
    Toml,
    Env,
    Properties,
}

/// A key, with a name that is relative to its prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name.
    pub name: String,
    /// The value.
    pub value: String,
    /// The value's media type.
    pub content_type: Cow<'static, str>,
    /// The line of its name, from 1.
    pub line: usize,
}

impl Entry {
    fn text(name: String, value: String, line: usize) -> Self {
        Self { name, value, content_type: TEXT.into(), line }
    }
}

/// An error in a file.
#[derive(Debug, PartialEq, Eq)]
pub struct Error {
    /// Its line, from 1.
    pub line: usize,
    /// Its description, which may quote the file.
    pub message: String,
}

impl Error {
    fn at(line: usize, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }
}

/// The choices of a reader.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The document to take from a file that has several, from 1. Empty ones do not count.
    pub document: Option<NonZeroUsize>,
    /// The bytes that the names and values may take, with 16 more for each. Without it, the file's
    /// size alone bounds them.
    pub most_bytes: Option<usize>,
}

/// Returns the prefix of a document's keys. A word gets a slash, so that `app` does not cover
/// `apple`.
#[must_use]
pub fn folder(prefix: &[u8]) -> Vec<u8> {
    let is_word = prefix.last().is_some_and(|last| !last.is_ascii_punctuation());
    [prefix, if is_word { b"/" } else { b"" }].concat()
}

/// Returns the keys in a text, in order.
pub fn parse(format: Format, text: &str, options: Options) -> Result<Vec<Entry>, Error> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    check_merged(text)?;
    let nested = |documents: Vec<_>| {
        let documents =
            documents.into_iter().map(|root: std::rc::Rc<tree::Node>| (root.line, root));
        let budget = tree::OutputBudget::new(format, text.len(), options.most_bytes);
        choose(documents.collect(), options)?.map_or(Ok(Vec::new()), |root| budget.keys(&root))
    };
    let flat = |documents| Ok(last_of_each(choose(documents, options)?.unwrap_or_default()));
    match format {
        Format::Json => nested(vec![json::read_with_comments(text)?]),
        Format::Yaml => nested(yaml::read(text)?),
        Format::Toml => nested(vec![toml::read(&text.replace("\r\n", "\n"))?]),
        Format::Env => flat(vec![(1, env::read(text)?)]),
        Format::Properties => flat(properties::read(text)?),
    }
}

/// Checks the syntax of a text. YAML may have any shape, and several documents.
pub fn check(format: Format, text: &str) -> Result<(), Error> {
    check_merged(text)?;
    match format {
        Format::Yaml => yaml::check(text.strip_prefix('\u{feff}').unwrap_or(text)),
        Format::Json => json::read(text).map(drop),
        _ => parse(format, text, Options::default()).map(drop),
    }
}

/// Refuses the markers of a conflict, which some formats would take for keys.
pub fn check_merged(text: &str) -> Result<(), Error> {
    let mut lines = (1..).zip(text.lines());
    match lines.find(|(_, it)| it.starts_with("<<<<<<< ")) {
        Some((line, _)) if lines.any(|(_, it)| it.starts_with(">>>>>>> ")) => {
            Err(Error::at(line, "Git has marked a conflict here: resolve it first"))
        }
        _ => Ok(()),
    }
}

/// Returns one of a file's documents, each of which comes with its first line.
fn choose<T>(mut all: Vec<(usize, T)>, options: Options) -> Result<Option<T>, Error> {
    let count = all.len();
    match options.document.map(NonZeroUsize::get) {
        None if count > 1 => {
            let how = "choose one with --document N, or over HTTP with document=N";
            Err(Error::at(all[1].0, format!("the second of {count} documents begins here: {how}")))
        }
        None => Ok(all.pop().map(|it| it.1)),
        Some(number) if number <= count => Ok(Some(all.swap_remove(number - 1).1)),
        Some(number) => Err(Error::at(1, format!("there is no document {number}, only {count}"))),
    }
}

/// Lets a later line override an earlier one with the same name.
fn last_of_each(entries: Vec<Entry>) -> Vec<Entry> {
    let by_name = entries.into_iter().map(|entry| (entry.name.clone(), entry));
    std::collections::BTreeMap::from_iter(by_name).into_values().collect()
}

/// Estimates the most memory that the syntax of a text takes in a parser, in bytes.
#[must_use]
pub fn parser_memory(format: Format, text: &[u8]) -> usize {
    let count = |marks: &[u8]| text.iter().filter(|byte| marks.contains(byte)).count();
    let items =
        || text.windows(2).filter(|pair| matches!(pair, [b'-' | b'?' | b':', b' ' | b'\t']));
    let values = match format {
        Format::Json => 256 * count(b",[{"),
        Format::Yaml => {
            640 * count(b",[{") + 256 * (count(b"\n\r") + items().count()) + 160 * count(b"&!*\"'")
        }
        Format::Toml => {
            let marks = text.iter().filter(|it| !it.is_ascii_alphanumeric()).count();
            1024 * count(b"[{.") + 512 * count(b",=") + 100 * marks
        }
        Format::Env | Format::Properties => 256 * count(b"\n\r"),
    };
    values + 4 * text.len()
}
