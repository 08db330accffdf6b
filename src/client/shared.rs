//! The state that a client's handles, listeners and task share.

use super::{Error, Lost, State};
use crate::engine::SessionId;
use crate::engine::sessions::Batch;
use crate::wire::Cluster;
use async_channel::{Receiver, Sender, TrySendError};
use copycat_protocol::access::AccessError;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The number of event batches that a listener may leave untaken before it is dropped. The bounds
/// of the session's queue do not help if the state machine condenses it.
const UNTAKEN: usize = 64 * 1024;
/// The same bound in bytes.
const UNTAKEN_BYTES: u64 = 64 * 1024 * 1024;
/// The number of state changes that a listener may leave untaken before it is dropped.
const STATES: usize = 1024;

/// A notification for event listeners.
#[derive(Clone, Debug)]
pub(super) enum Notice {
    Events(Arc<Batch>),
    /// This session is lost. No more events of it or its watches will arrive.
    Lost(SessionId, Lost),
    /// A session was opened.
    Open(SessionId),
}

/// The sending side of an event listener.
#[derive(Debug)]
struct Listener {
    notices: Sender<Notice>,
    /// The listener has taken all events up to this index. `None` if acknowledgements do not wait
    /// for it.
    taken: Option<Arc<AtomicU64>>,
    /// The size of the events in the channel.
    bytes: Arc<AtomicU64>,
}

/// The receiving side of an event listener.
#[derive(Debug)]
pub(super) struct NoticeReceiver {
    /// Pinned so that it can be polled.
    pub(super) notices: Pin<Box<Receiver<Notice>>>,
    taken: Arc<AtomicU64>,
    /// The size of the events in the channel.
    bytes: Arc<AtomicU64>,
    nudge: Sender<()>,
}

impl NoticeReceiver {
    /// Records that a batch has left the channel.
    pub(super) fn received(&self, batch: &Batch) {
        self.bytes.fetch_sub(batch.bytes(), Ordering::Relaxed);
    }

    /// Returns the index up to which events were taken, or came before this listener.
    pub(super) fn position(&self) -> u64 {
        self.taken.load(Ordering::Acquire)
    }

    /// Marks all events up to this index as taken, so that they may be acknowledged.
    pub(super) fn taken(&self, through: u64) {
        self.taken.store(through, Ordering::Release);
        // If the channel is full, the client's task has already been woken.
        let _ = self.nudge.try_send(());
    }
}

impl Drop for NoticeReceiver {
    fn drop(&mut self) {
        self.notices.close();
        let _ = self.nudge.try_send(());
    }
}

#[derive(Debug)]
struct Status {
    state: State,
    /// True once the client's task has ended. Nobody is notified after that.
    ended: bool,
    /// The refusal that has closed the client, if one has.
    refused: Option<AccessError>,
    session: SessionId,
    /// The time until which the session is certain to live, on the monotonic clock.
    valid_until: Duration,
    cluster: Cluster,
    states: Vec<Sender<State>>,
    listeners: Vec<Listener>,
    delivered: u64,
}

#[derive(Debug)]
pub(super) struct Shared {
    status: Mutex<Status>,
    nudge: Sender<()>,
    /// The program wants the client to end.
    to_close: AtomicBool,
    /// The program wants another session.
    to_recover: AtomicBool,
}

impl Shared {
    /// Creates the state of a new client. `nudge` wakes the client's task when events were taken.
    pub(super) fn new(nudge: Sender<()>) -> Self {
        let status = Status {
            state: State::Suspended,
            ended: false,
            refused: None,
            session: 0,
            valid_until: Duration::ZERO,
            cluster: Cluster::default(),
            states: Vec::new(),
            listeners: Vec::new(),
            delivered: 0,
        };
        Self {
            status: Mutex::new(status),
            nudge,
            to_close: AtomicBool::new(false),
            to_recover: AtomicBool::new(false),
        }
    }

    /// Wakes the client's task.
    pub(super) fn wake_task(&self) {
        // If the channel is full, the task has already been woken.
        let _ = self.nudge.try_send(());
    }

    pub(super) fn ask_to_close(&self) {
        self.to_close.store(true, Ordering::SeqCst);
        self.wake_task();
    }

    pub(super) fn is_to_close(&self) -> bool {
        self.to_close.load(Ordering::SeqCst)
    }

    pub(super) fn ask_to_recover(&self) {
        self.to_recover.store(true, Ordering::SeqCst);
        self.wake_task();
    }

    /// Returns whether the program has asked for another session since the last call.
    pub(super) fn is_to_recover(&self) -> bool {
        self.to_recover.swap(false, Ordering::SeqCst)
    }

    fn lock(&self) -> MutexGuard<'_, Status> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn state(&self) -> State {
        self.lock().state
    }

    /// Returns the open session, or 0 if there is none.
    pub(super) fn session(&self) -> SessionId {
        self.lock().session
    }

    /// Returns the time until which this session is certain to live, on the monotonic clock, or
    /// `None` if it is no longer open.
    pub(super) fn valid_until(&self, session: SessionId) -> Option<Duration> {
        let status = self.lock();
        (status.session == session).then_some(status.valid_until)
    }

    pub(super) fn cluster(&self) -> Cluster {
        self.lock().cluster.clone()
    }

    pub(super) fn learn(&self, cluster: Cluster) {
        self.lock().cluster = cluster;
    }

    pub(super) fn set_state(&self, session: SessionId, valid_until: Duration) {
        let mut status = self.lock();
        status.valid_until = valid_until;
        if status.session != session {
            status.session = session;
            if session != 0 {
                status.notify(&Notice::Open(session));
            }
        }
    }

    pub(super) fn turn_to(&self, state: State) {
        let mut status = self.lock();
        if std::mem::replace(&mut status.state, state) != state {
            status.states.retain(|listener| listener.try_send(state).is_ok());
        }
        if state == State::Closed {
            status.session = 0;
        }
    }

    pub(super) fn lost(&self, session: SessionId, how: Lost) {
        self.lock().notify(&Notice::Lost(session, how));
    }

    pub(super) fn note_refused(&self, error: AccessError) {
        self.lock().refused = Some(error);
    }

    /// Returns the error for a call of a client that has ended.
    pub(super) fn closed(&self) -> Error {
        self.lock().refused.map_or(Error::Closed, Error::Access)
    }

    pub(super) fn deliver(&self, batch: Batch) {
        let mut status = self.lock();
        status.delivered = batch.index;
        status.notify(&Notice::Events(Arc::new(batch)));
    }

    /// Returns the index up to which all listeners have taken the delivered events.
    pub(super) fn taken(&self) -> u64 {
        let mut status = self.lock();
        status.listeners.retain(|listener| !listener.notices.is_closed());
        let delivered = status.delivered;
        let taken = status.listeners.iter().filter_map(|listener| listener.taken.as_ref());
        taken.map(|taken| taken.load(Ordering::Acquire)).min().unwrap_or(delivered)
    }

    /// Returns the current state and a channel of all further states. The channel closes when the
    /// client ends.
    pub(super) fn states(&self) -> (State, Receiver<State>) {
        let (sender, states) = async_channel::bounded(STATES);
        let mut status = self.lock();
        if !status.ended {
            status.states.push(sender);
        }
        (status.state, states)
    }

    /// Starts to listen to what is delivered from now on. Nothing is delivered once the client has
    /// ended. Only if it `holds_back` do acknowledgements wait for this listener.
    pub(super) fn listen(&self, holds_back: bool) -> NoticeReceiver {
        // `notify` bounds the channel: it drops a listener that leaves `UNTAKEN` batches.
        let (sender, notices) = async_channel::unbounded();
        let mut status = self.lock();
        let taken = Arc::new(AtomicU64::new(status.delivered));
        let bytes = Arc::<AtomicU64>::default();
        if !status.ended {
            status.listeners.push(Listener {
                notices: sender,
                taken: holds_back.then(|| taken.clone()),
                bytes: bytes.clone(),
            });
        }
        NoticeReceiver { notices: Box::pin(notices), taken, bytes, nudge: self.nudge.clone() }
    }

    /// Marks the client as ended and drops all listeners.
    pub(super) fn end(&self) {
        let mut status = self.lock();
        status.state = State::Closed;
        status.ended = true;
        status.session = 0;
        status.states.clear();
        status.listeners.clear();
    }
}

impl Status {
    fn notify(&mut self, notice: &Notice) {
        let bytes = if let Notice::Events(batch) = notice { batch.bytes() } else { 0 };
        self.listeners.retain(|listener| {
            let full = listener.notices.len() >= UNTAKEN
                || listener.bytes.fetch_add(bytes, Ordering::Relaxed) >= UNTAKEN_BYTES;
            if full {
                tracing::warn!("dropped an event listener that left too many events unread");
            }
            !full
                && !matches!(
                    listener.notices.try_send(notice.clone()),
                    Err(TrySendError::Closed(_))
                )
        });
    }
}
