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
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A request from a handle of the client.
#[derive(Debug)]
pub(super) enum Submission {
    Operate(Operation, Sender<Result<Answered, Error>>),
    Close,
}

enum Input {
    Received(ToClient),
    /// The connection has ended.
    Ended,
    Found(Result<(Link, Cluster), Error>),
    Submitted(Submission),
    /// No handle is left.
    Dropped,
    /// Events were taken, time has passed, or a handle asks for something in [`Shared`].
    Nudged,
}

pub(super) struct Task {
    pub(super) core: Core,
    shared: Arc<Shared>,
    submissions: Receiver<Submission>,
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
        submissions: Receiver<Submission>,
        nudges: Receiver<()>,
    ) -> Self {
        let core = Core::new(settings);
        Self {
            core,
            shared,
            submissions,
            nudges,
            search,
            link: None,
            searching: None,
            pending: VecDeque::new(),
            bytes: 0,
            close_by: None,
        }
    }

    /// Runs until the client is closed or dropped. Returns the reason.
    pub(super) async fn run(mut self) -> Error {
        self.find();
        let why = loop {
            let now = clock::monotonic();
            // Handles ask for these outside of the queue, which is not read while there is no
            // capacity.
            if self.shared.is_to_recover() {
                self.core.recover();
            }
            if self.shared.is_to_close() {
                let by = *self.close_by.get_or_insert(now + CLOSE_TIMEOUT);
                if now >= by {
                    self.core.end(Error::Closed);
                }
            }
            self.core.taken(self.shared.taken());
            self.turn(now);
            if let Some(error) = self.core.end_reason() {
                break error;
            }
            match self.next_input(now).await {
                Input::Dropped => break Error::Closed,
                input => self.take(input),
            }
            for _ in 1..BATCH {
                let Some(input) = self.ready_input() else { break };
                self.take(input);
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
        self.submissions.close();
        while self.submissions.try_recv().is_ok() {}
        self.shared.end();
        why
    }

    fn has_capacity(&self) -> bool {
        self.core.outstanding() < OUTSTANDING && self.bytes < OUTSTANDING_BYTES
    }

    async fn next_input(&mut self, now: Duration) -> Input {
        let deadline = self.core.deadline().into_iter().chain(self.close_by).min();
        let has_capacity = self.has_capacity();
        let Self { submissions, nudges, link, searching, .. } = self;
        let submitted = async {
            match has_capacity {
                true => submissions.recv().await.map_or(Input::Dropped, Input::Submitted),
                false if submissions.is_closed() => Input::Dropped,
                false => std::future::pending().await,
            }
        };
        let nudged = async {
            // This side holds a sender too, so the channel stays open.
            let _ = nudges.recv().await;
            Input::Nudged
        };
        let network = async {
            match (link, searching) {
                (Some(link), _) => link.receive().await.map_or(Input::Ended, Input::Received),
                (None, Some(searching)) => Input::Found(searching.await),
                (None, None) => std::future::pending().await,
            }
        };
        let any = race(network, or(nudged, submitted));
        match deadline {
            Some(at) => timeout(at.saturating_sub(now), any).await.unwrap_or(Input::Nudged),
            None => any.await,
        }
    }

    fn ready_input(&mut self) -> Option<Input> {
        if let Some(frame) = self.link.as_mut().and_then(Link::try_receive) {
            return Some(Input::Received(frame));
        }
        if !self.has_capacity() {
            return None;
        }
        self.submissions.try_recv().ok().map(Input::Submitted)
    }

    fn take(&mut self, input: Input) {
        let now = clock::monotonic();
        match input {
            Input::Received(ToClient::Cluster(cluster)) => self.learn(cluster),
            Input::Received(frame) => self.core.receive(now, frame),
            Input::Ended => {
                self.core.disconnect();
                self.find();
            }
            Input::Found(Ok((link, cluster))) => {
                self.searching = None;
                self.link = Some(link);
                self.core.connect(now);
                self.learn(cluster);
            }
            Input::Found(Err(why)) => {
                self.searching = None;
                self.core.end(why);
            }
            Input::Submitted(Submission::Operate(operation, reply)) => {
                let (Operation::Command { bytes, .. } | Operation::Query { bytes, .. }) =
                    &operation;
                self.bytes += bytes.len();
                self.pending.push_back((reply, bytes.len()));
                self.core.submit(operation);
            }
            Input::Submitted(Submission::Close) => self.core.close(),
            Input::Nudged | Input::Dropped => {}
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
                        self.search.errors.end();
                    }
                    self.set_state();
                    self.shared.turn_to(state);
                }
                Effect::Lost(session, how) => self.shared.lost(session, how),
                Effect::Reconnect => {
                    if let (Some(link), None) = (&self.link, self.core.session()) {
                        let why =
                            format!("server {} opens no session: it finds no leader", link.server);
                        self.search.errors.note(&why);
                    }
                    // Frames for the old connection are lost with it.
                    frames.clear();
                    self.find();
                }
            }
        }
        // First, so that no guard counts as held while the end of its session is on its way.
        self.set_state();
        if let Some(link) = &self.link {
            link.send(&frames);
        }
    }

    fn set_state(&self) {
        let valid_until = self.core.valid_until().unwrap_or_default();
        self.shared.set_state(self.core.session().unwrap_or(0), valid_until);
    }
}
