//! The task that drives an engine.
//!
//! It runs where the sockets are served, so that passing on incoming and outgoing messages wakes no
//! thread. It takes events from its inbox in batches, steps the engine, polls it once, hands
//! pending writes to the flusher, and routes the outputs: messages to peers, and replies to
//! callers. It never waits for a flush, a peer or a client.

mod advice;
mod changes;
mod ending;
mod events;
mod flushing;
mod inspect;
pub(super) mod machine;
mod monitoring;
mod outputs;
mod pauses;
mod reading;
mod reports;
mod requests;
pub(super) mod settings;

use super::access_cache::AccessCache;
use super::changes::ChangeFeed;
use super::clock;
use super::disk::flusher::Flusher;
use super::disk::maintenance::Maintenance;
use super::disk::worker::Worker;
use super::inbox::{Event, Inbox, InboxReceiver, Inspector};
use super::memory::MemoryLimit;
use super::monitor::feed::Feeds;
use super::monitor::view::{View, Views};
use super::monitor::watchdog::Watchdog;
use super::peer::greeting::{Refused, Rejection};
use super::peer::{Links, PeerContext, REMEDY};
use super::requests::ReplyTo;
use super::waiters::{Due, Waiters};
use crate::durability::stamp::Stamp;
use crate::durability::{CommitRecord, Durability, IdleRecord};
use crate::engine::requests::RequestTable;
use crate::engine::{Engine, Fatal, Input, MemberType, Now, RequestId, Role, ServerId};
use crate::error::ServerErrorKind;
use copycat_runtime as runtime;
use futures_lite::FutureExt;
use machine::MachineThread;
use monitoring::Measured;
use settings::Flags;
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;
use thiserror::Error;

/// The maximum number of events in a batch.
const BATCH: usize = 1024;
/// The minimum interval between two releases of the memory of the log's pages.
const RELEASE: Duration = Duration::from_secs(1);

/// The reason why a driver ended.
#[derive(Debug, Error)]
pub(crate) enum Stopped {
    #[error(transparent)]
    Fatal(#[from] Fatal),
    #[error("the disk failed: {0}; replace the disk or restore the directory")]
    Disk(std::io::Error),
    #[error("no majority can be reached: server {peer}: {refused}")]
    Refused { peer: ServerId, refused: Refused },
    #[error("server {peer} says that {0}", Rejection::Removed)]
    Removed { peer: ServerId },
    #[error("{0}")]
    Settings(String),
    /// The text has the evidence of an earlier cluster.
    #[error("this server will not serve a second cluster: {0}; {REMEDY}")]
    SecondCluster(String),
}

impl Stopped {
    pub(crate) fn kind(&self) -> ServerErrorKind {
        match self {
            Self::Removed { .. } => ServerErrorKind::Removed,
            Self::Settings(_) | Self::SecondCluster(_) => ServerErrorKind::Parameters,
            Self::Fatal(_) | Self::Disk(_) | Self::Refused { .. } => ServerErrorKind::Failed,
        }
    }
}

/// The components that a driver is connected to.
pub(crate) struct Wiring {
    pub(crate) inbox: Inbox,
    pub(crate) flusher: Flusher,
    pub(crate) worker: Worker,
    /// The thread for the entries that the engine lends.
    pub(crate) machine: MachineThread,
    pub(crate) links: Links,
    pub(crate) context: PeerContext,
    pub(crate) views: Views,
    pub(crate) waiters: Waiters,
    pub(crate) feeds: Feeds,
    pub(crate) changes: ChangeFeed,
    pub(crate) flags: Flags,
    pub(crate) access_cache: AccessCache,
    pub(crate) stamp: Option<Stamp>,
    pub(crate) memory: MemoryLimit,
}

/// A driver, until it has ended. Between two batches it is free for readers
/// ([`Driver::query_now`]).
pub(crate) type Shared = Mutex<Option<Driver>>;

fn lock(shared: &Shared) -> MutexGuard<'_, Option<Driver>> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Drives the engine until the server is shut down or has to stop. Returns the result, or the panic
/// that ended the driver. In both cases, all callers have their replies by then.
pub(crate) async fn run(
    shared: Arc<Shared>,
    inbox: InboxReceiver,
    watchdog: Watchdog,
) -> thread::Result<Result<(), Stopped>> {
    let result = AssertUnwindSafe(drive(&shared, &inbox, watchdog)).catch_unwind().await;
    // The end waits for disks and threads, so it must not block the threads that serve sockets.
    let end = AssertUnwindSafe(move || end(&shared, inbox, result));
    runtime::spawn_blocking(|| catch_unwind(end).flatten()).await
}

async fn drive(shared: &Shared, inbox: &InboxReceiver, watchdog: Watchdog) -> Result<(), Stopped> {
    let mut next = Turn::Again;
    // Setting a timer wakes the reactor, so one that is due earlier than needed is kept.
    let mut timer = std::pin::pin!(runtime::sleep(Duration::ZERO));
    let mut set_for = Duration::MAX;
    loop {
        // Readers run the state machine on their own tasks.
        assert!(!shared.is_poisoned(), "a query has panicked");
        let until = lock(shared).as_ref().map_or(Duration::ZERO, Driver::deadline);
        let time = until.saturating_sub(clock::monotonic());
        // Other threads may keep the inbox full. Heartbeats leave only if other tasks run, too.
        // And after a pause of the process, they read what has arrived before a deadline counts.
        let is_idle = matches!(next, Turn::Wait) && !time.is_zero() && inbox.is_empty();
        if is_idle && until < set_for {
            timer.set(runtime::sleep(time));
            set_for = until;
        }
        let due = async {
            timer.as_mut().await;
            set_for = Duration::MAX;
            None
        };
        let first = if is_idle && let Some(event) = due.or(inbox.next()).await {
            Some(event)
        } else {
            runtime::yield_now().await;
            inbox.take()
        };
        let turn = |driver: &mut Driver| watchdog.watch(|| driver.turn(first, inbox));
        match lock(shared).as_mut().map_or(Ok(Turn::End), turn)? {
            Turn::End => return Ok(()),
            turn => next = turn,
        }
    }
}

fn end(
    shared: &Shared,
    inbox: InboxReceiver,
    result: thread::Result<Result<(), Stopped>>,
) -> thread::Result<Result<(), Stopped>> {
    // Taken first, so that readers find that the driver is gone, not that it is busy. After a
    // panic, only the poison keeps them from its state until then.
    let Some(mut driver) = lock(shared).take() else { return result };
    shared.clear_poison();
    let result = match result {
        Ok(Ok(())) => Ok(driver.close(&inbox)),
        // The next start must know the evidence.
        Ok(Err(stopped @ Stopped::SecondCluster(_))) => Ok(driver.close(&inbox).and(Err(stopped))),
        Ok(Err(stopped)) => {
            if let Stopped::Fatal(Fatal::Corrupt(corrupt)) = &stopped {
                driver.set_aside(corrupt);
            }
            Ok(Err(stopped))
        }
        // The engine is in an unknown state, so it is not used any more.
        Err(panic) => Err(panic),
    };
    // Dropped first, so that the requests in it are refused.
    drop(inbox);
    driver.end();
    result
}

/// The next step after a batch.
enum Turn {
    /// Run the next batch at once.
    Again,
    /// Wait for an event or a deadline.
    Wait,
    /// End the driver.
    End,
}

pub(crate) struct Driver {
    engine: Engine,
    id: ServerId,
    inbox: Inbox,
    flusher: Flusher,
    worker: Worker,
    machine: MachineThread,
    links: Links,
    context: PeerContext,
    views: Views,
    waiters: Waiters,
    feeds: Feeds,
    changes: ChangeFeed,
    request_table: RequestTable<ReplyTo>,
    maintenance: Maintenance,
    flags: Flags,
    access_cache: AccessCache,
    stamp: Option<Stamp>,
    memory: MemoryLimit,
    durability: Durability,
    measured: Measured,
    inspectors: Vec<Inspector>,
    state: Progress,
}

/// The state of the driver itself between batches.
#[derive(Debug, Default)]
struct Progress {
    last_index: u64,
    last_change: Duration,
    idle_marked: bool,
    /// True if the last view was made while the state was lent.
    lacks_figures: bool,
    flushed_at: Duration,
    /// The last index of the log at that time.
    flushed_to: u64,
    /// The time at which the log's memory was last released, and the applied index at that time.
    released_at: Duration,
    released_to: u64,
    refused: BTreeSet<ServerId>,
    heard_leader: bool,
    is_removed: bool,
    shutting_down: Option<Duration>,
    /// True if a stopping server hands over once more when it leads. It may be elected again.
    owes_handover: bool,
    /// The time at which the waiters here were last woken to ask another server.
    sent_away_at: Duration,
    /// The time at which writing the configuration file is retried, if it failed.
    save_at: Option<Duration>,
    /// The time at which the other members are next told this server's memory limit.
    memory_at: Duration,
    /// That limit in bytes.
    memory: Option<u64>,
    reported: reports::Reported,
    /// The time at which the progress of a snapshot from a peer is next logged.
    fetching_at: Option<Duration>,
    due: Due,
    publisher: changes::Publisher,
    idle_record: IdleRecord,
    commit_record: CommitRecord,
}

impl Driver {
    pub(crate) fn new(
        engine: Engine,
        wiring: Wiring,
        durability: Durability,
        first_request: RequestId,
    ) -> Self {
        let Wiring {
            inbox,
            flusher,
            worker,
            machine,
            mut links,
            context,
            views,
            waiters,
            feeds,
            changes,
            flags,
            access_cache,
            stamp,
            memory,
        } = wiring;
        let id = context.me.id;
        let request_table = RequestTable::new(id, first_request);
        let state = Progress::default();
        links.follow(clock::monotonic(), engine.configuration(), engine.committed_configuration());
        let maintenance = Maintenance::default();
        Self {
            engine,
            id,
            inbox,
            flusher,
            worker,
            machine,
            links,
            context,
            views,
            waiters,
            feeds,
            changes,
            request_table,
            maintenance,
            flags,
            access_cache,
            stamp,
            memory,
            durability,
            measured: Measured::default(),
            inspectors: Vec::new(),
            state,
        }
    }

    /// Handles a batch of events and everything that follows from it. Returns the next step.
    fn turn(&mut self, first: Option<Event>, inbox: &InboxReceiver) -> Result<Turn, Stopped> {
        let now = clock::now();
        let mut drained = true;
        if let Some(event) = first {
            self.handle(event)?;
            let mut remaining = BATCH - 1;
            while remaining > 0
                && let Some(event) = inbox.take()
            {
                self.handle(event)?;
                remaining -= 1;
            }
            drained = remaining > 0;
        }
        if drained {
            self.engine.step(now, Input::Drained)?;
        }
        let began = now.monotonic;
        let now = clock::now();
        if self.engine.role() == Role::Leader && std::mem::take(&mut self.state.owes_handover) {
            self.engine.step(now, Input::Transfer { target: None, reply: None })?;
        }
        self.serve(now)?;
        self.engine.listen(self.waiters.any() || self.changes.has_subscribers());
        // Twice, so that the next round of heartbeats leaves in one write with the last replies.
        let mut more = self.engine.poll(now)? && self.engine.poll(now)?;
        self.record_progress(began, now.monotonic);
        more |=
            self.state.due.wake(&self.waiters, &self.engine.take_touched(), self.engine.applied());
        more |= self.flush(now)?;
        self.publish_access();
        // Readers of the feed are authorized by the access cache, which must know the same entries.
        more |= self.state.publisher.publish(&mut self.engine, &self.changes, now.monotonic);
        self.report_memory(now.monotonic);
        if let Some(work) = self.engine.work() {
            self.record_work(now.monotonic, &work);
            self.worker.start(work);
        }
        self.report_disk(now.monotonic);
        self.report_fetching(now.monotonic);
        self.maintenance.update(&self.engine);
        self.route(now)?;
        more |= self.serve(now)?;
        self.start_reads();
        self.publish(now)?;
        if self.may_stop(now) {
            return Ok(Turn::End);
        }
        // Last, because all of the above may need the state.
        if let Some(job) = self.engine.lend()? {
            self.machine.apply(job);
        }
        Ok(if more { Turn::Again } else { Turn::Wait })
    }

    /// Returns the time by which there is something to do even without an event.
    fn deadline(&self) -> Duration {
        let mut until = self.engine.deadline();
        let others = [
            self.request_table.deadline(),
            self.stop_deadline(),
            self.links.next_removal(),
            self.state.save_at,
        ];
        for at in others.into_iter().flatten() {
            until = until.min(at);
        }
        if !self.state.idle_marked {
            until = until.min(self.state.last_change + flushing::IDLE);
        }
        until
    }

    /// Passes the applied roles and tokens to the access cache, before the executor is lent out
    /// again.
    fn publish_access(&self) {
        let status = self.engine.status();
        let is_stateless = matches!(status.member_type, None | Some(MemberType::Reserve));
        if is_stateless || status.lost_log && status.applied == 0 || self.engine.is_loading() {
            self.access_cache.lose_state();
        } else if let Some(access) = self.engine.access() {
            self.access_cache.follow(access, status.ready, status.clock);
        }
    }

    fn publish(&mut self, now: Now) -> Result<(), Stopped> {
        if now.monotonic >= self.state.released_at + RELEASE
            && (self.state.released_to != self.engine.applied() || self.engine.fetching().is_some())
        {
            self.state.released_at = now.monotonic;
            self.state.released_to = self.engine.applied();
            self.engine.storage().release_memory();
        }
        let status = self.engine.status_at(now);
        self.measure(&status);
        self.report_directory(now);
        let committed = self.engine.committed_configuration();
        let news =
            self.context.update(self.engine.cluster(), self.engine.configuration(), committed);
        if news {
            self.links.follow(now.monotonic, self.engine.configuration(), committed);
        }
        self.links.part(now.monotonic);
        self.context.follow(status.leader);
        self.context.set_ready(status.ready);
        // Nothing is applied on a reserve member, so nothing would wake the waiters there. Wake
        // them to ask the leader again.
        if status.member_type == Some(MemberType::Reserve)
            && now.monotonic >= self.state.sent_away_at + self.engine.heartbeat_interval()
        {
            self.state.sent_away_at = now.monotonic;
            self.waiters.wake_all();
        }
        let is_lent = self.engine.sessions().is_none();
        let news = news || self.state.is_removed || self.state.lacks_figures && !is_lent;
        self.views.publish(now.monotonic, status, news, || {
            self.state.lacks_figures = is_lent;
            reports::bound_connections(
                &self.engine,
                self.state.memory,
                &self.context.monitor.meter,
            );
            let queues = self.request_table.limits(&self.engine);
            View { is_removed: self.state.is_removed, queues, ..View::of(&self.engine) }
        });
        self.learn_settings()
    }
}
