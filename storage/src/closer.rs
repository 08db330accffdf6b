//! The thread that closes deleted files.
//!
//! The last close of a deleted file waits until its cache and its blocks are freed. That must not
//! hold up the thread that appends or flushes. On a file system that is mounted with `discard` it
//! also holds up the disk, and every flush with it: some 40 ms for 60 MB. So the blocks are freed
//! bit by bit before the close, as RocksDB's `DeleteScheduler` does.
//!
//! **Invariant:** only a file that nobody can read any more loses its blocks. It has no name, and
//! no other reader has it open: each holds a shared lock ([`keep`]) for as long as it has.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, LazyLock};
use std::thread;
use std::time::Duration;

use rustix::fs::fstatvfs;

use crate::mapping::Mapping;
use crate::platform;

/// Maximum number of files that wait. Further ones are closed by their owners.
const FILES: usize = 32;
/// The pause before each file, and the longest one after a step.
const REST: Duration = Duration::from_millis(10);
/// The number of bytes that are freed in one step.
pub(crate) const STEP: u64 = 1 << 20;
/// Size in bytes from which closing a file takes long.
pub(crate) const LARGE: u64 = 4 << 20;
/// The free space, as a multiple of a file's size, below which its blocks are needed at once.
const AMPLE: u64 = 32;

/// The number of files that were handed to [`close`] and are not closed yet.
static WAITING: AtomicUsize = AtomicUsize::new(0);

/// Protects the contents of a file that was just opened, until it is closed.
///
/// # Errors
///
/// `NotFound` if the file was deleted since it was opened: its contents may be gone. The system's
/// error if it cannot be locked.
pub(crate) fn keep(file: &File) -> io::Result<()> {
    let locked = file.try_lock_shared();
    if file.metadata()?.nlink() == 0 {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(locked?)
}

/// Returns whether a file is deleted, and is better closed by [`close`].
pub(crate) fn may_wait(file: &File) -> bool {
    let free = || fstatvfs(file).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize));
    file.metadata()
        .is_ok_and(|it| it.nlink() == 0 && it.len() >= LARGE && free() / AMPLE >= it.len())
}

/// Returns the pause after a step while some files wait, or `None` if the file must be freed at
/// once. The pauses shrink, so that the steps keep up with writers of large values.
pub(crate) fn pause(waiting: usize) -> Option<Duration> {
    let hurry = u32::try_from(1 + waiting / 4).ok()?;
    (waiting <= FILES * 3 / 4).then(|| REST / hurry)
}

/// Closes a deleted file on another thread, if that has capacity for it.
pub(crate) fn close(file: Arc<File>, mapping: Mapping) {
    static QUEUE: LazyLock<SyncSender<(Arc<File>, Mapping)>> = LazyLock::new(|| {
        let (queue, files) = sync_channel::<(Arc<File>, Mapping)>(FILES);
        // Without the thread the queue is closed, and takes nothing.
        let named = thread::Builder::new().name("copycat-close".into());
        let _ = named.spawn(|| {
            for (file, mapping) in files {
                // The owner lets go first.
                thread::sleep(REST);
                drop(mapping);
                // After an error, the close frees the rest.
                let rest = || pause(WAITING.load(Ordering::Relaxed)).map(thread::sleep).is_some();
                let _ = free(file, rest);
                WAITING.fetch_sub(1, Ordering::Relaxed);
            }
        });
        queue
    });
    WAITING.fetch_add(1, Ordering::Relaxed);
    if QUEUE.try_send((file, mapping)).is_err() {
        WAITING.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Frees the blocks of a file that nobody can read any more, for as long as `rest` returns true.
///
/// It punches holes. Shortening the file would crash a program that has mapped it without a lock.
pub(crate) fn free(file: Arc<File>, mut rest: impl FnMut() -> bool) -> io::Result<()> {
    let Some(file) = Arc::into_inner(file) else { return Ok(()) };
    let metadata = file.metadata()?;
    if metadata.nlink() > 0 || file.try_lock().is_err() {
        return Ok(());
    }
    // A crash must not bring the file back with holes in it.
    file.sync_all()?;
    for step in 0..metadata.len() / STEP {
        if !may_wait(&file) {
            break;
        }
        platform::punch_hole(&file, step * STEP, STEP)?;
        if !rest() {
            break;
        }
    }
    Ok(())
}
