//! Configuration files as keys, and back. This crate is internal.
//!
//! Nested names join with `/`, a list becomes one value in JSON, and values keep their spelling.

#![doc(hidden)]

mod env;
mod json;
mod nested;
mod properties;
#[cfg(test)]
mod tests;
mod toml;
mod tree;
mod yaml;

pub use env::write as to_env;
pub use nested::{to_json, to_yaml};

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// True if the value is meant as JSON, as that of a list or a number is.
    pub is_json: bool,
    /// The line of its name, from 1.
    pub line: usize,
}

impl Entry {
    /// Returns the media type under which the value is stored.
    #[must_use]
    pub fn content_type(&self) -> &'static str {
        if self.is_json { "application/json" } else { "text/plain; charset=utf-8" }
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

/// Returns the keys in a text.
pub fn parse(format: Format, text: &str) -> Result<Vec<Entry>, Error> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let root = match format {
        Format::Json => Some(json::read(text)?),
        Format::Yaml => yaml::read(text)?,
        Format::Toml => Some(toml::read(text)?),
        Format::Env if !text.contains('\n') => {
            return env::read(&text.replace('\r', "\n")).map(last_of_each);
        }
        Format::Env => return env::read(text).map(last_of_each),
        Format::Properties => return properties::read(text).map(last_of_each),
    };
    root.map_or(Ok(Vec::new()), |root| tree::flatten(&root, text.len()))
}

/// Checks the syntax of a text. YAML may have any shape, and several documents.
pub fn check(format: Format, text: &str) -> Result<(), Error> {
    match format {
        Format::Yaml => yaml::check(text.strip_prefix('\u{feff}').unwrap_or(text)),
        Format::Json => json::read(text).map(drop),
        _ => parse(format, text).map(drop),
    }
}

/// Lets a later line override an earlier one with the same name.
fn last_of_each(entries: Vec<Entry>) -> Vec<Entry> {
    let by_name = entries.into_iter().map(|entry| (entry.name.clone(), entry));
    std::collections::BTreeMap::from_iter(by_name).into_values().collect()
}
