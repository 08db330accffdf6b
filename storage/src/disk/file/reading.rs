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
const CHUNK: usize = 256 << 10;

/// The chunks of a mapped file that are known to be readable. An empty list stands for all.
#[derive(Debug, Default)]
pub(super) struct VerifiedChunks(Box<[AtomicBool]>);

impl VerifiedChunks {
    pub(super) fn none_of(mapping: &Mapping) -> Self {
        Self(mapping.bytes().chunks(CHUNK).map(|_| AtomicBool::new(false)).collect())
    }

    /// Reads the chunks of a range that were not read before. Returns whether all are readable.
    pub(super) fn read(&self, file: &File, mapping: &Mapping, range: Range<usize>) -> bool {
        (range.start / CHUNK..range.end.div_ceil(CHUNK).min(self.0.len())).all(|number| {
            let chunk = number * CHUNK..mapping.bytes().len().min((number + 1) * CHUNK);
            let is_readable = self.0[number].load(Relaxed)
                || mapping.populate(chunk.clone())
                || file.read_exact_at(&mut vec![0; chunk.len()], chunk.start as u64).is_ok();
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
