//! Backups on the file system of the data. The log's space comes first, so old ones make way.

use crate::node::Node;
use copycat_backup::archive::Archive;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The size that the manual advises for a data directory: so many times the data and the history,
/// and at least so many bytes.
const ADVISED: (u64, u64) = (5, 1 << 30);

/// The free bytes that backups leave to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Margin {
    /// Below this, a backup fails.
    needed: u64,
    /// Below this, all but the last good one may be deleted.
    wanted: u64,
}

impl Margin {
    /// Returns the margin for a server's last report.
    pub(super) fn of(node: &Node) -> Self {
        let reserve = node.views().read(|view, _| view.reserve);
        let it = node.monitor().reports().get(&node.id()).cloned().unwrap_or_default();
        let kept = it.keys + it.history;
        let files = it.keys + it.history + it.log;
        let share = (kept * ADVISED.0).max(ADVISED.1).min((files + it.backups + it.free) / 2);
        Self { needed: reserve * 7 / 4, wanted: share.saturating_sub(files).max(reserve * 5 / 2) }
    }

    /// Returns whether old backups must go.
    pub(super) fn is_short(self, free: u64) -> bool {
        free < self.wanted
    }
}

/// The kinds of files that a member writes to its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    Backup,
    Piece,
}

/// A directory of backups, and that of the data.
#[derive(Clone, Debug)]
pub(super) struct Directories {
    pub(super) backups: PathBuf,
    pub(super) data: PathBuf,
}

impl Directories {
    /// Returns the free bytes, if both are on one file system.
    fn shared_free(&self) -> Option<u64> {
        let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
        (device(&self.backups)? == device(&self.data)?).then_some(())?;
        rustix::fs::statvfs(&self.data).ok().map(|it| it.f_bavail.saturating_mul(it.f_frsize))
    }

    /// Returns the bytes that the files of any cluster take from the data's file system.
    pub(super) fn shared_bytes(&self, archive: &Archive) -> io::Result<u64> {
        self.shared_free().map_or(Ok(0), |_| archive.bytes())
    }

    /// Deletes a cluster's old files until the log has its margin.
    ///
    /// # Errors
    /// [`ErrorKind::StorageFull`] if no further bytes may be written.
    pub(super) fn make_way(
        &self,
        archive: &Archive,
        cluster: u128,
        margin: Margin,
        of: Use,
    ) -> io::Result<()> {
        let Some(mut free) = self.shared_free() else { return Ok(()) };
        // Some file systems show the space of a deleted file only later.
        while margin.is_short(free)
            && let Some((name, bytes)) = archive.give_up_one(cluster)?
        {
            tracing::warn!(
                "the log needs the space that it shares with the backups, so {name} was deleted \
                 early; enlarge the disk, or set --backup-to to another one"
            );
            free += bytes;
        }
        let text = "the log needs the rest of the disk: enlarge it, or back up to another one";
        // Pieces leave space for the backup that lets them go.
        if free < if of == Use::Piece { margin.wanted } else { margin.needed } {
            Err(io::Error::new(ErrorKind::StorageFull, text))
        } else {
            Ok(())
        }
    }
}
