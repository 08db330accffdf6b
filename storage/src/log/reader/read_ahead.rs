//! The bytes of a segment that follow a value, for the reads of its neighbours.
//!
//! Keys that were written in their order have their values in that order in the log, and a list
//! reads them one after the other. A system call costs more than the copy of a short value.

use std::ops::Range;
use std::sync::Arc;

use super::File;

/// The number of bytes that are read at a time.
const BYTES: usize = 64 * 1024;
/// The longest value that is worth its second copy.
const LONGEST: usize = BYTES / 4;
/// The most bytes between two values that count as neighbours.
const GAP: usize = 4096;

/// A buffer that a series of reads shares. It takes only bytes that are in the system's cache, and
/// verifies none of them.
#[derive(Default)]
pub struct ReadAhead {
    /// The file of the last read, and the offset at which that has ended.
    last: Option<(Arc<File>, usize)>,
    /// Bytes of that file, and the offset of the first.
    bytes: Vec<u8>,
    start: usize,
}

impl std::fmt::Debug for ReadAhead {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ReadAhead").finish_non_exhaustive()
    }
}

impl ReadAhead {
    /// Returns a range of a file whose entries end at the offset `end`, if it follows the last one.
    pub(super) fn get(
        &mut self,
        file: &Arc<File>,
        range: Range<usize>,
        end: usize,
    ) -> Option<&[u8]> {
        let last = self.last.replace((file.clone(), range.end));
        let follows = last.is_some_and(|(last_file, last_end)| {
            Arc::ptr_eq(&last_file, file) && (last_end..=last_end + GAP).contains(&range.start)
        });
        if !follows || range.len() > LONGEST {
            self.bytes.clear();
            return None;
        }
        if self.bytes.is_empty() || range.end > self.start + self.bytes.len() {
            self.start = range.start;
            self.bytes.resize(BYTES.min(end - range.start), 0);
            if !file.reader.read_cached(range.start as u64, &mut self.bytes) {
                self.bytes.clear();
            }
        }
        self.bytes.get(range.start - self.start..range.end - self.start)
    }
}
