//! The interface to the disk: every file system operation that this crate uses.
//!
//! The same log code runs over [`FileDisk`](crate::FileDisk) in a server and over
//! [`MemDisk`](crate::MemDisk) in a simulator, so it may rely only on what both guarantee.
//!
//! Disks and files are trait objects. With a type parameter, each crate that names a disk would
//! compile the storage and the engine again.

pub(super) mod file;
pub(super) mod ram;
pub(super) mod simulated;

use std::any::Any;
use std::fmt::Debug;
use std::io;
use std::ops::Range;

/// One flat directory of files.
///
/// Names are plain file names without a separator.
pub trait Disk: Any + Send + Sync {
    /// Creates a file of exactly `len` zero bytes with allocated blocks, so that later writes
    /// cannot run out of space. The new name is durable only after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// [`io::ErrorKind::StorageFull`] if there is no space, [`io::ErrorKind::AlreadyExists`] if the
    /// name is taken, or another I/O error. After an error the name is not left behind (unless the
    /// disk itself is gone).
    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>>;

    /// Maps an existing file with the contents that are *on the disk*: bytes that an earlier
    /// process failed to flush are not shown.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`], [`io::ErrorKind::InvalidData`] if the disk cannot read all of
    /// the file, or another I/O error.
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Maps an existing file like [`open`](Self::open), but may take its bytes from the system's
    /// cache. So they are those on the disk only if no flush of them can have failed. The file is
    /// not meant for appends: each of their flushes might write far more than they did.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    fn open_cached(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.open(name)
    }

    /// Maps an existing file like [`open_cached`](Self::open_cached), but need not read it. The
    /// caller asks [`DiskFile::is_readable`] before it looks at any bytes.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    fn open_unread(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        self.open_cached(name)
    }

    /// Maps an existing file that may already be mapped, to read what has been written to it so
    /// far.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`], or another I/O error.
    fn read(&self, name: &str) -> io::Result<Box<dyn DiskFile>>;

    /// Returns the names in the directory, sorted.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Removes a name. A file that is still mapped stays readable through its mapping. The removal
    /// is durable only after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`], or another I/O error.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Renames the file `from` to `to`, replacing any file of that name. The change is durable only
    /// after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Makes every create, remove and rename before this call durable.
    ///
    /// # Errors
    /// Any I/O error. It is then unknown which of those operations are durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Returns the number of bytes that can still be allocated.
    ///
    /// # Errors
    /// Any I/O error.
    fn available(&self) -> io::Result<u64>;
}

impl dyn Disk {
    /// Returns this disk as its own type, if that is `D`.
    pub fn downcast_ref<D: Disk>(&self) -> Option<&D> {
        (self as &dyn Any).downcast_ref()
    }
}

/// A mapped file. Its length never changes.
pub trait DiskFile: Debug + Send + Sync + 'static {
    /// Returns the length in bytes.
    fn len(&self) -> u64;

    /// Returns whether the file has no bytes at all (after a creation that a power cut
    /// interrupted).
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns all bytes, as written so far.
    fn bytes(&self) -> &[u8];

    /// Returns whether the disk can read a range. A look at [`bytes`](Self::bytes) that it cannot
    /// read may end the process. This waits for the disk, unless it was asked before.
    fn is_readable(&self, _range: Range<u64>) -> bool {
        true
    }

    /// Returns a reader for other threads, if the disk has any. Without one, state machines keep
    /// all their values in memory.
    fn reader(&self) -> Option<Box<dyn FileReader>> {
        None
    }

    /// Copies `data` to `offset`, in memory only. The system may write it to the disk at any time
    /// and in any order, in whole sectors of 512 bytes, and need not do so before a flush.
    ///
    /// # Panics
    /// Panics if the range is not inside the file.
    fn write(&mut self, offset: u64, data: &[u8]);

    /// Writes `head` and `data` one after the other, like [`write`](Self::write), to a file that
    /// grows by such records and is flushed while it grows.
    fn append(&mut self, offset: u64, head: &[u8], data: &[u8]) {
        self.write(offset, head);
        if !data.is_empty() {
            self.write(offset + head.len() as u64, data);
        }
    }

    /// Returns whether the system has refused a write. Every flush then fails.
    fn has_failed(&self) -> bool {
        false
    }

    /// Returns the number of bytes of small records that are best appended at once.
    fn buffer_size(&self) -> usize {
        0
    }

    /// Announces an append to `range` that is flushed soon, and that more will follow. Any bytes
    /// from the start of the range to the end of the file may be set to zero.
    fn zero_ahead(&mut self, _range: Range<u64>) {}

    /// Tells the system that the appends which [`zero_ahead`](Self::zero_ahead) announced are over.
    fn end_appends(&self) {}

    /// Tells the system that this process does not need to keep the pages within a range in memory.
    /// Changes neither the bytes nor their durability.
    fn release(&self, _range: Range<u64>) {}

    /// Returns a job that makes everything written in `range` *before this call* durable.
    fn flusher(&self, range: Range<u64>) -> Box<dyn Flush>;

    /// Returns an independent copy, for the explorer in `tests/sim`.
    ///
    /// # Panics
    /// Panics unless the file is one of the explorer's.
    #[cfg(feature = "planted-bugs")]
    fn fork(&self) -> Box<dyn DiskFile> {
        panic!("only the explorer's files can be copied")
    }
}

#[cfg(feature = "planted-bugs")]
impl Clone for Box<dyn DiskFile> {
    fn clone(&self) -> Self {
        self.fork()
    }
}

/// Reads a file without its mapping. It sees all that was written, even after the file is deleted.
pub trait FileReader: Send + Sync {
    /// Fills `bytes` from an offset, and waits for the disk if it must.
    ///
    /// # Errors
    /// Any I/O error.
    fn read(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()>;

    /// Does the same if that needs no wait, and returns whether it did.
    fn read_cached(&self, offset: u64, bytes: &mut [u8]) -> bool;
}

/// A flush that can run on another thread.
pub trait Flush: Send + 'static {
    /// Blocks until the bytes are durable.
    ///
    /// # Errors
    /// Any I/O error. A failed flush must never be retried and then reported as durable, because
    /// the system may have dropped the pages.
    fn run(&self) -> io::Result<()>;
}

/// The number of bytes of a long file that are flushed or released together.
const CHUNK: usize = 2 << 20;

/// The position of a reader that goes through a long file once. Mapped pages count as the process's
/// memory until they are released.
#[derive(Default)]
pub(crate) struct ReadCursor {
    chunk: usize,
}

impl ReadCursor {
    pub(crate) fn at(offset: usize) -> Self {
        Self { chunk: offset / CHUNK }
    }

    /// Moves to an offset, and releases the chunks that this leaves behind. The one before them is
    /// included, because a page fault also maps its neighbours.
    pub(crate) fn follow(&mut self, file: &dyn DiskFile, offset: usize) {
        let last = std::mem::replace(&mut self.chunk, offset / CHUNK);
        if last < self.chunk {
            file.release((last.saturating_sub(1) * CHUNK) as u64..(self.chunk * CHUNK) as u64);
        }
    }
}

/// Flushes a long file that is being written, if the bytes just written complete a chunk of it. One
/// flush of the whole file would hold up those of the log for as long as it takes.
pub(crate) fn flush_chunk(file: &dyn DiskFile, written: Range<usize>) -> io::Result<()> {
    if written.start / CHUNK != written.end / CHUNK {
        file.release(0..file.len());
        file.flusher(0..file.len()).run()?;
    }
    Ok(())
}
