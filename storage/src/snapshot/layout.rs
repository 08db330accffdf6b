//! The offsets of a snapshot file's parts, for a program that writes a changed copy as a stream.

use super::file::{self, Head, NAME, Reference, SnapshotInfo};
use std::ops::Range;

/// The header of a snapshot file.
#[derive(Clone, Copy, Debug)]
pub struct Layout(Head);

impl Layout {
    /// The bytes of the header.
    pub const HEADER: usize = file::HEADER;
    /// The bytes of a reference.
    pub const REFERENCE: usize = file::REFERENCE;
    /// The bytes of the payload that one checksum covers.
    pub const BLOCK: usize = file::BLOCK;

    /// Reads the beginning of a file of `size` bytes.
    pub fn read(beginning: &[u8], size: u64) -> Option<Self> {
        Head::decode(NAME, beginning, size).ok().map(Self)
    }

    /// Returns what it says of the snapshot.
    pub fn info(&self) -> SnapshotInfo {
        self.0.info
    }

    /// Returns the offset of the references. The runs of terms lie between the header and them.
    pub fn references(&self) -> Range<u64> {
        let start = (file::HEADER + file::RUN * self.0.runs) as u64;
        start..start + self.0.info.references * file::REFERENCE as u64
    }

    /// Decodes a whole number of references.
    pub fn decode_references(bytes: &[u8]) -> impl Iterator<Item = Reference> {
        bytes.as_chunks::<{ Self::REFERENCE }>().0.iter().map(|bytes| Reference::decode(bytes))
    }

    /// Encodes one.
    #[must_use]
    pub fn encode_reference(reference: &Reference) -> [u8; Self::REFERENCE] {
        reference.encode()
    }

    /// Returns the offset of the payload.
    pub fn payload(&self) -> Range<u64> {
        self.0.front() as u64..self.0.info.size
    }

    /// Returns the header for another payload, other references, and the checksum of those tables.
    #[must_use]
    pub fn with(&self, payload: usize, references: usize, checksum: u32) -> Self {
        let SnapshotInfo { index, term, time, .. } = self.0.info;
        let mut head = Head::new(index, term, time, payload, references, self.0.runs);
        head.info.checksum = checksum;
        Self(head)
    }

    /// Returns its bytes.
    pub fn encode(&self) -> Vec<u8> {
        self.0.encode().into()
    }
}
