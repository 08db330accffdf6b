//! The keys of an import, whatever its format.

use crate::cli::Failure;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use copycat_http::check_put;
use copycat_listener::HttpConfig;
use serde_json::Value;

/// The number of characters of a key that an error shows.
const SHOWN: usize = 200;

/// A key to import.
pub(super) struct Record {
    /// The number of its line, or its position in a foreign export. The first is 1.
    pub(super) number: u64,
    /// The fields of its put, as an object.
    pub(super) put: Value,
    /// Its approximate size in a request.
    pub(super) bytes: usize,
}

/// The receiver of records. Its failure ends the reading.
pub(super) type Sink<'a> = &'a mut dyn FnMut(Record) -> Result<(), Failure>;

/// The totals of a whole file.
#[derive(Default)]
pub(super) struct Summary {
    /// The number of lines, or of items in a foreign export.
    pub(super) lines: u64,
    /// The number of keys that are left out, since they would outlive their session or lease.
    pub(super) of_sessions: u64,
    pub(super) warning: Option<String>,
    pub(super) extent: Extent,
}

/// The keys for which a file speaks: those that it lacks may be pruned.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// The file is complete for the keys with this prefix.
    Whole(Vec<u8>),
    /// Keys may be missing, for this reason.
    Partial(String),
}

impl Default for Extent {
    fn default() -> Self {
        Self::Whole(Vec::new())
    }
}

impl Extent {
    /// Fails with the reason unless the file is complete for a prefix.
    pub(super) fn require(&self, prefix: &[u8]) -> Result<(), Failure> {
        let why = match self {
            Self::Whole(own) if prefix.starts_with(own) => return Ok(()),
            Self::Whole(own) => &format!("it has only those under {}", own.escape_ascii()),
            Self::Partial(why) => why,
        };
        Err(Failure::new(format!("--prune needs all keys of the prefix, but {why}")))
    }
}

impl Record {
    /// Returns whether the value of a valid record is too large for a batch.
    pub(super) fn is_large(&self) -> bool {
        let usual = HttpConfig::default();
        self.bytes > usual.value_bytes && check_put(&self.put, &usual).is_err()
    }

    /// Returns the position and the key, for an error. `unit` is "line" or "item".
    pub(super) fn location(&self, unit: &str) -> String {
        let location = format!("{unit} {}", self.number);
        let Some(key) = self.put["key"].as_str() else { return location };
        let decoded = STANDARD.decode(key).ok().filter(|_| self.put["key_encoding"] == "base64");
        let key = match decoded.map(String::from_utf8) {
            None => key.into(),
            Some(Ok(text)) => text,
            Some(Err(_)) => format!("base64:{key}"),
        };
        let shown: String = key.chars().take(SHOWN).collect();
        format!("{location}: key {shown:?}{}", if shown == key { "" } else { "…" })
    }
}
