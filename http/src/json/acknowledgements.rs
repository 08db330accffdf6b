//! Shapes of `/v1/acknowledgements`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The writes whose responses a client no longer needs.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Acknowledgement {
    /// The last `Idempotency-Key` of each writer.
    #[schema(min_items = 1, max_items = 1000)]
    pub(crate) keys: Vec<String>,
}

/// The result of an acknowledgement.
#[derive(Serialize, ToSchema)]
pub(crate) struct AcknowledgementResult {
    /// The index of this command.
    pub(crate) index: u64,
}
