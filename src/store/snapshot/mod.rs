//! The encoding of the store in a snapshot.
//!
//! A snapshot contains each key in full, except for large values. Those are in the log, and the key
//! refers to the entry of its put. One entry may contain several puts, so a reference includes the
//! number of the put: puts are numbered from 0 in the order in which they stand in the command,
//! whether they are executed or not.
//!
//! The parts of sessions are written only as far as they do not follow from the keys and locks.

pub(crate) mod records;
pub(crate) mod thinning;
pub(crate) mod without_history;

use crate::etcd::{Alarms, Leases};
use crate::history::archive::Archive;
use crate::history::archive::gaps::Gaps;
use crate::history::archive::snapshot::Locations;
use crate::history::erasure::KeyErasures;
use crate::history::recent::stubs::Shed;
use crate::history::snapshot::FrozenHistory;
use crate::locks::lock_sessions::LockSession;
use crate::locks::nesting::Nesting;
use crate::locks::{Lock, More, Wait};
use crate::quotas::Quotas;
use crate::removals::{FrozenRemoved, Local, Removed};
use crate::shipping::Unversioned;
use crate::values::lost::StoredLost;
use crate::values::{FrozenValues, StoredValues};
use crate::{Keys, Part, Record, Store, Target};
use copycat_engine::SessionId;
use copycat_engine::machine::{Frozen, SnapshotError, SnapshotReader, SnapshotWriter};
use imbl::OrdMap;
use serde_bytes::{ByteBuf, Bytes};
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;

/// Version of the encoding, in the first byte. Snapshots of version 0.1.0 have a 1 here and end
/// before the waits for locks. Those with a 2 end after them. From 4 on, keys have authors.
/// Those with a 5 end with the bound on the events of an entry. With a 6, which is feature level 5,
/// that bound is optional, and the quotas, the absences of members and the requests of each waiter
/// follow, and then the history, the leases and any alarms. With a 7, which needs feature level 6,
/// the nested sessions precede the leases. With an 8, which that level always has, the history
/// ends with its touches and the index at which it began. With a 9,
/// [`StoreFields`] come last. Further state goes there, and needs no new version. With a 10, which
/// is feature level 7, large values stay in the log, and records have their locations.
const VERSION: u8 = 10;

copycat_protocol::numbered_fields! {
    struct StoreFields {
        1 => alarms: Alarms,
        /// Only a server that lacks memory has these.
        2 => shed: Shed,
        3 => lock_sessions: Vec<(SessionId, LockSession)>,
        4 => archive: Archive,
        5 => archived: Locations,
        6 => values: StoredValues,
        7 => lost: StoredLost,
        8 => removals: Vec<(SessionId, Vec<u8>)>,
        9 => archived_times: Vec<u64>,
        10 => is_guarded: bool,
        11 => erasures: KeyErasures,
        12 => last_touch: u64,
        /// From feature level 9 on.
        13 => gaps: Option<Gaps>,
    }
}

/// The store at the time of a snapshot.
#[derive(Clone)]
pub(super) struct FrozenStore {
    keys: Keys,
    event_bound: Option<u64>,
    locks: OrdMap<Vec<u8>, Lock>,
    parts: OrdMap<SessionId, Part>,
    removed: FrozenRemoved,
    last_token: u64,
    last_watch: u64,
    values: FrozenValues,
    fields: StoreFields,
    quotas: Quotas,
    leases: Leases,
    nesting: Nesting,
    lock_sessions: OrdMap<SessionId, LockSession>,
    history: FrozenHistory,
    absences: BTreeMap<u64, u64>,
}

impl FrozenStore {
    pub(super) fn of(store: &Store) -> Self {
        Self {
            keys: store.keys.clone(),
            event_bound: store.watches.resyncs.bound,
            locks: store.locks.clone(),
            parts: store.parts.clone(),
            removed: store.removed.freeze(),
            last_token: store.last_token,
            last_watch: store.last_watch,
            values: store.values.freeze(),
            fields: StoreFields {
                alarms: store.alarms.clone(),
                shed: store.history.shed.clone(),
                archive: store.history.archive.clone(),
                removals: store.removals.0.iter().cloned().collect(),
                is_guarded: store.history.is_guarded,
                erasures: store.history.erasures.clone(),
                last_touch: store.unversioned.last_touch,
                gaps: store.history.stores_gaps.then(|| store.history.archive.gaps.clone()),
                ..StoreFields::default()
            },
            history: store.history.freeze(),
            quotas: store.quotas.clone(),
            leases: store.leases.clone(),
            nesting: store.nesting.clone(),
            lock_sessions: store.lock_sessions.clone(),
            absences: store.absences.clone(),
        }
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

impl Frozen for FrozenStore {
    fn write(&self, writer: &mut SnapshotWriter) {
        Box::new(self.clone()).write_and_drop(writer);
    }

    fn write_and_drop(mut self: Box<Self>, writer: &mut SnapshotWriter) {
        self.fields.lock_sessions = take(&mut self.lock_sessions).into_iter().collect();
        let moves = self.values.moves.clone();
        self.fields.shed = self.fields.shed.resolved(&moves);
        self.fields.archived = self.fields.archive.locations(&moves);
        self.fields.archived_times = self.fields.archive.times();
        (self.fields.values, self.fields.lost) = (self.values.stored(), self.values.lost.stored());
        writer.write(&(VERSION, self.last_token, self.last_watch, self.keys.len() as u64));
        take(&mut self.keys).consume(|record| {
            records::write(record, &moves, writer);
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
        self.write_more(writer);
        writer.write(&(self.event_bound, &self.quotas, &self.absences));
        self.locks.values().for_each(|lock| lock.write_requests(writer));
        self.history.write(&moves, writer);
        self.nesting.write(writer);
        self.leases.write(writer);
        writer.write(&self.fields);
    }
}

/// Returns the number of keys in an encoded store, or `None` if it cannot be read.
pub fn keys(bytes: &[u8]) -> Option<u64> {
    let nothing = |_| None;
    let (version, _, _, keys): (u8, u64, u64, u64) =
        SnapshotReader::new(bytes, &nothing).read().ok()?;
    (1..=VERSION).contains(&version).then_some(keys)
}

/// Decodes a store. `empty` has this server's options.
pub(super) fn read(reader: &mut SnapshotReader<'_>, empty: Store) -> Result<Store, SnapshotError> {
    let (version, last_token, last_watch, count): (u8, u64, u64, u64) = reader.read()?;
    if !(1..=VERSION).contains(&version) {
        return Err(SnapshotError::Version(version));
    }
    let mut store = Store { last_token, last_watch, ..empty };
    store.values.is_on = version >= 10;
    store.unversioned = Unversioned::at(reader.index(), None);
    let (records, tallies) = records::read(reader, count, version, &mut store, "keys")?;
    if tallies.iter().any(|tally| tally.is_unsorted) {
        return Err(SnapshotError::Malformed("keys out of order".into()));
    }
    tallies.into_iter().for_each(|tally| tally.add_to(&mut store));
    store.keys = Keys::of_sorted(records, reader);
    read_coordination(reader, version, &mut store)?;
    store.recount_claims();
    if version >= 6 {
        store.read_history(version, reader)?;
        read_leases(reader, version, &mut store)?;
    }
    if version >= 9 {
        let fields: StoreFields = reader.read()?;
        let StoreFields { alarms, shed, lock_sessions, values, lost, removals, .. } = fields;
        let parts = (fields.archived, fields.archived_times);
        let mut archive = fields.archive.completed(parts, reader, store.values.keeps_copies())?;
        store.history.stores_gaps = fields.gaps.is_some();
        archive.gaps = fields.gaps.unwrap_or_default();
        (store.history.is_guarded, store.history.erasures) = (fields.is_guarded, fields.erasures);
        let last_touch = fields.is_guarded.then_some(fields.last_touch);
        store.unversioned = Unversioned::at(reader.index(), last_touch);
        store.lock_sessions = lock_sessions.into_iter().collect();
        store.removals.0 = removals.into_iter().collect();
        store.alarms = alarms;
        store.history.prepend_archive(archive, shed.count);
        store.history.prepend(shed);
        let has_large = store.sizes.loggable > 0;
        let keys = store.keys.iter().take_while(|_| has_large).filter_map(Record::location);
        store.values.thaw(values, lost, keys.chain(store.history.uses()));
        if reader.is_restored() {
            store.history.archive.erase(u64::MAX);
            store.history.archive.gaps = Gaps::through(reader.index());
        }
    }
    store.freed = Local(Removed::after(reader.index()));
    Ok(store)
}

/// Reads all between the history and the numbered fields.
fn read_leases(
    reader: &mut SnapshotReader<'_>,
    version: u8,
    store: &mut Store,
) -> Result<(), SnapshotError> {
    if version >= 7 {
        store.nesting = Nesting::read(reader)?;
    }
    (store.leases, store.alarms) = Leases::read(reader)?;
    Ok(())
}

/// Reads all between the keys and the history.
fn read_coordination(
    reader: &mut SnapshotReader<'_>,
    version: u8,
    store: &mut Store,
) -> Result<(), SnapshotError> {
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
    Ok(())
}
