//! A snapshot received from another server, until it replaces log and snapshot here.
//!
//! Its bytes go to `snapshot.part`. The entries that it refers to go into segments that count only
//! if the snapshot in effect names them. So everything can be written and made durable next to the
//! log in use, and a single rename then makes it the log.

use std::io;
use std::sync::Arc;

use crate::bytes::narrow;
use crate::disk::Disk;
use crate::entry::EntryRef;
use crate::error::{AppendError, Corrupt, OpenError};
use crate::log::compaction::runs_between;
use crate::log::{Contents, Segment, SegmentHeader, Writer, segment_name};
use crate::snapshot::file::{HEADER, Head, NAME, RECEIVING, Reference, SnapshotFile, SnapshotInfo};

/// Reason why a snapshot of another server is not accepted, or not yet.
#[derive(Debug, thiserror::Error)]
pub enum InstallError {
    /// The snapshot here is at least as new, so there is nothing to do.
    #[error("the snapshot here, at index {own}, is not older than the one offered, at {offered}")]
    Stale {
        /// Index of the snapshot here.
        own: u64,
        /// Index of the snapshot offered.
        offered: u64,
    },
    /// The log here has the entry at the snapshot's index, with the same term, and therefore all
    /// entries before it. They only need to be committed.
    #[error("the log already contains every entry up to the snapshot at index {0}")]
    InLog(u64),
    /// A chunk does not begin where the last one ended.
    #[error("expected the bytes from offset {expected} on")]
    Offset {
        /// Offset at which to continue.
        expected: u64,
    },
    /// An entry is not the next one that the snapshot needs.
    #[error("expected the entry at index {expected}")]
    Order {
        /// Index of the next entry; 0 if there is none.
        expected: u64,
    },
    /// The received bytes do not match their checksums, or are not a snapshot of a known format.
    #[error("the snapshot that was received is unusable: {0}")]
    Unusable(String),
    /// Another snapshot is about to become durable. The caller can retry after the next flush.
    #[error("another snapshot is about to become durable")]
    Busy,
    /// The disk has less than this many bytes free, which are needed beside the old log.
    #[error("it needs {} MiB of free space beside the old log", .0.div_ceil(1 << 20))]
    NoSpace(u64),
    /// No segment to continue in could be created, or an earlier flush failed.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// An I/O operation failed; the disk may be full.
    #[error("disk I/O failed: {0}")]
    Io(#[from] io::Error),
}

impl From<Corrupt> for InstallError {
    fn from(corrupt: Corrupt) -> InstallError {
        InstallError::Unusable(corrupt.to_string())
    }
}

/// Properties of the storage at the start of an install.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Begun {
    pub(crate) segment_size: usize,
    pub(crate) salt: u32,
    pub(crate) now: u64,
    pub(crate) epoch: u32,
}

/// A segment to be written.
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
struct Group {
    first: u64,
    last: u64,
    contents: Contents,
}

/// A snapshot that is being received. [`Storage::receive`](crate::Storage::receive) creates it. It
/// is `Send`, but all it does is copy into memory. To give up, pass it to
/// [`Storage::abandon`](crate::Storage::abandon).
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub struct Incoming {
    disk: Arc<dyn Disk>,
    snapshot: SnapshotFile,
    received: u64,
    begun: Begun,
    groups: Vec<Group>,
    /// Id of the first group's segment; 0 until the references are known.
    first_id: u32,
    /// Number of the next reference.
    next: usize,
    writer: Option<Writer>,
    segments: Vec<Segment>,
    made: Vec<String>,
}

impl std::fmt::Debug for Incoming {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Incoming")
            .field("info", &self.info())
            .field("received", &self.received)
            .finish_non_exhaustive()
    }
}

/// Fails early if an install would fill the disk in vain. It has `taken` some of its bytes already.
/// It may use the reserve, since nothing else can free the old log.
fn require_space(disk: &dyn Disk, needed: u64, taken: u64) -> Result<(), InstallError> {
    match disk.available() {
        Ok(free) if free < needed - taken => Err(InstallError::NoSpace(needed)),
        _ => Ok(()),
    }
}

impl Incoming {
    /// Starts with the first bytes of the file, which must contain the header.
    pub(crate) fn begin(
        disk: Arc<dyn Disk>,
        first: &[u8],
        begun: Begun,
    ) -> Result<Incoming, InstallError> {
        let head = Incoming::peek(first)?;
        crate::log::compaction::remove_leftover(&*disk, RECEIVING)?;
        require_space(&*disk, head.info.size.saturating_add(begun.segment_size as u64), 0)?;
        let file = disk.create(RECEIVING, head.info.size)?;
        Ok(Incoming {
            disk,
            snapshot: SnapshotFile::unchecked(RECEIVING, file, head),
            received: 0,
            begun,
            groups: Vec::new(),
            first_id: 0,
            next: 0,
            writer: None,
            segments: Vec::new(),
            made: vec![RECEIVING.to_owned()],
        })
    }

    /// Reads the header from the first bytes of a snapshot's file.
    pub(crate) fn peek(first: &[u8]) -> Result<Head, InstallError> {
        let len =
            first.get(80..88).and_then(|raw| raw.try_into().ok()).map_or(0, u64::from_le_bytes);
        Head::decode(RECEIVING, first, len)
            .map_err(|error: OpenError| InstallError::Unusable(error.to_string()))
    }

    /// Returns information about the snapshot being received.
    pub fn info(&self) -> SnapshotInfo {
        self.snapshot.info()
    }

    /// Returns the number of bytes received so far. The sender continues at this offset.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Takes the next bytes of the file. Returns whether the references are known. From then on
    /// [`Storage::stage`](crate::Storage::stage) may be called.
    ///
    /// # Errors
    /// [`InstallError::Offset`], which changes nothing, or [`InstallError::Unusable`] or
    /// [`InstallError::NoSpace`], after which the snapshot should be abandoned.
    pub fn write(&mut self, offset: u64, bytes: &[u8]) -> Result<bool, InstallError> {
        let info = self.snapshot.info();
        if offset != self.received {
            return Err(InstallError::Offset { expected: self.received });
        }
        let front = self.snapshot.head.front() as u64;
        if bytes.len() as u64 > info.size - self.received {
            return Err(InstallError::Unusable("more bytes than the snapshot has".to_owned()));
        }
        self.snapshot.file.append(offset, bytes, &[]);
        let before = self.received;
        self.received += bytes.len() as u64;
        if before < front && self.received >= front {
            // The header in the file must be the one with which the install started.
            let head = Incoming::peek(&self.snapshot.file.bytes()[..HEADER])?;
            if head != self.snapshot.head {
                return Err(InstallError::Unusable("another snapshot's bytes".to_owned()));
            }
            self.snapshot.check_tables()?;
            self.groups = self.plan()?;
            let sizes = self.groups.iter().map(|group| group.contents.size(head.runs));
            let more: u64 = sizes.chain([self.begun.segment_size]).map(|size| size as u64).sum();
            require_space(&*self.disk, info.size + more, info.size)?;
        }
        Ok(self.received >= front)
    }

    /// Distributes the references over segments.
    fn plan(&self) -> Result<Vec<Group>, InstallError> {
        let runs = self.snapshot.head.runs;
        let mut groups = Vec::new();
        let mut contents = Contents::default();
        let mut first = 1;
        for i in 0..self.snapshot.references() {
            let reference = self.snapshot.reference(i);
            let mut more = contents;
            more.add(reference.length as usize);
            if more.size(runs) > self.begun.segment_size && contents.entries > 0 {
                groups.push(Group { first, last: reference.index - 1, contents });
                first = reference.index;
                more = Contents::default();
                more.add(reference.length as usize);
            }
            if u32::try_from(more.size(runs)).is_err() {
                return Err(InstallError::Unusable("an entry of more than 4 GiB".to_owned()));
            }
            contents = more;
        }
        groups.push(Group { first, last: self.snapshot.info().index, contents });
        Ok(groups)
    }

    /// Returns the number of segments to come, if they have no ids yet.
    pub(crate) fn ids_needed(&self) -> Option<usize> {
        (self.first_id == 0 && !self.groups.is_empty()).then_some(self.groups.len())
    }

    pub(crate) fn set_ids(&mut self, first: u32) {
        self.first_id = first;
    }

    /// Returns the next entry that the snapshot needs, or `None` if it has all of them or does not
    /// know them yet.
    pub fn next(&self) -> Option<Reference> {
        let known = !self.groups.is_empty() && self.next < self.snapshot.references();
        known.then(|| self.snapshot.reference(self.next))
    }

    /// Returns the entries that the snapshot still needs, from the index `first` on.
    pub(crate) fn needs(&self, first: u64) -> impl Iterator<Item = Reference> + '_ {
        let positions =
            || self.snapshot.references_below(first).max(self.next)..self.snapshot.references();
        let known = if self.groups.is_empty() { 0..0 } else { positions() };
        known.map(|i| self.snapshot.reference(i))
    }

    /// Returns the number of entries that are there.
    pub fn entries(&self) -> u64 {
        self.next as u64
    }

    /// Returns whether all bytes and entries are there.
    pub fn is_complete(&self) -> bool {
        self.received == self.snapshot.info().size && self.next == self.snapshot.references()
    }

    /// Takes the next entry. The segment ids must be set.
    pub(crate) fn push(&mut self, entry: EntryRef<'_>) -> Result<(), InstallError> {
        let Some(reference) = self.next() else {
            return Err(InstallError::Order { expected: 0 });
        };
        if entry.index != reference.index {
            return Err(InstallError::Order { expected: reference.index });
        }
        if !reference.describes(entry) || entry.data.len() != reference.length as usize {
            return Err(InstallError::Unusable(format!(
                "entry {} does not match the snapshot's reference",
                entry.index
            )));
        }
        self.write_next(entry.index, |writer| writer.push(entry))
    }

    /// Takes what damage has left of the next entry's data.
    pub(crate) fn push_damaged(&mut self, mut data: Vec<u8>) -> Result<(), InstallError> {
        let Reference { index, length, .. } =
            self.next().ok_or(InstallError::Order { expected: 0 })?;
        data.resize(length as usize, 0);
        self.write_next(index, |writer| writer.push_damaged(index, &data))
    }

    fn write_next(
        &mut self,
        index: u64,
        write: impl FnOnce(&mut Writer),
    ) -> Result<(), InstallError> {
        while self.groups[self.segments.len()].last < index {
            self.close()?;
        }
        self.open()?;
        self.writer.as_mut().map(write);
        self.next += 1;
        Ok(())
    }

    /// Starts the segment of the current group, if that has not been done.
    fn open(&mut self) -> Result<(), InstallError> {
        if self.writer.is_some() {
            return Ok(());
        }
        let number = self.segments.len();
        let group = &self.groups[number];
        let id = self.first_id + narrow(number);
        let prev_count = match number.checked_sub(1) {
            None => 0,
            Some(before) => self.groups[before].last + 1 - self.groups[before].first,
        };
        let header = SegmentHeader {
            sealed: true,
            installed: true,
            sparse: false,
            id,
            version: 1,
            size: 0,
            salt: crc32c::crc32c_append(self.begun.salt, &id.to_le_bytes()),
            first: group.first,
            mark: group.last,
            created: self.begun.now,
            prev: if number == 0 { 0 } else { id - 1 },
            prev_count: u32::try_from(prev_count).unwrap_or(u32::MAX),
        };
        let name = segment_name(id, 1);
        let runs = runs_between(&self.snapshot.runs(), group.first, group.last);
        self.writer = Some(Writer::create(&*self.disk, &name, header, group.contents, runs)?);
        self.made.push(name);
        Ok(())
    }

    fn close(&mut self) -> Result<(), InstallError> {
        self.open()?;
        if let Some(writer) = self.writer.take() {
            self.segments.push(writer.finish());
        }
        Ok(())
    }

    /// Completes the segments. Their ids must be set.
    pub(crate) fn finish(&mut self) -> Result<(), InstallError> {
        if let Some(reference) = self.next() {
            return Err(InstallError::Order { expected: reference.index });
        }
        if !self.is_complete() {
            return Err(InstallError::Offset { expected: self.received });
        }
        while self.segments.len() < self.groups.len() {
            self.close()?;
        }
        Ok(())
    }

    /// Returns a job that makes the finished snapshot durable next to the log in use.
    pub(crate) fn into_job(self) -> StageJob {
        StageJob { incoming: self }
    }

    /// Returns the names of the files created so far.
    pub(crate) fn files(&self) -> &[String] {
        &self.made
    }
}

/// A job that makes a received snapshot and its entries durable. It may run on any thread.
pub struct StageJob {
    incoming: Incoming,
}

impl std::fmt::Debug for StageJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StageJob").field("info", &self.incoming.info()).finish_non_exhaustive()
    }
}

/// A snapshot of another server that is complete and durable, but not in effect yet; pass it to
/// [`Storage::install`](crate::Storage::install).
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub struct Staged {
    pub(crate) snapshot: SnapshotFile,
    pub(crate) segments: Vec<Segment>,
    pub(crate) made: Vec<String>,
    pub(crate) epoch: u32,
}

impl Staged {
    /// Returns information about the snapshot.
    pub fn info(&self) -> SnapshotInfo {
        self.snapshot.info()
    }
}

impl std::fmt::Debug for Staged {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Staged").field("info", &self.info()).finish_non_exhaustive()
    }
}

/// A staged snapshot that was not installed, and the reason. Nothing has changed. Pass the snapshot
/// to [`Storage::abandon_staged`](crate::Storage::abandon_staged), or retry.
pub struct Refused {
    /// The snapshot that was refused.
    pub staged: Staged,
    /// Reason for the refusal.
    pub reason: InstallError,
}

impl std::fmt::Debug for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Refused")
            .field("staged", &self.staged)
            .field("reason", &self.reason)
            .finish()
    }
}

impl StageJob {
    /// Checks the payload and makes everything durable. Blocks, and may run on any thread.
    ///
    /// # Errors
    /// [`InstallError::Unusable`], or any I/O error. The received files are then deleted.
    pub fn run(self) -> Result<Staged, InstallError> {
        let disk = self.incoming.disk.clone();
        let made = self.incoming.made.clone();
        let result = self.steps();
        if result.is_err() {
            for name in made {
                // If a file remains, the next open deletes it.
                let _ = disk.remove(&name);
            }
        }
        result
    }

    fn steps(self) -> Result<Staged, InstallError> {
        let Incoming { disk, mut snapshot, begun, segments, made, .. } = self.incoming;
        snapshot.check_payload()?;
        for segment in &segments {
            segment.file.flusher(0..segment.file.len()).run()?;
        }
        // The sender does not know the ids of the segments that were written here.
        let ids = segments.iter().map(|segment| segment.header.id);
        snapshot.head.base = (ids.clone().min().unwrap_or(0), ids.max().unwrap_or(0));
        let head = snapshot.head.encode();
        snapshot.file.write(0, &head);
        snapshot.file.flusher(0..snapshot.file.len()).run()?;
        disk.sync_dir()?;
        snapshot.name = NAME;
        snapshot.count_below(segments.iter().map(Segment::first));
        Ok(Staged { snapshot, segments, made, epoch: begun.epoch })
    }
}
