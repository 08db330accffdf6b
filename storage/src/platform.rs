//! The system calls that only Linux has, and their replacements on other systems.
//!
//! On macOS, `fsync` leaves data in the drive's cache. [`File::sync_data`] and [`File::sync_all`]
//! use `F_FULLFSYNC` there, so every flush of a file or a directory must end in one of them.

use std::fs::File;
use std::io;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

#[cfg(target_os = "linux")]
pub(crate) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(crate) use portable::*;

/// Gives a new file its length and its blocks. On macOS, rustix uses `F_PREALLOCATE`.
pub(crate) fn allocate(file: &File, len: u64) -> io::Result<()> {
    fallocate(file, FallocateFlags::empty(), 0, len).map_err(|error| match error {
        Errno::OPNOTSUPP => io::Error::new(
            io::ErrorKind::Unsupported,
            "this file system cannot allocate blocks ahead of use (fallocate): choose ext4 or XFS",
        ),
        error => io::Error::from(error),
    })
}

#[cfg(target_os = "linux")]
mod linux {
    use std::fs::File;
    use std::io::{self, IoSliceMut};
    use std::os::unix::fs::MetadataExt;

    use rustix::fs::{Advice, FallocateFlags, MemfdFlags, fadvise, fallocate, memfd_create};
    use rustix::io::{ReadWriteFlags, preadv2};

    /// The advice that returns anonymous pages to the system.
    pub(crate) const DISCARD: rustix::mm::Advice = rustix::mm::Advice::LinuxDontNeed;

    /// Makes a file's contents durable. One fdatasync writes every dirty page, including those
    /// dirtied through a mapping. It costs as much as one msync, however many ranges are dirty.
    pub(crate) fn flush(file: &File) -> io::Result<()> {
        file.sync_data()
    }

    /// Allocates the holes of a sparse copy. On a full disk, a write to one would end in SIGBUS.
    pub(crate) fn fill_holes(file: &File) -> io::Result<()> {
        let found = file.metadata()?;
        if found.blocks() * 512 < found.len() {
            fallocate(file, FallocateFlags::empty(), 0, found.len())?;
        }
        Ok(())
    }

    /// Frees the blocks of a range, and keeps the file's length.
    pub(crate) fn punch_hole(file: &File, offset: u64, len: u64) -> io::Result<()> {
        Ok(fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, offset, len)?)
    }

    /// Switches read-ahead on or off.
    pub(crate) fn read_ahead(file: &File, on: bool) -> io::Result<()> {
        Ok(fadvise(file, 0, None, if on { Advice::Normal } else { Advice::Random })?)
    }

    /// Drops a file's clean pages from the cache.
    pub(crate) fn drop_cache(file: &File) -> io::Result<()> {
        Ok(fadvise(file, 0, None, Advice::DontNeed)?)
    }

    /// The advice that maps pages, and fails if one cannot be read.
    pub(crate) const POPULATE: Option<memmap2::Advice> = Some(memmap2::Advice::PopulateRead);

    /// Fills `bytes` from the cache. Returns false if that lacks some, or if the file system cannot
    /// tell.
    pub(crate) fn read_cached(file: &File, offset: u64, bytes: &mut [u8]) -> bool {
        let length = bytes.len();
        preadv2(file, &mut [IoSliceMut::new(bytes)], offset, ReadWriteFlags::NOWAIT) == Ok(length)
    }

    /// Returns whether a file is in a tmpfs, as those of [`nameless`] are.
    pub(crate) fn is_in_memory(file: &File) -> bool {
        const TMPFS: rustix::fs::FsWord = 0x0102_1994;
        rustix::fs::fstatfs(file).is_ok_and(|it| it.f_type == TMPFS)
    }

    /// Creates an empty file that exists only in memory.
    pub(crate) fn nameless() -> io::Result<File> {
        Ok(File::from(memfd_create("copycat", MemfdFlags::CLOEXEC)?))
    }
}

#[cfg(any(test, not(target_os = "linux")))]
#[cfg_attr(target_os = "linux", allow(dead_code))]
mod portable {
    use std::fs::{self, File};
    use std::io;
    use std::os::unix::fs::OpenOptionsExt;
    use std::sync::atomic::{AtomicU64, Ordering};

    use memmap2::{MmapOptions, MmapRaw};

    pub(crate) const DISCARD: rustix::mm::Advice = rustix::mm::Advice::DontNeed;

    /// Only msync promises to write pages that were dirtied through a mapping. All mappings of a
    /// file share its pages, so the flushing thread uses one of its own.
    pub(crate) fn flush(file: &File) -> io::Result<()> {
        if file.metadata()?.len() > 0 {
            let read_only = |_| MmapOptions::new().map_raw_read_only(file);
            MmapRaw::map_raw(file).or_else(read_only)?.flush()?;
        }
        file.sync_all()
    }

    /// macOS allocates only at the end of a file.
    pub(crate) fn fill_holes(_: &File) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn punch_hole(_: &File, _offset: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Read-ahead does harm only with the large folios of Linux.
    pub(crate) fn read_ahead(_: &File, _on: bool) -> io::Result<()> {
        Ok(())
    }

    /// There is no portable call for this, so reads may come from the cache.
    pub(crate) fn drop_cache(_: &File) -> io::Result<()> {
        Ok(())
    }

    pub(crate) const POPULATE: Option<memmap2::Advice> = None;

    /// There is no portable way to tell what is cached.
    pub(crate) fn read_cached(_: &File, _offset: u64, _: &mut [u8]) -> bool {
        false
    }

    pub(crate) fn is_in_memory(_: &File) -> bool {
        false
    }

    /// Creates a temporary file and removes its name, so that it disappears with its last user.
    pub(crate) fn nameless() -> io::Result<File> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = std::env::temp_dir().join(format!("copycat-{}-{number}", std::process::id()));
        let mut options = File::options();
        let file = options.read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        fs::remove_file(&path)?;
        Ok(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mapping::Mapping;
    use std::os::unix::fs::{FileExt, MetadataExt};

    #[test]
    fn portable_file_is_private_and_can_be_flushed_while_mapped() -> io::Result<()> {
        let file = portable::nameless()?;
        assert_eq!((file.metadata()?.nlink(), file.metadata()?.mode() & 0o077), (0, 0));
        portable::flush(&file)?;
        allocate(&file, 3)?;
        let mapping = Mapping::new(&file, true)?;
        file.write_all_at(b"abc", 0)?;
        portable::flush(&file)?;
        assert_eq!(mapping.bytes(), b"abc");
        Ok(())
    }
}
