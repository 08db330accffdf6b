//! Durable state of one Copycat server: its log, its meta record (term, vote, identity) and its
//! configuration, in one directory.
//!
//! * [`Storage`] manages all three. Writes go to memory. A [`FlushJob`] makes them durable on
//!   another thread, and its result goes back to [`Storage::persisted`].
//! * [`Disk`] is the interface to the file system: [`FileDisk`] in a server, [`RamDisk`] in a
//!   server that keeps nothing across restarts, and [`MemDisk`] in tests and simulations, which can
//!   inject power cuts, torn pages, failed flushes and full disks.
//! * [`check()`] verifies a directory offline.
//!
//! This crate has no async code, threads, clock, randomness or Raft logic: terms and indexes are
//! plain numbers here. `docs/file-format.md` describes the bytes on the disk.

mod bytes;
mod check;
mod closer;
mod configuration;
mod crc;
mod damaged_files;
mod disk;
mod entry;
mod error;
mod file_names;
mod flush_job;
mod log;
mod mapping;
mod meta;
mod offline_entries;
mod outline;
mod platform;
mod read_only;
mod snapshot;
mod storage;

pub use check::{Report, SegmentReport, check};
pub use crc::stand_in;
pub use damaged_files::DamagedFiles;
pub use disk::file::{
    DirectoryError, FIRST_START, FileDisk, HISTORY, NEW_ADMIN, RESTORED_FROM, clear_directory,
    create_directory,
};
pub use disk::ram::RamDisk;
pub use disk::simulated::MemDisk;
pub use disk::{Disk, DiskFile, FileReader, Flush};
pub use entry::{Entry, EntryRef};
pub use error::{AppendError, Corrupt, OpenError, WorkError};
pub use flush_job::{FlushJob, Persisted};
pub use log::{
    Bounds, Compacted, CompactionJob, LogReader, Lookup, PrepareJob, Prepared, ReadAhead,
    SegmentInfo, Unread,
};
pub use meta::{FormerEnd, Founding, Meta};
pub use offline_entries::each_entry;
pub use outline::Outline;
pub use read_only::ReadOnlyDirectory;
pub use snapshot::check::SnapshotCheck;
pub use snapshot::layout::Layout;
pub use snapshot::{
    Incoming, InstallError, Reference, Refused, Sink, Snapshot, SnapshotInfo, SnapshotJob,
    SnapshotSource, SnapshotState, SnapshotStream, StageJob, Staged, Written, YieldFn,
    correct_snapshot, renumber_snapshot, snapshot_of_entries, snapshot_without_log,
};
pub use storage::{
    DEFAULT_SEGMENT, Headroom, MAX_SEGMENT, MIN_SEGMENT, Opened, Options, Seed, Storage,
    stored_configuration,
};
