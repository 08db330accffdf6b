//! The state that a read asks for: an index, or a time.

use super::params::{self, Params};
use crate::problem::Problem;
use copycat_api::duration::parse_duration;
use serde::de::{Deserialize, Deserializer, Error};
use serde_json::Value;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The time by which a client's clock may be ahead of this server's, in milliseconds.
const SKEW_MS: u64 = 60_000;

/// The parameter `at`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum At {
    /// It is left out, so each page shows the current state.
    #[default]
    Current,
    /// The current state, which all further pages show too.
    Now,
    Index(u64),
}

impl At {
    /// Reads `at`, and the index that a cursor carries.
    pub(crate) fn parse(params: &Params) -> Result<Self, Problem> {
        let named = match params.text("at")? {
            None => Self::Current,
            Some("now") => Self::Now,
            Some(text) => Self::Index(params::number("at", text)?),
        };
        let at = named.with_cursor(params.bytes("cursor").and_then(|it| unpin(it).1))?;
        if at.index().is_some() && params.bytes("wait").is_some() {
            let detail = "cannot be combined with at: a past state does not change";
            return Err(Problem::bad_request("wait", detail));
        }
        Ok(at)
    }

    /// Adds the index that a cursor carries, which must not contradict this one.
    pub(crate) fn with_cursor(self, pinned: Option<u64>) -> Result<Self, Problem> {
        match (self.index(), pinned) {
            (Some(named), Some(pinned)) if named != pinned => {
                Err(Problem::bad_request("cursor", format!("it belongs to index {pinned}")))
            }
            _ => Ok(pinned.map_or(self, Self::Index)),
        }
    }

    pub(crate) fn index(self) -> Option<u64> {
        match self {
            Self::Index(index) => Some(index),
            Self::Current | Self::Now => None,
        }
    }
}

impl<'de> Deserialize<'de> for At {
    fn deserialize<D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        let wrong = || D::Error::custom("give an index or \"now\"");
        match Value::deserialize(json)? {
            Value::Null => Ok(Self::Current),
            word if word == "now" => Ok(Self::Now),
            other => other.as_u64().map(Self::Index).ok_or_else(wrong),
        }
    }
}

/// Adds an index to a cursor. Other cursors contain no dot.
pub(crate) fn pin(cursor: &str, index: u64) -> String {
    format!("{cursor}.{index}")
}

/// Splits a cursor from the index that it carries. A malformed one stays whole, and is refused
/// when it is decoded.
pub(crate) fn unpin(cursor: &[u8]) -> (&[u8], Option<u64>) {
    let split = || {
        let (position, index) = str::from_utf8(cursor).ok()?.split_once('.')?;
        Some((position.as_bytes(), Some(index.parse().ok()?)))
    };
    split().unwrap_or((cursor, None))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the wall-clock time in milliseconds since the Unix epoch.
pub(crate) fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis)
}

/// Returns the time that `time` or `age` names, in milliseconds since the Unix epoch.
pub(crate) fn time(params: &Params) -> Result<Option<u64>, Problem> {
    match (params.text("time")?, params.text("age")?) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err(Problem::bad_request("age", "cannot be combined with time")),
        (Some(time), None) => match rfc3339(time) {
            Some(time) if time <= now_ms() + SKEW_MS => Ok(Some(time)),
            Some(_) => {
                Err(Problem::bad_request("time", "it is in the future: check the time zone"))
            }
            None => Err(Problem::bad_request("time", "give one such as 2026-05-01T12:00:00Z")),
        },
        (None, Some(age)) => match parse_duration(age) {
            Some(age) => Ok(Some(now_ms().saturating_sub(millis(age)))),
            None => Err(params::bad_duration("age", "give a duration such as 30s, 10m or 2h")),
        },
    }
}

/// Parses a time with its offset from UTC. A plus sign that was not encoded arrives as a space.
#[must_use]
pub fn rfc3339(text: &str) -> Option<u64> {
    let utc = |text: &str| {
        humantime::parse_rfc3339(text).ok()?.duration_since(UNIX_EPOCH).ok().map(millis)
    };
    let text = text.is_ascii().then(|| text.to_ascii_uppercase())?;
    if text.ends_with('Z') {
        return utc(&text);
    }
    let (local, zone) = text.split_at(text.len().checked_sub("+00:00".len())?);
    let (sign, offset) = zone.split_at(1);
    let local = utc(&format!("{local}Z"))?;
    let offset = utc(&format!("1970-01-01T{offset}:00Z"))?;
    match sign {
        "+" | " " => local.checked_sub(offset),
        "-" => Some(local + offset),
        _ => None,
    }
}
