//! Keys, lists of keys, and the results of writes.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::problem::Problem;
use crate::text::{self, Encoding};
use copycat_protocol::format::Author;
use copycat_protocol::store::{Item, Listed};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use utoipa::ToSchema;

/// Result of writing a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Written<'a> {
    pub key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The index of the key's last change: this one.
    pub version: u64,
    /// True if the key did not exist before.
    pub created: bool,
    /// With `return`: the key as it was before; null if it did not exist.
    #[serde(default, deserialize_with = "crate::fields::present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Key<'_>>)]
    pub previous: Option<Option<Key<'a>>>,
    pub index: u64,
}

impl<'a> Written<'a> {
    /// Creates the result. `before` is given if the caller asks for the previous value.
    pub fn new(bytes: &'a [u8], created: bool, before: Option<&'a [Item]>, index: u64) -> Self {
        let (key, key_encoding) = text::key(bytes);
        let previous = before.map(previous);
        Self { key, key_encoding, version: index, created, previous, index }
    }
}

/// Returns a single key as it was before a command, if it existed.
pub fn previous(before: &[Item]) -> Option<Key<'_>> {
    before.first().map(Key::from)
}

/// Result of deleting a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Deleted<'a> {
    /// True if the key existed.
    pub deleted: bool,
    /// The version that the key had.
    #[schema(required)]
    pub version: Option<u64>,
    /// With `return`: the key as it was; null if it did not exist.
    #[serde(default, deserialize_with = "crate::fields::present")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Key<'_>>)]
    pub previous: Option<Option<Key<'a>>>,
    pub index: u64,
}

/// Result of deleting keys by prefix or range.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DeletedMany<'a> {
    /// Number of deleted keys.
    pub deleted: u64,
    /// True if there are more such keys.
    pub more: bool,
    /// With `return`: the deleted keys, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub items: Option<Vec<Key<'a>>>,
    pub index: u64,
}

/// Returns keys with their values.
pub fn keys(items: &[Item]) -> Vec<Key<'_>> {
    items.iter().map(Key::from).collect()
}

/// Result of adding to a number.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Added<'a> {
    pub key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The sum, which is the key's value now.
    pub value: i64,
    /// The time until the key expires, if it has a TTL.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_in_ms: Option<u64>,
    /// The index of the key's last change: this one.
    pub version: u64,
    pub index: u64,
}

impl<'a> Added<'a> {
    /// Creates the result of an addition at an index.
    pub fn new(bytes: &'a [u8], value: i64, expires_in_ms: Option<u64>, index: u64) -> Self {
        let (key, key_encoding) = text::key(bytes);
        Self { key, key_encoding, value, expires_in_ms, version: index, index }
    }
}

/// Result of giving a key a new lifetime.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Touched<'a> {
    pub key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The index of the key's last change, which is an earlier one.
    pub version: u64,
    pub index: u64,
}

impl<'a> Touched<'a> {
    /// Creates the result for a key that keeps its version.
    pub fn new(bytes: &'a [u8], version: u64, index: u64) -> Self {
        let (key, key_encoding) = text::key(bytes);
        Self { key, key_encoding, version, index }
    }
}

/// Number of keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Count {
    pub count: u64,
    pub index: u64,
}

/// The author and the time of a key's last change, as far as they are known.
#[derive(Debug, Default)]
pub struct LastChange {
    pub by: Option<String>,
    pub at_ms: Option<u64>,
}

/// A key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Key<'a> {
    pub key: Cow<'a, str>,
    /// Left out if the key is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// Left out if values were not requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub encoding: Option<Encoding>,
    pub content_type: Cow<'a, str>,
    /// The index of the key's last change.
    pub version: u64,
    /// The index of the change that created the key.
    pub created_index: u64,
    /// Time to live in milliseconds, counted from the last change; null if the key does not expire.
    #[schema(required)]
    pub ttl_ms: Option<u64>,
    /// The session that an ephemeral key belongs to.
    #[schema(required)]
    pub session: Option<u64>,
    /// The name of the person who changed the key last if their issuer has a name claim, or else of
    /// the token. Only in the answer to `?meta`, while tokens are on.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub changed_by: Option<String>,
    /// The name of the token through which that person acted. Left out if `changed_by` is a token.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub changed_by_token: Option<String>,
    /// The Unix time of that change in milliseconds, to about a second. Only in the answer to
    /// `?meta`, unless the change is older than feature level 8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub changed_at_ms: Option<u64>,
    /// Size of the whole value in bytes. Only in a preview and in the history.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub size: Option<usize>,
    /// The log time at which the key expires. Only in a preview of its current version, and not at
    /// a reserve member.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub expires_at_ms: Option<u64>,
}

impl<'a> Key<'a> {
    /// Creates a key that includes its value only with `values`.
    pub fn listed(item: &'a Item, values: bool) -> Self {
        if values { item.into() } else { Self { value: None, encoding: None, ..item.into() } }
    }

    /// Adds the fields of a preview.
    pub fn previewed(self, size: usize, expires_at_ms: Option<u64>) -> Self {
        Self { size: Some(size), expires_at_ms, ..self }
    }

    /// Adds the author and the time of the last change.
    pub fn changed(self, LastChange { by, at_ms }: LastChange) -> Self {
        let author = by.as_deref().map(Author::decode);
        let changed_by = author.map(|author| author.name().into());
        let changed_by_token = author.and_then(Author::token_of_person).map(Into::into);
        Self { changed_by, changed_by_token, changed_at_ms: at_ms, ..self }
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
            content_type: item.content_type.as_str().into(),
            version: item.version,
            created_index: item.created_index,
            ttl_ms: Some(item.ttl_ms).filter(|&ms| ms > 0),
            session: Some(item.session).filter(|&session| session != 0),
            changed_by: None,
            changed_by_token: None,
            changed_at_ms: None,
            size: None,
            expires_at_ms: None,
        }
    }
}

/// All keys with a common prefix, folded into one item.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Folded<'a> {
    pub prefix: Cow<'a, str>,
    /// Left out if the prefix is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub prefix_encoding: Option<Encoding>,
}

/// An item of a list: a key, or a prefix that stands for several keys.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum ListItem<'a> {
    Key(Key<'a>),
    Prefix(Folded<'a>),
}

impl<'a> ListItem<'a> {
    /// Creates an item. A key includes its value only with `values`.
    pub fn new(listed: &'a Listed, values: bool) -> Self {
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
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Page<'a> {
    pub items: Vec<ListItem<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub next: Option<String>,
    pub index: u64,
}

/// The last line of a streamed list that is complete. Each line before it is a [`ListItem`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListEnd {
    /// Always true.
    pub end: bool,
    /// The index of the state.
    pub index: u64,
    /// True if the caller may not read all of the range. Left out otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub partial: bool,
}

/// The last line of a streamed list that has failed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListFailure {
    /// The cause.
    pub error: Problem,
}
