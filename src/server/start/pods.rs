//! The start of a server as a pod, which finds out by itself whether to found or to join.

use super::founding::Backups;
use super::settings::{Pods, Settings, Storage as StorageKind};
use crate::ServerError;
use crate::disk::open::{self as disks, CreatedDirectories, OpenedStorage, storage_name};
use crate::engine::{Configuration, Index};
use crate::peer::greeting::Me;
use crate::peer::{check_unclaimed, find_cluster};
use crate::pods::FOUNDER;
use copycat_storage::{DirectoryError, FileDisk, Founding};
use copycat_transport::Listener;

/// Empties a directory in which a restore was interrupted, if the pod can restore again.
pub(super) fn clear_unfinished_restore(settings: &Settings) -> Result<(), ServerError> {
    if let Some(Pods { restore: Some(_), .. }) = &settings.pods
        && let Some(StorageKind::Mapped(data)) = &settings.storage
        && matches!(FileDisk::open_read_only(data), Err(DirectoryError::Unfinished { .. }))
    {
        copycat_storage::clear_directory(data).map_err(ServerError::new)?;
    }
    Ok(())
}

/// Fails at the signs of an earlier cluster. Clients would take an empty one for it.
fn require_no_signs(settings: &Settings, opened: &OpenedStorage) -> Result<(), ServerError> {
    let Backups { clusters, objection } = Backups::lister(settings)();
    let why = if clusters.is_none_or(|all| !all.is_empty()) {
        format!("{objection}; to begin without data, give --backup-to an empty place")
    } else if opened.storage.meta().founding == Founding::Barred {
        "this one's volume was in use: name a backup with --restore-from; to begin without data, \
         replace the volume"
            .into()
    } else {
        return Ok(());
    };
    Err(ServerError::new(format!("all pods are empty, but {why}")))
}

/// Brings a pod into its cluster, unless its storage knows one. A founder gets its bootstrap list,
/// and with a backup another storage. Also returns the configuration that has just admitted the
/// pod, and the index of its entry.
pub(super) fn enter(
    settings: &mut Settings,
    me: &mut Me,
    listener: &dyn Listener,
    mut opened: OpenedStorage,
    created: &mut CreatedDirectories,
) -> Result<(OpenedStorage, Option<(Index, Configuration)>), ServerError> {
    let Some(pods) = settings.pods.clone().filter(|_| opened.storage.configuration().is_empty())
    else {
        return Ok((opened, None));
    };
    let is_unused = opened.storage.meta().cluster == 0 && !opened.storage.meta().lost;
    if opened.storage.last_index() == 0 {
        let tls = settings.tls.as_ref();
        let joined = find_cluster(me, &*settings.transport, listener, tls, &pods.others, is_unused)
            .map_err(ServerError::new)?;
        if joined.is_some() {
            return Ok((opened, joined));
        }
        // There may be members beyond the pods that this one knows of.
        if let Err(claim) = check_unclaimed(me, listener, tls) {
            return Err(ServerError::new(format!("{claim}, so it founds none: check --replicas")));
        }
        if pods.restore.is_none() {
            require_no_signs(settings, &opened)?;
        }
        tracing::info!("server {}: all pods are empty, so it founds the cluster", me.id);
        if let Some(restore) = &pods.restore
            && let Some(disk) = opened.storage.disk().downcast_ref::<FileDisk>()
        {
            disk.invalidate()
                .map_err(|e| ServerError::new(format!("{}: {e}", storage_name(settings))))?;
            drop(opened);
            clear_unfinished_restore(settings)?;
            restore().map_err(ServerError::new)?;
            opened = disks::open(settings, created)?;
            me.identity = opened.storage.meta().identity;
        }
    }
    // A log without a cluster's id is that of an interrupted founding: a join stores the id first.
    if is_unused && me.id == FOUNDER {
        settings.bootstrap = vec![(FOUNDER, me.peer.clone())];
    }
    Ok((opened, None))
}
