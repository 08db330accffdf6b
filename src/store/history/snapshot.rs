//! The encoding of the history in a snapshot: its extent, the replaced records, and the changes.
//!
//! The record that a change has put is left out. It is the next replaced record of its key, or else
//! the current one.

use super::chunks::Chunks;
use super::log::FrozenLog;
use super::touches::Touch;
use super::{Extent, History, Kept};
use crate::keys::record::Author;
use crate::snapshot::records;
use crate::{ChangeKind, Record, Store};
use copycat_engine::Index;
use copycat_engine::machine::{SnapshotError, SnapshotReader, SnapshotWriter};
use serde_bytes::Bytes;
use std::collections::BTreeMap;

/// The approximate size of a change in a snapshot, beside the replaced key and value.
const FRAMING: u64 = 32;
/// The version of the snapshot at feature level 6, in which the touches follow the changes.
const TOUCHES: u8 = 8;

/// The history at the time of a snapshot.
#[derive(Clone)]
pub(crate) struct FrozenHistory {
    extent: Extent,
    kept: FrozenLog,
    touches: Chunks<Touch>,
    began: Index,
    counts_once: bool,
}

impl History {
    /// Returns the history for a snapshot, if it is replicated.
    pub(crate) fn freeze(&self) -> Option<FrozenHistory> {
        self.is_replicated.then(|| FrozenHistory {
            extent: self.extent.clone(),
            kept: self.kept.freeze(),
            touches: self.touches.clone(),
            began: self.began,
            counts_once: self.counts_once,
        })
    }

    /// Estimates its size there in bytes.
    pub(crate) fn snapshot_size(&self) -> u64 {
        let bytes = self.totals.stored - self.totals.held + self.kept.len() as u64 * FRAMING;
        if self.is_replicated { bytes } else { 0 }
    }
}

impl FrozenHistory {
    pub(crate) fn is_of_level_6(&self) -> bool {
        self.counts_once
    }

    pub(crate) fn write(self, format: u8, writer: &mut SnapshotWriter) {
        let Self { extent, kept, touches, began, .. } = self;
        writer.write(&(extent, kept.replaced().count() as u64, kept.len() as u64));
        kept.replaced().for_each(|record| records::write(record, format, writer));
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
        if format >= TOUCHES {
            writer.write(&(touches.len() as u64));
            touches.consume(|touch| writer.write(touch));
            writer.write(&began);
        }
    }
}

impl Store {
    /// Reads the history. The keys must have been read before.
    pub(crate) fn read_history(
        &mut self,
        format: u8,
        reader: &mut SnapshotReader<'_>,
    ) -> Result<(), SnapshotError> {
        let missing = || SnapshotError::Malformed("a change in the history lacks a record".into());
        let (extent, replaced, count): (Extent, u64, u64) = reader.read()?;
        let (replaced, _) = records::read(reader, replaced, format, self)?;
        let (mut replaced, mut changes) = (replaced.iter(), Vec::new());
        let (mut index, mut time) = (0_u64, 0_u64);
        for _ in 0..count {
            let (step, passed, kind, new_key, remover): (u64, u64, _, &[u8], Option<&str>) =
                reader.read()?;
            (index, time) = (index.saturating_add(step), time.saturating_add(passed));
            let before = match kind {
                ChangeKind::Created => None,
                _ => Some(replaced.next().ok_or_else(missing)?),
            };
            let remover = remover.map(|name| self.authors.0.named(name));
            let (key, replaced) = before.map_or((new_key, 0), |it| (it.key(), it.version()));
            let before = before.cloned();
            changes.push((key, Kept { index, time, kind, replaced, before, after: None, remover }));
        }
        let mut next = BTreeMap::<&[u8], Option<Record>>::new();
        for (key, change) in changes.iter_mut().rev() {
            let after = next.insert(key, change.before.clone());
            if matches!(change.kind, ChangeKind::Created | ChangeKind::Replaced) {
                let after = after.unwrap_or_else(|| self.keys.get(key).cloned());
                change.after = Some(after.ok_or_else(missing)?);
            }
        }
        (self.history.began, self.history.counts_once) = (extent.floor, format >= TOUCHES);
        (self.history.is_replicated, self.history.extent) = (true, extent);
        changes.into_iter().for_each(|(_, change)| self.history.push(change));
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
        }
        Ok(())
    }
}
