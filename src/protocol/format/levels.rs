//! The feature level from which a command may be logged.

use super::Feature;
use crate::OLDEST_LEVEL;
use crate::store::{Command, Operation};

impl Command {
    /// Returns the feature level that the command needs; see [`LEVEL`](crate::LEVEL).
    #[must_use]
    pub fn level(&self) -> u32 {
        if self.is_rewrite() { OLDEST_LEVEL } else { self.level_as_part() }
    }

    fn level_as_part(&self) -> u32 {
        let own = match self {
            Self::Put { keep: true, .. } => Feature::NestedKeep.level(),
            Self::DeleteAll { .. } => Feature::WholeRanges.level(),
            Self::Transaction { then, otherwise, .. } => {
                then.iter().chain(otherwise).map(Operation::level).fold(OLDEST_LEVEL, u32::max)
            }
            _ => OLDEST_LEVEL,
        };
        self.parts().iter().map(Self::level_as_part).fold(own, u32::max)
    }
}

impl Operation {
    fn level(&self) -> u32 {
        match self {
            Self::PutKeeping { .. } => Feature::NestedKeep.level(),
            Self::DeleteAll { .. } | Self::ListAll(_) => Feature::WholeRanges.level(),
            _ => OLDEST_LEVEL,
        }
    }
}
