//! The way of peers' notes to the schedule of automatic backups, and of its status to readers.

use crate::engine::{Index, ServerId};
use async_channel::{Receiver, Sender};
#[cfg(feature = "http")]
use copycat_http::BackupStatus;
use copycat_protocol::report::Report;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

/// The maximum number of unread notes, and the maximum size of one in bytes. Others are dropped.
const NOTES: usize = 256;
const NOTE_BYTES: usize = 16 * 1024;

pub(crate) struct Backups {
    /// The bytes of the backups on the file system of the data.
    pub(crate) shared_bytes: AtomicU64,
    /// The index of this member's last backup without keys, or 0.
    pub(crate) empty: AtomicU64,
    /// The fields `shipped` and `shipping_error` of this member's report.
    shipped: Mutex<(Option<Index>, Option<String>)>,
    sender: Sender<(ServerId, Vec<u8>)>,
    pub(crate) notes: Receiver<(ServerId, Vec<u8>)>,
    #[cfg(feature = "http")]
    status: std::sync::OnceLock<Box<dyn Fn() -> Option<BackupStatus> + Send + Sync>>,
}

impl Default for Backups {
    fn default() -> Self {
        let (sender, notes) = async_channel::bounded(NOTES);
        Self {
            shared_bytes: 0.into(),
            empty: 0.into(),
            shipped: Mutex::default(),
            sender,
            notes,
            #[cfg(feature = "http")]
            status: std::sync::OnceLock::new(),
        }
    }
}

impl Backups {
    /// Adds the state of the backups to this member's report.
    pub(crate) fn complete(&self, report: Report) -> Report {
        let (shipped, shipping_error) =
            self.shipped.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let empty_backup = Some(self.empty.load(Relaxed)).filter(|&it| it > 0);
        let backups = self.shared_bytes.load(Relaxed);
        Report { backups, empty_backup, shipped, shipping_error, ..report }
    }

    pub(crate) fn set_shipped(&self, index: Option<Index>, error: Option<String>) {
        *self.shipped.lock().unwrap_or_else(PoisonError::into_inner) = (index, error);
    }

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
