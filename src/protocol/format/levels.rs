//! The feature level from which a command may be logged, and the bytes of a request to set it.

use super::Feature;
use crate::store::Command;
use crate::{LevelChange, OLDEST_LEVEL};
use bincode::de::Decoder;
use bincode::enc::Encoder;
use bincode::error::{DecodeError, EncodeError};
use bincode::{Decode, Encode};

impl Command {
    /// Returns the feature level that the command needs; see [`LEVEL`](crate::LEVEL).
    #[must_use]
    pub fn level(&self) -> u32 {
        let own = match self {
            Self::Returning { command, .. } if matches!(**command, Self::Add { .. }) => {
                Feature::CounterTtls.level()
            }
            _ => OLDEST_LEVEL,
        };
        self.parts().iter().map(Self::level).fold(own, u32::max)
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
