//! Opening a server's storage, and repairing it if it is damaged.

use crate::clock;
use crate::durability::prepare;
use crate::durability::stamp::{self, Stamp};
use crate::engine::{Configuration, Index, decode};
use crate::start::settings::{Settings, Storage as StorageKind};
use crate::{ServerError, ServerErrorKind};
use copycat_storage::{
    Corrupt, DamagedFiles, DirectoryError, Disk, FileDisk, FormerEnd, Meta, OpenError, RamDisk,
    Seed, Storage, stored_configuration,
};
use std::path::PathBuf;
use std::sync::Arc;

/// Returns the location of the storage for messages.
pub(crate) fn storage_name(settings: &Settings) -> String {
    match &settings.storage {
        Some(StorageKind::Mapped(directory)) => directory.display().to_string(),
        Some(StorageKind::Memory) | None => "memory".to_owned(),
    }
}

/// Returns a random number from the operating system. It is used for the identity and the salt of
/// new files, and as the seed of election timeouts.
pub(crate) fn random() -> Result<u64, ServerError> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|e| ServerError::new(format!("no random numbers: {e}")))?;
    Ok(u64::from_le_bytes(bytes))
}

/// Returns the advice for a server whose log is damaged or missing. `others` tells whether there
/// are other members, if known.
#[must_use]
pub fn remedy(others: Option<bool>) -> &'static str {
    match others {
        Some(true) => {
            "start it and the other servers: it gets what it lacks from them; or bring back what \
             was here (is the right disk mounted?)"
        }
        Some(false) => {
            "no other server has its data: bring back what was here (is the right disk mounted?), \
             restore a backup into another directory, or keep what is intact with `copycat \
             recover --salvage`"
        }
        None => {
            "bring back what was here (is the right disk mounted?); or start it and its peers, \
             from which it gets what it lacks; without peers, `copycat recover --salvage` keeps \
             what is intact"
        }
    }
}

/// The directories that a start creates. They are deleted again if the start fails.
pub(crate) struct CreatedDirectories {
    data: Option<PathBuf>,
    /// The number of directories that did not exist: the data directory and its parents.
    made: usize,
    /// True if the directory was empty when this start locked it, so that all of its files are from
    /// this start.
    filled: bool,
    /// True if a server has stamped the directory's lock file, and all its other files are gone.
    pub(crate) is_wiped: bool,
}

impl CreatedDirectories {
    pub(crate) fn of(settings: &Settings) -> Self {
        let data = if let Some(StorageKind::Mapped(data)) = &settings.storage {
            Some(data.clone())
        } else {
            None
        };
        let ancestors = data.iter().flat_map(|data| data.ancestors());
        let made =
            ancestors.take_while(|path| !path.as_os_str().is_empty() && !path.exists()).count();
        let is_wiped = data.as_deref().is_some_and(|data| {
            let is_empty = |disk: FileDisk| disk.list().is_ok_and(|names| names.is_empty());
            stamp::exists(data) && FileDisk::open_read_only(data).is_ok_and(is_empty)
        });
        Self { data, made, filled: false, is_wiped }
    }

    /// Records whether the directory is empty. Must be called when this start has exclusive use of
    /// it.
    fn begin(&mut self, disk: &FileDisk) {
        self.filled = disk.list().is_ok_and(|names| names.is_empty());
    }

    /// Keeps the directories, because the start has come so far that they are needed.
    pub(crate) fn keep(&mut self) {
        self.data = None;
    }
}

impl Drop for CreatedDirectories {
    fn drop(&mut self) {
        let Some(data) = &self.data else { return };
        if self.filled {
            let _ = copycat_storage::clear_directory(data);
        }
        for directory in data.ancestors().take(self.made) {
            // This fails if others have put something into the directory, and the directory stays.
            let _ = std::fs::remove_dir(directory);
        }
    }
}

/// The opened storage of a server.
pub(crate) struct OpenedStorage {
    pub(crate) storage: Storage,
    /// True if the server ran with a durability below `always`, and a power failure may have lost
    /// the writes that it acknowledged last.
    pub(crate) unflushed: bool,
    pub(crate) stamp: Option<Stamp>,
}

/// Warns if other users may read the directory.
pub(crate) fn check_permissions(settings: &Settings, storage: &Storage) {
    if let Some(disk) = storage.disk().downcast_ref::<FileDisk>()
        && let Some(mode) = disk.others_may()
    {
        let id = settings.id;
        let storage_name = storage_name(settings);
        tracing::warn!(
            "server {id}: users other than its owner can access {storage_name} ({mode:04o}), where \
             all keys and values are: chmod -R go= {storage_name}"
        );
    }
}

/// Opens the disk and the storage on it.
pub(crate) fn open(
    settings: &Settings,
    created: &mut CreatedDirectories,
) -> Result<OpenedStorage, ServerError> {
    let disk: Arc<dyn Disk> = match &settings.storage {
        Some(StorageKind::Mapped(directory)) => {
            let disk = FileDisk::open(directory).map_err(|e| {
                let kind = match e {
                    DirectoryError::InUse { .. } => ServerErrorKind::InUse,
                    _ => ServerErrorKind::Failed,
                };
                ServerError::of_kind(kind, format!("{}: {e}", storage_name(settings)))
            })?;
            created.begin(&disk);
            Arc::new(disk)
        }
        Some(StorageKind::Memory) => Arc::new(RamDisk::new(settings.memory)),
        None => return Err(ServerError::new("no storage is given: name a directory, or memory")),
    };
    match Storage::open(disk.clone(), log_options(settings), seed()?) {
        Err(OpenError::Corrupt(damage)) => repair(settings, disk, &damage, false),
        opened => opened.map_err(|e| ServerError::new(format!("{}: {e}", storage_name(settings)))),
    }
    .and_then(|storage| prepared(settings, storage))
}

/// Logs which copy of the meta file was written anew. Checks whether the configuration file can be
/// read. If not, it is rebuilt from the log, or without a log requested from other members.
fn check_small_files(settings: &Settings, storage: &Storage) -> Result<(), ServerError> {
    let id = settings.id;
    let storage_name = storage_name(settings);
    if let Some(name) = storage.opened().meta_lost {
        tracing::warn!(
            "server {id}: {storage_name}: {name} was missing or damaged; it is rebuilt from its \
             copy; check the disk"
        );
    }
    let missing = storage.configuration().is_empty()
        && storage.last_index() > 0
        && storage.meta().cluster != 0;
    let missing = missing.then(|| "configuration is missing".to_owned());
    let Some(damage) = storage.opened().configuration_lost.clone().or(missing) else {
        return Ok(());
    };
    if storage.last_index() > 0 {
        tracing::warn!(
            "server {id}: {storage_name}: {damage}; it is rebuilt from the log; check the disk"
        );
    } else if !settings.join.is_empty() {
        tracing::warn!(
            "server {id}: {storage_name}: {damage}; the members of --join are asked for it; check \
             the disk"
        );
    } else if storage.meta().cluster != 0 {
        return Err(ServerError::new(format!(
            "{storage_name}: {damage}, and without a log only other members know it: start the \
             server with --join and the peer address of one of them instead of --bootstrap"
        )));
    }
    Ok(())
}

/// Refuses a directory with files of two clusters. A server on it would belong to neither, and
/// would wait for a leader in vain.
fn refuse_mixed_files(settings: &Settings, storage: &Storage) -> Result<(), ServerError> {
    let own = storage.meta().cluster;
    let known = decode::<(Index, Configuration)>(storage.configuration())
        .map_or(0, |(_, known)| known.cluster);
    if own == 0 || known == 0 || own == known {
        return Ok(());
    }
    Err(ServerError::new(format!(
        "{}: meta-0 and meta-1 are of cluster {own:032x}, and configuration is of cluster \
         {known:032x}; nothing was changed: bring back the files of this server; if only the \
         file configuration is from another cluster, delete it: a start rebuilds it from the log",
        storage_name(settings)
    )))
}

fn log_options(settings: &Settings) -> copycat_storage::Options {
    copycat_storage::Options { segment_size: settings.segment_size }
}

pub(crate) fn seed() -> Result<Seed, ServerError> {
    Ok(Seed { identity: random()? | 1, salt: (random()? >> 32) as u32, now_ms: clock::wall_ms() })
}

/// Treats the log as lost if it is an older copy. After an orderly stop, the server knows its last
/// entry, so the log counts again when its files of then are put back.
fn detect_older_log(
    settings: &Settings,
    storage: &Storage,
    meta: &mut Meta,
) -> Result<(), ServerError> {
    let last = storage.last_index();
    let storage_name = storage_name(settings);
    let id = settings.id;
    let Some(what) = meta.older_copy(last) else {
        if meta.lost && meta.promised > 0 {
            let promised = meta.promised;
            tracing::info!("server {id}: {storage_name}: the log is back through entry {promised}");
            meta.lost = false;
        }
        meta.promised = 0;
        return Ok(());
    };
    let known = decode::<(Index, Configuration)>(storage.configuration())
        .map(|(_, known)| known)
        .unwrap_or_default();
    let alone = if known.members.is_empty() {
        settings.bootstrap.len() == 1
    } else {
        known.voters().eq([id])
    };
    if alone {
        return Err(ServerError::new(format!(
            "{storage_name}: {what}; nothing was changed; bring back the latest files, or make a \
             new cluster of what is here: copycat recover {storage_name} --to DIR --bootstrap \
             {id}=ADDR"
        )));
    }
    tracing::warn!(
        "server {id}: {storage_name}: {what}; it does not count towards a quorum until it has all \
         of the log again from its leader; wait for that"
    );
    let index = meta.promised.max(meta.committed);
    meta.former = meta.former.or(Some(FormerEnd { index, term: None }));
    meta.lost = true;
    Ok(())
}

/// Reads the stamp of the directory, and marks the storage if that is a copy.
fn detect_copy(settings: &Settings, storage: &mut Storage) -> Option<Stamp> {
    let Some(StorageKind::Mapped(directory)) = &settings.storage else { return None };
    let (mut stamp, is_copy) = Stamp::read(directory, storage.meta_counter());
    let id = settings.id;
    let storage_name = storage_name(settings);
    let last = storage.last_index();
    // A new directory has a new identity, and nothing to forget.
    if is_copy && !storage.opened().fresh || storage.is_copy() {
        stamp.is_of_copy = true;
        storage.set_copy(!settings.trust_copy);
        let rule = if settings.trust_copy {
            "it votes at once because of --trust-copy, which can lose acknowledged writes if the \
             original has run since; drop that flag after this start"
        } else {
            "until it has caught up with a leader, it votes only if every voter takes part; start \
             the other voters, or if the original has not run since, start it with --trust-copy"
        };
        tracing::warn!(
            "server {id}: {storage_name} was copied or put back, and ends at entry {last}: {rule}"
        );
    }
    Some(stamp)
}

/// Checks the opened storage, and records this start on the disk.
fn prepared(settings: &Settings, mut storage: Storage) -> Result<OpenedStorage, ServerError> {
    let mut meta = storage.meta().clone();
    if meta.server != 0 && meta.server != settings.id {
        return Err(ServerError::new(format!(
            "{} belongs to server {}, not to server {}: give the right --id or another --data",
            storage_name(settings),
            meta.server,
            settings.id
        )));
    }
    meta.server = settings.id;
    refuse_mixed_files(settings, &storage)?;
    check_small_files(settings, &storage)?;
    detect_older_log(settings, &storage, &mut meta)?;
    let stamp = detect_copy(settings, &mut storage);
    let directory = match &settings.storage {
        Some(StorageKind::Mapped(directory)) => Some(directory.as_path()),
        Some(StorageKind::Memory) | None => None,
    };
    let unflushed = prepare(&mut meta, settings.durability, directory) && !meta.lost;
    storage.set_meta(meta);
    Ok(OpenedStorage { storage, unflushed, stamp })
}

/// Opens the storage again after damage was found while reading it.
pub(crate) fn reopen(
    settings: &Settings,
    disk: Arc<dyn Disk>,
    damage: &Corrupt,
) -> Result<OpenedStorage, ServerError> {
    prepared(settings, repair(settings, disk, damage, !damage.is_in_snapshot())?)
}

/// Sets the files of a damaged directory aside, and keeps term and vote. The engine then builds a
/// new log from those files and from the peers. `is_needed` says that the state cannot be loaded
/// without the damaged entry.
///
/// # Errors
/// Returns an error that describes the damage if there are no peers, and the files are not enough.
/// Nothing was changed then.
fn repair(
    settings: &Settings,
    disk: Arc<dyn Disk>,
    damage: &Corrupt,
    is_needed: bool,
) -> Result<Storage, ServerError> {
    let directory = storage_name(settings);
    let id = settings.id;
    let failed = |e| ServerError::new(format!("{directory}: {e}"));
    let stored = stored_configuration(&*disk)
        .and_then(|bytes| decode::<(Index, Configuration)>(&bytes).ok());
    let (_, stored) = stored.unwrap_or_default();
    let members = stored.members.keys().chain(settings.bootstrap.iter().map(|(id, _)| id));
    let is_alone = settings.join.is_empty() && members.into_iter().all(|&member| member == id);
    if is_alone && (is_needed || !DamagedFiles::of_directory(&*disk).map_err(failed)?.are_enough())
    {
        let remedy = remedy(Some(false));
        return Err(ServerError::new(format!(
            "{directory}: {damage}; nothing was changed; {remedy}"
        )));
    }
    let opened = Storage::open_damaged(disk, log_options(settings), seed()?, Some(damage.clone()));
    let (storage, _) = opened.map_err(failed)?;
    tracing::warn!(
        "server {id}: {directory}: {damage}; what was here is set aside until the log is back, \
         which comes from the intact entries and from the peers; {}; check the disk",
        if damage.is_missing() {
            "nothing was deleted"
        } else {
            "the damaged file is kept for inspection"
        }
    );
    Ok(storage)
}
