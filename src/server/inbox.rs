//! The event queue of a driver. Everything that happens to a server goes through it.

use super::lock_waits::LockWaits;
use super::peer::frame::Question;
use super::peer::greeting::Refused;
use super::requests::{Refusal, Reply, ReplyTo, Request};
use super::stop::Stop;
use crate::engine::ReadDone;
use crate::engine::{Engine, Identity, Message, RequestId, ServerId, Traffic, Worked};
use async_channel::{Receiver, Sender};
use async_lock::{Semaphore, SemaphoreGuardArc};
use copycat_protocol::limits::Limit;
use copycat_runtime::budget::Share;
use copycat_storage::{
    Entry, LogReader, Persisted, Prepared, SegmentInfo, SnapshotInfo, SnapshotStream,
};
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of events that wait for the driver. If there are more, messages of peers are
/// lost and clients are refused.
const INBOX: usize = Limit::Inbox.row().default;

/// A log segment, and the reason why it is kept.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) info: SegmentInfo,
    /// The number of its entries that the state machine holds.
    pub(crate) live: usize,
    pub(crate) pinned_by: Option<&'static str>,
}

/// A function that reads the engine. It holds up the driver, so it must be short.
pub(crate) struct Inspector(pub(crate) Box<Inspect>);

type Inspect = dyn FnOnce(&Engine) + Send + Sync;

impl std::fmt::Debug for Inspector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Inspector")
    }
}

/// A snapshot that was just taken or already existed.
#[derive(Debug)]
pub(crate) struct Taken {
    pub(crate) new: bool,
    pub(crate) info: SnapshotInfo,
}

/// Result of a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Compaction {
    /// True if anything was rewritten.
    pub compacted: bool,
    /// Number of files in the log after the compaction.
    pub segments: u64,
    /// Size of the log's entries in bytes before the compaction.
    pub bytes_before: u64,
    /// Size of the log's entries in bytes after the compaction.
    pub bytes_after: u64,
}

/// The reason why a snapshot or a compaction was not done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MaintenanceRefusal {
    /// One is in progress, or too many callers wait for one.
    Busy,
    /// This server currently has no state of its own.
    Stateless,
    /// The disk has no space for it.
    Full,
    /// It failed. The server's log has the reason.
    Failed,
}

/// An event for the driver.
#[derive(Debug)]
pub(crate) enum Event {
    Message {
        from: ServerId,
        identity: Identity,
        cluster: u128,
        message: Message,
        /// The memory of a long frame, until the driver takes the message.
        share: Share,
    },
    Persisted(std::io::Result<Persisted>),
    Prepared(std::io::Result<Prepared>),
    /// A background job has finished, or has panicked.
    Worked(std::thread::Result<Worked>),
    /// The thread of the state machine has finished its job.
    Applied,
    /// A read of the log has finished, or has panicked.
    Read(std::thread::Result<ReadDone>),
    Request {
        request: Request,
        timeout: Duration,
        reply: ReplyTo,
    },
    Forwarded {
        from: ServerId,
        id: RequestId,
        request: Request,
        timeout: Duration,
        /// The memory of a long frame, until the driver takes the request.
        share: Share,
    },
    ForwardReply {
        from: ServerId,
        id: RequestId,
        result: Result<Reply, Refusal>,
    },
    /// Another member has reported the state of its disk.
    Report {
        from: ServerId,
        report: copycat_protocol::report::Report,
    },
    /// Another server has a question about this one.
    Question {
        from: ServerId,
        id: RequestId,
        question: Question,
    },
    /// Sends a note about automatic backups to all other members.
    BackupNote(Vec<u8>),
    /// Asks another member a question. The reply is `None` if that member does not know such
    /// questions. It is dropped if there is no answer.
    Ask {
        member: ServerId,
        question: Question,
        reply: Sender<Option<Vec<u8>>>,
    },
    Answered {
        from: ServerId,
        id: RequestId,
        answer: Option<Vec<u8>>,
    },
    /// A dialed server has proved to be the expected member. Also sent once for this server itself.
    Met {
        id: ServerId,
        identity: Identity,
        cluster: u128,
        http: String,
        /// The feature level that it supports, as far as this server can tell.
        level: u32,
    },
    /// A server of this cluster has connected that is not in the configuration. It claims to be at
    /// the address `peer`.
    Stranger {
        id: ServerId,
        peer: String,
    },
    /// The address of such a server was found.
    Found {
        id: ServerId,
        peer: String,
    },
    /// A member has reported its memory limit.
    Memory {
        from: ServerId,
        bytes: u64,
    },
    /// The connection to a member broke.
    Disconnected {
        id: ServerId,
    },
    /// A new connection to a member was refused or reset.
    ConnectionRefused(ServerId),
    /// Frames of a peer, or for it, are arriving slowly.
    Traffic(ServerId, Traffic),
    /// The preload of a request has ended.
    Preloaded {
        to: ServerId,
        id: RequestId,
        is_ready: bool,
    },
    /// Replies from a member may be lost, because its connection to this server broke or was
    /// replaced.
    RepliesLost {
        id: ServerId,
    },
    /// Reads entries of this server's log.
    Entries {
        from: u64,
        limit: usize,
        bytes: usize,
        reply: Sender<Result<Vec<Entry>, String>>,
    },
    /// See [`Engine::recall_commit`].
    RecallCommit,
    /// Reads the engine for monitoring.
    Inspect(Inspector),
    /// The same, once the state machine is not lent.
    InspectState(Inspector),
    /// Lists the segments of this server's log.
    Segments {
        reply: Sender<Vec<Segment>>,
    },
    /// Compacts this server's log.
    Compact {
        major: bool,
        reply: Sender<Result<Compaction, MaintenanceRefusal>>,
    },
    /// Takes a snapshot.
    TakeSnapshot {
        reply: Sender<Result<Taken, MaintenanceRefusal>>,
    },
    /// Opens the latest snapshot and its entries for a backup.
    Backup {
        reply: Sender<Option<(SnapshotStream, LogReader)>>,
    },
    Refused {
        peer: ServerId,
        refused: Refused,
    },
    /// A server has dialed this one as a member of another cluster.
    Claimed {
        peer: ServerId,
        cluster: u128,
    },
    /// The server begins to stop, and still serves its clients.
    HandOver,
    /// The clients of a stopping server have left.
    Shutdown,
}

impl Event {
    /// Refuses a client's request that the driver will not handle. It certainly had no effect.
    pub(crate) fn refuse(self) {
        if let Self::Request { reply, .. } = self {
            reply.answer(Err(Refusal::ShuttingDown));
        }
    }
}

/// An event, and the one of the [`INBOX`] slots that it takes, if any.
type Queued = (Event, Option<SemaphoreGuardArc>);

/// The sending side of a driver's queue.
#[derive(Clone, Debug)]
pub(crate) struct Inbox {
    events: Sender<Queued>,
    slots: Arc<Semaphore>,
    /// The waits that must end before [`Event::Shutdown`] is sent.
    pub(crate) lock_waits: Arc<LockWaits>,
    pub(crate) stop: Stop,
}

/// The receiving side of a driver's queue. Dropping it refuses the requests that are queued.
#[derive(Debug)]
pub(crate) struct InboxReceiver(Receiver<Queued>);

impl InboxReceiver {
    /// Waits for the next event. Returns `None` if there will be none.
    pub(crate) async fn next(&self) -> Option<Event> {
        Some(self.0.recv().await.ok()?.0)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the next event, if there is one already.
    pub(crate) fn take(&self) -> Option<Event> {
        Some(self.0.try_recv().ok()?.0)
    }
}

impl Drop for InboxReceiver {
    fn drop(&mut self) {
        self.0.close();
        std::iter::from_fn(|| self.take()).for_each(Event::refuse);
    }
}

impl Inbox {
    pub(crate) fn new() -> (Self, InboxReceiver) {
        let (events, receiver) = async_channel::unbounded();
        let slots = Arc::new(Semaphore::new(INBOX));
        (
            Self { events, slots, lock_waits: LockWaits::new(), stop: Stop::new() },
            InboxReceiver(receiver),
        )
    }

    /// Adds an event unless the queue is full. Returns whether it was added.
    pub(crate) fn offer(&self, event: Event) -> bool {
        self.try_offer(event).is_ok()
    }

    pub(crate) fn count(&self) -> usize {
        self.events.len()
    }

    /// Returns whether the driver has ended.
    pub(crate) fn is_closed(&self) -> bool {
        self.events.is_closed()
    }

    /// Adds an event that must not be lost, and waits while the queue is full. Does nothing if the
    /// driver has ended.
    pub(crate) async fn send_waiting(&self, event: Event) {
        let slot = self.slots.acquire_arc().await;
        let _ = self.events.try_send((event, Some(slot)));
    }

    /// Adds an event. Returns an error if the queue is full or the driver has ended.
    pub(crate) fn try_offer(&self, event: Event) -> Result<(), Refusal> {
        let slot = self.slots.try_acquire_arc().ok_or(Refusal::Overloaded(None))?;
        self.events.try_send((event, Some(slot))).map_err(|_| Refusal::ShuttingDown)
    }

    /// Sends a request to the driver and waits for its reply.
    pub(crate) async fn ask(&self, request: Request, timeout: Duration) -> Result<Reply, Refusal> {
        let (reply, answer) = async_channel::bounded(1);
        self.try_offer(Event::Request { request, timeout, reply: ReplyTo::One(reply) })?;
        // The driver replies in time to every request that it accepts, and refuses the others when
        // it ends.
        super::requests::Awaited(answer).recv().await.unwrap_or(Err(Refusal::LeaderLost))
    }

    /// Adds an event from one of the server's own threads, even if the queue is full. Each has one
    /// job at a time, reads and preloads are limited, and a stop comes once. Does nothing if the
    /// driver has ended.
    pub(crate) fn deliver(&self, event: Event) {
        let _ = self.events.try_send((event, None));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Change;
    use async_std::{future, task};

    #[test]
    fn requests_that_an_ended_driver_has_not_seen_are_refused() {
        let (inbox, arriving) = Inbox::new();
        let (reply, answer) = async_channel::bounded(1);
        let request = || Request::Change(Change::Remove { id: 1, configuration: 0, force: false });
        let timeout = Duration::from_secs(60);
        inbox
            .try_offer(Event::Request { request: request(), timeout, reply: ReplyTo::One(reply) })
            .unwrap();
        drop(arriving);
        let heard = future::timeout(Duration::from_secs(20), answer.recv());
        let heard = task::block_on(heard).expect("an end of the waiting");
        assert_eq!(heard, Ok(Err(Refusal::ShuttingDown)), "it is certain that nothing was done");
        assert_eq!(task::block_on(inbox.ask(request(), timeout)), Err(Refusal::ShuttingDown));
        assert!(!inbox.offer(Event::Shutdown));
        inbox.deliver(Event::Shutdown);
    }
}
