//! The encoding of the history in a snapshot: its extent, the replaced records, and the changes.
//!
//! The record that a change has put is left out. It is the next replaced record of its key, or else
//! the current one.

use super::archive::Archive;
use super::archive::gaps::Gaps;
use super::entry::{FRAMING, HistoryEntry};
use super::erasure::KeyErasures;
use super::recent::RecentChanges;
use super::recent::chunks::Chunks;
use super::recent::log::FrozenChangeLog;
use super::recent::log::bulk_load::Unlinked;
use super::recent::stubs::{Moment, Stubs};
use super::recent::touches::Touch;
use super::{Extent, History};
use crate::ChangeKind;
use crate::keys::record::{Author, Authors, Record};
use crate::snapshot::records::{self, RecordLoader};
use crate::values::resolver::Moves;
use copycat_engine::machine::skim::Cutter;
use copycat_engine::machine::{SnapshotError, SnapshotReader, SnapshotWriter};
use copycat_engine::{DecodeError, Index};
use copycat_protocol::format::Feature;
use serde_bytes::Bytes;

/// The version of the snapshot at feature level 6, in which the touches follow the changes.
const TOUCHES: u8 = 8;
/// The version at feature level 7, whose numbered fields have the archive.
const FIELDS: u8 = 9;

/// The history at the time of a snapshot.
#[derive(Clone)]
pub(crate) struct FrozenHistory {
    extent: Extent,
    log: FrozenChangeLog,
    touches: Chunks<Touch>,
    began: Index,
}

/// The parts of the history that are among the numbered fields of a snapshot.
pub(crate) struct HistoryFields {
    pub(crate) stubs: Stubs,
    pub(crate) archive: Archive,
    pub(crate) is_guarded: bool,
    pub(crate) erasures: KeyErasures,
    pub(crate) gaps: Option<Gaps>,
}

impl History {
    /// Returns the history for a snapshot.
    pub(crate) fn freeze(&self) -> FrozenHistory {
        FrozenHistory {
            extent: self.extent.clone(),
            log: self.log().freeze(),
            touches: self.recent.touches().clone(),
            began: self.began,
        }
    }

    /// Returns its numbered fields for a snapshot.
    pub(crate) fn fields(&self) -> HistoryFields {
        HistoryFields {
            stubs: self.recent.stubs().clone(),
            archive: self.archive.clone(),
            is_guarded: self.is_guarded,
            erasures: self.erasures.clone(),
            gaps: self.stores_gaps.then(|| self.archive.gaps.clone()),
        }
    }

    /// Takes over the numbered fields of a snapshot, after its changes were read.
    pub(crate) fn restore_fields(&mut self, fields: HistoryFields) {
        let HistoryFields { stubs, mut archive, is_guarded, erasures, gaps } = fields;
        self.stores_gaps = gaps.is_some();
        archive.gaps = gaps.unwrap_or_default();
        self.is_guarded = is_guarded;
        self.erasures = erasures;
        self.prepend_archive(archive, stubs.count);
        self.recent.prepend(stubs);
    }

    /// Drops the old versions of the cluster from whose backup a state was restored at an index.
    pub(crate) fn drop_restored_archive(&mut self, index: Index) {
        self.archive.erase(u64::MAX);
        self.archive.reset_gaps(index);
    }

    /// Estimates its size there in bytes.
    pub(crate) fn snapshot_size(&self) -> u64 {
        let bytes = self.recent.totals().stored - self.recent.totals().held
            + self.log().len() as u64 * FRAMING;
        if self.is_replicated { bytes + self.archive.snapshot_size() } else { 0 }
    }
}

impl FrozenHistory {
    pub(crate) fn write(self, moves: &Moves, writer: &mut SnapshotWriter) {
        let Self { extent, log, touches, began } = self;
        writer.write(&(extent, log.replaced().count() as u64, log.len() as u64));
        log.replaced().for_each(|record| records::write(record, moves, writer));
        let mut index = 0;
        let mut time = 0;
        log.consume(|change| {
            let new_key = Bytes::new(if change.before.is_none() { change.key() } else { &[] });
            let remover = change.remover.as_ref().and_then(Author::name);
            writer.write(&(
                change.index - index,
                change.time - time,
                change.kind,
                new_key,
                remover,
            ));
            index = change.index;
            time = change.time;
        });
        writer.write(&(touches.len() as u64));
        touches.consume(|touch| writer.write(touch));
        writer.write(&began);
    }
}

/// A change in a snapshot: the steps of its index and its time, its kind, its key if that is new,
/// and the token that deleted it.
type StoredChange<'a> = (u64, u64, ChangeKind, &'a [u8], Option<&'a str>);

fn missing() -> SnapshotError {
    SnapshotError::Malformed("a change in the history lacks a record".into())
}

/// Reads a history from a snapshot.
pub(crate) struct HistoryLoader<'a> {
    pub(crate) history: &'a mut History,
    pub(crate) records: RecordLoader<'a>,
    /// True if large values stay in the log.
    pub(crate) logs_values: bool,
    /// The logged memory limit of the smallest voter in bytes.
    pub(crate) voter_memory: Option<u64>,
}

impl HistoryLoader<'_> {
    /// Reads the change after the one at an index and a time. Returns it without its new record,
    /// and its key if that is new.
    fn read_change<'a>(
        &mut self,
        reader: &mut SnapshotReader<'a>,
        Moment { index, time }: &mut Moment,
        replaced: impl FnOnce(&mut Authors) -> Result<Record, SnapshotError>,
    ) -> Result<(HistoryEntry, &'a [u8]), SnapshotError> {
        let (step, passed, kind, new_key, remover): StoredChange<'a> = reader.read()?;
        *index = index.saturating_add(step);
        *time = time.saturating_add(passed);
        let before = (kind != ChangeKind::Created)
            .then(|| replaced(self.records.keys.authors()))
            .transpose()?;
        let remover = remover.map(|name| self.records.keys.authors().named(name));
        let replaced = before.as_ref().map_or(0, Record::version);
        Ok((
            HistoryEntry {
                index: *index,
                time: *time,
                kind,
                replaced,
                before,
                after: None,
                remover,
            },
            new_key,
        ))
    }

    /// Returns the stubs of the oldest changes that do not fit into this server's memory, and the
    /// number of their replaced records, which it archives. It reads one record at a time.
    fn excess(
        &mut self,
        mut records: SnapshotReader<'_>,
        replaced: u64,
        count: u64,
        format: u8,
    ) -> Result<(Stubs, u64), SnapshotError> {
        let mut changes = records.clone();
        let mut all = Stubs::default();
        let mut at = Moment::default();
        (0..replaced).try_for_each(|_| records::skip(&mut changes, format).map(drop))?;
        let logged = self.logs_values;
        let mut records_again = records.clone();
        let mut changes_again = changes.clone();
        let mut at_again = at;
        for _ in 0..count {
            let record = |authors: &mut _| records::read_one(&mut records, format, authors);
            let (mut change, key) = self.read_change(&mut changes, &mut at, record)?;
            change.after = change.before.is_none().then(|| Record::bare(key, &[]));
            all.push(change.stub(true));
        }
        let capacity = self.records.memory_limit.history_capacity(self.records.used);
        let mut stubs = Stubs::default();
        let mut replaced = 0;
        let level = if format >= FIELDS { Feature::OldVersions.level() } else { 0 };
        let archived = self.history.archive_budget(level);
        let dropped = self.history.extent.dropped;
        for stub in all.stubs() {
            if stub.index > stubs.last.index
                && (all.memory(logged) - stubs.memory(logged) <= capacity || stub.index == at.index)
            {
                break;
            }
            stubs.push(stub);
            let record = |authors: &mut _| records::read_one(&mut records_again, format, authors);
            let (change, _) = self.read_change(&mut changes_again, &mut at_again, record)?;
            replaced += u64::from(change.before.is_some());
            self.history.archive_change(change, dropped + stubs.count, archived);
        }
        Ok((stubs, replaced))
    }

    /// Reads the history. The keys and the quotas must have been read before.
    pub(crate) fn read_history(
        &mut self,
        format: u8,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        let (extent, replaced, count): (Extent, u64, u64) = reader.read()?;
        let counts_once = format >= TOUCHES;
        let history = &mut self.history;
        history.is_replicated = true;
        history.began = extent.floor;
        history.extent = extent;
        // The quota of a voter with about as much memory has kept the history small enough.
        let fits =
            self.voter_memory.is_some_and(|all| all - all / 8 <= self.records.memory_limit.bytes());
        let (stubs, skipped) = match counts_once && !fits {
            true => self.excess(reader.clone(), replaced, count, format)?,
            false => Default::default(),
        };
        (0..skipped).try_for_each(|_| records::skip(reader, format).map(drop))?;
        let replaced = replaced.checked_sub(skipped).ok_or_else(missing)?;
        let (replaced, _) = self.records.read(reader, replaced, format, "keys and history")?;
        (0..stubs.count).try_for_each(|_| reader.read::<StoredChange<'_>>().map(drop))?;
        let mut rest = replaced.iter();
        let mut changes = Unlinked::default();
        let mut at = stubs.last;
        for _ in stubs.count..count {
            let next = rest.as_slice().first();
            let record = |_: &mut _| rest.next().cloned().ok_or_else(missing);
            let (change, new_key) = self.read_change(reader, &mut at, record)?;
            changes.push(
                next.filter(|_| change.before.is_some()).map_or(new_key, Record::key),
                change,
            );
        }
        let (log, growth) = changes.link(self.records.keys, reader).ok_or_else(missing)?;
        self.history.recent = RecentChanges::of(log, growth, counts_once);
        self.history.recent.prepend(stubs);
        if format >= TOUCHES {
            for _ in 0..reader.read::<u64>()? {
                self.history.recent.push_touch(reader.read()?);
            }
            self.history.began = reader.read()?;
        }
        if reader.is_restored() {
            self.history.began = reader.index();
            self.history.raise_floor(reader.index());
            self.history.restart_revisions();
            self.history.extent.floor_time = 0;
        }
        Ok(())
    }
}

/// Replaces an encoded history by the one that is left when all its changes are trimmed.
/// `cut_stubs` removes the stubs and the archive that come later, and returns the number of stubs.
pub(crate) fn cut(
    state: &mut Cutter<'_, '_>,
    format: u8,
    cut_stubs: impl FnOnce(&mut Cutter<'_, '_>) -> Result<u64, DecodeError>,
) -> Result<(), DecodeError> {
    let section = state.bytes.split();
    let (mut extent, replaced, count): (Extent, u64, u64) = state.take()?;
    if count == 0 {
        if format >= FIELDS {
            (0..state.take::<u64>()?).try_for_each(|_| state.take::<Touch>().map(drop))?;
            state.take::<Index>()?;
            cut_stubs(state)?;
        }
        return Ok(());
    }
    state.bytes.cut(true);
    for _ in 0..replaced {
        state
            .read(|reader| records::skip(reader, format))?
            .held()
            .for_each(|held| state.release(&held));
    }
    let mut last = Moment::default();
    for _ in 0..count {
        let (step, passed) = state.read(|reader| {
            reader.read().map(|(step, passed, ..): StoredChange<'_>| (step, passed))
        })?;
        last.index = last.index.saturating_add(step);
        last.time = last.time.saturating_add(passed);
    }
    extent.revisions.lost = last.index;
    extent.dropped += count;
    let mut began: Index = 0;
    if format >= TOUCHES {
        for _ in 0..state.take::<u64>()? {
            let Touch { index, time, .. } = state.take()?;
            last = last.max(Moment { index, time });
        }
        began = state.take()?;
    }
    state.bytes.cut(false);
    extent.dropped += cut_stubs(state)?;
    extent.floor = extent.floor.max(last.index);
    extent.floor_time = last.time;
    // No replaced records, changes and touches remain.
    let mut writer = SnapshotWriter::new();
    writer.write(&(extent, 0_u64, 0_u64));
    if format >= TOUCHES {
        writer.write(&(0_u64, began));
    }
    state.bytes.replace(section, writer.finish().0);
    Ok(())
}
