//! Turns a snapshot of etcd into the state with which a cluster begins.
//!
//! Invariant: that state depends on the file alone, because servers compare its checksum.

pub mod snapshot;

use super::from_state::adoption;
use super::restore::{Restore, Restored};
use super::{BackupError, Header, Part};
use crate::engine::LEVEL;
use crate::engine::machine::{Executor, encode_operation};
use crate::engine::{Configuration, FeatureLevel, Kind, Settings, encode};
use crate::error::RestoreError;
use crate::store::Store;
use copycat_protocol::access::{AccessChange, UNCLAIMED};
use copycat_protocol::ids::HIGHEST_BY_TIME;
use copycat_protocol::settings::sessions_for;
use copycat_protocol::store::etcd::{Command, Row};
use copycat_protocol::store::quotas::share_of;
use copycat_protocol::store::{self, limits::KEY_BYTES};
use copycat_runtime::clock::wall_ms;
use copycat_storage::{EntryRef, LogReader, Reference, snapshot_of_entries};
use snapshot::{Error, KeyValue, Snapshot, Stored, Summary};
use std::fs::File;

const TERM: u64 = 1;
/// The number of a key's bytes that an error shows.
const SHOWN: usize = 200;

/// The limits of the servers that are to hold the data, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The memory of one server, if it is known.
    pub memory: Option<u64>,
    /// The largest entry. A larger value could never be written again.
    pub largest_entry: u64,
}

/// The findings of reading a snapshot.
#[derive(Debug)]
pub struct Report {
    /// Its contents.
    pub summary: Summary,
    /// The bytes of the memory quota that its keys take.
    pub memory: u64,
    /// The number of keys whose lease the file lacks.
    pub orphans: u64,
}

fn lacks_memory(what: &str, memory: u64) -> Error {
    Error::TooLarge(format!(
        "{what} with {memory} bytes of memory (--available-memory): use larger servers"
    ))
}

fn check_leases(summary: &Summary, memory: u64) -> Result<(), Error> {
    let leases = summary.leases.len() as u64;
    let most = sessions_for(memory);
    let what = format!("it has {leases} leases, and the limit on sessions is {most}");
    if leases <= most { Ok(()) } else { Err(lacks_memory(&what, memory)) }
}

impl Report {
    /// Checks that a server with this many bytes of memory can hold the data.
    pub fn check(&self, memory: u64) -> Result<(), Error> {
        check_leases(&self.summary, memory)?;
        let quota = share_of(memory);
        let what = format!("its keys take {} bytes, and the memory quota is {quota}", self.memory);
        if self.memory <= quota { Ok(()) } else { Err(lacks_memory(&what, memory)) }
    }
}

/// A function that is told the percentage of the work that is done.
pub type Progress<'a> = &'a mut dyn FnMut(u64);

fn open(file: File, limits: Limits, progress: Progress<'_>) -> Result<Snapshot<File>, Error> {
    let max_memory = limits.memory.map_or(u64::MAX, share_of);
    let snapshot = Snapshot::open(file, max_memory, &mut |done, all| progress(60 * done / all))?;
    let revision = snapshot.summary.revision;
    let most = HIGHEST_BY_TIME - Restore::SKIP;
    if revision.cast_unsigned() > most {
        return Err(Error::TooLarge(format!(
            "its revision {revision} is above the limit of {most}"
        )));
    }
    Ok(snapshot)
}

fn check_key(key: &[u8], bytes: u64, Limits { largest_entry, .. }: Limits) -> Result<(), Error> {
    let why = match key.len() {
        length if length > KEY_BYTES => {
            format!("has a name of {length} bytes, and the limit is {KEY_BYTES}: delete it in etcd")
        }
        _ if bytes > largest_entry => format!(
            "has {bytes} bytes, and the largest entry {largest_entry}: delete it in etcd, or raise \
             --largest-entry here and on the servers"
        ),
        _ => return Ok(()),
    };
    Err(Error::TooLarge(format!(
        "the key \"{}\" {why}",
        key[..key.len().min(SHOWN)].escape_ascii()
    )))
}

/// Reads and checks all keys. `take` gets each with its location, and the memory of all so far.
fn read_keys(
    snapshot: &mut Snapshot<File>,
    limits: Limits,
    progress: Progress<'_>,
    mut take: impl FnMut(Row<'_>, Stored, u64),
) -> Result<Report, Error> {
    let mut memory = 0;
    let mut orphans = 0;
    for (done, (key, stored)) in (1..).zip(snapshot.take_keys()) {
        check_key(&key, stored.bytes(), limits)?;
        let KeyValue { create_revision, mod_revision, version, value, lease, .. } =
            snapshot.read(&key, stored)?;
        let row = Row {
            key: &key,
            create_revision,
            mod_revision,
            version,
            value: &value,
            unread: 0,
            lease,
        };
        memory += Store::memory_of(row);
        orphans += u64::from(lease != 0 && !snapshot.summary.leases.contains_key(&lease));
        take(row, stored, memory);
        progress(60 + 40 * done / snapshot.summary.keys);
    }
    Ok(Report { summary: std::mem::take(&mut snapshot.summary), memory, orphans })
}

/// Checks a snapshot and each of its keys, without keeping their values.
pub fn verify(file: File, limits: Limits, progress: Progress<'_>) -> Result<Report, Error> {
    read_keys(&mut open(file, limits, progress)?, limits, progress, |_, _, _| {})
}

fn apply(state: &mut Executor<Store>, kind: Kind, data: &[u8]) {
    let index = state.applied() + 1;
    let kind = kind as u8;
    let entry =
        EntryRef { index, term: TERM, time: 0, session: 0, sequence: 0, kind, mode: 0, data };
    state.apply(entry).expect("its kind is known");
}

/// Returns a state with everything but the keys.
fn empty_state(configuration: &Configuration, summary: &Summary) -> Result<Executor<Store>, Error> {
    let mut state = Executor::of_log(Store::default());
    state.read_from(LogReader::default().into());
    // The first leader replaces these settings by its own.
    let settings =
        Some(Settings { sessions: summary.leases.len() as u64 + 1, ..Settings::default() });
    apply(
        &mut state,
        Kind::Configuration,
        &encode(&Configuration { settings, ..configuration.clone() }),
    );
    for (granted, (&id, &ttl)) in summary.leases.iter().enumerate() {
        let grant = store::Command::Etcd(Command::Grant { id, ttl });
        apply(&mut state, Kind::Command, &encode_operation(&grant));
        if state.sessions().len() == granted {
            return Err(Error::Damaged(format!("the lease {id:016x} has a TTL of {ttl} s")));
        }
    }
    if summary.has_auth {
        apply(&mut state, Kind::Access, &encode(&AccessChange::Enable(UNCLAIMED)));
    }
    Ok(state)
}

/// A snapshot of etcd as one of Copycat. It is in memory, except for its large values.
pub struct Converted {
    header: Header,
    file: Vec<u8>,
    source: Snapshot<File>,
    /// The index of the entry of each of those, and its location in the source.
    large: Vec<(u64, Stored)>,
}

/// Converts a snapshot, unless it exceeds a limit. Needs twice the memory quota of its keys.
pub fn convert(
    file: File,
    limits: Limits,
    progress: Progress<'_>,
) -> Result<(Converted, Report), Error> {
    let mut snapshot = open(file, limits, progress)?;
    let memory = limits.memory.unwrap_or(u64::MAX);
    check_leases(&snapshot.summary, memory)?;
    let feature_level = FeatureLevel { allowed: LEVEL, used: LEVEL, held: false };
    let configuration = Configuration { feature_level, ..Configuration::default() };
    let mut state = empty_state(&configuration, &snapshot.summary)?;
    let mut large = Vec::new();
    let mut held = Vec::new();
    let report = read_keys(&mut snapshot, limits, progress, |row, stored, used| {
        // The rest is only counted, so that the error can name the need.
        if used > share_of(memory) {
            return;
        }
        state.machine_to_fill().import_etcd(row);
        if let Some(entry) = adoption(state.applied() + 1, TERM, row.key, row.value) {
            let index = entry.index;
            let digest = entry.borrow().digest();
            assert!(state.apply(entry.borrow()).is_ok_and(|it| it.held), "a value is adopted");
            let length = entry.data.len().try_into().expect("the largest entry was checked");
            held.push(Reference { index, term: TERM, length, digest });
            large.push((index, stored));
        }
    })?;
    report.check(memory)?;
    let index = state.applied().max(report.summary.revision.cast_unsigned());
    let frozen = state.freeze();
    drop(state);
    let front = encode(&(1_u64, configuration));
    let length = u32::try_from(front.len()).expect("it has no members").to_le_bytes();
    let payload = frozen.append_to([&length[..], &front].concat());
    let file = snapshot_of_entries(index, TERM, 0, &held, payload);
    let header =
        Header { index, term: TERM, snapshot: file.len() as u64, entries: held.len() as u64 };
    Ok((Converted { header, file, source: snapshot, large }, report))
}

impl Converted {
    /// Restores it like a backup.
    pub fn restore(self, job: &Restore) -> Result<Restored, RestoreError> {
        self.restore_with(job, &mut |_| {})
    }

    /// Does the same, and tells the progress through the large values.
    pub fn restore_with(
        self,
        job: &Restore,
        progress: Progress<'_>,
    ) -> Result<Restored, RestoreError> {
        let Self { header, file, mut source, large } = self;
        let entries = (1..).zip(large).map(|(done, (index, stored))| {
            let read = source.read_again(stored).map_err(std::io::Error::other);
            let KeyValue { key, value, .. } = read.map_err(BackupError::Io)?;
            progress(100 * done / header.entries);
            let entry = adoption(index, TERM, &key, &value);
            Ok(Part::Entry(entry.ok_or_else(|| std::io::Error::other("it has changed"))?))
        });
        let mut parts = [Ok(Part::Snapshot(file))].into_iter().chain(entries);
        job.install(header, &mut || parts.next().transpose(), super::Descent::Copy, wall_ms())
    }

    /// Returns the bytes of its large values.
    #[must_use]
    pub fn large_bytes(&self) -> u64 {
        self.large.iter().map(|(_, stored)| stored.bytes()).sum()
    }
}
