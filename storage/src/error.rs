//! Errors, and what to do about them.

use std::fmt;
use std::io;

use rustix::io::Errno;

/// File name of the snapshot in effect.
pub(crate) const SNAPSHOT: &str = "snapshot";

/// Damage to bytes that were once intact on the disk. A power cut never causes it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct Corrupt {
    /// File name in the data directory.
    pub file: String,
    /// Offset in the file, in bytes.
    pub offset: u64,
    /// Log index concerned, or 0 if the damage does not concern an entry.
    pub index: u64,
    /// Description of the damage.
    pub reason: &'static str,
}

impl Corrupt {
    /// Returns whether it is in the snapshot, rather than in the log.
    #[must_use]
    pub fn is_in_snapshot(&self) -> bool {
        self.file == SNAPSHOT
    }

    /// Returns whether the disk has failed to read the bytes, rather than returned wrong ones.
    #[must_use]
    pub fn is_unreadable(&self) -> bool {
        self.reason == crate::entry::InvalidEntry::Unreadable.text()
    }
}

/// Reason for a single missing file of the log.
pub(crate) const MISSING: &str = "the segment is missing";
/// Reason for a log without any file.
pub(crate) const LOG_MISSING: &str = "the log is missing";
/// Reason for a file with a bad sector.
const UNREADABLE: &str = "the disk cannot read it";

impl Corrupt {
    /// Creates the error for a directory in which a log was started but no log file is left.
    /// `snapshot` is the index that a remaining snapshot covers, or 0 if there is none.
    pub(crate) fn log_missing(snapshot: u64) -> Corrupt {
        Corrupt { file: "*.log".to_owned(), offset: 0, index: snapshot, reason: LOG_MISSING }
    }

    /// Returns whether files are missing, rather than bytes changed. If they were moved away, they
    /// can be brought back.
    pub fn is_missing(&self) -> bool {
        self.reason == MISSING || self.reason == LOG_MISSING
    }
}

impl fmt::Display for Corrupt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Corrupt { file, offset, index, reason } = self;
        match *reason {
            MISSING => write!(f, "{file} is missing (the log file that holds entry {index})"),
            LOG_MISSING if *index > 0 => {
                write!(
                    f,
                    "the log is missing: no file {file} is there, though the snapshot at entry \
                     {index} needs it"
                )
            }
            LOG_MISSING => {
                write!(f, "the log is missing: no file {file} is there, though this server had one")
            }
            UNREADABLE => write!(f, "{file} is damaged: the disk cannot read all of it"),
            _ => write!(f, "{file} is damaged at offset {offset} (log index {index}): {reason}"),
        }
    }
}

/// Reason why a data directory could not be opened. Nothing in it was changed, except after
/// [`OpenError::Io`], which may occur in the middle of a repair that the next open continues.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Flushed bytes are missing or changed.
    #[error("{0}; nothing was changed")]
    Corrupt(#[from] Corrupt),
    /// The directory contains a file that this crate never creates.
    #[error("{name} does not belong in a data directory: move it elsewhere and start again")]
    Foreign {
        /// The file's name.
        name: String,
    },
    /// A file was written by a later version of this crate.
    #[error("{file} has format version {found}, this program knows {known}: start a newer version")]
    FutureFormat {
        /// The file's name.
        file: String,
        /// Format version of the file.
        found: u16,
        /// Highest format version known here.
        known: u16,
    },
    /// Both copies of the meta file are missing or damaged. The server no longer knows its vote, so
    /// it must not vote as the same server again.
    #[error(
        "meta-0 and meta-1 are both lost, nothing was changed: bring one back, or, if other \
         servers have the data, join them as a new server with another, empty directory"
    )]
    MetaLost,
    /// The two copies of the meta file are of different directories. Nothing tells which of them
    /// belongs here, and an open would overwrite the other one.
    #[error(
        "meta-0 is of server {} in cluster {:032x}, and meta-1 of server {} in cluster {:032x}; \
         nothing was changed: move the one that is not this server's elsewhere and start again",
        .of[0].0, .of[0].1, .of[1].0, .of[1].1
    )]
    MetaMixed {
        /// The server and the cluster of each copy; 0 = not set.
        of: [(u64, u128); 2],
    },
    /// The requested segment size is invalid.
    #[error("segment size {size}: choose a multiple of 4096 from 4096 to {most} bytes")]
    SegmentSize {
        /// Requested size, in bytes.
        size: u32,
        /// Largest allowed size, in bytes.
        most: u32,
    },
    /// An I/O operation failed.
    #[error("cannot {action} {file}: {source}; fix this and start again")]
    Io {
        /// The attempted action.
        action: &'static str,
        /// The file's name, or `the data directory`.
        file: String,
        /// The underlying error.
        source: io::Error,
    },
}

impl OpenError {
    /// Creates the error for a file that could not be opened. Bytes that the disk cannot read are
    /// as lost as changed ones.
    pub(crate) fn open(file: &str, source: io::Error) -> OpenError {
        if source.kind() == io::ErrorKind::InvalidData {
            let file = file.to_owned();
            return OpenError::Corrupt(Corrupt { file, offset: 0, index: 0, reason: UNREADABLE });
        }
        OpenError::io("open", file, source)
    }

    pub(crate) fn io(action: &'static str, file: &str, source: io::Error) -> OpenError {
        OpenError::Io { action, file: file.to_owned(), source }
    }

    pub(crate) fn directory(action: &'static str, source: io::Error) -> OpenError {
        OpenError::io(action, "the data directory", source)
    }
}

/// Reason why an append or a truncation failed. Nothing was changed, and the caller can retry.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The entry does not fit into a segment.
    #[error("an entry of {bytes} bytes of data is too large: at most {most}")]
    TooLarge {
        /// Size of its data, in bytes.
        bytes: usize,
        /// Largest size that fits, in bytes.
        most: usize,
    },
    /// There is no disk space or no file descriptor for the next segment. This may be temporary.
    #[error("no space for the next log segment: {0}")]
    Full(io::Error),
    /// The next segment could not be created for another reason.
    #[error("cannot create the next log segment: {0}")]
    Disk(io::Error),
    /// An earlier flush failed. It is no longer known whether the log's contents are on the disk,
    /// so nothing more is written. The process must end.
    #[error("an earlier flush failed: stop this server and check its disk")]
    Failed,
}

impl AppendError {
    pub(crate) fn create(error: io::Error) -> AppendError {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => AppendError::Full(error),
            // The address space is too full for another mapping.
            io::ErrorKind::OutOfMemory => AppendError::Full(error),
            _ if is_out_of_descriptors(&error) => AppendError::Full(error),
            _ => AppendError::Disk(error),
        }
    }
}

/// Returns whether the process or the system has reached its limit of open files. This is a
/// temporary condition.
fn is_out_of_descriptors(error: &io::Error) -> bool {
    let errno = error.raw_os_error().map(Errno::from_raw_os_error);
    matches!(errno, Some(Errno::MFILE | Errno::NFILE))
}

/// Reason why background work (a snapshot or a compaction) failed. The log and the snapshot are
/// unchanged.
#[derive(Debug, thiserror::Error)]
pub enum WorkError {
    /// An entry that the job read has changed on the disk.
    #[error(transparent)]
    Corrupt(#[from] Corrupt),
    /// A requested entry is not in the log.
    #[error("entry {0} is not in the log")]
    Missing(u64),
    /// An I/O operation failed; the disk may be full.
    #[error("disk I/O failed: {0}")]
    Io(#[from] io::Error),
}

impl WorkError {
    /// Returns whether the disk had no space left.
    pub fn is_full(&self) -> bool {
        matches!(self, WorkError::Io(e) if matches!(e.kind(),
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
    }
}
