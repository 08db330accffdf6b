//! The encoding of records in a snapshot.

use crate::command::puts::{self, single};
use crate::keys::Keys;
use crate::keys::record::{Author, Authors, Contents, Expiry, Meta, Record};
use crate::keys::snapshot::Tally;
use crate::keys::tree::RecordTree;
use crate::memory_limit::MemoryLimit;
use crate::quotas::Weight;
use crate::values::resolver::Moves;
use copycat_engine::machine::values::Location;
use copycat_engine::machine::{Held, SnapshotError, SnapshotReader, SnapshotWriter, TimerId};
use copycat_engine::{Payload, SessionId};
use serde_bytes::Bytes;
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// The version of the snapshot from which records have authors.
const AUTHORS: u8 = 4;
/// The version from which they end with their number of rewrites and their lease.
const REWRITES: u8 = 6;

/// A record without its value. The last number has the bits below.
type Head<'a> = (&'a str, u64, u64, SessionId, Option<(u64, TimerId)>, u8);
/// The record holds the entry of its version, to which a reference follows.
const IN_LOG: u8 = 1;
/// The location of its value follows, from version 10 on.
const IS_LOGGED: u8 = 2;
/// The record ends with its time, from feature level 8 on.
const IS_DATED: u8 = 4;

/// Writes a record into a snapshot of the version `format`.
pub(crate) fn write(record: &Record, moves: &Moves, writer: &mut SnapshotWriter) {
    let meta @ Meta { version, created_index, in_log, put_number, session, .. } = record.meta();
    let expiry = meta.expiry.map(|Expiry { ttl_ms, timer }| (ttl_ms, timer));
    let location = record.location().map(|at| moves.resolve(at));
    let bits = u8::from(in_log) * IN_LOG
        + u8::from(location.is_some()) * IS_LOGGED
        + u8::from(meta.time > 0) * IS_DATED;
    let head: Head<'_> = (record.content_type(), version, created_index, session, expiry, bits);
    writer.write(&(Bytes::new(record.key()), head));
    writer.write(&record.author());
    if let Some(held) = &meta.held() {
        writer.write_reference(held);
    }
    match location {
        Some(Location { index, start, offset, length, checksum }) => {
            writer.write_reference(&Held::at(index));
            writer.write(&(start, offset, length, checksum));
        }
        None if in_log => {}
        None => writer.write(&Bytes::new(record.resident().unwrap_or_default())),
    }
    writer.write(&put_number);
    writer.write(&(meta.rewrites, meta.lease));
    if meta.time > 0 {
        writer.write(&meta.time);
    }
}

/// A record as it stands in a snapshot, without its value.
#[derive(Clone, Copy)]
struct StoredRecord<'a> {
    key: &'a [u8],
    content_type: &'a str,
    meta: Meta,
    author: Option<&'a str>,
    location: Option<Location>,
    /// The bytes from the location's `start` on.
    at_start: &'a [u8],
}

/// Returns the contents for a value in the log. A store that cannot read that needs a `copy`.
pub(crate) fn logged(
    at: Location,
    reader: &SnapshotReader<'_>,
    copy: bool,
) -> Result<Contents<'static>, SnapshotError> {
    if !copy {
        return Ok(Contents::Logged(at, None));
    }
    let command = reader.operation(&Held::at(at.index))?;
    let first = at.offset as usize;
    if crate::values::damage::is_lose_command(&command) {
        return Ok(Contents::Logged(at, Some(at.stand_in().into())));
    }
    let value = command.get(first..first + at.length as usize);
    let value = value.filter(|bytes| crc32c::crc32c(bytes) == at.checksum).ok_or_else(|| {
        SnapshotError::Malformed(format!("entry {} holds no such value", at.index))
    })?;
    Ok(Contents::Logged(at, Some(Payload::copied(value))))
}

/// The live keys, and the authors of the records that are being read.
type Shareable<'a> = (&'a RecordTree, &'a BTreeMap<&'a str, Author>);

impl<'a> StoredRecord<'a> {
    /// Reads a record and its value, which is empty if it is in the log.
    fn read(
        reader: &mut SnapshotReader<'a>,
        format: u8,
    ) -> Result<(Self, &'a [u8]), SnapshotError> {
        let (key, head): (&[u8], Head<'_>) = reader.read()?;
        let (content_type, version, created_index, session, expiry, bits) = head;
        let in_log = bits & IN_LOG != 0;
        let author = if format >= AUTHORS { reader.read()? } else { None };
        if in_log && reader.read_reference()?.index() != version {
            return Err(SnapshotError::Malformed("a value is not of its key's version".into()));
        }
        let mut location = None;
        let mut at_start = &[][..];
        if bits & IS_LOGGED != 0 {
            let index = reader.read()?;
            at_start = reader.rest();
            let (start, offset, length, checksum) = reader.read()?;
            location = Some(Location { index, start, offset, length, checksum });
        }
        let value: &[u8] = if bits & !IS_DATED == 0 { reader.read()? } else { &[] };
        let expiry = expiry.map(|(ttl_ms, timer)| Expiry { ttl_ms, timer });
        let put_number = reader.read()?;
        let (rewrites, lease) = if format >= REWRITES { reader.read()? } else { (0, 0) };
        let time = if bits & IS_DATED != 0 { reader.read()? } else { 0 };
        let meta = Meta {
            version,
            created_index,
            time,
            in_log,
            put_number,
            session,
            expiry,
            rewrites,
            lease,
        };
        Ok((Self { key, content_type, meta, author, location, at_start }, value))
    }

    /// Returns the contents for the record, unless they are in the entry of its version.
    fn contents(
        &self,
        value: &'a [u8],
        reader: &SnapshotReader<'_>,
        copy: bool,
    ) -> Result<Contents<'a>, SnapshotError> {
        match self.location {
            Some(at) => logged(at, reader, copy),
            None => Ok(Contents::new(value.into(), Payload::copied)),
        }
    }

    /// Creates the record. It shares a large value with the `live` record of its key, as it did
    /// before the snapshot if its change was undone.
    fn restore(
        self,
        value: Contents<'_>,
        (live, authors): Shareable<'_>,
        tally: &mut Tally,
    ) -> Record {
        let Self { key, content_type, meta, author, .. } = self;
        let author = author.and_then(|name| authors.get(name)).cloned();
        let same = match &value {
            Contents::Large(large) => {
                live.get(key).filter(|record| record.value_mark() == Ok(large))
            }
            _ => None,
        };
        let value = same.map_or(value, |same| same.contents());
        let record = Record::new(key, value, content_type, meta, author);
        if meta.session != 0 {
            tally.bound.push(record.clone());
        }
        tally.sizes.add(&record);
        tally.batches.add(&record);
        record
    }
}

/// The number of consecutive entries whose records are created together. They fit into the cache of
/// a core, and the next records take the memory that they leave. Tests have short logs.
const RUN: u64 = if cfg!(any(test, feature = "planted-bugs")) { 4 } else { 4096 };

/// Things with their positions in the order of the keys.
type Positioned<T> = Vec<(usize, T)>;

/// The offset in a record of its location's `start` and `offset`, and the bytes that each takes.
#[derive(Clone, Copy)]
pub(crate) struct EncodedOffsets {
    pub(crate) at: u64,
    pub(crate) widths: [u8; 2],
}

/// What a record needs of the log.
pub(crate) struct SkippedRecord {
    /// The entry and the number of the put that has its small value.
    pub(crate) put: Option<(u64, u32)>,
    pub(crate) location: Option<(Location, EncodedOffsets)>,
}

impl SkippedRecord {
    /// Returns the entries that it holds.
    pub(crate) fn held(&self) -> impl Iterator<Item = Held> {
        let large = self.location.map(|(at, _)| at.index);
        self.put.map(|(index, _)| index).into_iter().chain(large).map(Held::at)
    }
}

/// Passes over a record.
pub(crate) fn skip(
    reader: &mut SnapshotReader<'_>,
    format: u8,
) -> Result<SkippedRecord, SnapshotError> {
    let before = reader.rest().len();
    let (StoredRecord { meta, location, at_start, .. }, _) = StoredRecord::read(reader, format)?;
    let location = location.map(|location| {
        let width = |at: u8| match at_start[usize::from(at)] {
            251 => 3,
            252 => 5,
            _ => 1,
        };
        let at = (before - at_start.len()) as u64;
        let widths = [width(0), width(width(0))];
        (location, EncodedOffsets { at, widths })
    });
    Ok(SkippedRecord { put: meta.in_log.then_some((meta.version, meta.put_number)), location })
}

/// Reads a single record. It has no copy of a large value.
pub(crate) fn read_one(
    reader: &mut SnapshotReader<'_>,
    format: u8,
    authors: &mut Authors,
) -> Result<Record, SnapshotError> {
    let (stored, value) = StoredRecord::read(reader, format)?;
    let mut record = None;
    let author = BTreeMap::from_iter(stored.author.map(|name| (name, authors.named(name))));
    let shareable = (&RecordTree::default(), &author);
    if stored.meta.in_log && stored.location.is_none() {
        fetch(reader, shareable, vec![(0, stored)], |_, fetched| record = Some(fetched))?;
    }
    let value = stored.contents(value, reader, false)?;
    Ok(record.unwrap_or_else(|| stored.restore(value, shareable, &mut Tally::default())))
}

/// Reads many records from a snapshot.
pub(crate) struct RecordLoader<'a> {
    /// The keys that have been read before. Records share their authors and their large values.
    pub(crate) keys: &'a mut Keys,
    pub(crate) memory_limit: MemoryLimit,
    /// The memory of all that has been read before, in bytes.
    pub(crate) used: u64,
    /// True if records need copies of the values in the log.
    pub(crate) keeps_copies: bool,
}

impl RecordLoader<'_> {
    /// Reads the records. Those with small values in the log are created afterwards, a piece of the
    /// log at a time, so that each entry is read once and each record is allocated once. Those
    /// beyond the server's memory are only counted, for an error that calls the state `what`.
    pub(crate) fn read(
        &mut self,
        reader: &mut SnapshotReader<'_>,
        count: u64,
        format: u8,

        what: &str,
    ) -> Result<(Vec<Record>, Vec<Tally>), SnapshotError> {
        let own = self.memory_limit;
        let used = AtomicU64::new(self.used);
        let memory = |record: &Record| Weight::of(record).memory(record.resident().is_none());
        let fits = |record: &Record| used.fetch_add(memory(record), Relaxed) < own.ceiling();
        let mut records = Vec::new();
        let mut last = None;
        let mut authors = BTreeMap::new();
        let mut runs = BTreeMap::<u64, Positioned<&[u8]>>::new();
        let mut tally = Tally::default();
        for _ in 0..count {
            let bytes = reader.rest();
            let (stored, value) = StoredRecord::read(reader, format)?;
            tally.is_unsorted |= last.replace(stored.key).is_some_and(|last| last >= stored.key);
            if let Some(name) = stored.author {
                authors.entry(name).or_insert_with(|| self.keys.authors().named(name));
            }
            if let Some(held) = stored.meta.held().filter(|_| stored.location.is_none()) {
                runs.entry(held.index() / RUN).or_default().push((records.len(), bytes));
                records.push(None);
            } else {
                let value = stored.contents(value, reader, self.keeps_copies)?;
                let record = stored.restore(value, (self.keys.records(), &authors), &mut tally);
                records.push(Some(record).filter(fits));
            }
        }
        let mut tallies = vec![tally];
        let shareable = (self.keys.records(), &authors);
        let create = |run: Positioned<&[u8]>| {
            let mut positioned = Vec::with_capacity(run.len());
            let again =
                |(at, bytes)| Ok((at, StoredRecord::read(&mut reader.resumed(bytes), format)?.0));
            let run = run.into_iter().map(again).collect::<Result<_, SnapshotError>>()?;
            let put_aside = |at, record| positioned.push((at, Some(record).filter(fits)));
            fetch(reader, shareable, run, put_aside).map(|tally| (positioned, tally))
        };
        for fetched in reader.in_parallel(runs.into_values(), create) {
            let (positioned, tally) = fetched?;
            positioned.into_iter().for_each(|(at, record)| records[at] = record);
            tallies.push(tally);
        }
        let too_large = || SnapshotError::Malformed(own.too_little(what, used.load(Relaxed)));
        Ok((records.into_iter().collect::<Option<_>>().ok_or_else(too_large)?, tallies))
    }
}

/// Creates the records of a piece, with the values from the log.
fn fetch(
    reader: &SnapshotReader<'_>,
    shareable: Shareable<'_>,
    mut run: Positioned<StoredRecord<'_>>,
    mut created: impl FnMut(usize, Record),
) -> Result<Tally, SnapshotError> {
    let mut tally = Tally::default();
    run.sort_by_cached_key(|(_, stored)| stored.meta.version);
    for same in run.chunk_by(|(_, a), (_, b)| a.meta.version == b.meta.version) {
        let (_, first) = &same[0];
        let index = first.meta.version;
        let operation = reader.operation(&Held::at(index))?;
        let malformed = || SnapshotError::Malformed(format!("entry {index} holds no such put"));
        let mut only = single(&operation);
        let mut carried = Vec::new();
        let is_lost = only.is_none() && operation == crate::salvage::stand_in(index);
        if only.is_none() && !is_lost {
            let (totals, pairs) = puts::decode(&operation, index).ok_or_else(malformed)?;
            tally.batches.begin(index, totals);
            carried = pairs;
        }
        for (at, stored) in same {
            let put_number = stored.meta.put_number as usize;
            let value = match (only.take(), carried.get_mut(put_number)) {
                (Some((key, value)), _) if (key, put_number) == (stored.key, 0) => value.into(),
                (_, Some((key, value))) if key == stored.key => take(value).into(),
                _ if is_lost => crate::salvage::UNKNOWN.into(),
                _ => return Err(malformed()),
            };
            created(
                *at,
                stored.restore(Contents::new(value, Payload::copied), shareable, &mut tally),
            );
        }
        tally.batches.end(index);
    }
    Ok(tally)
}
