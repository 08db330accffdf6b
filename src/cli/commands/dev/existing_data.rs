//! The data of earlier runs: the cluster that it belongs to, and the addresses of its servers.

use crate::cli::Failure;
use crate::cli::commands::check::is_of_one_server;
use async_std::io;
use async_trait::async_trait;
use copycat_engine::{Configuration, Index, Kind, decode};
use copycat_storage::{FileDisk, each_entry, stored_configuration};
use copycat_transport::{Connection, Listener, Tcp, Transport};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Returns the data directory of one server.
pub(super) fn directory(data: &Path, id: u64) -> PathBuf {
    data.join(format!("server-{id}"))
}

/// The contents of the directories: the newest configuration of all, if there is one. Without a
/// configuration nothing was promised yet, so an interrupted first start simply begins again.
#[derive(Default)]
pub(super) struct ExistingData {
    newest: Option<Configuration>,
    /// The servers whose directories exist.
    there: Vec<u64>,
}

/// Returns the newest configuration in one directory.
fn configuration(disk: &FileDisk) -> Option<(Index, Configuration)> {
    let stored =
        stored_configuration(disk).and_then(|bytes| decode::<(Index, Configuration)>(&bytes).ok());
    stored.or_else(|| {
        // The configuration's file only repeats the log, and may not have been written yet.
        let mut logged = None;
        each_entry(disk, |entry| {
            if entry.kind == Kind::Configuration as u8
                && let Ok(configuration) = decode::<Configuration>(entry.data)
            {
                logged = Some((entry.index, configuration));
            }
        });
        logged
    })
}

/// Returns the entries of a directory, without the one that belongs to the file system.
fn entries(path: &Path) -> io::Result<impl Iterator<Item = fs::DirEntry>> {
    Ok(path.read_dir()?.flatten().filter(|entry| entry.file_name() != "lost+found"))
}

/// Deletes a directory. A mount point, or a directory in a read-only parent, is only emptied.
fn remove(path: &Path) -> io::Result<()> {
    if path.is_symlink() {
        return fs::remove_file(path);
    }
    for entry in entries(path)? {
        let delete = if entry.file_type()?.is_dir() { fs::remove_dir_all } else { fs::remove_file };
        delete(entry.path())?;
    }
    let _ = fs::remove_dir(path);
    Ok(())
}

impl ExistingData {
    /// Reads the directories of all servers.
    ///
    /// # Errors
    /// Fails if a directory cannot be read or is in use by a server, or if `data` is the directory
    /// of a single server.
    pub(super) fn read(data: &Path) -> Result<Self, Failure> {
        if is_of_one_server(data) {
            let text = format!(
                "{} is the data directory of one server: name another with --data",
                data.display()
            );
            return Err(Failure::with_code(text, 2));
        }
        let mut newest: Option<(Index, Configuration)> = None;
        let mut there = Vec::new();
        for id in 1..=u64::from(super::MOST) {
            let path = directory(data, id);
            if !path.exists() {
                continue;
            }
            there.push(id);
            let disk = FileDisk::open_read_only(&path).map_err(Failure::new)?;
            let found = configuration(&disk).filter(|(index, found)| {
                !found.members.is_empty() && newest.as_ref().is_none_or(|(other, _)| other < index)
            });
            newest = found.or(newest);
        }
        Ok(Self { newest: newest.map(|(_, configuration)| configuration), there })
    }

    /// Returns the servers of the cluster that have a directory here or never had one. A member
    /// without a directory that others have already met runs elsewhere.
    pub(super) fn own(&self) -> Option<Vec<u64>> {
        let members = &self.newest.as_ref()?.members;
        let own = members.iter().filter(|&(id, member)| {
            self.there.contains(id)
                || member.identity.is_none() && (1..=u64::from(super::MOST)).contains(id)
        });
        Some(own.map(|(&id, _)| id).collect())
    }

    /// Deletes the directories of the servers, and nothing else in `data`.
    pub(super) fn delete(self, data: &Path) -> Result<(), Failure> {
        let paths: Vec<_> = self.there.iter().map(|&id| directory(data, id)).collect();
        let has_files = |path: &Path| entries(path).is_ok_and(|mut all| all.next().is_some());
        if let Some(path) = paths.iter().find(|path| has_files(path) && !is_of_one_server(path)) {
            let text = format!("{} is not a data directory: nothing was deleted", path.display());
            return Err(Failure::with_code(text, 2));
        }
        paths.iter().try_for_each(|path| {
            let failed = |e| Failure::new(format!("cannot delete {}: {e}", path.display()));
            remove(path).map_err(failed)
        })
    }

    /// Returns all members with their former peer addresses.
    pub(super) fn members(&self) -> Option<Vec<(u64, String)>> {
        let members = &self.newest.as_ref()?.members;
        Some(members.iter().map(|(&id, member)| (id, member.peer.clone())).collect())
    }
}

/// A TCP transport that dials the servers of this process at their current ports, whatever ports
/// they had when the cluster began.
#[derive(Clone, Debug, Default)]
pub(super) struct Moved(Arc<BTreeMap<String, String>>);

impl Moved {
    pub(super) fn new(existing: &ExistingData, now: &[(u64, String)]) -> Self {
        let then: BTreeMap<u64, String> =
            existing.members().unwrap_or_default().into_iter().collect();
        let moved = now.iter().filter_map(|(id, at)| Some((then.get(id)?.clone(), at.clone())));
        Self(Arc::new(moved.collect()))
    }
}

#[async_trait]
impl Transport for Moved {
    async fn listen(&self, address: &str) -> io::Result<Box<dyn Listener>> {
        Tcp.listen(address).await
    }

    async fn dial(&self, address: &str) -> io::Result<Connection> {
        Tcp.dial(self.0.get(address).map_or(address, String::as_str)).await
    }
}
