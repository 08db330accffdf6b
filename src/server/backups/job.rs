//! The work on a target. A task reads the backup, and a thread writes it. Only the task holds parts
//! of the server, so cancelling it frees those even if the thread never returns.

use super::note::{Attempt, Millis, Saved};
use super::schedule::Schedule;
use super::sharing::{Directories, Margin};
use crate::backup::archive::{Archive, Location, Name, Retention, Verdicts};
use crate::clock;
use crate::http::ServerBackend;
use crate::inbox::{Event, Inspector};
use crate::port::Port;
use crate::store::Store;
use async_channel::{Receiver, Sender};
use copycat_http::{Backend, Backup};
use copycat_runtime as runtime;
use futures_lite::StreamExt;
use std::io::{self, Cursor, ErrorKind, Read};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The timeout of an inspection, and of a call to the driver.
const PATIENCE: Duration = Duration::from_secs(3600);
/// The maximum speed at which a backup is read, which leaves CPU and disk to requests.
const BYTES_PER_SECOND: u64 = 32 * 1024 * 1024;
/// The number of bytes after which the mapped pages that were read are released.
const RELEASE: u64 = 8 * 1024 * 1024;
/// The maximum number of threads at a target. A call may hang for good, as on a mount that was
/// replaced, and must not block the later ones.
const THREADS: usize = 16;
/// The size in bytes above which a backup is not searched for keys.
const MAYBE_EMPTY: u64 = 4 << 20;
/// The interval at which the log's free space is compared with its margin, and the number of those
/// after which the backups beside it are measured anyway.
const GUARD: (Duration, usize) = (Duration::from_millis(500), 20);

/// The options of a member that takes backups.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) to: Location,
    pub(crate) every: Duration,
    pub(crate) keep: Retention,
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

/// Reads the schedule's clock.
pub(super) fn now() -> Millis {
    clock::monotonic().as_millis().try_into().unwrap_or(Millis::MAX)
}

/// Returns the time that this many bytes take at the maximum speed.
fn least_time(bytes: u64) -> Duration {
    Duration::from_micros(bytes * 1_000_000 / BYTES_PER_SECOND)
}

/// Keeps a thread that has read this many bytes below the maximum speed.
fn pause(bytes: u64) {
    std::thread::sleep(least_time(bytes));
}

/// The thread's end of a backup. `None` follows the last piece.
struct Pieces<'a> {
    /// Called before each piece is written.
    make_way: &'a dyn Fn() -> io::Result<()>,
    coming: Receiver<Option<Vec<u8>>>,
    current: Option<Cursor<Vec<u8>>>,
}

impl Read for Pieces<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(piece) = &mut self.current {
            let length = piece.read(buffer)?;
            if length > 0 || buffer.is_empty() {
                return Ok(length);
            }
            (self.make_way)()?;
            let next = self.coming.recv_blocking();
            self.current = next.map_err(|_| io::Error::other("it was cancelled"))?.map(Cursor::new);
        }
        Ok(0)
    }
}

/// A member's target.
pub(super) struct Target {
    plan: Plan,
    port: Arc<Port>,
    schedule: Shared,
    verdicts: Verdicts,
    directories: Option<Directories>,
    /// The index of the last backup that was searched for keys.
    searched: AtomicU64,
    threads: Arc<async_lock::Semaphore>,
}

impl Target {
    pub(super) fn new(
        plan: Plan,
        port: Arc<Port>,
        schedule: Shared,
        data: Option<PathBuf>,
    ) -> Self {
        let directories = match (&plan.to, data) {
            (Location::Directory(to), Some(data)) => {
                Some(Directories { backups: to.clone(), data })
            }
            _ => None,
        };
        let threads = Arc::new(async_lock::Semaphore::new(THREADS));
        Self {
            plan,
            port,
            schedule,
            verdicts: Verdicts::default(),
            threads,
            directories,
            searched: 0.into(),
        }
    }

    /// Returns the time between two inspections. The listing of a bucket costs money.
    pub(super) fn pace(&self) -> Millis {
        if matches!(self.plan.to, Location::S3 { .. }) { 60_000 } else { 5000 }
    }

    pub(super) fn warn(&self, text: &str) {
        tracing::warn!("server {}: {text}; check --backup-to {}", self.port.id(), self.plan.to);
    }

    fn hangs(&self) -> String {
        format!("{} has not answered earlier requests", self.plan.to)
    }

    /// Runs blocking work on a thread, which nothing joins.
    async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(Archive) -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let busy = self.threads.try_acquire_arc().ok_or_else(|| self.hangs())?;
        let (location, (reply, answer)) = (self.plan.to.clone(), async_channel::bounded(1));
        let verdicts = self.verdicts.clone();
        let run = move || {
            let result = location.open().and_then(|archive| work(archive.remembering(verdicts)));
            drop(busy);
            let _ = reply.try_send(result);
        };
        let thread = std::thread::Builder::new().name(format!("copycat-{}-backup", self.port.id()));
        thread.spawn(run).map_err(|e| format!("cannot start a thread: {e}"))?;
        answer.recv().await.map_err(|_| "its thread has panicked")?.map_err(|e| e.to_string())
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
            self.port.monitor().backups.empty.store(name.index, Relaxed);
        }
    }

    /// Deletes old backups whenever the data grows into their space.
    pub(super) async fn guard_log(self: Arc<Self>) {
        let Some(directories) = &self.directories else { return };
        let shared = &self.port.monitor().backups.shared_bytes;
        for turn in (0..GUARD.1).cycle() {
            let (margin, cluster) = (Margin::of(&self.port), self.port.views().cluster());
            let free = self.port.monitor().reports().get(&self.port.id()).map(|it| it.free);
            if turn == 0 || free.is_some_and(|free| margin.is_short(free)) {
                let directories = directories.clone();
                let measure = move |archive| {
                    let _ = directories.make_way(&archive, cluster, margin);
                    directories.shared_bytes(&archive)
                };
                shared.store(self.call(measure).await.unwrap_or(0), Relaxed);
            }
            runtime::sleep(GUARD.0).await;
        }
    }

    /// Tells the schedule the cluster's newest good backup at the target.
    pub(super) async fn inspect(&self, cluster: u128, in_care: Option<Attempt>) {
        let call = self.call(move |archive| archive.last_good(cluster, &|_| ()));
        let result = runtime::timeout(PATIENCE, call).await.unwrap_or_else(|_| Err(self.hangs()));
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

    /// Returns the function by which a thread extends an attempt's deadline.
    fn progress(&self, attempt: Attempt) -> impl Fn(u64) + Send + use<> {
        let schedule = self.schedule.clone();
        move |bytes| schedule.lock().advanced(now(), attempt, bytes)
    }

    /// Takes a backup, and tells the schedule the result.
    pub(super) async fn back_up(self: Arc<Self>, cluster: u128, attempt: Attempt) {
        let error = self.attempt(cluster, attempt).await.err();
        if let Some(error) = &error {
            self.warn(&format!("a backup failed: {error}"));
        }
        self.schedule.lock().finished(now(), attempt, error.as_deref());
    }

    async fn attempt(&self, cluster: u128, attempt: Attempt) -> Result<(), String> {
        // A target that hangs or lacks credentials is not worth a snapshot.
        self.call(|_| Ok(())).await?;
        let time_ms = clock::wall_ms();
        let backup = self.snapshot(attempt).await?;
        let name = Name { cluster, index: backup.index, time_ms };
        let (sender, coming) = async_channel::bounded(1);
        let (directories, margin) = (self.directories.clone(), Margin::of(&self.port));
        let (id, keep, progress) = (self.port.id(), self.plan.keep, self.progress(attempt));
        let save = self.call(move |archive| {
            let make_way =
                || directories.iter().try_for_each(|it| it.make_way(&archive, cluster, margin));
            let mut pieces =
                Pieces { make_way: &make_way, coming, current: Some(Cursor::default()) };
            let saved = archive.save(name, &mut pieces);
            drop(pieces);
            match saved.as_ref().map_err(io::Error::kind) {
                Ok(&bytes) => archive.vouch(name, bytes),
                // Otherwise a full target would never be pruned, even with a lower --backup-keep.
                Err(ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
                    let freed = archive.paced(pause).free_space(cluster, keep, &progress);
                    if let Ok(Some(deleted)) = freed {
                        tracing::warn!(
                            "server {id}: the backup target is full, so {deleted} was deleted \
                             early; add space, or set --backup-keep"
                        );
                    }
                }
                Err(_) => {}
            }
            saved
        });
        let (bytes, fed) =
            futures_lite::future::zip(save, self.feed(attempt, backup, sender)).await;
        let bytes = fed.and(bytes)?;
        let (saved, progress) = (self.saved(name, bytes), self.progress(attempt));
        tracing::info!("server {id}: saved and verified {} ({bytes} bytes)", saved.location);
        self.schedule.lock().verified(now(), attempt, saved);
        let prune = move |archive: Archive| archive.paced(pause).retain(name, keep, &progress);
        let pruned = self.call(prune).await;
        pruned.map(drop).map_err(|e| format!("it is saved, but old ones cannot be deleted: {e}"))
    }

    /// Returns a backup with all writes that were acknowledged before the call.
    async fn snapshot(&self, attempt: Attempt) -> Result<Backup, String> {
        let size = self.port.view().snapshot.map_or(0, |snapshot| snapshot.size);
        self.schedule.lock().advanced(now(), attempt, size);
        let backend = ServerBackend::new::<Store>(self.port.own().await);
        let refused = |refusal| format!("cannot take a snapshot: {refusal}");
        if !backend.take_snapshot(PATIENCE).await.map_err(refused)?.caught_up {
            return Err("the server could not catch up with a leader".into());
        }
        Ok(backend.backup(PATIENCE).await.map_err(refused)?.ok_or("the snapshot is gone")?)
    }

    /// Sends a backup to the thread, until it is complete or the thread has failed.
    async fn feed(
        &self,
        attempt: Attempt,
        mut backup: Backup,
        thread: Sender<Option<Vec<u8>>>,
    ) -> Result<(), String> {
        let (mut bytes, mut began) = (0, Instant::now());
        while let Some(piece) = backup.pieces.next().await {
            let piece = piece.map_err(|refusal| format!("cannot read the snapshot: {refusal}"))?;
            let length = piece.len() as u64;
            self.schedule.lock().advanced(now(), attempt, length);
            if thread.send(Some(piece)).await.is_err() {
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
        let _ = thread.send(None).await;
        Ok(())
    }

    async fn release_pages(&self) {
        let release = |done: Sender<()>| {
            Event::Inspect(Inspector(Box::new(move |engine| {
                engine.storage().release_memory();
                let _ = done.try_send(());
            })))
        };
        let _ = self.port.hear(PATIENCE, release).await;
    }
}
