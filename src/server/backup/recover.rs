//! Recovery of a cluster that has lost its majority for good: a new cluster is made from the data
//! directories that are left.

use super::contents::parts;
use super::target::{Target, at};
use super::{Encoder, Restore, Restored};
use crate::durability::is_unflushed;
use crate::engine::machine::{CompactionMode, Executor, operation, values};
use crate::engine::{Configuration, Index, Kind, ServerId, Term, decode, encode};
use crate::error::ServerError;
use crate::secret;
use crate::store::Store;
use copycat_protocol::access::{AccessChange, Hash, MEMBER, NewToken};
use copycat_storage::{Archive, DirectoryError, Disk, Entry, FileDisk, Seed, Snapshot, Storage};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The number of snapshot bytes that are copied at once.
const PIECE: usize = 1 << 20;

/// A data directory that is left of the cluster. Reading it changes nothing. No server can use the
/// directory while this value exists.
#[derive(Debug)]
pub struct Survivor {
    /// The path of the directory.
    pub path: PathBuf,
    /// The server that the directory belongs to.
    pub server: ServerId,
    /// The id of the server's cluster.
    pub cluster: u128,
    /// The highest term that the server knows.
    pub term: Term,
    /// The index and the term of the last log entry.
    pub last: (Index, Term),
    /// The log time of that entry, in milliseconds since the Unix epoch.
    pub time: u64,
    /// The index through which the files say that the log was flushed.
    pub durable: Index,
    /// The index through which the log is known to be committed. The real one may be higher.
    pub committed: Index,
    /// True if entries may be missing that the server had acknowledged: its log was lost and is not
    /// whole again, is an older copy, or was not flushed when the power failed.
    pub lost: bool,
    /// The members as the server knows them.
    pub configuration: Configuration,
    disk: FileDisk,
}

impl Survivor {
    /// Reads a data directory.
    ///
    /// # Errors
    /// Returns an error if a server uses the directory, or if it is empty or damaged.
    pub fn read(path: &Path) -> Result<Self, ServerError> {
        let disk = FileDisk::open_read_only(path).map_err(|e| match e {
            DirectoryError::InUse { .. } => {
                at(path, "a server uses it: a cluster that still runs needs no recovery")
            }
            e => ServerError::new(e),
        })?;
        let archive = Archive::read(&disk).map_err(|e| at(path, e))?;
        let Some(meta) = archive.meta().cloned().filter(|_| archive.last_index() > 0) else {
            return Err(at(path, "there is no log in it"));
        };
        let snapshot = archive.snapshot();
        let from = snapshot.map_or(0, |snapshot| snapshot.index);
        // The configuration's own file may be missing or damaged. A snapshot begins with one, too.
        let payload = archive.snapshot_payload().map_err(|e| at(path, e))?;
        let covered = parts(payload).and_then(|(configuration, _)| decode(configuration).ok());
        let stored = [covered, decode(archive.configuration()).ok()].into_iter().flatten();
        let stored: (Index, Configuration) =
            stored.max_by_key(|&(index, _)| index).unwrap_or_default();
        // The latest configuration in the log is in force, even if it is not committed. The stored
        // configuration is the last one known to be committed, so only entries through its index
        // are known to be committed, too.
        let committed = from.max(stored.0.max(meta.committed).min(archive.last_index()));
        let (mut configuration, mut time) =
            (stored.1, snapshot.map_or(0, |snapshot| snapshot.time));
        for index in from + 1..=archive.last_index() {
            let entry = archive
                .get(index)
                .ok_or_else(|| at(path, format!("entry {index} cannot be read")))?;
            time = time.max(entry.time);
            if entry.kind == Kind::Configuration as u8 {
                configuration =
                    decode(entry.data).map_err(|e| at(path, format!("entry {index}: {e}")))?;
            }
        }
        Ok(Self {
            path: path.to_owned(),
            server: meta.server,
            cluster: meta.cluster,
            term: meta.term.max(archive.last_term()),
            last: (archive.last_index(), archive.last_term()),
            time,
            durable: archive.flushed(),
            committed,
            lost: meta.lost
                || meta.older_copy(archive.last_index()).is_some()
                || is_unflushed(&meta, path),
            configuration,
            disk,
        })
    }

    /// Returns the rank of the log. The highest rank would win an election.
    fn rank(&self) -> (Term, Index, bool) {
        (self.last.1, self.last.0, !self.lost)
    }

    /// Writes a backup of the state after the last entry: a snapshot and the entries that it needs.
    fn save(
        &self,
        work: &Path,
        configuration: &Configuration,
        admin: Option<Hash>,
    ) -> Result<PathBuf, ServerError> {
        let (copy, backup) = (work.join("log"), work.join("backup"));
        let failed = |e: &dyn std::fmt::Display| at(work, e);
        fs::DirBuilder::new().mode(0o700).create(&copy).map_err(|e| failed(&e))?;
        for name in self.disk.list().map_err(|e| failed(&e))? {
            // Not with its permissions: the original may be read-only.
            let original = self.path.join(&name);
            let mut from = File::open(&original).map_err(|e| at(&original, e))?;
            File::create_new(copy.join(&name))
                .and_then(|mut to| io::copy(&mut from, &mut to))
                .map_err(|e| at(&copy.join(&name), e))?;
        }
        let disk = FileDisk::open(&copy).map_err(|e| failed(&e))?;
        let seed = Seed {
            identity: 1,
            salt: getrandom::u32().map_err(|e| failed(&e))?,
            now_ms: self.time,
        };
        let mut storage = Storage::open(disk, copycat_storage::Options::default(), seed)
            .map_err(|e| failed(&e))?;
        let migration = Some(self.migrated()).filter(|it| *it != self.configuration);
        let migration = migration.map(|it| (Kind::Configuration, 0, encode(&it)));
        let token = admin.map(|hash| AccessChange::CreateToken(NewToken::admin(hash)));
        let token = token.map(|it| (Kind::Access, MEMBER, encode(&it)));
        for (kind, sequence, data) in migration.into_iter().chain(token) {
            let entry = Entry {
                index: storage.last_index() + 1,
                term: self.last.1,
                time: self.time,
                session: 0,
                sequence,
                kind: kind as u8,
                mode: CompactionMode::Release as u8,
                data,
            };
            storage.append(&entry).map_err(|e| failed(&e))?;
            storage.flush_now().map_err(|e| failed(&e))?;
        }
        let last = storage.last_index();
        storage.expose(last);
        if storage.snapshot().map_or(0, |snapshot| snapshot.index) < last {
            let snapshot = self.state(&storage, configuration, admin)?;
            let job = storage
                .take_snapshot(snapshot)
                .ok_or_else(|| failed(&"no snapshot can be taken"))?;
            storage.snapshotted(job.run()).map_err(|e| failed(&e))?;
        }
        storage.flush_now().map_err(|e| failed(&e))?;
        write_backup(&mut storage, &backup).map_err(|e| at(&backup, e))?;
        drop(storage);
        fs::remove_dir_all(&copy).map_err(|e| failed(&e))?;
        Ok(backup)
    }

    /// Returns the configuration at a feature level whose snapshots this release writes.
    fn migrated(&self) -> Configuration {
        let (mut migrated, oldest) = (self.configuration.clone(), crate::engine::OLDEST_LEVEL);
        let level = &mut migrated.feature_level;
        (level.allowed, level.used) = (level.allowed.max(oldest), level.used.max(oldest));
        migrated
    }

    /// Returns the state after all entries, including those that may not have been committed,
    /// because no server is left that could tell.
    fn state(
        &self,
        storage: &Storage<FileDisk>,
        configuration: &Configuration,
        admin: Option<Hash>,
    ) -> Result<Snapshot, ServerError> {
        let failed = |e: &dyn std::fmt::Display| at(&self.path, e);
        let mut executor =
            Executor::of_log(Store::within(crate::process_memory().unwrap_or(u64::MAX)));
        executor.read_from(storage.reader().ok_or_else(|| failed(&"it has no reader"))?.into());
        if storage.snapshot().is_some() {
            let payload = storage.snapshot_payload().map_err(|e| failed(&e))?;
            let (_, state) =
                parts(payload).ok_or_else(|| failed(&"this version cannot read its snapshot"))?;
            let resolve =
                |index| storage.get(index).ok().flatten().and_then(|entry| operation(&entry));
            executor.install(state, &resolve).map_err(|e| failed(&e))?;
        }
        for index in executor.applied() + 1..=storage.last_index() {
            let entry = storage.get(index).map_err(|e| failed(&e))?;
            let entry = entry.ok_or_else(|| failed(&format!("entry {index} is not there")))?;
            executor.shortage(&entry).map_or(Ok(()), |why| Err(failed(&why)))?;
            let applied = values::waiting(|| executor.apply(entry)).map_err(|e| failed(&e))?;
            applied.map_err(|e| failed(&e))?;
        }
        if admin.is_some_and(|hash| executor.access().find(&hash).is_none()) {
            return Err(failed(&"tokens are off in this cluster: it needs none"));
        }
        let (index, time) = (executor.applied(), executor.time());
        let (state, references) = executor.freeze().write();
        let feature_level = self.migrated().feature_level;
        let settings = self.configuration.settings;
        let new = Configuration { feature_level, settings, ..configuration.clone() };
        let configuration = encode(&(index, new));
        let length = u32::try_from(configuration.len()).map_err(|e| failed(&e))?;
        let payload = [&length.to_le_bytes()[..], &configuration, &state].concat();
        Ok(Snapshot { index, time, references, payload })
    }
}

fn write_backup(storage: &mut Storage<FileDisk>, to: &Path) -> io::Result<()> {
    let stream = storage.stream().ok_or_else(|| io::Error::other("there is no snapshot"))?;
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(to)?;
    let (mut encoder, first) = Encoder::begin(&stream.info());
    file.write_all(&first)?;
    let mut offset = 0;
    loop {
        let chunk = stream.chunk(offset, PIECE).map_err(io::Error::other)?;
        if chunk.is_empty() {
            break;
        }
        offset += chunk.len() as u64;
        file.write_all(&encoder.snapshot(chunk))?;
    }
    for reference in (0..).map_while(|place| stream.reference(place)) {
        let entry = storage.get(reference.index).map_err(io::Error::other)?;
        let entry = entry
            .ok_or_else(|| io::Error::other(format!("entry {} is not there", reference.index)))?;
        file.write_all(&encoder.entry(entry))?;
    }
    file.write_all(&encoder.end())?;
    file.sync_all()
}

/// The data directories that are left of a cluster.
#[derive(Debug)]
pub struct Remains {
    /// The directories, in the order in which they were named.
    pub survivors: Vec<Survivor>,
    /// The position of the best directory, which would win an election among them.
    pub best: usize,
    /// The voters of the last configuration that have no directory here, or one that may lack
    /// entries that they had acknowledged.
    pub missing: BTreeSet<ServerId>,
    /// True if the missing voters are so many that they may have acknowledged writes that are lost,
    /// or if the voters are not known.
    pub may_lack: bool,
    /// The hash of a further token for the new cluster.
    admin: Option<Hash>,
}

impl Remains {
    /// Compares the directories.
    ///
    /// # Errors
    /// Returns an error if there are no directories, or if they belong to different clusters.
    pub fn of(survivors: Vec<Survivor>) -> Result<Self, ServerError> {
        let best = (0..survivors.len()).max_by_key(|&place| survivors[place].rank());
        let best =
            best.ok_or_else(|| ServerError::new("name the data directories that are left"))?;
        let cluster = survivors[best].cluster;
        if let Some(other) = survivors.iter().find(|one| one.cluster != cluster) {
            let text =
                format!("it belongs to another cluster than {}", survivors[best].path.display());
            return Err(at(&other.path, text));
        }
        let whole: BTreeSet<ServerId> =
            survivors.iter().filter(|one| !one.lost).map(|one| one.server).collect();
        let voters: BTreeSet<ServerId> = survivors[best].configuration.voters().collect();
        let missing: BTreeSet<ServerId> = voters.difference(&whole).copied().collect();
        // The missing voters could have formed a majority without any of these directories.
        let may_lack = voters.is_empty() || missing.len() > voters.len() / 2;
        Ok(Self { survivors, best, missing, may_lack, admin: None })
    }

    /// Gives the new cluster a further token with the role `admin`. Returns its secret.
    ///
    /// # Errors
    /// Returns an error if the directories are not those of a majority, and so may lack writes.
    pub fn add_admin(&mut self) -> Result<String, ServerError> {
        if self.may_lack {
            return Err(ServerError::new(
                "these are too few directories to have all writes: name those of a majority",
            ));
        }
        let random = |e| ServerError::new(format!("no random numbers: {e}"));
        let (secret, hash) = secret::generate().map_err(random)?;
        self.admin = Some(hash);
        Ok(secret)
    }

    /// Creates the data directories of a new cluster: `to` itself for one member, `to/server-N` for
    /// each of several. Returns each member with its directory.
    ///
    /// The log of the best directory is first copied to a place inside `to`, so its disk needs room
    /// for twice the log. For `skip`, see [`Restore::skip`].
    ///
    /// # Errors
    /// Returns an error if `to` is not empty or the disk fails. The original directories are never
    /// changed.
    pub fn recover(
        &self,
        to: &Path,
        bootstrap: &[(ServerId, String)],
        skip: u64,
    ) -> Result<Vec<(ServerId, PathBuf, Restored)>, ServerError> {
        let place = |id: ServerId| {
            if bootstrap.len() == 1 { to.to_owned() } else { to.join(format!("server-{id}")) }
        };
        let target = Target::claim(to, bootstrap.iter().map(|&(id, _)| place(id)).collect())?;
        let configuration = Configuration::bootstrap(bootstrap.iter().cloned());
        let backup = self.survivors[self.best].save(&target.work(), &configuration, self.admin)?;
        let now_ms = crate::clock::wall_ms();
        let one = |&(id, _): &(ServerId, String)| {
            let restore = Restore {
                backup: backup.clone(),
                data: target.staging().unwrap_or_else(|| place(id)),
                id,
                bootstrap: bootstrap.to_vec(),
                skip,
            };
            Ok((id, place(id), restore.run_at(now_ms)?))
        };
        let made = bootstrap.iter().map(one).collect::<Result<_, ServerError>>()?;
        target.complete().map_err(|e| at(to, e))?;
        Ok(made)
    }
}
