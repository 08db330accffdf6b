//! Turns a snapshot of etcd into the state with which a cluster begins.
//!
//! Invariant: that state depends on the file alone, because servers compare its checksum.

use super::restore::{HIGHEST, Restore, Restored};
use super::{Header, Part};
use crate::clock::wall_ms;
use crate::engine::LEVEL;
use crate::engine::machine::Executor;
use crate::engine::{Configuration, FeatureLevel, Kind, Settings, encode};
use crate::error::ServerError;
use crate::store::Store;
use copycat_etcd::messages::KeyValue;
use copycat_etcd::snapshot::{Error, Snapshot, Summary};
use copycat_extension::etcd::{Command, Row};
use copycat_extension::quotas::share_of;
use copycat_extension::{self as extension};
use copycat_protocol::access::{AccessChange, UNCLAIMED};
use copycat_protocol::internal::sessions_for;
use copycat_protocol::keys::limits::KEY_BYTES;
use copycat_storage::{EntryRef, snapshot_without_log};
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
    let (leases, most) = (summary.leases.len() as u64, sessions_for(memory));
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
    let room = limits.memory.map_or(u64::MAX, share_of);
    let snapshot = Snapshot::open(file, room, &mut |done, all| progress(60 * done / all))?;
    let (revision, most) = (snapshot.summary.revision, HIGHEST - Restore::SKIP);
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

/// Reads and checks all keys. `take` gets each, and the memory of all so far.
fn read_keys(
    mut snapshot: Snapshot<File>,
    limits: Limits,
    progress: Progress<'_>,
    mut take: impl FnMut(Row<'_>, u64),
) -> Result<Report, Error> {
    let (mut memory, mut orphans) = (0, 0);
    for (done, (key, stored)) in (1..).zip(snapshot.take_keys()) {
        check_key(&key, stored.bytes(), limits)?;
        let KeyValue { create_revision, mod_revision, version, value, lease, .. } =
            snapshot.read(&key, stored)?;
        let row = Row { key: &key, create_revision, mod_revision, version, value: &value, lease };
        memory += Store::memory_of(row);
        orphans += u64::from(lease != 0 && !snapshot.summary.leases.contains_key(&lease));
        take(row, memory);
        progress(60 + 40 * done / snapshot.summary.keys);
    }
    Ok(Report { summary: snapshot.summary, memory, orphans })
}

/// Checks a snapshot and each of its keys, without keeping their values.
pub fn verify(file: File, limits: Limits, progress: Progress<'_>) -> Result<Report, Error> {
    read_keys(open(file, limits, progress)?, limits, progress, |_, _| {})
}

fn apply(state: &mut Executor<Store>, kind: Kind, data: &[u8]) {
    let (index, kind) = (state.applied() + 1, kind as u8);
    let entry =
        EntryRef { index, term: TERM, time: 0, session: 0, sequence: 0, kind, mode: 0, data };
    state.apply(entry).expect("its kind is known");
}

/// Returns a state with everything but the keys.
fn found(configuration: &Configuration, summary: &Summary) -> Result<Executor<Store>, Error> {
    let mut state = Executor::new(Store::default());
    // The first leader replaces these settings by its own.
    let settings =
        Some(Settings { sessions: summary.leases.len() as u64 + 1, ..Settings::default() });
    apply(
        &mut state,
        Kind::Configuration,
        &encode(&Configuration { settings, ..configuration.clone() }),
    );
    for (granted, (&id, &ttl)) in summary.leases.iter().enumerate() {
        let grant = extension::Command::Etcd(Command::Grant { id, ttl });
        apply(&mut state, Kind::Command, &extension::encode(&grant));
        if state.sessions().len() == granted {
            return Err(Error::Damaged(format!("the lease {id:016x} has a TTL of {ttl} s")));
        }
    }
    if summary.has_auth {
        apply(&mut state, Kind::Access, &encode(&AccessChange::Enable(UNCLAIMED)));
    }
    Ok(state)
}

/// A snapshot of etcd as one of Copycat, in memory.
pub struct Converted {
    header: Header,
    file: Vec<u8>,
}

/// Converts a snapshot, unless it exceeds a limit. Needs twice the memory of its live data.
pub fn convert(
    file: File,
    limits: Limits,
    progress: Progress<'_>,
) -> Result<(Converted, Report), Error> {
    let (snapshot, memory) = (open(file, limits, progress)?, limits.memory.unwrap_or(u64::MAX));
    check_leases(&snapshot.summary, memory)?;
    let feature_level = FeatureLevel { allowed: LEVEL, used: LEVEL, held: false };
    let configuration = Configuration { feature_level, ..Configuration::default() };
    let mut state = found(&configuration, &snapshot.summary)?;
    let report = read_keys(snapshot, limits, progress, |row, used| {
        // The rest is only counted, so that the error can name the need.
        if used <= share_of(memory) {
            state.machine_to_fill().import_etcd(row);
        }
    })?;
    report.check(memory)?;
    let (index, frozen) =
        (state.applied().max(report.summary.revision.cast_unsigned()), state.freeze());
    drop(state);
    let front = encode(&(1_u64, configuration));
    let length = u32::try_from(front.len()).expect("it has no members").to_le_bytes();
    let file = snapshot_without_log(index, TERM, frozen.append_to([&length[..], &front].concat()));
    let header = Header { index, term: TERM, snapshot: file.len() as u64, entries: 0 };
    Ok((Converted { header, file }, report))
}

impl Converted {
    /// Restores it like a backup.
    pub fn restore(self, job: &Restore) -> Result<Restored, ServerError> {
        let mut part = Some(Part::Snapshot(self.file));
        job.install(self.header, &mut || Ok(part.take()), wall_ms())
    }
}
