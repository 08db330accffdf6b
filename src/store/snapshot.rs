//! The encoding of the store in a snapshot.
//!
//! A snapshot contains each key in full, except for large values. Those are in the log, and the key
//! refers to the entry of its put. One entry may contain several puts, so a reference includes the
//! number of the put: puts are numbered from 0 in the order in which they stand in the command,
//! whether they are executed or not.
//!
//! The parts of sessions are written only as far as they do not follow from the keys and locks.
//!
//! During an upgrade, servers of the release before read these snapshots. So the state that only
//! newer commands create comes last, and the version says whether there is any.

use super::Target;
use super::locks::{Lock, More, Wait};
use super::{Authors, Batches, Expiry, Keys, Meta, Part, Record, Sizes, Store};
use crate::history::removed::{FrozenRemoved, Local, Removed};
use crate::keys::puts::{single, values};
use crate::keys::record::{Author, Contents};
use crate::quotas::Quotas;
use copycat_engine::machine::{
    Frozen, Held, SnapshotError, SnapshotReader, SnapshotWriter, TimerId, decode_operation,
};
use copycat_engine::{Payload, SessionId};
use imbl::OrdMap;
use serde_bytes::{ByteBuf, Bytes};
use std::borrow::Cow;
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;

/// Version of the encoding, in the first byte. Snapshots of version 0.1.0 have a 1 here and end
/// before the waits for locks. Those with a 2 end after them. From 4 on, keys have authors.
/// Those with a 5 end with the bound on the events of an entry. With a 6, which is feature level 5,
/// that bound is optional, and the quotas, the absences of members and the requests of each waiter
/// follow.
const VERSION: u8 = 6;

/// The store at the time of a snapshot.
#[derive(Clone)]
pub(super) struct FrozenStore {
    keys: Keys,
    has_authors: bool,
    event_bound: Option<u64>,
    locks: OrdMap<Vec<u8>, Lock>,
    parts: OrdMap<SessionId, Part>,
    removed: FrozenRemoved,
    last_token: u64,
    last_watch: u64,
    is_extended: bool,
    quotas: Quotas,
    absences: BTreeMap<u64, u64>,
}

impl FrozenStore {
    pub(super) fn of(store: &Store) -> Self {
        Self {
            keys: store.keys.clone(),
            has_authors: store.sizes.authored > 0,
            event_bound: store.watches.resyncs.bound,
            locks: store.locks.clone(),
            parts: store.parts.clone(),
            removed: store.removed.freeze(),
            last_token: store.last_token,
            last_watch: store.last_watch,
            is_extended: store.is_extended,
            quotas: store.quotas.clone(),
            absences: store.absences.clone(),
        }
    }

    /// Returns whether there is anything that servers of feature level 2 do not know.
    fn has_more(&self) -> bool {
        self.locks.values().any(Lock::has_more)
            || self.parts.values().any(|part| part.lock_delay_ms > 0 || part.resyncs)
    }

    fn write_more(&self, writer: &mut SnapshotWriter) {
        let locks = || self.locks.iter().filter(|(_, lock)| lock.has_more());
        writer.write(&(locks().count() as u64));
        for (name, lock) in locks() {
            writer.write(&(Bytes::new(name), lock.more()));
        }
        let delays = || {
            let all = self.parts.iter().map(|(session, part)| (session, part.lock_delay_ms));
            all.filter(|(_, delay)| *delay > 0)
        };
        writer.write(&(delays().count() as u64));
        for delay in delays() {
            writer.write(&delay);
        }
        let resyncing = || self.parts.iter().filter(|(_, part)| part.resyncs);
        writer.write(&(resyncing().count() as u64));
        resyncing().for_each(|(session, _)| writer.write(session));
    }
}

/// A record without its value.
type Head<'a> = (&'a str, u64, u64, SessionId, Option<(u64, TimerId)>, bool);

impl Frozen for FrozenStore {
    fn write(&self, writer: &mut SnapshotWriter) {
        Box::new(self.clone()).write_and_drop(writer);
    }

    fn write_and_drop(mut self: Box<Self>, writer: &mut SnapshotWriter) {
        let version = match self.event_bound {
            _ if self.is_extended => VERSION,
            Some(_) => 5,
            None if self.has_authors => 4,
            None => 2 + u8::from(self.has_more()),
        };
        let has_authors = version >= 4;
        writer.write(&(version, self.last_token, self.last_watch, self.keys.len() as u64));
        take(&mut self.keys).consume(|record| {
            let meta @ Meta { version, created_index, in_log, place, session, .. } = record.meta();
            let expiry = meta.expiry.map(|Expiry { ttl_ms, timer }| (ttl_ms, timer));
            let head: Head<'_> =
                (record.content_type(), version, created_index, session, expiry, in_log);
            writer.write(&(Bytes::new(record.key()), head));
            if has_authors {
                writer.write(&record.author());
            }
            if let Some(held) = &meta.held() {
                writer.write_reference(held);
            } else {
                writer.write(&Bytes::new(record.value()));
            }
            writer.write(&place);
        });
        writer.write(&(self.locks.len() as u64));
        for (name, lock) in &self.locks {
            writer.write(&(Bytes::new(name), lock));
        }
        let watches = || {
            self.parts
                .iter()
                .flat_map(|(session, part)| part.watches.iter().map(move |w| (session, w)))
        };
        writer.write(&(watches().count() as u64));
        for (session, (watch, (target, values))) in watches() {
            writer.write(&(session, watch, target, values));
        }
        writer.write(&(self.removed.floor, self.removed.order.len() as u64));
        for (index, key) in &self.removed.order {
            writer.write(&(index, Bytes::new(key)));
        }
        let waits = || {
            self.locks.iter().flat_map(|(name, lock)| lock.waits().map(move |wait| (name, wait)))
        };
        writer.write(&(waits().count() as u64));
        for (name, (place, wait)) in waits() {
            writer.write(&(Bytes::new(name), place, wait));
        }
        if version >= 3 {
            self.write_more(writer);
        }
        if version >= 6 {
            writer.write(&(self.event_bound, &self.quotas, &self.absences));
            self.locks.values().for_each(|lock| lock.write_requests(writer));
        } else if let Some(bound) = self.event_bound {
            writer.write(&bound);
        }
    }
}

/// Returns the number of keys in an encoded store, or `None` if it cannot be read.
pub fn keys(bytes: &[u8]) -> Option<u64> {
    let nothing = |_| None;
    let (version, _, _, keys): (u8, u64, u64, u64) =
        SnapshotReader::new(bytes, &nothing).read().ok()?;
    (1..=VERSION).contains(&version).then_some(keys)
}

/// A record as it stands in a snapshot, without its value.
struct Stored<'a> {
    key: &'a [u8],
    content_type: &'a str,
    meta: Meta,
    author: Option<Author>,
}

impl<'a> Stored<'a> {
    /// Reads a record and its value, which is empty if it is in the log. `authors` is `None` if the
    /// snapshot has none.
    fn read(
        reader: &mut SnapshotReader<'a>,
        authors: Option<&mut Authors>,
    ) -> Result<(Self, &'a [u8]), SnapshotError> {
        let (key, head): (&[u8], Head<'_>) = reader.read()?;
        let (content_type, version, created_index, session, expiry, in_log) = head;
        let author = match authors {
            Some(authors) => reader.read::<Option<&str>>()?.map(|name| authors.named(name)),
            None => None,
        };
        if in_log && reader.read_reference()?.index() != version {
            return Err(SnapshotError::Malformed("a value is not of its key's version".into()));
        }
        let value: &[u8] = if in_log { &[] } else { reader.read()? };
        let expiry = expiry.map(|(ttl_ms, timer)| Expiry { ttl_ms, timer });
        let meta = Meta { version, created_index, in_log, place: reader.read()?, session, expiry };
        Ok((Self { key, content_type, meta, author }, value))
    }

    /// Creates the record, which takes the author with it.
    fn restore(&mut self, value: Cow<'_, [u8]>, tally: &mut Tally) -> Record {
        let Self { key, content_type, meta, ref mut author } = *self;
        let value = Contents::new(value, Payload::copied);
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
struct Tally {
    sizes: Sizes,
    batches: Batches,
    /// The records that are bound to a session.
    bound: Vec<Record>,
}

impl Tally {
    fn add_to(self, store: &mut Store) {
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
fn read_records(
    reader: &mut SnapshotReader<'_>,
    count: u64,
    has_authors: bool,
    store: &mut Store,
) -> Result<Vec<Record>, SnapshotError> {
    let (mut records, mut last) = (Vec::new(), None);
    let (mut pieces, mut tally) = (BTreeMap::<u64, Placed<Stored<'_>>>::new(), Tally::default());
    for _ in 0..count {
        let (mut stored, value) =
            Stored::read(reader, has_authors.then_some(&mut store.authors.0))?;
        if last.replace(stored.key).is_some_and(|last| last >= stored.key) {
            return Err(SnapshotError::Malformed("keys out of order".into()));
        }
        if let Some(held) = stored.meta.held() {
            pieces.entry(held.index() / PIECE).or_default().push((records.len(), stored));
            records.push(None);
        } else {
            records.push(Some(stored.restore(value.into(), &mut tally)));
        }
    }
    tally.add_to(store);
    for fetched in reader.in_parallel(pieces.into_values(), |piece| fetch(reader, piece)) {
        let (placed, tally) = fetched?;
        placed.into_iter().for_each(|(at, record)| records[at] = Some(record));
        tally.add_to(store);
    }
    Ok(records.into_iter().map(|record| record.expect("each value was fetched")).collect())
}

/// Creates the records of a piece, with the values from the log.
fn fetch(
    reader: &SnapshotReader<'_>,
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
            let command = decode_operation(&operation).ok_or_else(malformed)?;
            tally.batches.begin(index, &command);
            values(command, index, &mut carried);
        }
        for (_, (at, stored)) in same {
            let place = stored.meta.place as usize;
            let value = match (only.take(), carried.get_mut(place)) {
                (Some((key, value)), _) if (key, place) == (stored.key, 0) => value.into(),
                (_, Some((key, value))) if key == stored.key => take(value).into(),
                _ => return Err(malformed()),
            };
            records.push((*at, stored.restore(value, &mut tally)));
        }
        tally.batches.end(index);
    }
    Ok((records, tally))
}

/// Decodes a store.
pub(super) fn read(reader: &mut SnapshotReader<'_>) -> Result<Store, SnapshotError> {
    let (version, last_token, last_watch, count): (u8, u64, u64, u64) = reader.read()?;
    if !(1..=VERSION).contains(&version) {
        return Err(SnapshotError::Version(version));
    }
    let mut store = Store { last_token, last_watch, ..Store::default() };
    let records = read_records(reader, count, version >= 4, &mut store)?;
    store.keys = Keys::of_sorted(records, reader);
    for _ in 0..reader.read::<u64>()? {
        let (name, mut lock): (ByteBuf, Lock) = reader.read()?;
        lock.restored_at(reader.index());
        for session in lock.sessions() {
            store.part(session).locks.insert(name.as_slice().into());
        }
        store.waiting.extend(lock.waiters().map(|session| (session, name.as_slice().into())));
        store.locks.insert(name.into_vec(), lock);
    }
    for _ in 0..reader.read::<u64>()? {
        let (session, watch, target, values): (SessionId, u64, Target, bool) = reader.read()?;
        store.watches.restore(session, watch, &target, values);
        store.part(session).watches.insert(watch, (target, values));
    }
    let (floor, count): (u64, u64) = reader.read()?;
    let mut order = VecDeque::new();
    for _ in 0..count {
        let (index, key): (u64, ByteBuf) = reader.read()?;
        order.push_back((index, key.into_vec().into()));
    }
    let removed = FrozenRemoved { order, floor };
    store.removed = Removed::thaw(removed, |key| store.keys.contains_key(key));
    let waits = if version == 1 { 0 } else { reader.read::<u64>()? };
    for _ in 0..waits {
        let (name, place, wait): (ByteBuf, u64, Wait) = reader.read()?;
        if let Some(lock) = store.locks.get_mut(name.as_slice()) {
            lock.restore_wait(place, wait);
        }
    }
    if version >= 3 {
        for _ in 0..reader.read::<u64>()? {
            let (name, more): (ByteBuf, More) = reader.read()?;
            if let Some(lock) = store.locks.get_mut(name.as_slice()) {
                lock.restore_more(more);
            }
        }
        for _ in 0..reader.read::<u64>()? {
            let (session, delay): (SessionId, u64) = reader.read()?;
            store.part(session).lock_delay_ms = delay;
        }
        for _ in 0..reader.read::<u64>()? {
            store.part(reader.read()?).resyncs = true;
        }
    }
    if version >= 6 {
        store.is_extended = true;
        (store.watches.resyncs.bound, store.quotas, store.absences) = reader.read()?;
        store.read_requests(reader)?;
    } else if version == 5 {
        store.watches.resyncs.bound = Some(reader.read()?);
    }
    store.recount_claims();
    store.freed = Local(Removed::after(reader.index()));
    Ok(store)
}
