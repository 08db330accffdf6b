//! The server and the end of the log that a data directory records.

use crate::contents::parts;
use crate::engine::{Configuration, Index, Kind, ServerId, Term, decode};
use crate::error::RestoreError;
use crate::recovery_directory::at;
use copycat_storage::DamagedFiles;
use copycat_storage::Meta;
use copycat_storage::{
    DirectoryError, FileDisk, OpenError, Outline, ReadOnlyDirectory, stored_configuration,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(super) type Files = DamagedFiles;

/// More bytes than a configuration has.
const CONFIGURATION: usize = 1 << 20;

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
    /// The damage that keeps it from being opened, if there is any.
    pub damage: Option<String>,
    pub(super) files: Arc<Files>,
    pub(super) disk: FileDisk,
}

impl Survivor {
    /// Reads a data directory. `is_unflushed` tells whether its last server may have lost writes
    /// that it acknowledged.
    ///
    /// # Errors
    /// Returns an error if a server uses the directory, or if it has no log.
    pub fn read(path: &Path, is_unflushed: fn(&Meta, &Path) -> bool) -> Result<Self, RestoreError> {
        let disk = FileDisk::open_read_only(path).map_err(|e| match e {
            DirectoryError::InUse { .. } => {
                at(path, "a server uses it: a cluster that still runs needs no recovery")
            }
            e => RestoreError::new(e),
        })?;
        let (archive, damage) = match ReadOnlyDirectory::read(&disk) {
            Ok(archive) => {
                let damage = archive.snapshot_payload().err().map(|it| it.to_string());
                (Some(archive), damage)
            }
            Err(OpenError::Corrupt(damage)) => (None, Some(damage.to_string())),
            Err(e) => return Err(at(path, e)),
        };
        let files = Files::of_directory(&disk).map_err(|e| at(path, e))?;
        let meta = files.meta().cloned().unwrap_or_default();
        let end = files.end();
        let (found_term, found) = files.outlines().first().map(Outline::end).unwrap_or_default();
        let archive = archive.filter(|it| meta.former.is_none() && it.last_term() > 0);
        let (last, durable) = match (&archive, end.term) {
            (Some(archive), _) => ((archive.last_index(), archive.last_term()), archive.flushed()),
            (None, Some(term))
                if (term, end.index) >= (found_term, found) || term == found_term =>
            {
                ((end.index, term), 0)
            }
            (None, _) => ((found.max(end.index), found_term), 0),
        };
        if last.1 == 0 {
            return Err(at(path, damage.as_deref().unwrap_or("there is no log in it")));
        }
        let snapshot = files.snapshot().unwrap_or_default();
        // The configuration's own file may be missing or damaged. A snapshot begins with one, too.
        let covered = files.snapshot_prefix(CONFIGURATION).and_then(parts).map(|it| it.0.to_vec());
        let stored = [covered, stored_configuration(&disk)].into_iter().flatten();
        let stored = stored.filter_map(|it| decode::<(Index, Configuration)>(&it).ok());
        let stored = stored.max_by_key(|&(index, _)| index).unwrap_or_default();
        // The latest configuration in the log is in force, even if it is not committed. The stored
        // configuration is the last one known to be committed, so only entries through its index
        // are known to be committed, too.
        let committed = snapshot.index.max(stored.0.max(meta.committed).min(last.0));
        let mut latest = stored;
        let mut time = snapshot.time;
        for index in files.indexes().filter(|index| (snapshot.index + 1..=last.0).contains(index)) {
            let term = files.outlines().iter().find_map(|it| it.term(index));
            let Some(entry) = term.and_then(|term| files.entry(index, term)) else { continue };
            time = time.max(entry.time);
            if entry.kind == Kind::Configuration as u8 && index >= latest.0 {
                let found = decode(entry.data).map_err(|e| at(path, format!("entry {index}: {e}")));
                latest = (index, found?);
            }
        }
        let is_cut = archive.is_none() && end.term.is_none();
        Ok(Self {
            path: path.to_owned(),
            server: meta.server,
            cluster: if meta.server == 0 { latest.1.cluster } else { meta.cluster },
            term: meta.term.max(last.1),
            last,
            time,
            durable: durable.max(committed),
            committed,
            lost: is_cut
                || meta.lost && meta.former.is_none()
                || meta.older_copy(last.0).is_some()
                || is_unflushed(&meta, path),
            configuration: latest.1,
            damage,
            files: Arc::new(files),
            disk,
        })
    }

    /// Returns the rank of the log. The highest rank would win an election.
    pub(super) fn rank(&self) -> (Term, Index, bool) {
        (self.last.1, self.last.0, !self.lost)
    }
}
