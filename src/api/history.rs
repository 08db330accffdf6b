//! The history of keys: its extent, their versions, and differences between states.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::fields::Name;
use crate::keys::Key;
use crate::text::{self, Encoding};
use copycat_protocol::changes::ChangeKind;
use copycat_protocol::format::Author;
use copycat_protocol::store::history::{Difference, Summary, Version};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::time::{Duration, UNIX_EPOCH};
use utoipa::ToSchema;

/// The last millisecond of the year 9999, with which RFC 3339 ends.
const LATEST_MS: u64 = 253_402_300_799_999;

pub(crate) fn rfc3339(ms: u64) -> String {
    let time = UNIX_EPOCH + Duration::from_millis(ms.min(LATEST_MS));
    humantime::format_rfc3339_millis(time).to_string()
}

/// The extent of the history.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct HistoryExtent {
    pub index: u64,
    /// The oldest readable index.
    pub oldest: u64,
    /// The Unix time in milliseconds since which all states are readable.
    pub oldest_time_ms: u64,
    /// The same in RFC 3339.
    pub oldest_time: String,
    /// The time since then.
    pub age_ms: u64,
    /// The number of kept changes.
    pub changes: u64,
    /// Their size, as the budget counts it.
    pub bytes: u64,
    /// The size of the replaced keys and values.
    pub stored_bytes: u64,
    /// The cluster's setting `history_bytes`.
    pub budget: u64,
}

impl HistoryExtent {
    /// Describes the history at an index and a Unix time.
    pub fn new(summary: Summary, index: u64, now_ms: u64) -> Self {
        let Summary {
            oldest,
            oldest_time: oldest_time_ms,
            changes,
            bytes,
            stored_bytes,
            budget,
            ..
        } = summary;
        let oldest_time = rfc3339(oldest_time_ms);
        let age_ms = now_ms.saturating_sub(oldest_time_ms);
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
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct IndexAtTime {
    pub index: u64,
}

/// The kind of a change. A diff shows an expired key as `deleted`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum VersionKind {
    Created,
    Replaced,
    Deleted,
    Expired,
}

/// A change, with the key as it was put or removed. Its TTL is not kept.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KeyVersion<'a> {
    /// The index of the change.
    pub index: u64,
    /// Its Unix time in milliseconds, to about a second; null if it is older than the history and
    /// than feature level 8.
    #[schema(required)]
    pub time_ms: Option<u64>,
    /// The same in RFC 3339.
    #[schema(required)]
    pub time: Option<String>,
    #[schema(value_type = VersionKind)]
    pub kind: Name<VersionKind>,
    /// The name of the person who made it if their issuer has a name claim, or else of the token.
    #[schema(required)]
    pub author: Option<Cow<'a, str>>,
    /// The name of the token through which that person acted. Left out if `author` is a token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub author_token: Option<Cow<'a, str>>,
    #[serde(flatten)]
    pub item: Key<'a>,
}

impl<'a> KeyVersion<'a> {
    /// Describes a change. It includes the value only with `values`.
    pub fn new(version: &'a Version, values: bool) -> Self {
        let size = usize::try_from(version.size).unwrap_or(usize::MAX);
        let author = version.author.as_deref().map(Author::decode);
        Self {
            index: version.index,
            time_ms: version.time,
            time: version.time.map(rfc3339),
            kind: Name::Known(match version.kind {
                ChangeKind::Created => VersionKind::Created,
                ChangeKind::Replaced => VersionKind::Replaced,
                ChangeKind::Deleted => VersionKind::Deleted,
                ChangeKind::Expired => VersionKind::Expired,
            }),
            author: author.map(|author| author.name().into()),
            author_token: author.and_then(Author::token_of_person).map(Into::into),
            item: Key::listed(&version.item, values).previewed(size, None),
        }
    }
}

/// A page of changes, the newest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct VersionPage<'a> {
    pub versions: Vec<KeyVersion<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub next: Option<String>,
    /// The oldest readable index.
    pub oldest: u64,
    pub index: u64,
}

/// A key whose value or media type differs between two states. It is null where it is absent.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct KeyDifference<'a> {
    pub key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    #[schema(value_type = VersionKind)]
    pub kind: Name<VersionKind>,
    #[schema(required)]
    pub from: Option<Key<'a>>,
    #[schema(required)]
    pub to: Option<Key<'a>>,
}

impl<'a> KeyDifference<'a> {
    /// Describes a difference, unless the key is absent from both states.
    pub fn new(Difference { from, to }: &'a Difference, values: bool) -> Option<Self> {
        let (key, key_encoding) = text::key(&from.as_ref().or(to.as_ref())?.key);
        let kind = match (from, to) {
            (None, _) => VersionKind::Created,
            (_, None) => VersionKind::Deleted,
            _ => VersionKind::Replaced,
        };
        let [from, to] = [from, to].map(|item| item.as_ref().map(|item| Key::listed(item, values)));
        Some(Self { key, key_encoding, kind: kind.into(), from, to })
    }
}

/// A page of differences in key order. It may be short or empty although another follows.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DiffPage<'a> {
    pub differences: Vec<KeyDifference<'a>>,
    /// The cursor of the next page. It carries `to`.
    #[schema(required)]
    pub next: Option<String>,
    pub from: u64,
    pub to: u64,
}
