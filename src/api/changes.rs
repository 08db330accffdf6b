//! Changes of keys.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::fields::Name;
use crate::text::{self, Encoding};
use copycat_protocol::changes::{ChangeKind, KeyChange};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use utoipa::ToSchema;

/// The type of a change. A key that ends with its session is a `delete`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeType {
    Put,
    Delete,
    Expire,
}

/// A change of a key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Change<'a> {
    /// The index of the change. The changes of one command have the same.
    pub index: u64,
    #[serde(rename = "type")]
    #[schema(value_type = ChangeType)]
    pub kind: Name<ChangeType>,
    pub key: Cow<'a, str>,
    /// Left out if the key is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    /// The key's new version, or the one that it had before its removal.
    pub version: u64,
    /// Of a put: true if the key did not exist before.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub created: Option<bool>,
    /// The value of a put. Left out with `values=none`, as are its encoding and its type.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub encoding: Option<Encoding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub content_type: Option<Cow<'a, str>>,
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
        let content_type = change.value.as_ref().map(|(_, kind)| kind.as_str().into());
        let KeyChange { index, version, .. } = *change;
        Self {
            index,
            kind: kind.into(),
            key,
            key_encoding,
            version,
            created,
            value,
            encoding,
            content_type,
        }
    }
}

/// A page of changes.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ChangePage<'a> {
    /// The changes, in order. Empty if the wait timed out.
    pub changes: Vec<Change<'a>>,
    /// The page has all changes up to this index: the next `after`.
    pub index: u64,
    /// True if the page is full, so that there may be further changes already.
    pub more: bool,
}

impl<'a> ChangePage<'a> {
    /// Describes the changes up to an index.
    pub fn new(changes: &'a [KeyChange], index: u64, more: bool) -> Self {
        Self { changes: changes.iter().map(Change::from).collect(), index, more }
    }
}
