//! A disk in a directory of a real file system.
//!
//! Files are read through mappings, and written with `pwrite`. A lock on the directory keeps a
//! second server out.

mod reading;

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufReader};
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{OFlags, fstatvfs};
use rustix::io::Errno;

use crate::closer;
use crate::disk::{Disk, DiskFile, FileReader, Flush};
use crate::mapping::Mapping;
use crate::{file_names, platform};
use reading::{Reader, VerifiedChunks};

/// Permissions of new files. Only the owner may read them, because they contain keys and values.
const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;
/// Name of the lock file. The file is empty; the lock on it marks the directory as in use by a
/// server.
const LOCK: &str = "LOCK";
/// Names of the file with a server's last hour, and of its successor while that is written. Older
/// releases refuse a directory with an unknown name. They take these two for leftovers and delete
/// them, so a server can go back. No segment has version 0.
pub const HISTORY: [&str; 2] = ["0000000001-0000.tmp", "0000000002-0000.tmp"];
/// Names that may exist next to a server's files: its lock, the markers of a restore and of
/// a first start, its history, and a directory that some file systems have in their root.
const BESIDE: [&str; 8] =
    [LOCK, "lost+found", RESTORING, RESTORED_FROM, NEW_ADMIN, FIRST_START, HISTORY[0], HISTORY[1]];
/// The file with the hash of a token that a restore has printed, until the cluster has that token.
pub const NEW_ADMIN: &str = "admin.hash";
/// The file that names the state from which a restored cluster has begun.
pub const RESTORED_FROM: &str = "restored-from";
/// The empty file by which `copycat init` lets a new directory take part in a bootstrap.
pub const FIRST_START: &str = "first-start";
/// Number of bytes that an open reads at once.
const CHUNK: usize = 1 << 20;
/// Number of bytes ahead of small appends that are written with the next flush. The first write to
/// an allocated block changes the file's metadata, which doubles the time of a flush. This way, few
/// flushes pay for that.
const AHEAD: usize = 128 << 10;
/// The zeros of one write ahead. It makes a folio of that size, which some systems flush whole.
static ZEROS: [u8; 16 << 10] = [0; _];
/// Size in bytes of the write buffer of a segment.
const BUFFER: usize = 64 << 10;
/// Marker of an incomplete restore. While it exists, nothing in the directory is valid.
const RESTORING: &str = "restore.part";

/// Reason why a directory could not be used.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// Another process holds the directory's lock.
    #[error(
        "{} is already in use by another server (or is being checked): stop that server or choose \
         another directory",
        path.display()
    )]
    InUse {
        /// The directory.
        path: PathBuf,
    },
    /// A restore into the directory was started but not completed.
    #[error("the restore into {} was not completed, so its files are unusable: restore again",
        path.display())]
    Unfinished {
        /// The directory.
        path: PathBuf,
    },
    /// An I/O operation failed.
    #[error("cannot use {} as a data directory: {source}", path.display())]
    Io {
        /// The directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
}

#[derive(Debug)]
struct Shared {
    path: PathBuf,
    /// Handle of the directory itself, for syncing it.
    directory: File,
    /// The locked file. `None` if there is no lock file.
    lock: Option<File>,
    writable: bool,
}

impl Drop for Shared {
    fn drop(&mut self) {
        // Closing is not enough: a child process that another thread is just starting has a copy of
        // the descriptor, and would keep the lock until its `exec`.
        let _ = self.lock.as_ref().map(File::unlock);
    }
}

/// A [`Disk`] in a directory of a file system. The directory stays locked while a clone of the disk
/// exists. Mapped files do not hold the lock and may outlive it.
///
/// The file system must back `fallocate` with real blocks that later writes use (ext4, XFS). On a
/// copy-on-write file system, a write to a mapped file can still hit a full disk.
#[derive(Debug, Clone)]
pub struct FileDisk {
    shared: Arc<Shared>,
}

impl FileDisk {
    /// Opens and locks `dir`, creating it and its parents if they are missing.
    ///
    /// # Errors
    /// [`DirectoryError::InUse`] if another process (or another `FileDisk` in this one) has it
    /// open, [`DirectoryError::Unfinished`] if a restore was not completed.
    pub fn open(dir: impl AsRef<Path>) -> Result<FileDisk, DirectoryError> {
        let disk = FileDisk::take(dir.as_ref())?;
        if disk.is_restoring() {
            return Err(DirectoryError::Unfinished { path: disk.path().to_owned() });
        }
        Ok(disk)
    }

    /// Opens `dir` like [`FileDisk::open`], to restore data into it. Until [`FileDisk::complete`]
    /// is called nobody else can open it, even if this process dies. Deletes the remains of an
    /// earlier restore that was not completed, and no other files.
    ///
    /// # Errors
    /// [`DirectoryError::InUse`], or an I/O error, which includes that the directory is not empty.
    pub fn restore(dir: impl AsRef<Path>) -> Result<FileDisk, DirectoryError> {
        let disk = FileDisk::take(dir.as_ref())?;
        let begun = disk.list().and_then(|found| {
            if disk.is_restoring() {
                let mut own = found.iter().filter(|name| file_names::is_own(name));
                own.try_for_each(|name| disk.remove(name))?;
            } else if found.is_empty() {
                new_file().create_new(true).open(disk.file(RESTORING))?;
            } else {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            disk.sync_dir()
        });
        match begun {
            Ok(()) => Ok(disk),
            Err(source) => Err(DirectoryError::Io { path: disk.path().to_owned(), source }),
        }
    }

    /// Marks all files as the remains of an incomplete restore, in one durable step.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn invalidate(&self) -> io::Result<()> {
        self.writable()?;
        new_file().create_new(true).open(self.file(RESTORING))?;
        self.sync_dir()
    }

    /// Marks the restored data as valid. Call this when all of it is durable.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn complete(&self) -> io::Result<()> {
        fs::remove_file(self.file(RESTORING))?;
        self.sync_dir()
    }

    fn open_file(&self, name: &str, write: bool) -> io::Result<File> {
        let open = || {
            let file = OpenOptions::new().read(true).write(write).open(self.file(name))?;
            // Nobody deletes files in a directory that is open for a check.
            if self.shared.writable {
                closer::keep(&file)?;
            }
            if write {
                platform::fill_holes(&file)?;
            }
            Ok(file)
        };
        // A file that was deleted meanwhile may have been replaced by another.
        open().or_else(
            |e: io::Error| if e.kind() == io::ErrorKind::NotFound { open() } else { Err(e) },
        )
    }

    fn is_restoring(&self) -> bool {
        self.file(RESTORING).exists()
    }

    fn take(path: &Path) -> Result<FileDisk, DirectoryError> {
        let io = |source| DirectoryError::Io { path: path.to_owned(), source };
        create_directory(path).map_err(io)?;
        let lock = new_file().create(true).truncate(false).open(path.join(LOCK)).map_err(io)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(DirectoryError::InUse { path: path.to_owned() });
            }
            Err(TryLockError::Error(source)) => return Err(io(source)),
        }
        let directory = File::open(path).map_err(io)?;
        Ok(FileDisk {
            shared: Arc::new(Shared {
                path: path.to_owned(),
                directory,
                lock: Some(lock),
                writable: true,
            }),
        })
    }

    /// Opens `dir` read-only, for an offline check. Nothing is written, and every operation that
    /// would change something fails. No server can open the directory while this disk exists, but
    /// other readers can.
    ///
    /// # Errors
    /// [`DirectoryError::InUse`] if a server has the directory open, because its contents would
    /// change during the check. [`DirectoryError::Io`] if the directory is missing or cannot be
    /// read.
    pub fn open_read_only(dir: impl AsRef<Path>) -> Result<FileDisk, DirectoryError> {
        let path = dir.as_ref();
        let directory = File::open(path)
            .and_then(|file| {
                if file.metadata()?.is_dir() {
                    Ok(file)
                } else {
                    Err(io::Error::from(io::ErrorKind::NotADirectory))
                }
            })
            .map_err(|source| DirectoryError::Io { path: path.to_owned(), source })?;
        // A copy of a directory may lack the lock file, but no server uses a directory without one.
        let lock = File::open(path.join(LOCK)).ok();
        if lock
            .as_ref()
            .is_some_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)))
        {
            return Err(DirectoryError::InUse { path: path.to_owned() });
        }
        if path.join(RESTORING).exists() {
            return Err(DirectoryError::Unfinished { path: path.to_owned() });
        }
        Ok(FileDisk {
            shared: Arc::new(Shared { path: path.to_owned(), directory, lock, writable: false }),
        })
    }

    /// Returns the directory's permissions if anyone but its owner has access. A directory that was
    /// created that way keeps its permissions.
    pub fn others_may(&self) -> Option<u32> {
        let mode = self.shared.directory.metadata().ok()?.permissions().mode() & 0o777;
        (mode & !DIRECTORY_MODE != 0).then_some(mode)
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        &self.shared.path
    }

    fn writable(&self) -> io::Result<()> {
        if self.shared.writable {
            Ok(())
        } else {
            Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the directory was opened for reading only",
            ))
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.shared.path.join(name)
    }
}

/// Deletes the files of a data directory, for callers that created them in vain. Other files stay.
///
/// # Errors
/// Any I/O error, or that the directory is in use. In the latter case nothing is deleted.
pub fn clear_directory(dir: impl AsRef<Path>) -> Result<(), DirectoryError> {
    let disk = FileDisk::take(dir.as_ref())?;
    delete_own(disk.path())
        .map_err(|source| DirectoryError::Io { path: disk.path().to_owned(), source })
}

fn delete_own(dir: &Path) -> io::Result<()> {
    let is_own = |name: &str| {
        [LOCK, RESTORING, RESTORED_FROM, NEW_ADMIN].contains(&name) || file_names::is_own(name)
    };
    let mut last = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        match name.to_str() {
            // The marker that invalidates the other files is deleted last.
            Some(RESTORING) => last.push(entry.path()),
            Some(name) if is_own(name) => fs::remove_file(entry.path())?,
            _ => {}
        }
    }
    last.iter().try_for_each(fs::remove_file)
}

/// Returns the options for files that only this server may access. They refuse to follow a symbolic
/// link that somebody else has placed there.
fn new_file() -> OpenOptions {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .mode(FILE_MODE)
        .custom_flags(OFlags::NOFOLLOW.bits().cast_signed());
    options
}

/// Creates a directory and its missing parents, and makes each durable in its parent.
///
/// # Errors
/// Any I/O error.
pub fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    create_directory(parent)?;
    match fs::DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => {}
    }
    File::open(parent)?.sync_all()
}

/// Reads a file to its end. If a *mapped* page cannot be read, the system ends the process by a
/// signal (SIGBUS), without a word about the file. So a bad sector must be found before that.
fn read_all(file: &File) -> io::Result<()> {
    // Read-ahead would leave large folios in the page cache, and flushing one page would then write
    // two mebibytes.
    platform::read_ahead(file, false)?;
    match io::copy(&mut BufReader::with_capacity(CHUNK, file), &mut io::sink()) {
        Ok(_) => platform::read_ahead(file, true),
        Err(error) if error.raw_os_error() == Some(Errno::IO.raw_os_error()) => {
            Err(io::Error::new(io::ErrorKind::InvalidData, error))
        }
        Err(error) => Err(error),
    }
}

impl Disk for FileDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>> {
        self.writable()?;
        let path = self.file(name);
        let file = new_file().create_new(true).open(&path)?;
        // Never allocate by writing zeros: that leaves large folios in the page cache, and flushing
        // one page then writes a mebibyte.
        let made = platform::allocate(&file, len)
            .and_then(|()| closer::keep(&file))
            .and_then(|()| Mapping::new(&file, true));
        match made {
            Ok(mapping) => Ok(Box::new(MappedFile::new(Arc::new(file), mapping))),
            Err(error) => {
                // Report the first error. If the file is left behind, the next open deletes it.
                let _ = fs::remove_file(&path);
                Err(error)
            }
        }
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let writable = self.shared.writable;
        let file = self.open_file(name, writable)?;
        // After a failed flush the page cache holds bytes that are marked clean but are not on the
        // disk. Write out the dirty pages, then drop the cache, so that the disk itself is read.
        if writable {
            platform::flush(&file)?;
        }
        platform::drop_cache(&file)?;
        read_all(&file)?;
        let mapping = Mapping::new(&file, writable)?;
        Ok(Box::new(MappedFile::new(Arc::new(file), mapping)))
    }

    fn open_cached(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        // An offline check is asked about the disk itself.
        if !self.shared.writable {
            return self.open(name);
        }
        let file = self.open_file(name, true)?;
        platform::flush(&file)?;
        let mapping = Mapping::new(&file, true)?;
        // This copies no bytes, but only a read tells the cause of a failure.
        if !mapping.populate(0..mapping.bytes().len()) {
            read_all(&file)?;
        }
        Ok(Box::new(MappedFile::new(Arc::new(file), mapping)))
    }

    fn open_unread(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        if !self.shared.writable {
            return self.open(name);
        }
        let file = self.open_file(name, true)?;
        platform::flush(&file)?;
        Ok(Box::new(MappedFile::unread(file, true)?))
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(MappedFile::unread(self.open_file(name, false)?, false)?))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.shared.path)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if !BESIDE.contains(&name.as_str()) {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.writable()?;
        let open = new_file().open(self.file(name));
        fs::remove_file(self.file(name))?;
        if let Some(file) = open.ok().filter(closer::may_wait) {
            closer::close(Arc::new(file), Mapping::Empty);
        }
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.writable()?;
        fs::rename(self.file(from), self.file(to))
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.writable()?;
        self.shared.directory.sync_all()
    }

    fn available(&self) -> io::Result<u64> {
        let stat = fstatvfs(&self.shared.directory).map_err(io::Error::from)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

/// A file of a [`FileDisk`], or of a [`RamDisk`](crate::RamDisk).
#[derive(Debug)]
pub(crate) struct MappedFile {
    file: Arc<File>,
    mapping: Mapping,
    /// The offset up to which appends need no zeros ahead; 0 before the first one.
    ahead: usize,
    tried: VerifiedChunks,
    /// The error of the first write that failed. Where a file system copies each block that is
    /// written, as Btrfs and ZFS do, allocated space does not prevent that.
    error: Option<Arc<io::Error>>,
}

impl MappedFile {
    pub(crate) fn new(file: Arc<File>, mapping: Mapping) -> MappedFile {
        MappedFile { file, mapping, ahead: 0, tried: VerifiedChunks::default(), error: None }
    }

    fn unread(file: File, writable: bool) -> io::Result<MappedFile> {
        let mapping = Mapping::new(&file, writable)?;
        let tried = VerifiedChunks::none_of(&mapping);
        Ok(MappedFile { file: Arc::new(file), mapping, ahead: 0, tried, error: None })
    }
}

impl Drop for MappedFile {
    fn drop(&mut self) {
        if closer::may_wait(&self.file) {
            closer::close(self.file.clone(), std::mem::replace(&mut self.mapping, Mapping::Empty));
        }
    }
}

fn position(offset: u64) -> usize {
    usize::try_from(offset).expect("an offset inside a mapping fits memory")
}

impl DiskFile for MappedFile {
    fn len(&self) -> u64 {
        self.mapping.bytes().len() as u64
    }

    fn bytes(&self) -> &[u8] {
        self.mapping.bytes()
    }

    fn is_readable(&self, range: Range<u64>) -> bool {
        self.tried.read(&self.file, &self.mapping, position(range.start)..position(range.end))
    }

    fn reader(&self) -> Option<Box<dyn FileReader>> {
        let is_in_memory = platform::is_in_memory(&self.file);
        Some(Box::new(Reader { file: self.file.clone(), is_in_memory }))
    }

    fn write(&mut self, offset: u64, data: &[u8]) {
        assert!(offset + data.len() as u64 <= self.len(), "a write stays inside the file");
        // Through the mapping, an error would be a signal.
        if let Err(error) = self.file.write_all_at(data, offset) {
            self.error.get_or_insert(error.into());
        }
    }

    fn has_failed(&self) -> bool {
        self.error.is_some()
    }

    fn buffer_size(&self) -> usize {
        BUFFER
    }

    fn zero_ahead(&mut self, range: Range<u64>) {
        let start = position(range.start);
        let end = position(range.end);
        if self.ahead == 0 {
            // Read-ahead makes folios of up to two mebibytes.
            self.mapping.read_ahead(false);
            self.ahead = start;
        } else if start > self.ahead {
            // Other appends have passed the zeros, and would mostly overwrite further ones.
            self.ahead = start + AHEAD;
        }
        if end <= self.ahead {
            return;
        }
        let last = self.bytes().len().min(end.next_multiple_of(AHEAD));
        while self.ahead < last {
            let length = (ZEROS.len() - self.ahead % ZEROS.len()).min(last - self.ahead);
            // Without them, flushes only take longer.
            let _ = self.file.write_all_at(&ZEROS[..length], self.ahead as u64);
            self.ahead += length;
        }
    }

    fn end_appends(&self) {
        self.mapping.read_ahead(true);
    }

    fn release(&self, range: Range<u64>) {
        self.mapping.release(position(range.start)..position(range.end));
    }

    fn flusher(&self, _range: Range<u64>) -> Box<dyn Flush> {
        Box::new(FileFlush { file: Arc::clone(&self.file), error: self.error.clone() })
    }
}

/// A job that makes a [`MappedFile`] durable.
#[derive(Debug)]
struct FileFlush {
    file: Arc<File>,
    error: Option<Arc<io::Error>>,
}

impl Flush for FileFlush {
    fn run(&self) -> io::Result<()> {
        match &self.error {
            Some(error) => Err(io::Error::new(error.kind(), error.clone())),
            None => platform::flush(&self.file),
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests;

#[cfg(all(test, target_os = "linux"))]
mod freeing_tests;
