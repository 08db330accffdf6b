//! Configuration files, and folders of files, as keys.

use super::record::{Extent, Record, Sink};
use crate::cli::commands::export::UNFINISHED;
use crate::cli::http::listing::item;
use crate::cli::output::items::shown;
use crate::cli::output::out;
use crate::cli::{Failure, input};
use clap::ValueEnum;
use copycat_document::Format;
use copycat_http::HttpConfig;
use serde_json::Value;
use std::fs::{self, File};
use std::path::Path;

/// The maximum size of a configuration file in bytes.
pub(super) const BYTES: u64 = 64 << 20;

/// The format of what is imported.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Kind {
    /// The lines of `copycat export`
    Ndjson,
    /// A JSON object
    Json,
    /// One YAML document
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
    pub(super) fn of_path(path: &Path) -> Option<Self> {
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
    pub(super) fn of_text(text: &[u8]) -> Option<Self> {
        let first = text.trim_ascii_start().split(|&byte| byte == b'\n').next()?;
        let line = serde_json::from_slice::<Value>(first).unwrap_or_default();
        let is_export = line["key"].is_string() && line["value"].is_string();
        first.starts_with(b"{").then_some(if is_export { Self::Ndjson } else { Self::Json })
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

fn record(number: u64, key: Vec<u8>, value: Vec<u8>, content_type: Option<&str>) -> Record {
    let (bytes, mut put) = (key.len() + value.len(), item(key, value));
    put["content_type"] = content_type.into();
    Record { number, put, bytes }
}

/// Passes on the keys of a configuration file.
pub(super) fn document(
    (format, text): (Format, &[u8]),
    prefix: &[u8],
    sink: Sink<'_>,
) -> Result<(), Failure> {
    let text = copycat_text::utf8(text, 1).map_err(Failure::new)?;
    let entries = copycat_document::parse(format, text)
        .map_err(|e| Failure::new(format!("line {}: {}", e.line, shown(&e.message.into()))))?;
    entries.into_iter().try_for_each(|entry| {
        let (key, kind) = ([prefix, entry.name.as_bytes()].concat(), entry.content_type());
        sink(record(entry.line as u64, key, entry.value.into(), Some(kind)))
    })
}

/// Passes on a key for each file below `root`. A link counts only if it leads to a file there.
pub(super) fn folder(root: &Path, prefix: &[u8], sink: Sink<'_>) -> Result<Extent, Failure> {
    let mut extent = Extent::default();
    let named = |path: &Path| shown(&path.to_string_lossy().into());
    let failed = |path: &Path, why: String| Failure::new(format!("{}: {why}", named(path)));
    let (inside, mut count) = (root.canonicalize().map_err(Failure::new)?, 0);
    let mut folders = vec![(root.to_path_buf(), prefix.to_vec())];
    while let Some((folder, prefix)) = folders.pop() {
        let entries = fs::read_dir(&folder).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        for entry in entries.map_err(|e| failed(&folder, e.to_string()))? {
            let (path, name) = (entry.path(), entry.file_name().into_encoded_bytes());
            // Kubernetes keeps the files of a volume behind links, in folders such as `..data`.
            if name == b".git" || name.starts_with(b"..") && path.is_dir() {
                continue;
            }
            if name == UNFINISHED.as_bytes() {
                extent = Extent::Partial(format!("{} marks an unfinished export", named(&path)));
                continue;
            }
            let key = [&prefix[..], &name].concat();
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push((path, [&key[..], b"/"].concat()));
            } else if path.is_file() && path.canonicalize().is_ok_and(|it| it.starts_with(&inside))
            {
                let file = File::open(&path).map_err(|e| failed(&path, e.to_string()))?;
                let value = input::read(file, HttpConfig::default().value_bytes as u64, "a value");
                let kind = match Kind::of_path(&path) {
                    Some(Kind::Json) => Some("application/json"),
                    Some(Kind::Yaml) => Some("application/yaml"),
                    _ => None,
                };
                count += 1;
                sink(record(count, key, value.map_err(|e| failed(&path, e.text))?, kind))?;
            } else {
                out::note(format_args!("warning: {} is no file of this folder", named(&path)));
            }
        }
    }
    Ok(extent)
}
