//! The tasks that connect a member's shipper to its clock, its state and its target. One writes the
//! pieces, and another surveys the chain, which can take long. As with a backup, only they hold
//! parts of the server, and a thread that hangs at the target holds none.

use super::sampler::TICK;
use super::shipper::{Expected, Shipper};
use crate::backup_schedule::disk_space::Use;
use crate::backup_schedule::job::Target;
use crate::backup_schedule::note::now;
use crate::clock;
use crate::engine::machine::Ask;
use crate::engine::{Consistency, Index};
use crate::node::Read;
use async_channel::{Receiver, Sender};
use copycat_backup::Draft;
use copycat_backup::archive::{Archive, Link, Name, Piece, Survey, is_full, is_leak};
use copycat_runtime as runtime;
use futures_lite::future::or;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The time without progress after which a piece or a listing fails. It exceeds the retries of an
/// S3 request.
const STALL: Duration = Duration::from_secs(60);
/// The same for reading all pieces since a backup.
const VERIFICATION: Duration = Duration::from_secs(3600);
/// The longest time for which a server that stops waits to learn that its last entries count.
const LAST_COMMIT: Duration = Duration::from_millis(300);
/// The maximum number of characters in an error.
const ERROR_LENGTH: usize = 500;

/// The shipper, and what the tasks know beside it.
struct State {
    shipper: Shipper,
    /// The open target, and the time at which its settings were read.
    archive: Option<(Arc<Archive>, i64)>,
    survey_error: Option<String>,
    piece_error: Option<String>,
    /// The number of members that said that they encrypt.
    encrypting: usize,
}

struct Shipping {
    target: Arc<Target>,
    cluster: u128,
    state: Mutex<State>,
}

impl Shipping {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs blocking work on the target.
    async fn call<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let call = runtime::timeout(limit, self.target.on_thread(Use::Piece, work));
        call.await.unwrap_or_else(|_| Err(self.target.hangs()))
    }

    async fn archive(&self) -> Result<Arc<Archive>, String> {
        let open = self.state().archive.clone();
        if let Some((archive, _)) = open.filter(|(_, at)| now() - at < self.target.pace()) {
            return Ok(archive);
        }
        let archive = Arc::new(self.call(STALL, self.target.opener()).await?);
        self.state().archive = Some((archive.clone(), now()));
        Ok(archive)
    }

    /// Takes the other members' reports, and completes that of this one.
    fn exchange_reports(&self) {
        let monitor = self.target.node.monitor();
        let id = self.target.node.id();
        let (claims, encrypting) = {
            let reports = monitor.reports();
            let others = reports.iter().filter(|(member, _)| **member != id);
            let claims = others.clone().filter_map(|(&member, it)| Some((member, it.shipped?)));
            (claims.collect(), others.filter(|(_, it)| it.encrypts).count())
        };
        let mut state = self.state();
        state.shipper.on_report(claims);
        // Their target may be this one.
        if std::mem::replace(&mut state.encrypting, encrypting) < encrypting
            && !self.target.encrypts()
        {
            state.shipper.forget();
        }
        let error = state.piece_error.clone().or_else(|| state.survey_error.clone());
        monitor.backups.update(|own| {
            own.shipped = state.shipper.saved();
            own.shipping_error = error;
        });
    }

    /// Returns an error to report, and logs it if there was none.
    fn noted(&self, result: Result<(), String>) -> Option<String> {
        let error = String::from_iter(result.err()?.chars().take(ERROR_LENGTH));
        let state = self.state();
        if state.survey_error.is_none() && state.piece_error.is_none() {
            self.target.warn(&format!("changes do not reach the backups: {error}"));
        }
        Some(error)
    }

    /// Returns an index that no file of this cluster's history exceeds, if it is listed already.
    async fn bound(&self, at_start: Index) -> Option<Index> {
        let node = &self.target.node;
        if node.view().configuration.voters().eq([node.id()]) {
            return Some(at_start);
        }
        let read = Read { consistency: Consistency::Linearizable, index: 0, timeout: TICK };
        Some(node.own().await.query(Ask::Sessions { after: 0, limit: 1 }, read).await.ok()?.index)
    }

    /// Lists the target, unless this member must not write there.
    async fn list(&self, archive: Arc<Archive>) -> Result<Survey, String> {
        let cluster = self.cluster;
        let listed =
            self.call(STALL, move || Ok(archive.survey(cluster, clock::wall_ms()))).await?;
        let lacks_recipient = listed.as_ref().is_err_and(is_leak);
        if lacks_recipient {
            self.state().shipper.forget();
        }
        self.target.node.monitor().backups.update(|own| {
            own.lacks_recipient = lacks_recipient;
            own.encrypts |= listed.is_ok() && self.target.encrypts();
        });
        listed.map_err(|e| e.to_string())
    }

    /// `unchecked` is the last index of the log at this server's start, until the target was
    /// compared with it. Returns whether an extra backup is due.
    async fn survey(
        &self,
        expected: Expected,
        unchecked: &mut Option<Index>,
    ) -> Result<bool, String> {
        let scheduled = self.target.scheduled();
        let archive = self.archive().await?;
        let survey = self.list(archive.clone()).await?;
        if let Some(at_start) = *unchecked {
            let Some(bound) = self.bound(at_start).await else { return Ok(false) };
            self.state().shipper.check_history(&survey.chain, bound.max(self.target.last_taken()));
            *unchecked = None;
        }
        self.state().shipper.surveyed(now(), expected, &survey);
        if !survey.is_verified() && self.state().shipper.verifies() {
            let survey = self.call(VERIFICATION, move || archive.verify(survey)).await?;
            self.state().shipper.surveyed(now(), expected, &survey);
        }
        let applied = self.target.node.view().status.applied;
        let outdated_ms = self.target.outdated_ms();
        Ok(self.state().shipper.begins_extra(now(), scheduled, applied, outdated_ms))
    }

    async fn keep_surveying(&self, at_start: Index, extras: Sender<()>) {
        let mut unchecked = Some(at_start);
        loop {
            let expected = self.state().shipper.begin_survey(now());
            if let Some(expected) = expected {
                let surveyed = self.survey(expected, &mut unchecked).await;
                if surveyed == Ok(true) {
                    let _ = extras.try_send(());
                }
                let foreign = self.state().shipper.foreign().map(|index| {
                    format!(
                        "the target has this cluster's state of index {index}, which its servers \
                         have lost: restore it, or move its files away"
                    )
                });
                let error = self.noted(surveyed.and(foreign.map_or(Ok(()), Err)));
                self.state().survey_error = error;
            }
            runtime::sleep(TICK).await;
        }
    }

    async fn write(&self, archive: Arc<Archive>, previous: Link) -> Result<(), String> {
        self.state().shipper.begin(now());
        let draft = move |state: &_| Draft::of(state, previous);
        let Some((time_ms, Some(draft))) =
            self.target.unsaved.sample(&self.target.node, draft).await
        else {
            return Ok(());
        };
        let end = Name { cluster: self.cluster, index: draft.index(), time_ms };
        let piece = self.state().shipper.name(end, previous);
        let (sender, write) = self
            .target
            .writer(self.cluster, Use::Piece, move |archive, from| archive.save_piece(piece, from));
        let (ended, has_ended) = async_channel::bounded::<()>(1);
        let written = async {
            let written = self.target.on_thread(Use::Piece, move || Ok(write(&archive))).await;
            drop(ended);
            written
        };
        let fed = async {
            let bytes = feed(draft, piece, sender).await?.ok_or_else(|| self.target.hangs())?;
            // The target reads all of it back, at 1 MB a second or more.
            let end = runtime::timeout(STALL + Duration::from_micros(bytes), has_ended.recv());
            end.await.map(drop).map_err(|_| self.target.hangs())
        };
        let ((), written) = futures_lite::future::try_zip(fed, written).await?;
        match &written {
            Ok(_) => self.state().shipper.wrote(piece),
            Err(e) => self.state().shipper.refused(is_full(e)),
        }
        written.map(drop).map_err(|e| e.to_string())
    }

    fn due(&self, is_stopping: bool) -> Option<Link> {
        self.state().shipper.due(now(), &self.target.unsaved.lock(), is_stopping)
    }

    /// Writes a piece after a file, unless another member has done so.
    async fn ship(&self, tip: Link, is_stopping: bool) -> Result<(), String> {
        let archive = self.archive().await?;
        let cluster = self.cluster;
        let listed = archive.clone();
        let ends = tip.end().index..Index::MAX;
        let pieces = self.call(STALL, move || listed.pieces(cluster, ends)).await?;
        self.state().shipper.listed(tip, pieces);
        match self.due(is_stopping) {
            Some(previous) => self.write(archive, previous).await,
            None => Ok(()),
        }
    }

    /// Saves all that this member has applied.
    async fn ship_last(&self) -> Result<(), String> {
        let node = &self.target.node;
        let _ = runtime::timeout(LAST_COMMIT, async {
            while node.views().read(|view, _| view.status.applied < view.status.last_index) {
                runtime::sleep(LAST_COMMIT / 30).await;
            }
        })
        .await;
        self.target.unsaved.sample(node, |_| ()).await;
        match self.due(true) {
            Some(tip) => self.ship(tip, true).await,
            None => Ok(()),
        }
    }

    async fn keep_shipping(&self, stops: Receiver<Sender<()>>) {
        loop {
            self.exchange_reports();
            if let Some(tip) = self.due(false) {
                let shipped = self.ship(tip, false).await;
                if shipped.is_err() {
                    self.state().shipper.failed(now());
                }
                let error = self.noted(shipped);
                self.state().piece_error = error;
                self.exchange_reports();
            } else if self.state().shipper.is_complete(now(), &self.target.unsaved.lock()) {
                self.state().piece_error = None;
            }
            if let Ok(Ok(_done)) = runtime::timeout(TICK, stops.recv()).await
                && let Err(error) = self.ship_last().await
            {
                self.target.warn(&format!("its last changes are not in the backups: {error}"));
            }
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
pub(in crate::backup_schedule) async fn ship(target: Arc<Target>, cluster: u128, at_start: Index) {
    let (extras, wanted) = async_channel::bounded(1);
    let take_extras = async {
        while wanted.recv().await.is_ok() {
            target.take_extra(cluster).await;
            let _ = wanted.try_recv();
        }
    };
    let shipper = Shipper::new(target.node.id(), target.pace());
    let state =
        State { shipper, archive: None, survey_error: None, piece_error: None, encrypting: 0 };
    let shipping = Shipping { target: target.clone(), cluster, state: Mutex::new(state) };
    let stops = target.node.monitor().backups.stops();
    or(or(shipping.keep_shipping(stops), shipping.keep_surveying(at_start, extras)), take_extras)
        .await;
}
