//! Shapes of `/v1/undo`, `/v1/undoable` and `/v1/compact`.

use super::command::KeyName;
use super::decode;
use super::ranges::{RangeFields, with_range};
use crate::extract::scan::{LARGEST_PAGE, PAGE};
use crate::problem::Problem;
use copycat_api::text::Encoding;
pub(crate) use copycat_api::undo::{CompactResult, RemainingCopies, UndoResult, Undoable};
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::history::{Scope, UNDO_INDEXES, Undo};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

with_range! {
    /// The changes to revert: those of `index` or `indexes`, or all after `to`.
    UndoRequest {
        /// Only this key. Not together with `prefix`, `start` or `end`.
        #[schema(min_length = 1, max_length = 4096)]
        key: Option<String>,
        key_encoding: Option<Encoding>,
        /// The index whose changes are reverted.
        index: Option<u64>,
        /// Several indexes, which are all reverted or none.
        #[schema(min_items = 1, max_items = 10_000)]
        indexes: Option<Vec<u64>>,
        /// The index of the state to return to. It needs a key, a range or `all`.
        to: Option<u64>,
        /// True to confirm that every key is meant. Needed with an empty prefix.
        #[serde(default)]
        all: bool,
        /// With `to`: a change in the range after this index, such as a dry run's, is a conflict.
        unchanged_since: Option<u64>,
        /// With `index`: deleted ephemeral keys return to their sessions, if those are still open.
        /// This puts a popped item back. Never use it on a key that stands for a lock.
        revive: Option<bool>,
        /// With `index` or `indexes`: a key that has changed since is skipped, and is no conflict.
        /// A dry run names the skipped keys first.
        #[serde(default)]
        skip_changed: bool,
        /// True to see the effect without changing anything.
        #[serde(default)]
        dry_run: bool,
        /// The most keys that a dry run names; 100 by default. Only with `dry_run`.
        #[schema(maximum = 1000)]
        limit: Option<u64>,
    }
}

impl UndoRequest {
    /// Returns the number of keys to name, if this is a dry run.
    pub(crate) fn preview(&self) -> Result<Option<u64>, Problem> {
        if self.limit.is_some() && !self.dry_run {
            return Err(Problem::bad_request("limit", "needs dry_run: an undo is always whole"));
        }
        match self.limit.unwrap_or(PAGE) {
            limit @ ..=LARGEST_PAGE => Ok(self.dry_run.then_some(limit)),
            _ => Err(Problem::bad_request("limit", format!("give at most {LARGEST_PAGE}"))),
        }
    }

    pub(crate) fn checked(mut self) -> Result<Undo, Problem> {
        let bad = |field, detail| Err(Problem::bad_request(field, detail));
        let has_range = self.prefix.is_some() || self.start.is_some() || self.end.is_some();
        let revives = self.revive == Some(true);
        let named = match (self.index, self.indexes.take()) {
            (Some(index), None) if revives => Some(Scope::Revive(index)),
            _ if revives => return bad("revive", "needs index"),
            (Some(_), Some(_)) => return bad("indexes", "cannot be combined with index"),
            (None, Some(all)) if !(1..=UNDO_INDEXES).contains(&all.len()) => {
                return bad("indexes", "give 1 to 10,000 indexes");
            }
            (None, Some(mut all)) => {
                all.sort_unstable();
                all.dedup();
                Some(if let [index] = all[..] { Scope::Index(index) } else { Scope::Indexes(all) })
            }
            (index, None) => index.map(Scope::Index),
        };
        let named = match named {
            Some(named) if self.skip_changed && !revives => {
                Some(Scope::Unchanged(named.indexes().to_vec()))
            }
            _ if self.skip_changed => {
                return bad("skip_changed", "needs index or indexes, without revive");
            }
            named => named,
        };
        let scope = match (named, self.to, self.unchanged_since) {
            (None, None, _) => return bad("index", "missing: give index, or to with a prefix"),
            (Some(_), Some(_), _) => return bad("to", "cannot be combined with index"),
            (Some(_), None, Some(_)) => return bad("unchanged_since", "needs to"),
            (Some(scope), None, None) => scope,
            (None, ..) if !has_range && self.key.is_none() && !self.all => {
                return bad("prefix", "missing: to needs a key, a range, or all");
            }
            (None, Some(index), unchanged_since) => Scope::To { index, unchanged_since },
        };
        let key_encoding = self.key_encoding;
        let has_prefix = self.prefix.is_some();
        let bounds = decode::range(self.take_range())?;
        let range = match self.key.take() {
            Some(_) if has_range => return bad("key", "cannot be combined with a range"),
            Some(_) if self.all => return bad("all", "cannot be combined with key"),
            Some(key) => KeyRange::of_key(decode::key_of(KeyName { key, key_encoding })?),
            None => {
                decode::unencoded("key", key_encoding)?;
                // Without a range, `index` alone names the keys.
                decode::confirm(&bounds, has_prefix, self.all || !has_range)?;
                bounds
            }
        };
        Ok(Undo { range, scope })
    }
}

/// The history to forget.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CompactRequest {
    /// The states before this index become unreadable.
    pub(crate) index: u64,
    /// Only the past of this key. The other keys keep their history.
    #[serde(default, deserialize_with = "given")]
    #[schema(nullable = false, min_length = 1, max_length = 4096)]
    key: Option<String>,
    key_encoding: Option<Encoding>,
}

/// Refuses null for a field without which a request does far more.
fn given<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    String::deserialize(from).map(Some)
}

impl CompactRequest {
    pub(crate) fn key(self) -> Result<Option<Vec<u8>>, Problem> {
        let Self { key, key_encoding, .. } = self;
        let Some(key) = key else {
            decode::unencoded("key", key_encoding)?;
            return Ok(None);
        };
        Ok(Some(decode::key_of(KeyName { key, key_encoding })?))
    }
}
