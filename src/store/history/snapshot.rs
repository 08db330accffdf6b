//! The encoding of the history in a snapshot: its extent, the replaced records, and the changes.
//!
//! The record that a change has put is left out. It is the next replaced record of its key, or else
//! the current one.

use super::recent::chunks::Chunks;
use super::recent::log::FrozenLog;
use super::recent::log::bulk_load::Unlinked;
use super::recent::stubs::Shed;
use super::recent::touches::Touch;
use super::{Extent, History, Kept};
use crate::keys::record::{Author, Authors};
use crate::snapshot::records;
use crate::values::reader::Moves;
use crate::{ChangeKind, Record, Store};
use copycat_engine::machine::skim::Cutter;
use copycat_engine::machine::{SnapshotError, SnapshotReader, SnapshotWriter};
use copycat_engine::{DecodeError, Index};
use copycat_protocol::format::Feature;
use serde_bytes::Bytes;

/// The approximate size of a change in a snapshot, beside the replaced key and value.
pub(super) const FRAMING: u64 = 32;
/// The version of the snapshot at feature level 6, in which the touches follow the changes.
const TOUCHES: u8 = 8;
/// The version at feature level 7, whose numbered fields have the archive.
const FIELDS: u8 = 9;

/// The history at the time of a snapshot.
#[derive(Clone)]
pub(crate) struct FrozenHistory {
    extent: Extent,
    kept: FrozenLog,
    touches: Chunks<Touch>,
    began: Index,
}

impl History {
    /// Returns the history for a snapshot.
    pub(crate) fn freeze(&self) -> FrozenHistory {
        FrozenHistory {
            extent: self.extent.clone(),
            kept: self.kept.freeze(),
            touches: self.touches.clone(),
            began: self.began,
        }
    }

    /// Estimates its size there in bytes.
    pub(crate) fn snapshot_size(&self) -> u64 {
        let bytes = self.totals.stored - self.totals.held + self.kept.len() as u64 * FRAMING;
        if self.is_replicated { bytes + self.archive.snapshot_size() } else { 0 }
    }
}

impl FrozenHistory {
    pub(crate) fn write(self, moves: &Moves, writer: &mut SnapshotWriter) {
        let Self { extent, kept, touches, began } = self;
        writer.write(&(extent, kept.replaced().count() as u64, kept.len() as u64));
        kept.replaced().for_each(|record| records::write(record, moves, writer));
        let (mut index, mut time) = (0, 0);
        kept.consume(|change| {
            let new_key = Bytes::new(if change.before.is_none() { change.key() } else { &[] });
            let remover = change.remover.as_ref().and_then(Author::name);
            writer.write(&(
                change.index - index,
                change.time - time,
                change.kind,
                new_key,
                remover,
            ));
            (index, time) = (change.index, change.time);
        });
        writer.write(&(touches.len() as u64));
        touches.consume(|touch| writer.write(touch));
        writer.write(&began);
    }
}

/// A change in a snapshot: the steps of its index and its time, its kind, its key if that is new,
/// and the token that deleted it.
type Stored<'a> = (u64, u64, ChangeKind, &'a [u8], Option<&'a str>);

fn missing() -> SnapshotError {
    SnapshotError::Malformed("a change in the history lacks a record".into())
}

impl Store {
    /// Reads the change after the one at an index and a time. Returns it without its new record,
    /// and its key if that is new.
    fn read_change<'a>(
        &mut self,
        reader: &mut SnapshotReader<'a>,
        (index, time): &mut (Index, u64),
        replaced: impl FnOnce(&mut Authors) -> Result<Record, SnapshotError>,
    ) -> Result<(Kept, &'a [u8]), SnapshotError> {
        let (step, passed, kind, new_key, remover): Stored<'a> = reader.read()?;
        (*index, *time) = (index.saturating_add(step), time.saturating_add(passed));
        let before =
            (kind != ChangeKind::Created).then(|| replaced(&mut self.authors.0)).transpose()?;
        let remover = remover.map(|name| self.authors.0.named(name));
        let replaced = before.as_ref().map_or(0, Record::version);
        Ok((
            Kept { index: *index, time: *time, kind, replaced, before, after: None, remover },
            new_key,
        ))
    }

    /// Returns the stubs of the oldest changes that do not fit into this server's memory, and the
    /// number of their replaced records, which it archives. It reads one record at a time.
    fn excess(
        &mut self,
        mut records: SnapshotReader<'_>,
        (replaced, count): (u64, u64),
        format: u8,
    ) -> Result<(Shed, u64), SnapshotError> {
        let (mut changes, mut all, mut at) = (records.clone(), Shed::default(), (0, 0));
        (0..replaced).try_for_each(|_| records::skip(&mut changes, format).map(drop))?;
        let logged = self.values.is_on;
        let mut again = (records.clone(), changes.clone(), at);
        for _ in 0..count {
            let record = |authors: &mut _| records::read_one(&mut records, format, authors);
            let (mut change, key) = self.read_change(&mut changes, &mut at, record)?;
            change.after = change.before.is_none().then(|| Record::bare(key, &[]));
            all.push(change.stub(true));
        }
        let (room, mut shed, mut replaced) =
            (self.own_memory.0.history_room(self.memory()), Shed::default(), 0);
        let level = if format >= FIELDS { Feature::OldVersions.level() } else { 0 };
        let (archived, dropped) = (self.history.archive_budget(level), self.history.extent.dropped);
        for stub in all.stubs() {
            if stub.index > shed.last.0
                && (all.memory(logged) - shed.memory(logged) <= room || stub.index == at.0)
            {
                break;
            }
            shed.push(stub);
            let record = |authors: &mut _| records::read_one(&mut again.0, format, authors);
            let (change, _) = self.read_change(&mut again.1, &mut again.2, record)?;
            replaced += u64::from(change.before.is_some());
            self.history.archive_change(change, dropped + shed.count, archived);
        }
        Ok((shed, replaced))
    }

    /// Reads the history. The keys and the quotas must have been read before.
    pub(crate) fn read_history(
        &mut self,
        format: u8,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        let (extent, replaced, count): (Extent, u64, u64) = reader.read()?;
        let (counts_once, history) = (format >= TOUCHES, &mut self.history);
        (history.is_replicated, history.began, history.extent) = (true, extent.floor, extent);
        // The quota of a voter with about as much memory has kept the history small enough.
        let fits = self.quotas.memory.is_some_and(|all| all - all / 8 <= self.own_memory.0.0);
        let (shed, skipped) = match counts_once && !fits {
            true => self.excess(reader.clone(), (replaced, count), format)?,
            false => Default::default(),
        };
        (0..skipped).try_for_each(|_| records::skip(reader, format).map(drop))?;
        let replaced = replaced.checked_sub(skipped).ok_or_else(missing)?;
        let (replaced, _) = records::read(reader, replaced, format, self, "keys and history")?;
        (0..shed.count).try_for_each(|_| reader.read::<Stored<'_>>().map(drop))?;
        let (mut rest, mut changes, mut at) = (replaced.iter(), Unlinked::default(), shed.last);
        for _ in shed.count..count {
            let next = rest.as_slice().first();
            let record = |_: &mut _| rest.next().cloned().ok_or_else(missing);
            let (change, new_key) = self.read_change(reader, &mut at, record)?;
            changes.push(
                next.filter(|_| change.before.is_some()).map_or(new_key, Record::key),
                change,
            );
        }
        let history = &mut self.history;
        (history.kept, history.growth) = changes.link(&self.keys, reader).ok_or_else(missing)?;
        for change in history.kept.from(0) {
            history.totals.combine(change.totals(counts_once), u64::strict_add);
            history.unlogged += change.unlogged();
        }
        history.prepend(shed);
        history.counts_once = counts_once;
        if format >= TOUCHES {
            for _ in 0..reader.read::<u64>()? {
                self.history.push_touch(reader.read()?);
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
/// `cut_shed` removes the stubs and the archive that come later, and returns the number of stubs.
pub(crate) fn cut(
    state: &mut Cutter<'_, '_>,
    format: u8,
    cut_shed: impl FnOnce(&mut Cutter<'_, '_>) -> Result<u64, DecodeError>,
) -> Result<(), DecodeError> {
    let place = state.bytes.split();
    let (mut extent, replaced, count): (Extent, u64, u64) = state.take()?;
    if count == 0 {
        if format >= FIELDS {
            (0..state.take::<u64>()?).try_for_each(|_| state.take::<Touch>().map(drop))?;
            state.take::<Index>()?;
            cut_shed(state)?;
        }
        return Ok(());
    }
    state.bytes.cut(true);
    for _ in 0..replaced {
        state.read(|it| records::skip(it, format))?.held().for_each(|held| state.release(&held));
    }
    let mut last = (0_u64, 0_u64);
    for _ in 0..count {
        let (step, passed) = state.read(|it| it.read().map(|it: Stored<'_>| (it.0, it.1)))?;
        last = (last.0.saturating_add(step), last.1.saturating_add(passed));
    }
    (extent.revisions.lost, extent.dropped) = (last.0, extent.dropped + count);
    let mut began: Index = 0;
    if format >= TOUCHES {
        for _ in 0..state.take::<u64>()? {
            let Touch { index, time, .. } = state.take()?;
            last = last.max((index, time));
        }
        began = state.take()?;
    }
    state.bytes.cut(false);
    extent.dropped += cut_shed(state)?;
    (extent.floor, extent.floor_time) = (extent.floor.max(last.0), last.1);
    // No replaced records, changes and touches remain.
    let mut writer = SnapshotWriter::new();
    writer.write(&(extent, 0_u64, 0_u64));
    if format >= TOUCHES {
        writer.write(&(0_u64, began));
    }
    state.bytes.replace(place, writer.finish().0);
    Ok(())
}
