//! The thread that closes deleted files.
//!
//! The last close of a deleted file waits until its cache and its blocks are freed. That must not
//! hold up the thread that appends or flushes.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::LazyLock;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use rustix::fs::fstatvfs;

/// Maximum number of files that wait. Further ones are closed by their owners.
const FILES: usize = 16;
/// The pause before each file.
const REST: Duration = Duration::from_millis(10);
/// Size in bytes from which closing a file takes long.
const LARGE: u64 = 4 << 20;
/// The free space, as a multiple of a file's size, below which its blocks are needed at once.
const AMPLE: u64 = 32;

/// Returns whether a file is deleted, and is better closed by [`close`].
pub(crate) fn may_wait(file: &File) -> bool {
    let free = || fstatvfs(file).map_or(0, |stat| stat.f_bavail.saturating_mul(stat.f_frsize));
    file.metadata()
        .is_ok_and(|it| it.nlink() == 0 && it.len() >= LARGE && free() / AMPLE >= it.len())
}

/// Drops a value on another thread, if that has room for it.
pub(crate) fn close(file: impl Send + 'static) {
    static QUEUE: LazyLock<SyncSender<Box<dyn Send>>> = LazyLock::new(|| {
        let (queue, files) = sync_channel(FILES);
        // Without the thread the queue is closed, and takes nothing.
        let named = thread::Builder::new().name("copycat-close".into());
        let _ = named.spawn(|| {
            for _file in files {
                // The owner lets go first, and the disk gets its work bit by bit.
                thread::sleep(REST);
            }
        });
        queue
    });
    drop(QUEUE.try_send(Box::new(file)));
}
