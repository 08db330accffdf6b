//! A refusal with its cause.

use crate::Refusal;
use crate::limits::Limit;

/// A [`Refusal`], and what that type cannot say.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Refused {
    /// The released view.
    pub refusal: Refusal,
    /// The limit that this request has met.
    pub limit: Option<Limit>,
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, limit: None }
    }
}

impl From<Limit> for Refused {
    fn from(limit: Limit) -> Self {
        Self { refusal: Refusal::Overloaded, limit: Some(limit) }
    }
}
