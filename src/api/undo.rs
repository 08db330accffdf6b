//! The results of an undo, and of forgetting history.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::fields::Name;
use crate::text::{self, Encoding};
use copycat_protocol::store::history::{Step, Undone};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The effect of an undo on a key. An ephemeral or leased key is skipped if the undo would revive
/// it, or take it from the session that created it. With `skip_changed`, so is a key that has
/// changed since.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum UndoAction {
    Restore,
    Delete,
    Skip,
}

/// A key of a dry run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UndoStep {
    pub key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_encoding: Option<Encoding>,
    #[schema(value_type = UndoAction)]
    pub action: Name<UndoAction>,
}

/// The number of keys for each action of an undo.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct UndoResult {
    /// The index of the undo, or of the state that a dry run saw.
    pub index: u64,
    pub dry_run: bool,
    pub restored: u64,
    pub deleted: u64,
    pub skipped: u64,
    /// Of a dry run: the first keys in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub keys: Option<Vec<UndoStep>>,
    /// Of a dry run: true if there are further keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub more: Option<bool>,
}

impl UndoResult {
    /// Describes an undo, or a dry run if there are `steps`.
    pub fn new(undone: Undone, steps: Option<&[(Vec<u8>, Step)]>, index: u64) -> Self {
        let Undone { restored, deleted, skipped } = undone;
        let shown = |(key, step): &(Vec<u8>, Step)| {
            let (key, key_encoding) = text::owned(key);
            let action = match step {
                Step::Restore => UndoAction::Restore,
                Step::Delete => UndoAction::Delete,
                Step::Skip => UndoAction::Skip,
            };
            UndoStep { key, key_encoding, action: action.into() }
        };
        let keys = steps.map(|steps| steps.iter().map(shown).collect());
        let more = steps.map(|steps| (steps.len() as u64) < restored + deleted + skipped);
        Self { index, dry_run: steps.is_some(), restored, deleted, skipped, keys, more }
    }
}

/// Whether the history could hold a delete.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Undoable {
    /// True if the whole delete could be undone.
    pub undoable: bool,
    /// The number of its keys that fit into the history.
    pub keys: u64,
    pub index: u64,
}

/// The result of forgetting history.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct CompactResult {
    /// The index of this command.
    pub index: u64,
    /// No state before this index is readable. With a key, that holds only for the key.
    pub oldest: u64,
    /// With a key, the copies of its erased values that stay. Null without a key, and at a reserve
    /// member.
    #[schema(required)]
    pub copies: Option<RemainingCopies>,
}

/// The copies of erased values that must stay, so that no write is applied twice and no event is
/// lost. Compact again when they are gone.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct RemainingCopies {
    /// The time until the last one in a response to an `Idempotency-Key` expires; null if there is
    /// none.
    #[schema(required)]
    pub expire_in_ms: Option<u64>,
    /// The sessions that have one in a response or an event which they have not acknowledged.
    pub sessions: Vec<u64>,
}
