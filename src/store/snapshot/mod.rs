//! The encoding of the store in a snapshot.
//!
//! A snapshot contains each key in full, except for large values. Those are in the log, and the key
//! refers to the entry of its put. One entry may contain several puts, so a reference includes the
//! number of the put: puts are numbered from 0 in the order in which they stand in the command,
//! whether they are executed or not.
//!
//! Each part encodes its own state. This file has the order of the sections, which never changes.

pub(crate) mod records;
pub(crate) mod thinning;
pub(crate) mod without_history;

use crate::Store;
use crate::etcd::{Alarms, EtcdState, Leases};
use crate::history::archive::Archive;
use crate::history::archive::gaps::Gaps;
use crate::history::archive::snapshot::Locations;
use crate::history::erasure::KeyErasures;
use crate::history::recent::stubs::Stubs;
use crate::history::snapshot::{FrozenHistory, HistoryFields, HistoryLoader};
use crate::keys::record::Record;
use crate::keys::tree::RecordTree;
use crate::locks::Locks;
use crate::locks::lock_sessions::LockSession;
use crate::locks::snapshot::FrozenLocks;
use crate::quotas::Quotas;
use crate::removals::FrozenRemovals;
use crate::shipping::unversioned::UnversionedChanges;
use crate::values::lost::StoredLost;
use crate::values::{FrozenValues, StoredValues};
use crate::watches::Watches;
use crate::watches::snapshot::FrozenWatches;
use copycat_engine::SessionId;
use copycat_engine::machine::{Frozen, SnapshotError, SnapshotReader, SnapshotWriter};
use records::RecordLoader;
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
        2 => stubs: Stubs,
        3 => lock_sessions: Vec<(SessionId, LockSession)>,
        4 => archive: Archive,
        5 => archived: Locations,
        6 => values: StoredValues,
        7 => lost: StoredLost,
        8 => dismissals: Vec<(SessionId, Vec<u8>)>,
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
pub(crate) struct FrozenStore {
    keys: RecordTree,
    removed: FrozenRemovals,
    history: FrozenHistory,
    values: FrozenValues,
    locks: FrozenLocks,
    watches: FrozenWatches,
    quotas: Quotas,
    leases: Leases,
    fields: StoreFields,
}

impl FrozenStore {
    pub(crate) fn of(store: &Store) -> Self {
        let HistoryFields { stubs, archive, is_guarded, erasures, gaps } = store.history.fields();
        let locks = store.locks.freeze();
        let fields = StoreFields {
            alarms: store.etcd.alarms().clone(),
            stubs,
            archive,
            dismissals: locks.dismissals(),
            is_guarded,
            erasures,
            last_touch: store.unversioned.last_touch(),
            gaps,
            ..StoreFields::default()
        };
        Self {
            keys: store.keys.records().clone(),
            removed: store.keys.removals().freeze(),
            history: store.history.freeze(),
            values: store.values.freeze(),
            locks,
            watches: store.watches.freeze(),
            quotas: store.quotas.clone(),
            leases: store.etcd.leases().clone(),
            fields,
        }
    }
}

impl Frozen for FrozenStore {
    fn write(&self, writer: &mut SnapshotWriter) {
        Box::new(self.clone()).write_and_drop(writer);
    }

    fn write_and_drop(mut self: Box<Self>, writer: &mut SnapshotWriter) {
        self.fields.lock_sessions = self.locks.take_lock_sessions();
        let moves = self.values.moves.clone();
        self.fields.stubs = self.fields.stubs.resolved(&moves);
        self.fields.archived = self.fields.archive.locations(&moves);
        self.fields.archived_times = self.fields.archive.times();
        self.fields.values = self.values.stored();
        self.fields.lost = self.values.lost.stored();
        let key_count = self.keys.len() as u64;
        writer.write(&(VERSION, self.locks.last_token, self.watches.last_watch, key_count));
        take(&mut self.keys).consume(|record| {
            records::write(record, &moves, writer);
        });
        self.locks.write(writer);
        self.watches.write(writer);
        self.removed.write(writer);
        self.locks.write_waits(writer);
        self.locks.write_extensions(writer);
        self.watches.write_subscribers(writer);
        writer.write(&(self.watches.event_bound, &self.quotas, &self.locks.absences));
        self.locks.write_requests(writer);
        self.history.write(&moves, writer);
        self.locks.write_nesting(writer);
        self.leases.write(writer);
        writer.write(&self.fields);
    }
}

/// Returns the number of keys in an encoded store, or `None` if it cannot be read.
pub fn keys(bytes: &[u8]) -> Option<u64> {
    let nothing = |_| None;
    let Header { version, keys, .. } = SnapshotReader::new(bytes, &nothing).read().ok()?;
    (1..=VERSION).contains(&version).then_some(keys)
}

/// The numbers with which a snapshot begins.
#[derive(Clone, Copy, serde::Deserialize)]
struct Header {
    version: u8,
    last_token: u64,
    last_watch: u64,
    keys: u64,
}

impl Store {
    /// Decodes a snapshot into an empty store, which has this server's options.
    pub(crate) fn load(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let header: Header = reader.read()?;
        let version = header.version;
        if !(1..=VERSION).contains(&version) {
            return Err(SnapshotError::Version(version));
        }
        self.values.set_enabled(version >= 10);
        self.unversioned = UnversionedChanges::at(reader.index(), None);
        self.read_keys(reader, header)?;
        self.read_coordination(reader, header)?;
        self.locks.recount_claims();
        if version >= 6 {
            self.read_history(reader, version)?;
            self.read_leases(reader, version)?;
        }
        if version >= 9 {
            self.read_fields(reader)?;
        }
        Ok(())
    }

    fn read_keys(
        &mut self,
        reader: &mut SnapshotReader<'_>,
        header: Header,
    ) -> Result<(), SnapshotError> {
        let mut loader = RecordLoader {
            used: self.meter().memory(),
            keys: &mut self.keys,
            memory_limit: *self.memory_limit,
            keeps_copies: self.values.keeps_copies(),
        };
        let (records, tallies) = loader.read(reader, header.keys, header.version, "keys")?;
        if tallies.iter().any(|tally| tally.is_unsorted) {
            return Err(SnapshotError::Malformed("keys out of order".into()));
        }
        self.keys.load(records, tallies, reader);
        Ok(())
    }

    /// Reads all between the keys and the history.
    fn read_coordination(
        &mut self,
        reader: &mut SnapshotReader<'_>,
        header: Header,
    ) -> Result<(), SnapshotError> {
        let Header { version, last_token, last_watch, .. } = header;
        self.locks = Locks::read(reader, last_token)?;
        self.watches = Watches::read(reader, last_watch)?;
        self.keys.read_removals(reader)?;
        if version >= 2 {
            self.locks.read_waits(reader)?;
        }
        if version >= 3 {
            self.locks.read_extensions(reader)?;
            self.watches.read_subscribers(reader)?;
        }
        if version >= 6 {
            self.is_extended = true;
            let (event_bound, quotas, absences) = reader.read()?;
            self.watches.set_event_bound(event_bound);
            self.quotas = quotas;
            self.locks.restore_absences(absences);
            self.locks.read_requests(reader)?;
        } else if version == 5 {
            self.watches.set_event_bound(Some(reader.read()?));
        }
        Ok(())
    }

    fn read_history(
        &mut self,
        reader: &mut SnapshotReader<'_>,
        version: u8,
    ) -> Result<(), SnapshotError> {
        let records = RecordLoader {
            used: self.meter().memory(),
            keys: &mut self.keys,
            memory_limit: *self.memory_limit,
            keeps_copies: self.values.keeps_copies(),
        };
        let mut loader = HistoryLoader {
            history: &mut self.history,
            records,
            logs_values: self.values.is_enabled(),
            voter_memory: self.quotas.voter_memory(),
        };
        loader.read_history(version, reader)
    }

    /// Reads all between the history and the numbered fields.
    fn read_leases(
        &mut self,
        reader: &mut SnapshotReader<'_>,
        version: u8,
    ) -> Result<(), SnapshotError> {
        if version >= 7 {
            self.locks.read_nesting(reader)?;
        }
        let (leases, alarms) = Leases::read(reader)?;
        self.etcd = EtcdState::new(leases, alarms);
        Ok(())
    }

    fn read_fields(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        let StoreFields {
            alarms,
            stubs,
            lock_sessions,
            archive,
            archived,
            values,
            lost,
            dismissals,
            archived_times,
            is_guarded,
            erasures,
            last_touch,
            gaps,
        } = reader.read()?;
        let archive =
            archive.completed(archived, archived_times, reader, self.values.keeps_copies())?;
        self.history.restore_fields(HistoryFields { stubs, archive, is_guarded, erasures, gaps });
        self.unversioned = UnversionedChanges::at(reader.index(), is_guarded.then_some(last_touch));
        self.locks.restore_fields(lock_sessions, dismissals);
        self.etcd = EtcdState::new(self.etcd.leases().clone(), alarms);
        let has_large = self.keys.sizes().loggable > 0;
        let of_keys = self.keys.iter().take_while(|_| has_large).filter_map(Record::location);
        self.values.thaw(values, lost, of_keys.chain(self.history.uses()));
        if reader.is_restored() {
            self.history.drop_restored_archive(reader.index());
        }
        Ok(())
    }
}
