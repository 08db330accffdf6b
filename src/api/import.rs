//! The result of an import.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::history::KeyDifference;
use copycat_protocol::store::import::Imported;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The number of keys for each effect of an import.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ImportResult<'a> {
    /// The index of the import. That of a dry run is the one to pass as `unchanged_since`.
    pub index: u64,
    pub dry_run: bool,
    pub created: u64,
    pub changed: u64,
    pub deleted: u64,
    pub unchanged: u64,
    /// Of a dry run: each key that would change, in order. `to` has no version yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub differences: Option<Vec<KeyDifference<'a>>>,
}

impl ImportResult<'_> {
    /// Creates the result without any differences.
    pub fn new(imported: Imported, index: u64, dry_run: bool) -> Self {
        let Imported { created, changed, deleted, unchanged } = imported;
        let differences = dry_run.then(Vec::new);
        Self { index, dry_run, created, changed, deleted, unchanged, differences }
    }
}
