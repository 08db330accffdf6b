//! Reads of committed entries from any thread, without the mapping.
//!
//! # Invariants
//! - The exposed segments mirror the first segments of the log, as far as the log has exposed them.
//!   Exposed entries are in their files, and are never truncated.
//! - The file of a replaced segment stays open while a pin exists that was made while it was in the
//!   log, but only until [`Log::unpin`] says otherwise.

mod read_ahead;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, Weak};
use std::time::Duration;

use crate::bytes::at;
use crate::disk::FileReader;
use crate::entry::{self, Entry, InvalidEntry};
use crate::error::Corrupt;
use crate::log::Log;
use crate::log::positions::Positions;

pub use read_ahead::ReadAhead;

/// The maximum number of damaged entries that wait to be taken. Others are found again.
const DAMAGED: usize = 64;

/// The reason why bytes of the log were not read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unread {
    /// The read would have to wait for the disk.
    #[error("it is not in the system's cache")]
    Cold,
    /// The log no longer has the entry at this index.
    #[error("entry {0} is no longer in the log")]
    Gone(u64),
    /// The entry is damaged.
    #[error(transparent)]
    Damaged(Corrupt),
    /// The value of this key was damaged on all members, and is given up.
    #[error("the value of \"{}\" is lost", .0.escape_ascii())]
    Lost(Vec<u8>),
}

struct File {
    name: String,
    salt: u32,
    reader: Box<dyn FileReader>,
}

/// The exposed part of a segment.
struct ExposedSegment {
    file: Arc<File>,
    first: u64,
    last: u64,
    positions: Positions,
    /// The offset at which the entries of `positions` end.
    end: u32,
    /// The number of the first pin that may need it.
    first_pin: u64,
}

/// The location of an entry.
struct Located {
    file: Arc<File>,
    index: u64,
    bytes: Range<u32>,
    /// The offset at which the exposed entries of that file end.
    end: u32,
}

fn find(exposed_segments: &[ExposedSegment], index: u64) -> Option<Located> {
    let exposed =
        exposed_segments[..exposed_segments.partition_point(|it| it.first <= index)].last()?;
    let position =
        exposed.positions.position(exposed.first, index).filter(|_| index <= exposed.last)?;
    let end = exposed.positions.offset(position + 1).unwrap_or(exposed.end);
    Some(Located {
        file: exposed.file.clone(),
        index,
        bytes: exposed.positions.offset(position)?..end,
        end: exposed.end,
    })
}

impl Located {
    fn damaged(&self, bad: InvalidEntry) -> Unread {
        let file = self.file.name.clone();
        let offset = self.bytes.start.into();
        Unread::Damaged(Corrupt { file, offset, index: self.index, reason: bad.text() })
    }

    fn read(&self, skipped: usize, length: usize, waits: bool) -> Result<Vec<u8>, Unread> {
        let offset = (at(self.bytes.start) + skipped) as u64;
        let mut bytes = vec![0; length];
        if waits {
            self.file
                .reader
                .read(offset, &mut bytes)
                .map_err(|_| self.damaged(InvalidEntry::Unreadable))?;
        } else if !self.file.reader.read_cached(offset, &mut bytes) {
            return Err(Unread::Cold);
        }
        Ok(bytes)
    }

    fn entry(&self, waits: bool) -> Result<Entry, Unread> {
        let bytes = self.read(0, self.bytes.len(), waits)?;
        match entry::read_in(&bytes, self.bytes.start, self.file.salt) {
            Ok((_, entry)) if entry.index == self.index => Ok(entry.to_owned()),
            Ok(_) => Err(self.damaged(InvalidEntry::Order)),
            Err(bad) => Err(self.damaged(bad)),
        }
    }

    fn part(
        &self,
        range: Range<usize>,
        checksum: u32,
        waits: bool,
        ahead: &mut ReadAhead,
    ) -> Result<Vec<u8>, Unread> {
        let is_intact = |bytes: &&[u8]| crc32c::crc32c(bytes) == checksum;
        if entry::HEADER + range.end <= self.bytes.len() {
            let data = at(self.bytes.start) + entry::HEADER;
            let in_file = data + range.start..data + range.end;
            if let Some(bytes) = ahead.get(&self.file, in_file, at(self.end)).filter(is_intact) {
                return Ok(bytes.into());
            }
            let bytes = self.read(entry::HEADER + range.start, range.len(), waits)?;
            if is_intact(&&bytes[..]) {
                return Ok(bytes);
            }
        }
        // The entry's own checksum tells damage from an entry of another log.
        let entry = self.entry(waits)?;
        entry.data.get(range).filter(is_intact).map(Vec::from).ok_or(Unread::Gone(self.index))
    }
}

/// A claim on the present files, which is true if it was used since the last look.
type Pin = AtomicBool;

/// An exposed segment that the log has replaced.
struct Retired {
    exposed: ExposedSegment,
    /// The number of the last pin that may need it.
    last_pin: u64,
    /// The time at which [`Log::unpin`] has first seen it.
    since: Option<Duration>,
}

#[derive(Default)]
struct State {
    exposed_segments: Vec<ExposedSegment>,
    retired: Vec<Retired>,
    /// The pin on the present files, and its number.
    pin: Arc<Pin>,
    number: u64,
    /// The earlier pins by their numbers, with the last time at which they were seen in use.
    pins: BTreeMap<u64, (Weak<Pin>, Option<Duration>)>,
    damage: BTreeMap<u64, Corrupt>,
}

impl State {
    /// Begins another pin, because the files change. Returns its number.
    fn next_pin(&mut self) -> u64 {
        let pin = Arc::downgrade(&std::mem::take(&mut self.pin));
        self.pins.insert(self.number, (pin, None));
        self.pins.retain(|_, (pin, _)| pin.strong_count() > 0);
        self.number += 1;
        self.number
    }

    fn retire(&mut self, exposed_segments: Vec<ExposedSegment>) {
        let last_pin = self.next_pin() - 1;
        let retired =
            exposed_segments.into_iter().map(|exposed| Retired { exposed, last_pin, since: None });
        self.retired.extend(retired);
        self.close_unpinned();
    }

    fn close_unpinned(&mut self) {
        let pins = &self.pins;
        self.retired.retain(|it| pins.range(it.exposed.first_pin..=it.last_pin).next().is_some());
    }
}

/// A reader of a log's committed entries, for any thread. It follows compactions and installs, and
/// verifies all that it reads. The default has no entries.
#[derive(Clone, Default)]
pub struct LogReader {
    state: Arc<RwLock<State>>,
    pin: Option<Arc<Pin>>,
}

impl std::fmt::Debug for LogReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogReader").finish_non_exhaustive()
    }
}

impl LogReader {
    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a reader that can still read the present entries after they are dropped, until
    /// [`Storage::unpin`](crate::Storage::unpin) ends that.
    #[must_use]
    pub fn pinned(&self) -> Self {
        let pin = self.pin.clone().unwrap_or_else(|| self.state().pin.clone());
        Self { state: self.state.clone(), pin: Some(pin) }
    }

    /// Returns whether both readers keep the same files.
    #[must_use]
    pub fn pins_like(&self, other: &Self) -> bool {
        self.pin.as_ref().map(Arc::as_ptr) == other.pin.as_ref().map(Arc::as_ptr)
    }

    /// Returns the location of an entry, and whether that is still in the log.
    fn find(&self, index: u64) -> Option<(Located, bool)> {
        let state = self.state();
        let mut retired = state.retired.iter().rev().filter(|_| self.pin.is_some());
        let current = find(&state.exposed_segments, index).map(|found| (found, true));
        let old = |it: &Retired| find(std::slice::from_ref(&it.exposed), index);
        current.or_else(|| Some((retired.find_map(old)?, false)))
    }

    /// Returns whether it finds an entry at an index.
    #[must_use]
    pub fn has(&self, index: u64) -> bool {
        self.find(index).is_some()
    }

    fn read<T>(
        &self,
        index: u64,
        read: impl FnOnce(&Located) -> Result<T, Unread>,
    ) -> Result<T, Unread> {
        self.pin.iter().for_each(|pin| pin.store(true, Relaxed));
        let (found, is_current) = self.find(index).ok_or(Unread::Gone(index))?;
        match read(&found) {
            // Nothing needs that file any more.
            Err(Unread::Damaged(_)) if !is_current => Err(Unread::Gone(index)),
            Err(Unread::Damaged(found)) => {
                self.report(found.clone());
                Err(Unread::Damaged(found))
            }
            other => other,
        }
    }

    /// Records a damaged entry for [`take_damage`](Self::take_damage).
    pub fn report(&self, found: Corrupt) {
        let damage = &mut self.state_mut().damage;
        if damage.len() < DAMAGED {
            damage.insert(found.index, found);
        }
    }

    /// Returns the entry at an index.
    ///
    /// # Errors
    /// [`Unread::Cold`] only unless it `waits`.
    pub fn entry(&self, index: u64, waits: bool) -> Result<Entry, Unread> {
        self.read(index, |found| found.entry(waits))
    }

    /// Returns the range of an entry's data that has this CRC32C. Reads that share `ahead` take
    /// neighbouring ranges together.
    ///
    /// # Errors
    /// As [`entry`](Self::entry).
    pub fn part(
        &self,
        index: u64,
        range: Range<usize>,
        checksum: u32,
        waits: bool,
        ahead: &mut ReadAhead,
    ) -> Result<Vec<u8>, Unread> {
        self.read(index, |found| found.part(range, checksum, waits, ahead))
    }

    /// Returns the damage that any reader of this log has found since the last call.
    #[must_use]
    pub fn take_damage(&self) -> Vec<Corrupt> {
        if self.state().damage.is_empty() {
            return Vec::new();
        }
        std::mem::take(&mut self.state_mut().damage).into_values().collect()
    }
}

impl Log {
    /// Returns the reader, if the disk supports one.
    pub(crate) fn reader(&self) -> Option<LogReader> {
        self.active().file.reader().map(|_| self.reader.clone())
    }

    /// Returns a reader to which a job can [report](LogReader::report).
    pub(crate) fn reporter(&self) -> LogReader {
        self.reader.clone()
    }

    fn exposed(&self, position: usize, first_pin: u64) -> Option<ExposedSegment> {
        let segment = &self.segments[position];
        let name = segment.name();
        let salt = segment.header.salt;
        let reader = segment.file.reader()?;
        let file = Arc::new(File { name, salt, reader });
        let first = segment.first();
        let positions = Positions::Offsets(Vec::new());
        Some(ExposedSegment { file, first, last: first - 1, positions, end: 0, first_pin })
    }

    /// Makes the readers use the present file of a segment.
    pub(super) fn reopen_exposed(&self, position: usize) {
        let mut state = self.reader.state_mut();
        if let Some((own, new)) =
            state.exposed_segments.get_mut(position).zip(self.exposed(position, 0))
        {
            own.file = new.file;
        }
    }

    /// Lets readers see the entries through an index.
    pub(crate) fn expose(&mut self, through: u64) {
        let reader = self.reader.clone();
        let state = &mut *reader.state_mut();
        for position in state.exposed_segments.len().saturating_sub(1)..self.segments.len() {
            if self.segments[position].first() > through.min(self.segments[position].last) {
                break;
            }
            if position == state.exposed_segments.len() {
                let Some(exposed) = self.exposed(position, state.next_pin()) else { break };
                state.exposed_segments.push(exposed);
            }
            self.fill(&mut state.exposed_segments[position], position, through);
        }
    }

    fn fill(&mut self, exposed: &mut ExposedSegment, position: usize, through: u64) {
        let segment = &mut self.segments[position];
        exposed.last = exposed.last.max(through.min(segment.last));
        let count = segment.below(exposed.last + 1);
        if let (Positions::Offsets(all), Positions::Offsets(own)) =
            (&segment.positions, &mut exposed.positions)
        {
            own.extend_from_slice(&all[own.len()..count]);
            exposed.end = all.get(count).copied().unwrap_or(segment.end);
        } else {
            exposed.positions = segment.positions.clone();
            exposed.end = segment.end;
        }
        if segment.buffer.start().is_some_and(|start| start < exposed.end) {
            segment.write_for_flush();
        }
    }

    /// Makes the readers follow a compaction, which has replaced the segments at some positions by
    /// one. They must have been exposed.
    pub(super) fn replace_exposed(&mut self, replaced: Range<usize>) {
        let Some(mut exposed) = self.exposed(replaced.start, 0) else { return };
        self.fill(&mut exposed, replaced.start, u64::MAX);
        let mut state = self.reader.state_mut();
        exposed.first_pin = state.number + 1;
        let old = state.exposed_segments.splice(replaced, [exposed]).collect();
        state.retire(old);
    }

    /// Takes all entries from the readers, except those through an index. A pinned reader keeps
    /// them if another log takes the place of this one.
    pub(super) fn unexpose(&mut self, kept: u64) {
        let mut state = self.reader.state_mut();
        if state.exposed_segments.last().is_some_and(|exposed| exposed.last > kept) {
            let old = std::mem::take(&mut state.exposed_segments);
            state.retire(old);
            state.damage.clear();
            drop(state);
            self.expose(kept);
        }
    }

    /// See [`Storage::unpin`](crate::Storage::unpin).
    pub(crate) fn unpin(&self, now: Duration, idle: Duration, most: Duration) {
        if self.reader.state().retired.is_empty() {
            return;
        }
        let state = &mut *self.reader.state_mut();
        state.pins.retain(|_, (pin, used)| {
            let Some(pin) = pin.upgrade() else { return false };
            let is_used = pin.swap(false, Relaxed);
            let last = used.filter(|_| !is_used).unwrap_or(now);
            *used = Some(last);
            now < last + idle
        });
        state.retired.retain_mut(|it| now < *it.since.get_or_insert(now) + most);
        state.close_unpinned();
    }

    /// See [`Storage::repair`](crate::Storage::repair).
    pub(crate) fn repair(&mut self, entry: entry::EntryRef<'_>) -> bool {
        self.term(entry.index) == Some(entry.term)
            && self.segment_of(entry.index).is_some_and(|at| self.segments[at].repair(entry))
    }

    /// See [`Storage::damaged_data`](crate::Storage::damaged_data).
    pub(crate) fn damaged_data(&self, index: u64) -> Option<Vec<u8>> {
        self.segments[self.segment_of(index)?].raw_data(index)
    }

    /// Closes all files of the readers, which may outlive the log.
    pub(super) fn close_readers(&self) {
        *self.reader.state_mut() = State::default();
    }
}
