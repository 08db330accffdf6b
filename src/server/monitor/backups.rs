//! The way of peers' notes to the schedule of automatic backups, and of its status to readers.

use crate::engine::ServerId;
use async_channel::{Receiver, Sender};
#[cfg(feature = "http")]
use copycat_http::BackupStatus;

/// The maximum number of unread notes, and the maximum size of one in bytes. Others are dropped.
const NOTES: usize = 256;
const NOTE_BYTES: usize = 16 * 1024;

pub(crate) struct Backups {
    sender: Sender<(ServerId, Vec<u8>)>,
    pub(crate) notes: Receiver<(ServerId, Vec<u8>)>,
    #[cfg(feature = "http")]
    status: std::sync::OnceLock<Box<dyn Fn() -> Option<BackupStatus> + Send + Sync>>,
}

impl Default for Backups {
    fn default() -> Self {
        let (sender, notes) = async_channel::bounded(NOTES);
        Self {
            sender,
            notes,
            #[cfg(feature = "http")]
            status: std::sync::OnceLock::new(),
        }
    }
}

impl Backups {
    /// Queues a member's note, if necessary in place of the oldest one.
    pub(crate) fn deliver(&self, from: ServerId, note: Vec<u8>) {
        if note.len() <= NOTE_BYTES {
            let _ = self.sender.force_send((from, note));
        }
    }

    /// Sets the source of the status. Only the first call has an effect.
    #[cfg(feature = "http")]
    pub(crate) fn show(&self, status: impl Fn() -> Option<BackupStatus> + Send + Sync + 'static) {
        let _ = self.status.set(Box::new(status));
    }

    /// Returns the status, or `None` if no member has a target.
    #[cfg(feature = "http")]
    pub(crate) fn status(&self) -> Option<BackupStatus> {
        self.status.get()?()
    }
}
