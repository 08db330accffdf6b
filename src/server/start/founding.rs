//! The checks before a server may found a cluster, and the operator's way around them.
//! [`FirstStart`] decides.

use super::settings::Settings;
use crate::disk::open::{CreatedDirectories, seed, storage_name};
use crate::durability::stamp;
use crate::engine::{Configuration, ServerId};
use crate::engine::{FirstStart, Witness};
use crate::peer::greeting::{Me, Rejection};
use crate::peer::{PAUSE, REMEDY, answer, check_unclaimed, witnesses};
use crate::pods::PodState;
use crate::{ServerError, ServerErrorKind};
use copycat_runtime as runtime;
use copycat_storage::{FileDisk, Founding, Meta, Options, Storage};
use copycat_transport::Listener;
use futures_lite::FutureExt;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The time for which a server with backups at its target waits for a member of their cluster.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(60);

/// Lets the server on a data directory found a cluster in spite of the signs of an earlier one:
/// backups at its target, an old lock file, or a peer that knows another directory in its place. It
/// creates the directory if necessary. Call it once for each initial member, never at every start.
///
/// # Errors
/// Returns an error if the directory cannot be used, or belongs to a cluster that may run already.
pub fn allow_new_cluster(data: impl AsRef<Path>) -> Result<(), ServerError> {
    let data = data.as_ref();
    let failed = |e: &dyn std::fmt::Display| ServerError::new(format!("{}: {e}", data.display()));
    let disk = FileDisk::open(data).map_err(|e| failed(&e))?;
    let mut storage =
        Storage::open(Arc::new(disk), Options::default(), seed()?).map_err(|e| failed(&e))?;
    let meta = storage.meta().clone();
    if meta.founding != Founding::Barred && (meta.cluster != 0 || meta.origin != 0) {
        let text = format!("{} holds a cluster already: just start the server", data.display());
        return Err(ServerError::of_kind(ServerErrorKind::Parameters, text));
    }
    if storage.last_index() == 0 {
        stamp::clear(data).map_err(|e| failed(&e))?;
    }
    storage.set_meta(Meta { founding: Founding::Allowed, ..meta });
    storage.flush_now().map_err(|e| failed(&e))
}

/// Returns the error of a server that must not found a cluster. Another start would not help.
pub(super) fn refusal(settings: &Settings, evidence: &str) -> ServerError {
    let id = settings.id;
    let storage_name = storage_name(settings);
    let text =
        format!("server {id} will not bootstrap a second cluster in {storage_name}: {evidence}");
    ServerError::of_kind(ServerErrorKind::Parameters, format!("{text}; {REMEDY}"))
}

/// Records in the directory that there is an earlier cluster, and keeps the directory.
pub(super) fn bar(
    storage: &mut Storage,
    created: &mut CreatedDirectories,
) -> Result<(), ServerError> {
    created.keep();
    storage.set_meta(Meta { founding: Founding::Barred, ..storage.meta().clone() });
    storage.flush_now().map_err(ServerError::new)
}

/// Fails if the directory has met the signs of an earlier cluster.
pub(super) fn require_unbarred(settings: &Settings, storage: &Storage) -> Result<(), ServerError> {
    match storage.meta().founding {
        Founding::Barred => Err(refusal(settings, "it has met the signs of an earlier cluster")),
        Founding::Usual | Founding::Allowed => Ok(()),
    }
}

/// The backups at a server's target.
#[derive(Default)]
pub(super) struct Backups {
    /// The clusters that have made them, or `None` if the target cannot be listed.
    pub(super) clusters: Option<BTreeSet<u128>>,
    /// The reason why they forbid a founding, if they do.
    pub(super) objection: String,
}

impl Backups {
    fn none() -> Self {
        Self { clusters: Some(BTreeSet::new()), ..Self::default() }
    }

    /// Returns a function that lists them, and blocks.
    pub(super) fn lister(settings: &Settings) -> impl FnOnce() -> Self + Send + use<> {
        let restore = match settings.pods {
            Some(_) => "--restore-from",
            None => "copycat snapshot restore",
        };
        let target = settings.backups.as_ref().map(|plan| plan.to.clone());
        let list = move |target: copycat_backup::archive::Location| -> std::io::Result<Self> {
            let archive = target.open()?;
            let clusters = Some(archive.list()?.iter().map(|name| name.cluster).collect());
            let advice = match archive.newest_of_each()?.as_slice() {
                [] => format!("none passes verification, so check {target}"),
                [one] => format!("restore the newest with {restore} {}", target.of(one.last)),
                several => format!(
                    "the newest of each line, latest first, are {}; name one with {restore}",
                    target.describe(several)
                ),
            };
            Ok(Self { clusters, objection: format!("there are backups: {advice}") })
        };
        let unknown = |e| Self { clusters: None, objection: format!("there may be backups: {e}") };
        move || target.map_or_else(Self::none, |target| list(target).unwrap_or_else(unknown))
    }
}

fn describe(peer: ServerId, witness: &Witness) -> String {
    match witness {
        Witness::Member(known) => {
            let Configuration { cluster, .. } = **known;
            format!(
                "server {peer} belongs to cluster {cluster:032x}, which knows another data \
                     directory in this one's place"
            )
        }
        Witness::Backups => format!("server {peer} has backups of an earlier cluster"),
    }
}

/// Asks the other servers of the list and the backup target until this server may run. Returns the
/// evidence of a peer if it never may.
fn search_for_cluster(
    settings: &Settings,
    me: &Me,
    listener: &dyn Listener,
) -> Result<Option<String>, ServerError> {
    let others = settings.bootstrap.iter().filter(|(id, _)| *id != me.id).cloned();
    let others = others.collect::<BTreeMap<_, _>>();
    let has_backups = Cell::new(false);
    let steps = async {
        let mut backups = runtime::spawn_blocking(Backups::lister(settings)).await;
        let begun = Instant::now();
        let mut logged_reason = String::new();
        loop {
            let found = witnesses(me, &*settings.transport, &others).await;
            match FirstStart::decide((me.id, me.identity), &found, backups.clusters.as_ref()) {
                FirstStart::Run => return Ok(None),
                FirstStart::Barred(peer) => return Ok(Some(describe(peer, &found[&peer]))),
                FirstStart::AwaitCluster => has_backups.set(backups.clusters.is_some()),
            }
            let why = format!(
                "{} is empty, but {}; to begin without data, run `copycat server --new-cluster` \
                 once on each server, or `copycat dev --reset`",
                storage_name(settings),
                backups.objection
            );
            if others.is_empty() || begun.elapsed() >= MEMBER_TIMEOUT {
                return Err(ServerError::new(why));
            }
            if why != logged_reason {
                tracing::warn!("server {} founds no cluster, and waits for its own: {why}", me.id);
                logged_reason = why;
            }
            runtime::sleep(PAUSE).await;
            if backups.clusters.is_none() {
                backups = runtime::spawn_blocking(Backups::lister(settings)).await;
            }
        }
    };
    let standing =
        || if has_backups.get() { Err(Rejection::Backups) } else { Ok(PodState::Entering) };
    runtime::wait_for(steps.or(answer(me, listener, settings.tls.as_ref(), &standing)))
}

/// Fails unless a server with an initial list and an empty directory may found a cluster, or has
/// found the one that waits for it.
pub(super) fn check(
    settings: &Settings,
    me: &Me,
    listener: &dyn Listener,
    storage: &mut Storage,
    created: &mut CreatedDirectories,
) -> Result<(), ServerError> {
    let meta = storage.meta();
    let is_new = meta.cluster == 0 && meta.origin == 0 && storage.last_index() == 0;
    if !is_new || meta.founding != Founding::Usual {
        return Ok(());
    }
    let is_durable = storage.disk().downcast_ref::<FileDisk>().is_some();
    let claim = (is_durable && settings.bootstrap.len() == 1)
        .then(|| check_unclaimed(me, listener, settings.tls.as_ref()).err());
    let evidence = match claim.flatten() {
        None => search_for_cluster(settings, me, listener)?,
        claim => claim,
    };
    let Some(evidence) = evidence else { return Ok(()) };
    bar(storage, created)?;
    Err(refusal(settings, &evidence))
}
