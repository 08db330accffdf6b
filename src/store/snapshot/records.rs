//! The encoding of records in a snapshot.

use crate::keys::puts::{self, single};
use crate::keys::record::{Author, Contents};
use crate::{Authors, Batches, Expiry, Keys, Meta, Record, Sizes, Store};
use copycat_engine::machine::{Held, SnapshotError, SnapshotReader, SnapshotWriter, TimerId};
use copycat_engine::{Payload, SessionId};
use serde_bytes::Bytes;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::mem::take;

/// The version of the snapshot from which records have authors.
const AUTHORS: u8 = 4;
/// The version from which they end with their number of rewrites and their lease.
const REWRITES: u8 = 6;

/// A record without its value.
type Head<'a> = (&'a str, u64, u64, SessionId, Option<(u64, TimerId)>, bool);

/// Writes a record into a snapshot of the version `format`.
pub(crate) fn write(record: &Record, format: u8, writer: &mut SnapshotWriter) {
    let meta @ Meta { version, created_index, in_log, place, session, .. } = record.meta();
    let expiry = meta.expiry.map(|Expiry { ttl_ms, timer }| (ttl_ms, timer));
    let head: Head<'_> = (record.content_type(), version, created_index, session, expiry, in_log);
    writer.write(&(Bytes::new(record.key()), head));
    if format >= AUTHORS {
        writer.write(&record.author());
    }
    if let Some(held) = &meta.held() {
        writer.write_reference(held);
    } else {
        writer.write(&Bytes::new(record.value()));
    }
    writer.write(&place);
    if format >= REWRITES {
        writer.write(&(meta.rewrites, meta.lease));
    }
}

/// A record as it stands in a snapshot, without its value.
struct Stored<'a> {
    key: &'a [u8],
    content_type: &'a str,
    meta: Meta,
    author: Option<Author>,
}

impl<'a> Stored<'a> {
    /// Reads a record and its value, which is empty if it is in the log.
    fn read(
        reader: &mut SnapshotReader<'a>,
        format: u8,
        authors: &mut Authors,
    ) -> Result<(Self, &'a [u8]), SnapshotError> {
        let (key, head): (&[u8], Head<'_>) = reader.read()?;
        let (content_type, version, created_index, session, expiry, in_log) = head;
        let author = match format {
            AUTHORS.. => reader.read::<Option<&str>>()?.map(|name| authors.named(name)),
            _ => None,
        };
        if in_log && reader.read_reference()?.index() != version {
            return Err(SnapshotError::Malformed("a value is not of its key's version".into()));
        }
        let value: &[u8] = if in_log { &[] } else { reader.read()? };
        let expiry = expiry.map(|(ttl_ms, timer)| Expiry { ttl_ms, timer });
        let place = reader.read()?;
        let (rewrites, lease) = if format >= REWRITES { reader.read()? } else { (0, 0) };
        let meta = Meta { version, created_index, in_log, place, session, expiry, rewrites, lease };
        Ok((Self { key, content_type, meta, author }, value))
    }

    /// Creates the record, which takes the author with it. It shares a large value with the `live`
    /// record of its key, as it did before the snapshot if its change was undone.
    fn restore(&mut self, value: Cow<'_, [u8]>, live: &Keys, tally: &mut Tally) -> Record {
        let Self { key, content_type, meta, ref mut author } = *self;
        let mut value = Contents::new(value, Payload::copied);
        if let Contents::Large(large) = &value
            && let Some(same) = live.get(key).filter(|record| *record.value() == **large)
        {
            value = same.contents();
        }
        let record = Record::new(key, value, content_type, meta, author.take());
        if meta.session != 0 {
            tally.bound.push(record.clone());
        }
        tally.sizes.add(&record);
        tally.batches.add(&record);
        record
    }
}

/// The part of a store that follows from some of its records.
#[derive(Default)]
pub(crate) struct Tally {
    sizes: Sizes,
    batches: Batches,
    /// The records that are bound to a session.
    bound: Vec<Record>,
    /// True if their keys do not rise.
    pub(super) is_unsorted: bool,
}

impl Tally {
    pub(super) fn add_to(self, store: &mut Store) {
        store.sizes.merge(self.sizes);
        store.batches.merge(self.batches);
        for record in self.bound {
            store.part(record.meta().session).keys.insert(record);
        }
    }
}

/// The number of consecutive entries whose records are created together. They fit into the cache of
/// a core, and the next records take the memory that they leave. Tests have short logs.
const PIECE: u64 = if cfg!(any(test, feature = "planted-bugs")) { 4 } else { 4096 };

/// Things with their positions in the order of the keys.
type Placed<T> = Vec<(usize, T)>;

/// Reads the records. Those whose values are in the log are created afterwards, a piece of the log
/// at a time, so that each entry is read once and each record is allocated once.
pub(crate) fn read(
    reader: &mut SnapshotReader<'_>,
    count: u64,
    format: u8,
    Store { keys: live, authors, .. }: &mut Store,
) -> Result<(Vec<Record>, Vec<Tally>), SnapshotError> {
    let (mut records, mut last) = (Vec::new(), None);
    let (mut pieces, mut tally) = (BTreeMap::<u64, Placed<Stored<'_>>>::new(), Tally::default());
    for _ in 0..count {
        let (mut stored, value) = Stored::read(reader, format, &mut authors.0)?;
        tally.is_unsorted |= last.replace(stored.key).is_some_and(|last| last >= stored.key);
        if let Some(held) = stored.meta.held() {
            pieces.entry(held.index() / PIECE).or_default().push((records.len(), stored));
            records.push(None);
        } else {
            records.push(Some(stored.restore(value.into(), live, &mut tally)));
        }
    }
    let mut tallies = vec![tally];
    for fetched in reader.in_parallel(pieces.into_values(), |piece| fetch(reader, live, piece)) {
        let (placed, tally) = fetched?;
        placed.into_iter().for_each(|(at, record)| records[at] = Some(record));
        tallies.push(tally);
    }
    let records = records.into_iter().map(|record| record.expect("each value was fetched"));
    Ok((records.collect(), tallies))
}

/// Creates the records of a piece, with the values from the log.
fn fetch(
    reader: &SnapshotReader<'_>,
    live: &Keys,
    mut piece: Placed<Stored<'_>>,
) -> Result<(Placed<Record>, Tally), SnapshotError> {
    let (mut records, mut tally) = (Vec::with_capacity(piece.len()), Tally::default());
    let mut wanted: Vec<(Held, &mut (usize, Stored<'_>))> =
        piece.iter_mut().filter_map(|one| Some((one.1.meta.held()?, one))).collect();
    wanted.sort_unstable_by_key(|(held, _)| held.index());
    for same in wanted.chunk_by_mut(|a, b| a.0 == b.0) {
        let (operation, index) = (reader.operation(&same[0].0)?, same[0].0.index());
        let malformed = || SnapshotError::Malformed(format!("entry {index} holds no such put"));
        let (mut only, mut carried) = (single(&operation), Vec::new());
        if only.is_none() {
            let (load, pairs) = puts::carried(&operation, index).ok_or_else(malformed)?;
            tally.batches.begin(index, load);
            carried = pairs;
        }
        for (_, (at, stored)) in same {
            let place = stored.meta.place as usize;
            let value = match (only.take(), carried.get_mut(place)) {
                (Some((key, value)), _) if (key, place) == (stored.key, 0) => value.into(),
                (_, Some((key, value))) if key == stored.key => take(value).into(),
                _ => return Err(malformed()),
            };
            records.push((*at, stored.restore(value, live, &mut tally)));
        }
        tally.batches.end(index);
    }
    Ok((records, tally))
}
