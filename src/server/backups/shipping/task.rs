//! The tasks that connect a member's shipper to its clock, its state and its target. As with a
//! backup, only they hold parts of the server, and a thread that hangs at the target holds none.

use super::shipper::{Look, Shipper};
use super::unsaved::Unsaved;
use crate::backup::Draft;
use crate::backup::archive::{Archive, Link, Name, Piece};
use crate::backups::job::{Target, now};
use crate::backups::sharing::Use;
use crate::clock;
use crate::engine::machine::{Ask, Executor};
use crate::engine::{Consistency, Index};
use crate::inbox::{Event, Inspector};
use crate::port::{Port, Read};
use crate::store::{Store, shipping};
use async_channel::Sender;
use copycat_runtime as runtime;
use futures_lite::future::or;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The interval between two samples, and between two steps.
const TICK: Duration = Duration::from_millis(250);
/// The time without progress after which a piece or a listing fails. It exceeds the retries of an
/// S3 request.
const STALL: Duration = Duration::from_secs(60);
/// The maximum number of characters in an error.
const ERROR_LENGTH: usize = 500;

/// Reads the state, as soon as it is at rest.
async fn read<T: Send + 'static>(
    port: &Port,
    take: impl FnOnce(&Executor<Store>) -> Option<T> + Send + Sync + 'static,
) -> Option<T> {
    let event = |reply: Sender<Option<T>>| {
        Event::InspectState(Inspector(Box::new(move |engine| {
            drop(reply.try_send(engine.executor::<Store>().and_then(take)));
        })))
    };
    port.hear(STALL, event).await.ok()?
}

/// A member's unsaved changes, shared by its tasks.
#[derive(Clone)]
pub(in crate::backups) struct Watched(Arc<Mutex<Unsaved>>);

impl Watched {
    pub(in crate::backups) fn new() -> Self {
        Self(Arc::default())
    }

    fn lock(&self) -> MutexGuard<'_, Unsaved> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the age in milliseconds of the first change after an index, or 0.
    pub(in crate::backups) fn age_ms(&self, after: Index) -> u64 {
        self.lock().age(now(), after).map_or(0, i64::unsigned_abs)
    }

    /// Samples the changes of a member's state for good.
    pub(in crate::backups) async fn watch(self, port: Arc<Port>) {
        loop {
            if let Some(changed) = read(&port, |state| Some(shipping::changed(state))).await {
                let saved = port.monitor().reports().values().filter_map(|it| it.shipped).max();
                self.lock().note(now(), changed, saved.unwrap_or(0));
            }
            runtime::sleep(TICK).await;
        }
    }
}

struct Shipping {
    target: Arc<Target>,
    cluster: u128,
    unsaved: Watched,
    shipper: Shipper,
    /// The open target, and the time at which its credentials were read.
    archive: Option<(Arc<Archive>, i64)>,
    /// The last index of the log at this server's start, until the target was compared with it.
    unchecked: Option<Index>,
    /// The requests for extra backups.
    extras: Sender<()>,
}

impl Shipping {
    /// Runs blocking work on the target.
    async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let call = runtime::timeout(STALL, self.target.on_thread(Use::Piece, work));
        call.await.unwrap_or_else(|_| Err(self.target.hangs()))
    }

    async fn archive(&mut self) -> Result<Arc<Archive>, String> {
        match &self.archive {
            Some((archive, at)) if now() - at < self.target.pace() => Ok(archive.clone()),
            _ => {
                let archive = Arc::new(self.call(self.target.opener()).await?);
                Ok(self.archive.insert((archive, now())).0.clone())
            }
        }
    }

    /// Returns an index that no file of this cluster's history exceeds, if it is listed already.
    async fn bound(&self, at_start: Index) -> Option<Index> {
        let port = &self.target.port;
        if port.view().configuration.voters().eq([port.id()]) {
            return Some(at_start);
        }
        let read = Read { consistency: Consistency::Linearizable, index: 0, timeout: TICK };
        Some(port.own().await.query(Ask::Sessions { after: 0, limit: 1 }, read).await.ok()?.index)
    }

    async fn look(&mut self, look: Look) -> Result<(), String> {
        let (scheduled, cluster) = (self.target.scheduled(), self.cluster);
        let archive = self.archive().await?;
        let chain = self.call(move || look.at(&archive, cluster)).await?;
        if let Some(at_start) = self.unchecked {
            let mut earlier = chain.clone();
            earlier.backups.retain(|it| it.time_ms < self.target.started_ms);
            earlier.pieces.retain(|it| it.end.time_ms < self.target.started_ms);
            let Some(bound) = self.bound(at_start).await else {
                self.shipper.failed(now());
                return Ok(());
            };
            self.shipper.check_history(&earlier, bound);
            self.unchecked = None;
        }
        self.shipper.looked(now(), look, chain);
        let (applied, outdated_ms) =
            (self.target.port.view().status.applied, self.target.outdated_ms());
        if look == Look::Whole
            && self.shipper.begins_extra(now(), (scheduled, applied), outdated_ms)
        {
            let _ = self.extras.try_send(());
        }
        self.shipper.foreign().map_or(Ok(()), |index| {
            Err(format!(
                "the target has this cluster's state of index {index}, which its servers have \
                 lost: restore it, or move its files away"
            ))
        })
    }

    async fn write(&mut self, previous: Link) -> Result<(), String> {
        let (archive, port) = (self.archive().await?, &self.target.port);
        self.shipper.begin(now());
        let Some(draft) = read(port, move |state| Draft::of(state, previous)).await else {
            return Ok(());
        };
        let end = Name { cluster: self.cluster, index: draft.index(), time_ms: clock::wall_ms() };
        let piece = Piece { end, after: previous.end().index, server: port.id() };
        let (sender, write) = self
            .target
            .writer(self.cluster, Use::Piece, move |archive, from| archive.save_piece(piece, from));
        let (ended, has_ended) = async_channel::bounded::<()>(1);
        let written = async {
            let written = self.target.on_thread(Use::Piece, move || write(&archive)).await;
            drop(ended);
            written
        };
        let fed = async {
            let bytes = feed(draft, piece, sender).await?.ok_or_else(|| self.target.hangs())?;
            // The target reads all of it back, at 1 MB a second or more.
            let end = runtime::timeout(STALL + Duration::from_micros(bytes), has_ended.recv());
            end.await.map(drop).map_err(|_| self.target.hangs())
        };
        futures_lite::future::try_zip(fed, written).await?;
        self.shipper.wrote(piece);
        Ok(())
    }

    /// Returns whether it has written a piece, or found that none is needed.
    async fn step(&mut self) -> Result<bool, String> {
        let Some(look) = self.shipper.next_look(now(), &self.unsaved.lock()) else {
            return Ok(false);
        };
        self.look(look).await?;
        let due = self.shipper.due(now(), &self.unsaved.lock());
        match due {
            Some(previous) => self.write(previous).await.map(|()| true),
            None => Ok(self.shipper.saved().is_some()),
        }
    }

    async fn run(mut self) {
        let mut failure = None;
        loop {
            match self.step().await {
                Ok(is_well) => failure = failure.filter(|_| !is_well),
                Err(error) => {
                    self.shipper.failed(now());
                    let error = String::from_iter(error.chars().take(ERROR_LENGTH));
                    if failure.replace(error.clone()).is_none() {
                        self.target.warn(&format!("changes do not reach the backups: {error}"));
                    }
                }
            }
            self.target.port.monitor().backups.set_shipped(self.shipper.saved(), failure.clone());
            runtime::sleep(TICK).await;
        }
    }
}

/// Sends a piece to the thread that writes it. Returns its size, or `None` if the thread stalls.
async fn feed(
    mut draft: Draft,
    piece: Piece,
    thread: Sender<Vec<u8>>,
) -> Result<Option<u64>, String> {
    let mut bytes = 0;
    loop {
        let next;
        (next, draft) = runtime::read_disk(true, move || (draft.next(piece), draft)).await;
        let next = next.map_err(|why| format!("a value cannot be read: {why}"))?;
        let is_last = next.is_empty();
        bytes += next.len() as u64;
        let Ok(sent) = runtime::timeout(STALL, thread.send(next)).await else { return Ok(None) };
        if is_last || sent.is_err() {
            // This may free many records.
            runtime::spawn_blocking(move || drop(draft));
            return Ok(Some(bytes));
        }
    }
}

/// Keeps a member's target complete for good. `at_start` is the last index of its log at its start.
pub(in crate::backups) async fn ship(
    target: Arc<Target>,
    cluster: u128,
    unsaved: Watched,
    at_start: Index,
) {
    let (extras, wanted) = async_channel::bounded(1);
    let take_extras = async {
        while wanted.recv().await.is_ok() {
            target.take_extra(cluster).await;
            let _ = wanted.try_recv();
        }
    };
    let shipper = Shipper::new(target.port.id(), target.pace());
    let (target, unchecked) = (target.clone(), Some(at_start));
    let shipping = Shipping { target, cluster, unsaved, shipper, archive: None, unchecked, extras };
    or(shipping.run(), take_extras).await;
}
