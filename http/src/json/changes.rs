//! Changes of keys.

use super::text::{self, Encoding};
use crate::backend::{ChangeKind, KeyChange};
use serde::Serialize;
use std::borrow::Cow;
use utoipa::ToSchema;

/// The type of a change. A key that ends with its session is a `delete`.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ChangeType {
    Put,
    Delete,
    Expire,
}

/// A change of a key.
#[derive(Serialize, ToSchema)]
pub(crate) struct Change<'a> {
    /// The index of the change. The changes of one command have the same.
    index: u64,
    #[serde(rename = "type")]
    kind: ChangeType,
    key: Cow<'a, str>,
    /// Left out if the key is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    key_encoding: Option<Encoding>,
    /// The key's new version, or the one that it had before its removal.
    version: u64,
    /// Of a put: true if the key did not exist before.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    created: Option<bool>,
    /// The value of a put. Left out with `values=none`, as are its encoding and its type.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    encoding: Option<Encoding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    content_type: Option<&'a str>,
}

impl<'a> From<&'a KeyChange> for Change<'a> {
    fn from(change: &'a KeyChange) -> Self {
        let (kind, created) = match change.kind {
            ChangeKind::Created => (ChangeType::Put, Some(true)),
            ChangeKind::Replaced => (ChangeType::Put, Some(false)),
            ChangeKind::Deleted => (ChangeType::Delete, None),
            ChangeKind::Expired => (ChangeType::Expire, None),
        };
        let (key, key_encoding) = text::key(&change.key);
        let (value, encoding) = change.value.as_ref().map(|(value, _)| text::text(value)).unzip();
        let content_type = change.value.as_ref().map(|(_, kind)| kind.as_str());
        let KeyChange { index, version, .. } = *change;
        Self { index, kind, key, key_encoding, version, created, value, encoding, content_type }
    }
}

/// A page of changes.
#[derive(Serialize, ToSchema)]
pub(crate) struct ChangePage<'a> {
    /// The changes, in order. Empty if the wait timed out.
    changes: Vec<Change<'a>>,
    /// The page has all changes up to this index: the next `after`.
    index: u64,
    /// True if the page is full, so that there may be further changes already.
    more: bool,
}

impl<'a> ChangePage<'a> {
    pub(crate) fn new(changes: &'a [KeyChange], index: u64, more: bool) -> Self {
        Self { changes: changes.iter().map(Change::from).collect(), index, more }
    }
}
