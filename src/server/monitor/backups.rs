//! The way of peers' notes to the schedule of automatic backups, and of its status to readers.

use crate::engine::ServerId;
use async_channel::{Receiver, Sender};
use copycat_api::backups::BackupStatus;
use copycat_protocol::report::Report;
use copycat_runtime as runtime;
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

/// The maximum number of unread notes, and the maximum size of one in bytes. Others are dropped.
const NOTES: usize = 256;
const NOTE_BYTES: usize = 16 * 1024;
/// The longest time for which a server that stops waits for its last piece.
const LAST_PIECE: Duration = Duration::from_secs(10);

pub(crate) struct Backups {
    /// The fields of this member's report that are about its backups.
    own: Mutex<Report>,
    sender: Sender<(ServerId, Vec<u8>)>,
    pub(crate) notes: Receiver<(ServerId, Vec<u8>)>,
    /// The way to the task that writes pieces. It drops the sender that it gets after the last one.
    stops: OnceLock<Sender<Sender<()>>>,
    status: OnceLock<Box<dyn Fn() -> Option<BackupStatus> + Send + Sync>>,
}

impl Default for Backups {
    fn default() -> Self {
        let (sender, notes) = async_channel::bounded(NOTES);
        Self {
            own: Mutex::default(),
            sender,
            notes,
            stops: OnceLock::new(),
            status: OnceLock::new(),
        }
    }
}

impl Backups {
    /// Adds the state of the backups to this member's report.
    pub(crate) fn complete(&self, report: Report) -> Report {
        let own = self.own.lock().unwrap_or_else(PoisonError::into_inner).clone();
        Report {
            backups: own.backups,
            empty_backup: own.empty_backup,
            shipped: own.shipped,
            shipping_error: own.shipping_error,
            encrypts: own.encrypts,
            lacks_recipient: own.lacks_recipient,
            is_versioned: own.is_versioned,
            restored_from: own.restored_from,
            ..report
        }
    }

    /// Changes those fields.
    pub(crate) fn update(&self, change: impl FnOnce(&mut Report)) {
        change(&mut self.own.lock().unwrap_or_else(PoisonError::into_inner));
    }

    /// Returns the requests for a last piece. Only the first caller gets any.
    pub(crate) fn stops(&self) -> Receiver<Sender<()>> {
        let (sender, stops) = async_channel::bounded(1);
        let _ = self.stops.set(sender);
        stops
    }

    /// Waits until this member's target has all that it has applied, if it has one.
    pub(crate) async fn save_last_changes(&self) {
        let (done, ended) = async_channel::bounded(1);
        if self.stops.get().is_some_and(|stops| stops.try_send(done).is_ok())
            && runtime::timeout(LAST_PIECE, ended.recv()).await.is_err()
        {
            tracing::warn!("the backup target has not taken the last changes in {LAST_PIECE:?}");
        }
    }

    /// Queues a member's note, if necessary in place of the oldest one.
    pub(crate) fn deliver(&self, from: ServerId, note: Vec<u8>) {
        if note.len() <= NOTE_BYTES {
            let _ = self.sender.force_send((from, note));
        }
    }

    /// Sets the source of the status. Only the first call has an effect.
    pub(crate) fn show(&self, status: impl Fn() -> Option<BackupStatus> + Send + Sync + 'static) {
        let _ = self.status.set(Box::new(status));
    }

    /// Returns the status, or `None` if no member has a target.
    pub(crate) fn status(&self) -> Option<BackupStatus> {
        self.status.get()?()
    }
}
