//! A refusal with its cause.

use super::Feature;
use crate::limits::Limit;
use crate::{ConfigurationError, Refusal};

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

impl Feature {
    /// Returns the refusal for a request that needs it in a cluster that lacks it.
    #[must_use]
    pub const fn missing(self) -> Refusal {
        Refusal::Configuration(ConfigurationError::LevelTooLow(self.level()))
    }
}
