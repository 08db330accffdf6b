//! The work on a target. A task reads the backup, and a thread writes it. Only the task holds parts
//! of the server, so cancelling it frees those even if the thread never returns.

use super::disk_space::{Directories, Margin, Use};
use super::note::{Attempt, Millis, Saved, now};
use super::schedule::Schedule;
use super::shipping::Sampler;
use crate::clock;
use crate::inbox::{Event, Inspector};
use crate::node::Backup;
use crate::node::Node;
use async_channel::Sender;
use copycat_backup::Chunks;
use copycat_backup::archive::{
    Archive, Cipher, Location, Name, Retention, Source, Verdicts, is_full,
};
use copycat_runtime as runtime;
use futures_lite::StreamExt;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

/// The timeout of an inspection, and of a call to the driver.
const CALL_TIMEOUT: Duration = Duration::from_secs(3600);
/// The maximum speed at which a backup is read, which leaves CPU and disk to requests.
const BYTES_PER_SECOND: u64 = 32 * 1024 * 1024;
/// The number of bytes after which the mapped pages that were read are released.
const RELEASE: u64 = 8 * 1024 * 1024;
/// The maximum number of threads at a target. A call may hang for good, as on a mount that was
/// replaced, and must not block the later ones.
const THREADS: usize = 16;
/// The longest time for which an attempt waits for the pruning. After a restart, that reads all
/// backups that stay, which can take hours.
const PRUNING: Duration = Duration::from_secs(10);
/// The time after which a pruning counts as hung.
const HUNG: Duration = Duration::from_secs(24 * 3600);
/// The id of an extra backup, of which the schedule knows nothing.
const EXTRA: Attempt = (0, 1);
/// The size in bytes above which a backup is not searched for keys.
const MAYBE_EMPTY: u64 = 4 << 20;
/// The interval at which the log's free space is compared with its margin, and the number of those
/// after which the backups beside it are measured anyway.
const GUARD: (Duration, usize) = (Duration::from_millis(500), 20);

/// The options of a member that takes backups.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The target.
    pub to: Location,
    /// The time between two backups.
    pub every: Duration,
    /// The backups that stay at the target.
    pub keep: Retention,
    /// The encryption of all that is written there.
    pub cipher: Option<Arc<dyn Cipher>>,
}

/// The schedule, shared by the tasks of a server.
#[derive(Clone)]
pub(super) struct Shared(Arc<Mutex<Schedule>>);

impl Shared {
    pub(super) fn new(schedule: Schedule) -> Self {
        Self(Arc::new(Mutex::new(schedule)))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Schedule> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the time that this many bytes take at the maximum speed.
fn least_time(bytes: u64) -> Duration {
    Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND)
}

/// Keeps a thread that has read this many bytes below the maximum speed.
fn pause(bytes: u64) {
    std::thread::sleep(least_time(bytes));
}

/// A member's target.
pub(super) struct Target {
    plan: Plan,
    pub(super) node: Arc<Node>,
    pub(super) unsaved: Sampler,
    /// The index of the last backup that this member has begun since its start.
    taken: AtomicU64,
    schedule: Shared,
    verdicts: Verdicts,
    directories: Option<Directories>,
    /// The index of the last backup that was searched for keys.
    searched: AtomicU64,
    /// The threads of each [`Use`].
    threads: [Arc<async_lock::Semaphore>; 2],
    /// The last pruning while it runs, and its start.
    pruning: Mutex<(Weak<()>, Instant)>,
}

impl Target {
    pub(super) fn new(
        plan: Plan,
        node: Arc<Node>,
        schedule: Shared,
        unsaved: Sampler,
        data: Option<PathBuf>,
    ) -> Self {
        let directories = match (&plan.to, data) {
            (Location::Directory(to), Some(data)) => {
                Some(Directories { backups: to.clone(), data })
            }
            _ => None,
        };
        let threads = [(); 2].map(|()| Arc::new(async_lock::Semaphore::new(THREADS)));
        Self {
            plan,
            node,
            schedule,
            verdicts: Verdicts::default(),
            threads,
            directories,
            searched: 0.into(),
            unsaved,
            taken: 0.into(),
            pruning: Mutex::new((Weak::new(), Instant::now())),
        }
    }

    /// Returns the time between two inspections. The listing of a bucket costs money.
    pub(super) fn pace(&self) -> Millis {
        if matches!(self.plan.to, Location::S3 { .. }) { 60_000 } else { 5000 }
    }

    pub(super) fn encrypts(&self) -> bool {
        self.plan.cipher.is_some()
    }

    pub(super) fn last_taken(&self) -> u64 {
        self.taken.load(Relaxed)
    }

    /// Returns the state from which the cluster was restored, if any member knows it.
    fn source(&self) -> Option<Source> {
        let reports = self.node.monitor().reports();
        reports.values().find_map(|report| Source::parse(report.restored_from.as_ref()?))
    }

    pub(super) fn warn(&self, text: &str) {
        tracing::warn!("server {}: {text}; check --backup-to {}", self.node.id(), self.plan.to);
    }

    pub(super) fn hangs(&self) -> String {
        format!("{} has not answered earlier requests", self.plan.to)
    }

    /// Returns the index of the cluster's last backup, unless this member is taking the next.
    pub(super) fn scheduled(&self) -> Option<u64> {
        let schedule = self.schedule.lock();
        let is_working = schedule.running_on(now()) == Some(self.node.id());
        schedule.last().filter(|_| !is_working).map(|last| last.result.index)
    }

    /// Returns the Unix time in milliseconds since which each member that gets turns has had one.
    pub(super) fn outdated_ms(&self) -> u64 {
        let round = self.plan.every
            * u32::try_from(self.node.view().configuration.members.len()).unwrap_or(1);
        let age = u64::try_from((round + Duration::from_secs(60)).as_millis());
        clock::wall_ms().saturating_sub(age.unwrap_or(u64::MAX))
    }

    /// Returns a function that opens the target, and blocks.
    pub(super) fn opener(&self) -> impl FnOnce() -> io::Result<Archive> + Send + use<> {
        let Plan { to, cipher, .. } = self.plan.clone();
        let verdicts = self.verdicts.clone();
        let report = self.node.monitor().reports().get(&self.node.id()).cloned();
        let at_most = report.map_or(0, |it| it.keys + it.history + it.log);
        move || Ok(to.open()?.remembering(verdicts).encrypting(cipher).expecting(at_most))
    }

    /// Runs blocking work on the open target.
    async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(Archive) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let open = self.opener();
        self.on_thread(Use::Backup, move || work(open()?)).await
    }

    /// Runs blocking work on a thread, which nothing joins.
    pub(super) async fn on_thread<T: Send + 'static>(
        &self,
        of: Use,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let busy = self.threads[of as usize].try_acquire_arc().ok_or_else(|| self.hangs())?;
        let (reply, answer) = async_channel::bounded(1);
        let run = move || {
            let result = work();
            drop(busy);
            let _ = reply.try_send(result);
        };
        let thread = std::thread::Builder::new().name(format!("copycat-{}-backup", self.node.id()));
        thread.spawn(run).map_err(|e| format!("cannot start a thread: {e}"))?;
        answer.recv().await.map_err(|_| "its thread has panicked")?.map_err(|e| e.to_string())
    }

    /// Returns a channel for the bytes of a file, which end with an empty message, and a function
    /// that blocks while it passes them to `save`. Old files make way for it.
    pub(super) fn writer<F>(
        &self,
        cluster: u128,
        of: Use,
        save: F,
    ) -> (Sender<Vec<u8>>, impl FnOnce(&Archive) -> io::Result<u64> + Send + use<F>)
    where
        F: FnOnce(&Archive, &mut dyn Read) -> io::Result<u64> + Send,
    {
        let directories = self.directories.clone();
        let margin = Margin::of(&self.node);
        let (sender, coming) = async_channel::bounded(1);
        let id = self.node.id();
        let keep = self.plan.keep;
        let write = move |archive: &Archive| {
            let mut has_ended = false;
            let mut bytes = Chunks::new(move || {
                if has_ended {
                    return Ok(Vec::new());
                }
                directories
                    .iter()
                    .try_for_each(|directory| directory.make_way(archive, cluster, margin, of))?;
                let next: Vec<u8> =
                    coming.recv_blocking().map_err(|_| io::Error::other("it was cancelled"))?;
                has_ended = next.is_empty();
                Ok(next)
            });
            let saved = save(archive, &mut bytes);
            drop(bytes);
            // Otherwise a full target would never be pruned, even with a lower --backup-keep.
            if saved.as_ref().is_err_and(is_full)
                && let Ok(Some(deleted)) = archive.free_space(cluster, keep, &|_| ())
            {
                tracing::warn!(
                    "server {id}: the backup target is full, so {deleted} was deleted early; add \
                     space, or set --backup-keep"
                );
            }
            saved
        };
        (sender, write)
    }

    fn saved(&self, name: Name, bytes: u64) -> Saved {
        Saved { index: name.index, bytes: Some(bytes), location: self.plan.to.of(name) }
    }

    /// Lets the other members know if a backup has no keys.
    async fn search(&self, name: Name, bytes: u64) {
        if bytes <= MAYBE_EMPTY
            && self.searched.swap(name.index, Relaxed) != name.index
            && self.call(move |archive| Ok(archive.is_empty(name))).await == Ok(true)
        {
            self.node.monitor().backups.update(|own| own.empty_backup = Some(name.index));
        }
    }

    /// Deletes old backups whenever the data grows into their space.
    pub(super) async fn guard_log(self: Arc<Self>) {
        let Some(directories) = &self.directories else { return };
        for turn in (0..GUARD.1).cycle() {
            let margin = Margin::of(&self.node);
            let cluster = self.node.views().cluster();
            let free = self.node.monitor().reports().get(&self.node.id()).map(|it| it.free);
            if turn == 0 || free.is_some_and(|free| margin.is_short(free)) {
                let directories = directories.clone();
                let measure = move |archive| {
                    let _ = directories.make_way(&archive, cluster, margin, Use::Backup);
                    directories.shared_bytes(&archive)
                };
                let bytes = self.call(measure).await.unwrap_or(0);
                self.node.monitor().backups.update(|own| own.backups = bytes);
            }
            runtime::sleep(GUARD.0).await;
        }
    }

    /// Tells the schedule the cluster's newest good backup at the target.
    pub(super) async fn inspect(&self, cluster: u128, in_care: Option<Attempt>) {
        let call = self.call(move |archive| archive.last_good(cluster, &|_| ()));
        let result =
            runtime::timeout(CALL_TIMEOUT, call).await.unwrap_or_else(|_| Err(self.hangs()));
        if let Ok(Some((name, bytes))) = result {
            self.search(name, bytes).await;
        }
        let (in_care, found) = match result {
            Ok(found) => (in_care, found.map(|(it, bytes)| (it.time_ms, self.saved(it, bytes)))),
            // An outage is no proof of a loss.
            Err(error) => {
                self.warn(&format!("cannot list earlier backups: {error}"));
                (None, None)
            }
        };
        let lost = self.schedule.lock().inspected(now(), clock::wall_ms(), in_care, found);
        if let Some(Saved { location, .. }) = lost {
            self.warn(&format!("the last backup, {location}, is damaged or out of reach"));
        }
    }

    /// Takes a backup, and tells the schedule the result.
    pub(super) async fn back_up(self: Arc<Self>, cluster: u128, attempt: Attempt) {
        let error = self.attempt(cluster, attempt).await.err();
        if let Some(error) = &error {
            self.warn(&format!("a backup failed: {error}"));
        }
        self.schedule.lock().finished(now(), attempt, error.as_deref());
    }

    /// Takes a backup beside the schedule, because this member's target has none to continue.
    pub(super) async fn take_extra(&self, cluster: u128) {
        let taken =
            runtime::timeout(CALL_TIMEOUT.max(self.plan.every), self.attempt(cluster, EXTRA));
        if let Err(error) = taken.await.unwrap_or_else(|_| Err(self.hangs())) {
            self.warn(&format!("an extra backup failed: {error}"));
        }
    }

    async fn attempt(&self, cluster: u128, attempt: Attempt) -> Result<(), String> {
        // A target that hangs or lacks credentials is not worth a snapshot.
        self.call(|archive| archive.require_no_leak()).await?;
        let backup = self.snapshot(attempt).await?;
        // A restore to a moment relies on a time at which the state existed already.
        let (time_ms, ()) =
            self.unsaved.sample(&self.node, |_| ()).await.ok_or("it has no state")?;
        let name = Name { cluster, index: backup.index, time_ms };
        let source = self.source();
        self.taken.store(name.index, Relaxed);
        let (sender, write) = self.writer(cluster, Use::Backup, move |archive, from| {
            source.map_or(Ok(()), |source| archive.record_restore(name, source))?;
            archive.save(name, from).inspect(|&bytes| archive.mark_verified(name, bytes))
        });
        let save = self.call(move |archive| Ok((write(&archive)?, archive.keeps_deleted_files())));
        let (saved, fed) =
            futures_lite::future::zip(save, self.feed(attempt, backup, sender)).await;
        let (bytes, is_versioned) = fed.and(saved)?;
        self.node.monitor().backups.update(|own| own.is_versioned = is_versioned);
        let saved = self.saved(name, bytes);
        tracing::info!(
            "server {}: saved and verified {} ({bytes} bytes)",
            self.node.id(),
            saved.location
        );
        self.schedule.lock().verified(now(), attempt, saved);
        self.prune(name).await
    }

    /// Deletes the files that a new backup makes obsolete. A slow deletion goes on by itself.
    async fn prune(&self, made: Name) -> Result<(), String> {
        let running = Arc::new(());
        let keep = self.plan.keep;
        let id = self.node.id();
        {
            let mut last = self.pruning.lock().unwrap_or_else(PoisonError::into_inner);
            if last.0.strong_count() > 0 && last.1.elapsed() < HUNG {
                return Ok(());
            }
            *last = (Arc::downgrade(&running), Instant::now());
        }
        let waiting = Arc::new(());
        let waiter = Arc::downgrade(&waiting);
        let failed = "old ones cannot be deleted";
        let prune = self.call(move |archive| {
            let archive = archive.paced(pause);
            let _running = running;
            let backups = archive.retain(made, keep, &|_| ());
            let pruned = backups
                .and(archive.retain_pieces(made, keep.newest))
                .and_then(|()| archive.retain_clusters(made.cluster));
            if let (Err(error), 0) = (&pruned, waiter.strong_count()) {
                tracing::warn!("server {id}: a backup is saved, but {failed}: {error}");
            }
            pruned
        });
        let pruned = runtime::timeout(PRUNING.min(self.plan.every / 2), prune).await;
        drop(waiting);
        pruned.unwrap_or(Ok(())).map_err(|e| format!("it is saved, but {failed}: {e}"))
    }

    /// Returns a backup with all writes that were acknowledged before the call.
    async fn snapshot(&self, attempt: Attempt) -> Result<Backup, String> {
        let size = self.node.view().snapshot.map_or(0, |snapshot| snapshot.size);
        self.schedule.lock().advanced(now(), attempt, size);
        let node = self.node.own().await;
        let refused = |refusal| format!("cannot take a snapshot: {refusal}");
        if !node.take_snapshot(CALL_TIMEOUT).await.map_err(refused)?.caught_up {
            return Err("the server could not catch up with a leader".into());
        }
        Ok(node.backup(CALL_TIMEOUT).await.map_err(refused)?.ok_or("the snapshot is gone")?)
    }

    /// Sends a backup to the thread, until it is complete or the thread has failed.
    async fn feed(
        &self,
        attempt: Attempt,
        mut backup: Backup,
        thread: Sender<Vec<u8>>,
    ) -> Result<(), String> {
        let mut bytes = 0;
        let mut began = Instant::now();
        while let Some(chunk) = backup.chunks.next().await {
            let chunk = chunk.map_err(|refusal| format!("cannot read the snapshot: {refusal}"))?;
            let length = chunk.len() as u64;
            self.schedule.lock().advanced(now(), attempt, length);
            if thread.send(chunk).await.is_err() {
                return Ok(());
            }
            if bytes % RELEASE + length >= RELEASE {
                self.release_pages().await;
            }
            bytes += length;
            runtime::sleep(least_time(length).saturating_sub(began.elapsed())).await;
            began = Instant::now();
        }
        // The target reads the whole backup back.
        self.schedule.lock().advanced(now(), attempt, bytes);
        let _ = thread.send(Vec::new()).await;
        Ok(())
    }

    async fn release_pages(&self) {
        let release = |done: Sender<()>| {
            Event::Inspect(Inspector(Box::new(move |engine| {
                engine.storage().release_memory();
                let _ = done.try_send(());
            })))
        };
        let _ = self.node.ask_driver(CALL_TIMEOUT, release).await;
    }
}
