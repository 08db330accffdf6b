//! Reads that report a bad sector as an error. Through a mapping, it would raise SIGBUS.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::disk::FileReader;
use crate::mapping::Mapping;
use crate::{closer, platform};

/// The number of bytes that are tried together.
const PIECE: usize = 256 << 10;

/// The pieces of a mapped file that are known to be readable. An empty list stands for all.
#[derive(Debug, Default)]
pub(super) struct Tried(Box<[AtomicBool]>);

impl Tried {
    pub(super) fn none_of(mapping: &Mapping) -> Self {
        Self(mapping.bytes().chunks(PIECE).map(|_| AtomicBool::new(false)).collect())
    }

    /// Reads the pieces of a range that were not read before. Returns whether all are readable.
    pub(super) fn read(&self, file: &File, mapping: &Mapping, range: Range<usize>) -> bool {
        (range.start / PIECE..range.end.div_ceil(PIECE).min(self.0.len())).all(|number| {
            let piece = number * PIECE..mapping.bytes().len().min((number + 1) * PIECE);
            let is_readable = self.0[number].load(Relaxed)
                || mapping.populate(piece.clone())
                || file.read_exact_at(&mut vec![0; piece.len()], piece.start as u64).is_ok();
            self.0[number].store(is_readable, Relaxed);
            is_readable
        })
    }
}

/// The reader of a [`MappedFile`](super::MappedFile). It shares that file's descriptor, and with it
/// the lock that protects the contents of a deleted file.
pub(super) struct Reader {
    pub(super) file: Arc<File>,
    pub(super) is_in_memory: bool,
}

impl FileReader for Reader {
    fn read(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(bytes, offset)
    }

    fn read_cached(&self, offset: u64, bytes: &mut [u8]) -> bool {
        match self.is_in_memory {
            true => self.read(offset, bytes).is_ok(),
            false => platform::read_cached(&self.file, offset, bytes),
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if Arc::strong_count(&self.file) == 1 && closer::may_wait(&self.file) {
            closer::close(self.file.clone(), Mapping::Empty);
        }
    }
}
