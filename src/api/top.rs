//! The busiest and the largest keys.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::text::{self, Encoding};
use copycat_protocol::traffic::FolderSize;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The traffic of a key, a prefix, a lock, a token or an address.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Busy {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name_encoding: Option<Encoding>,
    /// The id of a token. Several tokens can have one name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub id: Option<u64>,
    /// Reads per second.
    pub reads: f64,
    /// Writes per second.
    pub writes: f64,
}

/// A member whose traffic is missing.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Uncounted {
    pub id: u64,
    /// The reason.
    pub error: String,
}

/// Response of `GET /v1/top`. Each list has the busiest first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Top {
    pub keys: Vec<Busy>,
    /// Folders, with the traffic of all keys and ranges in them.
    pub prefixes: Vec<Busy>,
    /// Locks. Taking and releasing count as writes.
    pub locks: Vec<Busy>,
    /// The names of tokens, with their requests. A person has an item `PERSON via TOKEN`.
    pub tokens: Vec<Busy>,
    /// The IP addresses of clients, with their requests.
    pub addresses: Vec<Busy>,
    pub missing: Vec<Uncounted>,
}

/// The keys in a folder.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Large {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name_encoding: Option<Encoding>,
    /// Their number.
    pub keys: u64,
    /// The size of their names and values.
    pub bytes: u64,
}

/// Response of `GET /v1/top/sizes`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TopSizes {
    /// The largest folders, the largest first.
    pub prefixes: Vec<Large>,
    /// The index of the state.
    pub index: u64,
}

impl TopSizes {
    /// Describes the folders of the state at an index.
    pub fn new(folders: Vec<FolderSize>, index: u64) -> Self {
        let shown = folders.into_iter().map(|FolderSize { bytes, keys, prefix }| {
            let (name, name_encoding) = text::owned(&prefix);
            Large { name, name_encoding, keys, bytes }
        });
        Self { prefixes: shown.collect(), index }
    }
}
