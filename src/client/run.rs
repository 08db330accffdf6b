//! The task of a client, which drives the core and executes its effects.

use super::core::{Answered, Core, Effect, Operation, Settings};
use super::link::{Link, Search};
use super::shared::Shared;
use super::strategy::ServerSelection;
use super::{Error, State};
use crate::wire::{Cluster, ToClient};
use async_channel::Receiver;
use async_channel::Sender;
use async_std::task::{self, JoinHandle};
use copycat_runtime::clock;
use copycat_runtime::timeout;
use futures_lite::future::{or, race};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The most operations that may be outstanding.
pub(super) const OUTSTANDING: usize = 1024;
/// The most bytes of outstanding operations, give or take one operation. Beyond either limit,
/// further operations wait where they are submitted.
const OUTSTANDING_BYTES: usize = 16 * 1024 * 1024;
/// The most inputs that are handled in one turn.
const BATCH: usize = 256;
/// The time that a client has for closing: to complete outstanding operations and end its session.
const CLOSE_PATIENCE: Duration = Duration::from_secs(5);

/// A request from a handle of the client.
#[derive(Debug)]
pub(super) enum Wish {
    Operate(Operation, Sender<Result<Answered, Error>>),
    Close,
}

enum Happened {
    Told(ToClient),
    /// The connection has ended.
    Ended,
    Found(Result<(Link, Cluster), Error>),
    Wished(Wish),
    /// No handle is left.
    Dropped,
    /// Events were taken, time has passed, or a handle asks for something in [`Shared`].
    Nudged,
}

pub(super) struct Task {
    pub(super) core: Core,
    shared: Arc<Shared>,
    wishes: Receiver<Wish>,
    nudges: Receiver<()>,
    search: Search,
    link: Option<Link>,
    searching: Option<JoinHandle<Result<(Link, Cluster), Error>>>,
    /// The callers that wait for answers, in the order of submission, each with the size of its
    /// operation in bytes.
    pending: VecDeque<(Sender<Result<Answered, Error>>, usize)>,
    bytes: usize,
    close_by: Option<Duration>,
}

impl Task {
    pub(super) fn new(
        settings: Settings,
        search: Search,
        shared: Arc<Shared>,
        wishes: Receiver<Wish>,
        nudges: Receiver<()>,
    ) -> Self {
        let core = Core::new(settings);
        let (link, searching, pending, bytes, close_by) = (None, None, VecDeque::new(), 0, None);
        Self { core, shared, wishes, nudges, search, link, searching, pending, bytes, close_by }
    }

    /// Runs until the client is closed or dropped. Returns the reason.
    pub(super) async fn run(mut self) -> Error {
        self.find();
        let why = loop {
            let now = clock::monotonic();
            // Handles ask for these outside of the queue, which is not read while there is no room.
            if self.shared.is_to_recover() {
                self.core.recover();
            }
            if self.shared.is_to_close() {
                let by = *self.close_by.get_or_insert(now + CLOSE_PATIENCE);
                if now >= by {
                    self.core.end(Error::Closed);
                }
            }
            self.core.taken(self.shared.taken());
            self.turn(now);
            if let Some(error) = self.core.end_reason() {
                break error;
            }
            match self.happened(now).await {
                Happened::Dropped => break Error::Closed,
                happened => self.take(happened),
            }
            for _ in 1..BATCH {
                let Some(happened) = self.happened_already() else { break };
                self.take(happened);
            }
        };
        if let Some(searching) = self.searching.take() {
            searching.cancel().await;
        }
        if let Error::Access(error) = why {
            self.shared.note_refused(error);
        }
        self.shared.turn_to(State::Closed);
        // Operations that stayed in the queue would keep their callers waiting for a reply as long
        // as the client exists.
        self.wishes.close();
        while self.wishes.try_recv().is_ok() {}
        self.shared.end();
        why
    }

    fn has_room(&self) -> bool {
        self.core.outstanding() < OUTSTANDING && self.bytes < OUTSTANDING_BYTES
    }

    async fn happened(&mut self, now: Duration) -> Happened {
        let deadline = self.core.deadline().into_iter().chain(self.close_by).min();
        let room = self.has_room();
        let Self { wishes, nudges, link, searching, .. } = self;
        let wished = async {
            match room {
                true => wishes.recv().await.map_or(Happened::Dropped, Happened::Wished),
                false if wishes.is_closed() => Happened::Dropped,
                false => std::future::pending().await,
            }
        };
        let nudged = async {
            // This side holds a sender too, so the channel stays open.
            let _ = nudges.recv().await;
            Happened::Nudged
        };
        let network = async {
            match (link, searching) {
                (Some(link), _) => link.receive().await.map_or(Happened::Ended, Happened::Told),
                (None, Some(searching)) => Happened::Found(searching.await),
                (None, None) => std::future::pending().await,
            }
        };
        let any = race(network, or(nudged, wished));
        match deadline {
            Some(at) => timeout(at.saturating_sub(now), any).await.unwrap_or(Happened::Nudged),
            None => any.await,
        }
    }

    fn happened_already(&mut self) -> Option<Happened> {
        if let Some(told) = self.link.as_mut().and_then(Link::try_receive) {
            return Some(Happened::Told(told));
        }
        if !self.has_room() {
            return None;
        }
        self.wishes.try_recv().ok().map(Happened::Wished)
    }

    fn take(&mut self, happened: Happened) {
        let now = clock::monotonic();
        match happened {
            Happened::Told(ToClient::Cluster(cluster)) => self.learn(cluster),
            Happened::Told(told) => self.core.told(now, told),
            Happened::Ended => {
                self.core.disconnect();
                self.find();
            }
            Happened::Found(Ok((link, cluster))) => {
                self.searching = None;
                self.link = Some(link);
                self.core.connect(now);
                self.learn(cluster);
            }
            Happened::Found(Err(why)) => {
                self.searching = None;
                self.core.end(why);
            }
            Happened::Wished(Wish::Operate(operation, reply)) => {
                let (Operation::Command { bytes, .. } | Operation::Query { bytes, .. }) =
                    &operation;
                self.bytes += bytes.len();
                self.pending.push_back((reply, bytes.len()));
                self.core.submit(operation);
            }
            Happened::Wished(Wish::Close) => self.core.close(),
            Happened::Nudged | Happened::Dropped => {}
        }
    }

    /// Records the state of the cluster, and changes to another server if that suits better.
    fn learn(&mut self, cluster: Cluster) {
        let turned = cluster.leader != self.search.cluster.leader
            || cluster.members != self.search.cluster.members;
        self.search.cluster = cluster.clone();
        self.shared.learn(cluster);
        if let Some(link) = &self.link
            && turned
            && self.search.selection != ServerSelection::Any
            && self.search.selection.better(link.server, &self.search.cluster).is_some()
        {
            self.core.disconnect();
            self.find();
        }
    }

    /// Gives up the connection and searches for another one.
    fn find(&mut self) {
        self.search.left = self.link.take().map(|link| link.server);
        self.searching = Some(task::spawn(self.search.clone().run()));
    }

    /// Runs a turn of the core and executes its effects.
    fn turn(&mut self, now: Duration) {
        let mut frames = Vec::new();
        for effect in self.core.turn(now) {
            match effect {
                Effect::Send(frame) => frames.push(frame),
                Effect::Complete(_, result) => {
                    if let Some((reply, bytes)) = self.pending.pop_front() {
                        self.bytes -= bytes;
                        // The caller may have stopped waiting.
                        let _ = reply.try_send(result);
                    }
                }
                Effect::Deliver(batch) => self.shared.deliver(batch),
                Effect::State(state) => {
                    if state == State::Connected {
                        self.search.trouble.end();
                    }
                    self.stand();
                    self.shared.turn_to(state);
                }
                Effect::Lost(session, how) => self.shared.lost(session, how),
                Effect::Reconnect => {
                    if let (Some(link), None) = (&self.link, self.core.session()) {
                        let why =
                            format!("server {} opens no session: it finds no leader", link.server);
                        self.search.trouble.note(&why);
                    }
                    // Frames for the old connection are lost with it.
                    frames.clear();
                    self.find();
                }
            }
        }
        // First, so that no guard counts as held while the end of its session is on its way.
        self.stand();
        if let Some(link) = &self.link {
            link.send(&frames);
        }
    }

    fn stand(&self) {
        let valid_until = self.core.valid_until().unwrap_or_default();
        self.shared.stand(self.core.session().unwrap_or(0), valid_until);
    }
}
