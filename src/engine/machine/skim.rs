//! A pass over an encoded state that cuts parts out of it, without loading it.

use super::held_entries::HeldEntries;
use super::snapshot::{SnapshotError, SnapshotReader};
use super::{Held, TimerId};
use crate::sessions::Sessions;
use copycat_protocol::codec::{DecodeError, Encoder};
use copycat_protocol::format::skim::Skimmer;
use copycat_protocol::{Index, encode};

/// The pass, while it is in the part that the machine has written.
pub struct Cutter<'a, 'b> {
    /// The bytes.
    pub bytes: &'a mut Skimmer<'b>,
    live: HeldEntries,
}

impl Cutter<'_, '_> {
    /// Reads the next values. `read` is repeated with more bytes if it fails.
    pub fn read<T>(
        &mut self,
        mut read: impl FnMut(&mut SnapshotReader<'_>) -> Result<T, SnapshotError>,
    ) -> Result<T, DecodeError> {
        self.bytes.parse(|bytes| {
            let mut reader = SnapshotReader::new(bytes, &|_| None);
            Ok((read(&mut reader).map_err(DecodeError::of)?, reader.rest().len()))
        })
    }

    /// Reads the next value.
    #[allow(clippy::redundant_closure_for_method_calls)] // the method is of one lifetime only
    pub fn take<T: serde::de::DeserializeOwned>(&mut self) -> Result<T, DecodeError> {
        self.read(|reader| reader.read())
    }

    /// Releases an entry to which a part that was cut has referred.
    pub fn release(&mut self, held: &Held) {
        self.live.release(held.index());
    }
}

/// The entries that a state holds after a cut.
#[derive(Debug)]
pub struct Holds(HeldEntries);

impl Holds {
    /// Returns whether an entry is among them.
    #[must_use]
    pub fn has(&self, index: Index) -> bool {
        self.0.has(index)
    }

    /// Returns their number.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

/// Passes over the payload of a snapshot as far as `cut` reads the machine's part, and corrects
/// the engine's part for what that has cut.
pub fn cut_payload(
    bytes: &mut Skimmer<'_>,
    cut: impl FnOnce(&mut Cutter<'_, '_>) -> Result<(), DecodeError>,
) -> Result<Holds, DecodeError> {
    for _ in 0..u32::from_le_bytes(bytes.take()?) {
        bytes.take::<u8>()?;
    }
    bytes.decode(|from| super::frozen::begin(from).map(drop).map_err(DecodeError::of))?;
    bytes.pass_all::<(Index, u32)>()?;
    let (live, live_at) = bytes.apart(|bytes| bytes.decode(HeldEntries::load))?;
    bytes.pass_all::<(u64, TimerId, Vec<u8>)>()?;
    Sessions::pass(bytes)?;
    if !bytes.take::<bool>()? {
        return Ok(Holds(live));
    }
    let (length, length_at): (u64, _) = bytes.apart(Skimmer::take)?;
    let mut cutter = Cutter { bytes, live };
    cut(&mut cutter)?;
    let live = cutter.live;
    let mut to = Encoder::default();
    if bytes.has_cut() {
        let length = length.saturating_add_signed(bytes.growth());
        live.save(&mut to);
        bytes.replace(length_at, encode(&length));
        bytes.replace(live_at, to.finish());
    }
    Ok(Holds(live))
}
