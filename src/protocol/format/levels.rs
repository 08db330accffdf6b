//! The feature level from which a command may be logged, and the bytes of a request to set it.

use super::Feature;
use crate::access::AccessChange;
use crate::store::history::{self, Scope, Undo};
use crate::store::{Command, Operation};
use crate::{LevelChange, OLDEST_LEVEL};
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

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
            Self::Import(_) => Feature::Imports.level(),
            Self::History(history::Command::Undo(Undo { scope: Scope::Unchanged(_), .. })) => {
                Feature::Interventions.level()
            }
            Self::History(history::Command::CompactKey { .. }) => Feature::GuardedPast.level(),
            Self::Transaction { then, otherwise, .. } => {
                then.iter().chain(otherwise).map(Operation::level).fold(OLDEST_LEVEL, u32::max)
            }
            _ => OLDEST_LEVEL,
        };
        self.parts().iter().map(Self::level_as_part).fold(own, u32::max)
    }
}

impl AccessChange {
    /// Returns the feature level that the change needs.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Enable(_)
            | Self::Disable
            | Self::PutRole(..)
            | Self::DeleteRole(_)
            | Self::CreateToken(_)
            | Self::Revoke(_) => OLDEST_LEVEL,
            Self::Rotate(..)
            | Self::CreateBound(..)
            | Self::PutIssuer(..)
            | Self::DeleteIssuer(_)
            | Self::SetKeys { .. }
            | Self::NoteUses(_) => Feature::Identities.level(),
        }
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

/// The bit of an encoded [`LevelChange`] that finalizes.
const FINALIZE: u32 = 1 << 31;

impl Encode for LevelChange {
    fn encode<E: Encoder>(&self, to: &mut E) -> Result<(), EncodeError> {
        (self.level.min(FINALIZE - 1) | if self.finalize { FINALIZE } else { 0 }).encode(to)
    }
}

impl<C> Decode<C> for LevelChange {
    fn decode<D: Decoder<Context = C>>(from: &mut D) -> Result<Self, DecodeError> {
        u32::decode(from).map(|it| Self { level: it & !FINALIZE, finalize: it & FINALIZE != 0 })
    }
}

bincode::impl_borrow_decode!(LevelChange);
