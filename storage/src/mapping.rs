//! Memory-mapped files, and the release of memory. This is the only file with `unsafe` code.
#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::ops::Range;

use memmap2::{Advice, Mmap, MmapMut, UncheckedAdvice};
use rustix::mm::madvise;

use crate::platform;

/// The size of a huge page in bytes, which is a multiple of that of all other pages.
const HUGE: usize = 2 << 20;
/// The size of the largest ordinary page in bytes. Linux also maps as much around a page fault.
const PAGE: usize = 64 << 10;

/// Returns the memory of a large buffer to the system, and loses its contents. An allocator may
/// keep freed memory until it has other work, which on an idle server is never.
pub(crate) fn discard(bytes: &mut [u8]) {
    let Some(aligned) = bytes.get_mut(bytes.as_ptr().align_offset(HUGE)..) else { return };
    let length = aligned.len() / HUGE * HUGE;
    if length > 0 {
        // SAFETY: these are whole pages within a slice that nobody else can access. They stay
        // mapped, and any contents are valid bytes. An error leaves them as they are.
        let _ = unsafe { madvise(aligned.as_mut_ptr().cast(), length, platform::DISCARD) };
    }
}

/// A file's bytes in memory.
#[derive(Debug)]
pub(crate) enum Mapping {
    /// Shared and writable: writes reach the file.
    Write(MmapMut),
    /// Read-only.
    Read(Mmap),
    /// An empty file, which cannot be mapped.
    Empty,
}

impl Mapping {
    /// Maps all of `file`, which must be open for reading and, if `writable`, for writing.
    pub(crate) fn new(file: &File, writable: bool) -> io::Result<Mapping> {
        if file.metadata()?.len() == 0 {
            return Ok(Mapping::Empty);
        }
        if writable {
            // SAFETY: the memory is valid as long as nobody shortens the file or changes it behind
            // our back. This crate never changes a file's length after creating it, its blocks are
            // allocated before it is mapped (so no access can fail for lack of space), and the
            // directory's lock keeps other servers out (a file in memory has no name by which
            // anybody could open it). Inside this process a file is written only by the owner of
            // its one writable mapping, while no reference into that exists.
            let map = unsafe { MmapMut::map_mut(file)? };
            Ok(Mapping::Write(map))
        } else {
            // SAFETY: as above, except that there is no lock, so a reader of a directory in use may
            // see bytes change. It keeps no references across such a change: all decoding reads
            // plain integers, and every length is checked against the slice's bounds, so changed
            // bytes cause a wrong checksum, not an out-of-bounds access. Servers never shorten
            // files either. The same holds for a second mapping of a file that this process writes
            // through another one: bytes written earlier change only if they were damaged, and the
            // reader does not examine at those behind them.
            let map = unsafe { Mmap::map(file)? };
            Ok(Mapping::Read(map))
        }
    }

    /// Returns all bytes.
    pub(crate) fn bytes(&self) -> &[u8] {
        match self {
            Mapping::Write(map) => map,
            Mapping::Read(map) => map,
            Mapping::Empty => &[],
        }
    }

    /// Lets the system reclaim the memory of the whole pages within a range. The bytes come back
    /// from its cache or from the file on the next access.
    pub(crate) fn release(&self, range: Range<usize>) {
        let start = range.start.next_multiple_of(PAGE);
        let end = range.end.min(self.bytes().len()) / PAGE * PAGE;
        if start >= end {
            return;
        }
        let advice = UncheckedAdvice::DontNeed;
        let length = end - start;
        // SAFETY: the pages are within a shared mapping of a file, so this discards no data: dirty
        // pages stay in the system's cache, which every later access and every flush sees.
        let advised = unsafe {
            match self {
                Mapping::Write(map) => map.unchecked_advise_range(advice, start, length),
                Mapping::Read(map) => map.unchecked_advise_range(advice, start, length),
                Mapping::Empty => Ok(()),
            }
        };
        // This is only a hint, so an error does no harm.
        drop(advised);
    }

    /// Switches read-ahead on or off. This is only a hint.
    pub(crate) fn read_ahead(&self, on: bool) {
        if let Mapping::Write(map) = self {
            drop(map.advise(if on { Advice::Normal } else { Advice::Random }));
        }
    }

    /// Maps the pages of a range, and reads those that the system's cache lacks. Returns false if
    /// one cannot be read, and on systems before Linux 5.14.
    pub(crate) fn populate(&self, range: Range<usize>) -> bool {
        platform::POPULATE.is_some_and(|advice| match self {
            Mapping::Write(map) => map.advise_range(advice, range.start, range.len()).is_ok(),
            Mapping::Read(map) => map.advise_range(advice, range.start, range.len()).is_ok(),
            Mapping::Empty => true,
        })
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_whole_huge_pages_within_a_slice_are_discarded() {
        let mut bytes = vec![7_u8; 5 * HUGE];
        let page = bytes.as_ptr().align_offset(HUGE);
        discard(&mut []);
        discard(&mut bytes[page + 1..page + 2 * HUGE - 1]);
        assert!(!bytes.contains(&0));
        discard(&mut bytes[page + 1..page + 4 * HUGE - 1]);
        let discarded = page + HUGE..page + 3 * HUGE;
        assert!(bytes.iter().enumerate().all(|(at, &byte)| (byte == 0) == discarded.contains(&at)));
    }
}
