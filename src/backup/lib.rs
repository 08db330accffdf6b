//! Backups: a snapshot and every log entry that it refers to, in one file whose integrity can be
//! verified. [`archive`] keeps them at a target, and [`Restore`] and [`Remains`] make data
//! directories from them and from damaged ones. Nothing here needs a running server.
//!
//! | at | size | field |
//! |---|---|---|
//! | 0 | 8 | magic `CCATBACK` |
//! | 8 | 2 | format version |
//! | 10 | 2 | 0 |
//! | 12 | 4 | CRC32C of this 64-byte header, with this field set to 0 |
//! | 16 | 8 | index of the snapshot |
//! | 24 | 8 | term of the entry at that index |
//! | 32 | 8 | size of the snapshot file in bytes |
//! | 40 | 8 | number of entries |
//! | 48 | 16 | 0 |
//!
//! The header is followed by parts. Each part is `kind u32, length u32, checksum u32, 0 u32`,
//! followed by `length` bytes. The checksum is the CRC32C of kind, length and these bytes. The
//! parts are the snapshot file in order (kind 1), the entries by ascending index (kind 2), and the
//! end (kind 3): `number of parts before it u64, CRC32C of every byte before this part u32, 0 u32`.
//! Nothing follows the end.

mod apply_pieces;
pub mod archive;
mod contents;
mod error;
#[cfg(feature = "etcd")]
pub mod etcd;
mod foreign_formats;
pub mod from_state;
mod piece;
mod prefetch;
mod reader;
mod recover;
mod recovery_directory;
mod restore;
mod saved_entries;
mod saved_keys;
mod thinned_entries;
pub mod without_history;

pub use apply_pieces::Files;
pub use contents::{Contents, has_state};
pub use error::RestoreError;
pub use from_state::Chunks;
pub use piece::Draft;
pub use reader::{Header, Part, Reader};
pub use recover::{Losses, Recovered, Remains, Survivor};
pub use restore::{Descent, Restore, Restored, source_of};
pub use saved_keys::SavedKeys;

use copycat_engine as engine;
use copycat_storage::{EntryRef, SnapshotInfo};
use copycat_store as store;
use thiserror::Error;

const MAGIC: &[u8; 8] = b"CCATBACK";
const FORMAT: u16 = 1;
const HEADER: usize = 64;
const PART: usize = 16;
/// The length of an entry's fields before its data.
const ENTRY: usize = 42;
const SNAPSHOT: u32 = 1;
const LOGGED: u32 = 2;
const END: u32 = 3;
/// The maximum length of a part in bytes. It equals the size of the largest segment, which bounds
/// an entry.
const MOST: u32 = copycat_storage::MAX_SEGMENT;

/// The reason why a backup cannot be read.
#[derive(Debug, Error)]
pub enum BackupError {
    /// The backup is damaged or incomplete.
    #[error("the backup is damaged at byte {offset}: {reason}")]
    Damaged {
        /// The position of the damage in bytes.
        offset: u64,
        /// A description of the damage.
        reason: String,
    },
    /// The backup was made by a later version.
    #[error(
        "the backup has format version {found}, and this program knows {FORMAT}: use a newer one"
    )]
    FutureFormat {
        /// The format version of the backup.
        found: u16,
    },
    /// Reading the backup failed.
    #[error("the backup cannot be read: {0}")]
    Io(#[from] std::io::Error),
}

/// An encoder that produces a backup chunk by chunk.
#[derive(Debug)]
pub struct Encoder {
    parts: u64,
    crc: u32,
}

impl Encoder {
    /// Starts the backup of a snapshot. Returns the encoder and the first bytes.
    #[must_use]
    pub fn begin(info: &SnapshotInfo) -> (Self, Vec<u8>) {
        let mut out = vec![0; HEADER];
        out[..8].copy_from_slice(MAGIC);
        out[8..10].copy_from_slice(&FORMAT.to_le_bytes());
        out[16..24].copy_from_slice(&info.index.to_le_bytes());
        out[24..32].copy_from_slice(&info.term.to_le_bytes());
        out[32..40].copy_from_slice(&info.size.to_le_bytes());
        out[40..48].copy_from_slice(&info.references.to_le_bytes());
        let crc = crc32c::crc32c(&out);
        out[12..16].copy_from_slice(&crc.to_le_bytes());
        let crc = crc32c::crc32c(&out);
        (Self { parts: 0, crc }, out)
    }

    /// Encodes the next bytes of the snapshot file.
    ///
    /// # Panics
    /// Panics if there are more than 1 GiB.
    #[must_use]
    pub fn snapshot(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.part(SNAPSHOT, &[bytes])
    }

    /// Encodes the next entry.
    ///
    /// # Panics
    /// Panics if the entry is longer than the log allows.
    #[must_use]
    pub fn entry(&mut self, entry: EntryRef<'_>) -> Vec<u8> {
        let mut head = Vec::with_capacity(ENTRY);
        for number in [entry.index, entry.term, entry.time, entry.session, entry.sequence] {
            head.extend_from_slice(&number.to_le_bytes());
        }
        head.extend_from_slice(&[entry.kind, entry.mode]);
        self.part(LOGGED, &[&head, entry.data])
    }

    /// Encodes the end of the backup.
    #[must_use]
    pub fn end(mut self) -> Vec<u8> {
        let mut body = self.parts.to_le_bytes().to_vec();
        body.extend_from_slice(&self.crc.to_le_bytes());
        body.extend_from_slice(&[0; 4]);
        self.part(END, &[&body])
    }

    fn part(&mut self, kind: u32, chunks: &[&[u8]]) -> Vec<u8> {
        let length: usize = chunks.iter().map(|chunk| chunk.len()).sum();
        let length = u32::try_from(length)
            .ok()
            .filter(|&length| length <= MOST)
            .expect("a part of at most 1 GiB");
        let mut out = Vec::with_capacity(PART + length as usize);
        out.extend_from_slice(&kind.to_le_bytes());
        out.extend_from_slice(&length.to_le_bytes());
        let crc = chunks
            .iter()
            .fold(crc32c::crc32c(&out), |crc, chunk| crc32c::crc32c_append(crc, chunk));
        out.extend_from_slice(&crc.to_le_bytes());
        out.extend_from_slice(&[0; 4]);
        chunks.iter().for_each(|chunk| out.extend_from_slice(chunk));
        self.parts += 1;
        self.crc = crc32c::crc32c_append(self.crc, &out);
        out
    }
}
