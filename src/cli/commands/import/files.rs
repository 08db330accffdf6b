//! The formats of files, and the keys of a configuration file.

use super::record::{Record, Sink};
use crate::cli::Failure;
use crate::cli::http::listing::item;
use crate::cli::output::items::shown;
use clap::ValueEnum;
use copycat_document::{Error, Format, Options};
use serde_json::Value;
use std::num::NonZeroUsize;
use std::path::Path;

/// The maximum size of a configuration file in bytes.
pub(super) const BYTES: u64 = 64 << 20;

/// The format of what is imported.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Kind {
    /// The lines of `copycat export`
    Ndjson,
    /// A JSON object
    Json,
    /// YAML
    Yaml,
    /// TOML
    Toml,
    /// Lines of NAME=VALUE, as in .env
    Env,
    /// Java properties
    Properties,
    /// A folder, with a key for each file
    Dir,
}

impl Kind {
    /// Returns the format that a path shows.
    pub(in crate::cli) fn of_path(path: &Path) -> Option<Self> {
        if path != Path::new("-") && path.is_dir() {
            return Some(Self::Dir);
        }
        let name = path.file_name()?.to_string_lossy().to_lowercase();
        Some(match name.rsplit_once('.')?.1 {
            "ndjson" | "jsonl" => Self::Ndjson,
            "json" => Self::Json,
            "yaml" | "yml" => Self::Yaml,
            "toml" => Self::Toml,
            "properties" => Self::Properties,
            "env" => Self::Env,
            _ => return name.starts_with(".env.").then_some(Self::Env),
        })
    }

    /// Tells the two kinds of JSON apart.
    pub(super) fn of_text(text: &str) -> Option<Self> {
        let first = text.trim_start().lines().next()?;
        let line = serde_json::from_str::<Value>(first).unwrap_or_default();
        let is_export = line["key"].is_string() && line["value"].is_string();
        first.starts_with('{').then_some(if is_export { Self::Ndjson } else { Self::Json })
    }

    pub(super) fn document(self) -> Option<Format> {
        match self {
            Self::Json => Some(Format::Json),
            Self::Yaml => Some(Format::Yaml),
            Self::Toml => Some(Format::Toml),
            Self::Env => Some(Format::Env),
            Self::Properties => Some(Format::Properties),
            Self::Ndjson | Self::Dir => None,
        }
    }
}

/// Returns whether a text is one line with a key and a value, which no export has ended.
pub(super) fn is_ambiguous(text: &str) -> bool {
    Kind::of_text(text) == Some(Kind::Ndjson)
        && serde_json::from_str::<Value>(text).is_ok_and(|it| !it["end"].is_object())
}

/// Returns the record of a key. It leaves out what the server assumes, to keep requests short.
pub(super) fn record(
    number: u64,
    key: Vec<u8>,
    value: Vec<u8>,
    content_type: Option<&str>,
) -> Record {
    let bytes = key.len() + value.len();
    let mut put = item(key, value);
    if let Some(fields) = put.as_object_mut() {
        fields.retain(|name, value| !name.ends_with("encoding") || value != "utf-8");
    }
    if let Some(named) = content_type.filter(|&it| it != copycat_document::TEXT) {
        put["content_type"] = named.into();
    }
    Record { number, put, bytes }
}

pub(super) fn flaw(error: &Error) -> String {
    format!("line {}: {}", error.line, shown(&error.message))
}

/// Passes on the keys of a configuration file.
pub(super) fn document(
    format: Format,
    text: &str,
    document: Option<NonZeroUsize>,
    prefix: &[u8],
    sink: Sink<'_>,
) -> Result<(), Failure> {
    let entries = copycat_document::parse(format, text, Options { document, most_bytes: None });
    entries.map_err(|e| Failure::new(flaw(&e)))?.into_iter().try_for_each(|entry| {
        let key = [prefix, entry.name.as_bytes()].concat();
        sink(record(entry.line as u64, key, entry.value.into(), Some(&entry.content_type)))
    })
}
