//! Responses about keys.

use super::text::{self, Encoding};
use crate::backend::{Item, Listed};
use serde::Serialize;
use std::borrow::Cow;
use utoipa::ToSchema;

/// Result of writing a key.
#[derive(Serialize, ToSchema)]
pub(crate) struct Written<'a> {
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The index of the key's last change: this one.
    version: u64,
    /// True if the key did not exist before.
    created: bool,
    /// With `return`: the key as it was before; null if it did not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Key<'_>>)]
    previous: Option<Option<Key<'a>>>,
    index: u64,
}

impl<'a> Written<'a> {
    /// Creates the result. `before` is given if the caller asks for the previous value.
    pub(crate) fn new(
        bytes: &'a [u8],
        created: bool,
        before: Option<&'a [Item]>,
        index: u64,
    ) -> Self {
        let (key, key_encoding) = text::key(bytes);
        let previous = before.map(previous);
        Self { key, key_encoding, version: index, created, previous, index }
    }
}

/// Returns a single key as it was before a command, if it existed.
pub(crate) fn previous(before: &[Item]) -> Option<Key<'_>> {
    before.first().map(Key::from)
}

/// Result of deleting a key.
#[derive(Serialize, ToSchema)]
pub(crate) struct Deleted<'a> {
    /// True if the key existed.
    pub(crate) deleted: bool,
    /// The version that the key had.
    #[schema(required)]
    pub(crate) version: Option<u64>,
    /// With `return`: the key as it was; null if it did not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Key<'_>>)]
    pub(crate) previous: Option<Option<Key<'a>>>,
    pub(crate) index: u64,
}

/// Result of deleting keys by prefix or range.
#[derive(Serialize, ToSchema)]
pub(crate) struct DeletedMany<'a> {
    /// Number of deleted keys.
    pub(crate) deleted: u64,
    /// True if there are more such keys.
    pub(crate) more: bool,
    /// With `return`: the deleted keys, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub(crate) items: Option<Vec<Key<'a>>>,
    pub(crate) index: u64,
}

/// Returns keys with their values.
pub(crate) fn keys(items: &[Item]) -> Vec<Key<'_>> {
    items.iter().map(Key::from).collect()
}

/// Result of adding to a number.
#[derive(Serialize, ToSchema)]
pub(crate) struct Added<'a> {
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The sum, which is the key's value now.
    value: i64,
    /// The time until the key expires, if it has a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    expires_in_ms: Option<u64>,
    /// The index of the key's last change: this one.
    version: u64,
    index: u64,
}

impl<'a> Added<'a> {
    pub(crate) fn new(bytes: &'a [u8], value: i64, expires_in_ms: Option<u64>, index: u64) -> Self {
        let (key, key_encoding) = text::key(bytes);
        Self { key, key_encoding, value, expires_in_ms, version: index, index }
    }
}

/// Result of giving a key a new lifetime.
#[derive(Serialize, ToSchema)]
pub(crate) struct Touched<'a> {
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The index of the key's last change, which is an earlier one.
    version: u64,
    index: u64,
}

impl<'a> Touched<'a> {
    pub(crate) fn new(bytes: &'a [u8], version: u64, index: u64) -> Self {
        let (key, key_encoding) = text::key(bytes);
        Self { key, key_encoding, version, index }
    }
}

/// Number of keys.
#[derive(Serialize, ToSchema)]
pub(crate) struct Count {
    pub(crate) count: u64,
    pub(crate) index: u64,
}

/// The author and the time of a key's last change, as far as they are known.
#[derive(Default)]
pub(crate) struct LastChange {
    pub(crate) by: Option<String>,
    pub(crate) at_ms: Option<u64>,
}

/// A key.
#[derive(Serialize, ToSchema)]
pub(crate) struct Key<'a> {
    key: Cow<'a, str>,
    /// Left out if the key is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// Left out if values were not requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    encoding: Option<Encoding>,
    content_type: &'a str,
    /// The index of the key's last change.
    version: u64,
    /// The index of the change that created the key.
    created_index: u64,
    /// Time to live in milliseconds, counted from the last change; null if the key does not expire.
    #[schema(required)]
    ttl_ms: Option<u64>,
    /// The session that an ephemeral key belongs to.
    #[schema(required)]
    session: Option<u64>,
    /// The name of the token that changed the key last. Only in the answer to `?meta`, while
    /// tokens are on.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    changed_by: Option<String>,
    /// The Unix time of that change in milliseconds, to about a second. Only in the answer to
    /// `?meta`, unless the change is older than feature level 8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    changed_at_ms: Option<u64>,
    /// Size of the whole value in bytes. Only in a preview and in the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    size: Option<usize>,
    /// The log time at which the key expires. Only in a preview of its current version, and not at
    /// a reserve member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    expires_at_ms: Option<u64>,
}

impl<'a> Key<'a> {
    /// Creates a key that includes its value only with `values`.
    pub(super) fn listed(item: &'a Item, values: bool) -> Self {
        if values { item.into() } else { Self { value: None, encoding: None, ..item.into() } }
    }

    pub(crate) fn previewed(self, size: usize, expires_at_ms: Option<u64>) -> Self {
        Self { size: Some(size), expires_at_ms, ..self }
    }

    pub(crate) fn changed(self, LastChange { by, at_ms }: LastChange) -> Self {
        Self { changed_by: by, changed_at_ms: at_ms, ..self }
    }
}

impl<'a> From<&'a Item> for Key<'a> {
    fn from(item: &'a Item) -> Self {
        let (key, key_encoding) = text::key(&item.key);
        let (value, encoding) = text::text(&item.value);
        Self {
            key,
            key_encoding,
            value: Some(value),
            encoding: Some(encoding),
            content_type: &item.content_type,
            version: item.version,
            created_index: item.created_index,
            ttl_ms: Some(item.ttl_ms).filter(|&ms| ms > 0),
            session: Some(item.session).filter(|&session| session != 0),
            changed_by: None,
            changed_at_ms: None,
            size: None,
            expires_at_ms: None,
        }
    }
}

/// All keys with a common prefix, folded into one item.
#[derive(Serialize, ToSchema)]
pub(crate) struct Folded<'a> {
    prefix: Cow<'a, str>,
    /// Left out if the prefix is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    prefix_encoding: Option<Encoding>,
}

/// An item of a list: a key, or a prefix that stands for several keys.
#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum ListItem<'a> {
    Key(Key<'a>),
    Prefix(Folded<'a>),
}

impl<'a> ListItem<'a> {
    /// Creates an item. A key includes its value only with `values`.
    pub(crate) fn new(listed: &'a Listed, values: bool) -> Self {
        match listed {
            Listed::Key(item) => Self::Key(Key::listed(item, values)),
            Listed::Prefix(prefix) => {
                let (prefix, prefix_encoding) = text::key(prefix);
                Self::Prefix(Folded { prefix, prefix_encoding })
            }
        }
    }
}

/// A list of keys, or one page of it, in order.
#[derive(Serialize, ToSchema)]
pub(crate) struct Page<'a> {
    pub(crate) items: Vec<ListItem<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub(crate) next: Option<String>,
    pub(crate) index: u64,
}
