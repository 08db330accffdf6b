//! Shapes of `/v1/history`, `/v1/deleted` and `/v1/diff`.

use super::Key;
use super::text::{self, Encoding};
use crate::backend::ChangeKind;
use copycat_protocol::store::history::{Difference, Summary, Version};
use serde::Serialize;
use std::borrow::Cow;
use std::time::{Duration, UNIX_EPOCH};
use utoipa::ToSchema;

/// The last millisecond of the year 9999, with which RFC 3339 ends.
const LATEST_MS: u64 = 253_402_300_799_999;

pub(super) fn rfc3339(ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(ms.min(LATEST_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

/// The extent of the history.
#[derive(Serialize, ToSchema)]
pub(crate) struct HistoryExtent {
    index: u64,
    /// The oldest readable index.
    oldest: u64,
    /// The Unix time in milliseconds since which all states are readable.
    oldest_time_ms: u64,
    /// The same in RFC 3339.
    oldest_time: String,
    /// The time since then.
    age_ms: u64,
    /// The number of kept changes.
    changes: u64,
    /// Their size, as the budget counts it.
    bytes: u64,
    /// The size of the replaced keys and values.
    stored_bytes: u64,
    /// The cluster's setting `history_bytes`.
    budget: u64,
}

impl HistoryExtent {
    pub(crate) fn new(summary: Summary, index: u64, now_ms: u64) -> Self {
        let Summary {
            oldest,
            oldest_time: oldest_time_ms,
            changes,
            bytes,
            stored_bytes,
            budget,
            ..
        } = summary;
        let (oldest_time, age_ms) =
            (rfc3339(oldest_time_ms), now_ms.saturating_sub(oldest_time_ms));
        Self {
            index,
            oldest,
            oldest_time_ms,
            oldest_time,
            age_ms,
            changes,
            bytes,
            stored_bytes,
            budget,
        }
    }
}

/// An index whose state was current at a time.
#[derive(Serialize, ToSchema)]
pub(crate) struct IndexAtTime {
    pub(crate) index: u64,
}

/// The kind of a change. A diff shows an expired key as `deleted`.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum VersionKind {
    Created,
    Replaced,
    Deleted,
    Expired,
}

/// A change, with the key as it was put or removed. Its TTL is not kept.
#[derive(Serialize, ToSchema)]
pub(crate) struct KeyVersion<'a> {
    /// The index of the change.
    index: u64,
    /// Its Unix time in milliseconds, to about a second; null if it is older than the history and
    /// than feature level 8.
    #[schema(required)]
    time_ms: Option<u64>,
    /// The same in RFC 3339.
    #[schema(required)]
    time: Option<String>,
    kind: VersionKind,
    /// The name of the token that made it.
    #[schema(required)]
    author: Option<&'a str>,
    #[serde(flatten)]
    item: Key<'a>,
}

impl<'a> KeyVersion<'a> {
    pub(crate) fn new(version: &'a Version, values: bool) -> Self {
        let size = usize::try_from(version.size).unwrap_or(usize::MAX);
        Self {
            index: version.index,
            time_ms: version.time,
            time: version.time.map(rfc3339),
            kind: match version.kind {
                ChangeKind::Created => VersionKind::Created,
                ChangeKind::Replaced => VersionKind::Replaced,
                ChangeKind::Deleted => VersionKind::Deleted,
                ChangeKind::Expired => VersionKind::Expired,
            },
            author: version.author.as_deref(),
            item: Key::listed(&version.item, values).previewed(size, None),
        }
    }
}

/// A page of changes, the newest first.
#[derive(Serialize, ToSchema)]
pub(crate) struct VersionPage<'a> {
    pub(crate) versions: Vec<KeyVersion<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub(crate) next: Option<String>,
    /// The oldest readable index.
    pub(crate) oldest: u64,
    pub(crate) index: u64,
}

/// A key whose value or media type differs between two states. It is null where it is absent.
#[derive(Serialize, ToSchema)]
pub(crate) struct KeyDifference<'a> {
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    kind: VersionKind,
    #[schema(required)]
    from: Option<Key<'a>>,
    #[schema(required)]
    to: Option<Key<'a>>,
}

impl<'a> KeyDifference<'a> {
    pub(crate) fn new(Difference { from, to }: &'a Difference, values: bool) -> Option<Self> {
        let (key, key_encoding) = text::key(&from.as_ref().or(to.as_ref())?.key);
        let kind = match (from, to) {
            (None, _) => VersionKind::Created,
            (_, None) => VersionKind::Deleted,
            _ => VersionKind::Replaced,
        };
        let [from, to] = [from, to].map(|item| item.as_ref().map(|it| Key::listed(it, values)));
        Some(Self { key, key_encoding, kind, from, to })
    }
}

/// A page of differences in key order. It may be short or empty although another follows.
#[derive(Serialize, ToSchema)]
pub(crate) struct DiffPage<'a> {
    pub(crate) differences: Vec<KeyDifference<'a>>,
    /// The cursor of the next page. It carries `to`.
    #[schema(required)]
    pub(crate) next: Option<String>,
    pub(crate) from: u64,
    pub(crate) to: u64,
}
