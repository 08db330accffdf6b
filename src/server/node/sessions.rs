//! Sessions: their start, their keep-alives, their end, their state, and their polls. A poll is a
//! request for a session's events that is held until there are any.

use super::poll_order::Ticket;
use super::{Answered, Call, Node, Poll, Read};
use crate::clock;
use crate::engine::machine::{Ask, Outcome, Topic};
use crate::engine::sessions::{EventPage, KeepAlive, SessionError, SessionInfo, Submit};
use crate::engine::{Consistency, Index, SessionId};
use crate::requests::Request;
use crate::waiters::Waiter;
use copycat_protocol::access::{ANONYMOUS, AccessError, Rights};
use copycat_protocol::format::legacy::Founding;
use copycat_protocol::{Refusal, Reply};
use futures_lite::future::or;
use std::sync::Mutex;
use std::time::Duration;

/// The time for which a poll without a wait is held, if this server has applied less than its
/// client has seen.
const POLL_LAG: Duration = Duration::from_secs(1);
/// The time for which the check of a poll's position may hold up its keep-alive.
const POSITION_CHECK: Duration = Duration::from_millis(100);

/// A newly registered session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Registered {
    /// The session's id, which the cluster never uses again.
    pub session: u64,
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
}

/// Result of a keep-alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeptAlive {
    /// Time in milliseconds after which the session ends without a keep-alive.
    pub timeout_ms: u64,
    /// The index of the session's last event; 0 before the first.
    pub event_index: u64,
}

/// The state of a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionView {
    /// The part of the state that is the same on all servers.
    pub info: SessionInfo,
    /// Milliseconds since the last keep-alive.
    pub keep_alive_age_ms: u64,
    /// The first locks that the session holds: one more than are [shown](Self::SHOWN).
    pub locks: Vec<Vec<u8>>,
    /// The session's first ephemeral keys, as many.
    pub ephemeral_keys: Vec<Vec<u8>>,
    /// If the session expires, its locks are given to nobody for this long, in milliseconds.
    pub lock_delay_ms: u64,
    /// The lock that the session was opened for, and with which it ends.
    pub own_lock: Option<Vec<u8>>,
}

impl SessionView {
    /// The maximum number of locks, and of keys, that a response shows.
    pub const SHOWN: usize = 100;
}

/// A page of sessions, in the order of their ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionPage {
    /// The sessions, without their locks, keys and lock delays.
    pub sessions: Vec<SessionView>,
    /// The id after which the next page starts, or `None` if there is no further page.
    pub next: Option<u64>,
}

/// The events of a session, and the reply that they came in.
#[derive(Debug)]
pub struct Polled {
    /// The reply, without its output.
    pub reply: Reply,
    /// The events.
    pub page: EventPage,
    /// The maximum time for which the poll was really held.
    pub wait: Duration,
}

type Announcement = crate::requests::Awaited;
type Heard = Option<Answered>;

/// The reason why a held poll continues.
enum Woken {
    Changed(u64),
    Announced(Heard),
    Over,
}

enum Looked {
    Page(Result<(Reply, EventPage), Refusal>),
    Changed(u64),
    Announced(Heard),
}

impl Node {
    /// Registers a session that expires after `session_timeout` without a keep-alive. Its locks are
    /// then given to nobody for `lock_delay`.
    pub async fn register(
        &self,
        session_timeout: Duration,
        lock_delay: Duration,
        name: String,
        key: Option<String>,
        timeout: Duration,
    ) -> Result<Reply<Registered>, Refusal> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let timeout_ms = ms(session_timeout);
        let lock_delay_ms = ms(lock_delay);
        let register = Submit::Register { timeout_ms, name, key, lock_delay_ms };
        let reply = self.submit(register, timeout).await?;
        match reply.output {
            Outcome::Registered { session, timeout_ms } => {
                Ok(reply.with(Registered { session, timeout_ms }))
            }
            _ => Err(Refusal::Internal),
        }
    }

    /// Keeps a session alive. Acknowledges the replies through `sequence` and the events through
    /// `event_index`, or none if they are 0.
    pub async fn keep_alive(
        &self,
        session: SessionId,
        sequence: u64,
        event_index: Index,
        timeout: Duration,
    ) -> Result<Reply<KeptAlive>, Refusal> {
        let item =
            KeepAlive { session, sequence, event_index, alive: true, server: self.id, poll: false };
        let reply = self.submit(Submit::KeepAlive(item), timeout).await?;
        match reply.output {
            Outcome::KeptAlive { timeout_ms, event_index } => {
                Ok(reply.with(KeptAlive { timeout_ms, event_index }))
            }
            _ => Err(Refusal::Internal),
        }
    }

    /// Ends a session.
    pub async fn unregister(
        &self,
        session: SessionId,
        timeout: Duration,
    ) -> Result<Reply<()>, Refusal> {
        Ok(self.submit(Submit::Unregister { session }, timeout).await?.with(()))
    }

    /// Returns a session, without its locks, keys and lock delay.
    pub async fn session(
        &self,
        session: SessionId,
        read: Read,
    ) -> Result<Reply<SessionView>, Refusal> {
        let mut found = self.query(Ask::Session(session), read).await;
        // A server that lags behind cannot know that the session does not exist.
        if read.consistency != Consistency::Linearizable
            && found == Err(Refusal::Session(SessionError::NotFound))
        {
            let read = Read { consistency: Consistency::Linearizable, ..read };
            found = self.query(Ask::Session(session), read).await;
        }
        let reply = found?;
        let Outcome::Sessions(found) = &reply.output else { return Err(Refusal::Internal) };
        let info = found.first().cloned().ok_or(Refusal::Internal)?;
        Ok(reply.with(self.session_view(info)))
    }

    /// Returns up to `limit` sessions with ids above `after`.
    pub async fn sessions(
        &self,
        after: u64,
        limit: u64,
        read: Read,
    ) -> Result<Reply<SessionPage>, Refusal> {
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        // One more than requested, to find out whether there is a next page.
        let ask = Ask::Sessions { after, limit: limit.saturating_add(1) };
        let reply = self.query(ask, read).await?;
        let Outcome::Sessions(mut found) = reply.output.clone() else {
            return Err(Refusal::Internal);
        };
        let more = found.len() > limit as usize;
        found.truncate(limit as usize);
        let next = found.last().filter(|_| more).map(|info| info.session);
        let sessions = found.into_iter().map(|info| self.session_view(info)).collect();
        Ok(reply.with(SessionPage { sessions, next }))
    }

    fn session_view(&self, info: SessionInfo) -> SessionView {
        let keep_alive_age_ms = self.log_time().saturating_sub(info.kept_at);
        SessionView {
            info,
            keep_alive_age_ms,
            locks: Vec::new(),
            ephemeral_keys: Vec::new(),
            lock_delay_ms: 0,
            own_lock: None,
        }
    }

    /// Announces the poll in the log when it arrives. The entry keeps the session alive,
    /// acknowledges events, and supersedes other polls.
    fn announce(
        &self,
        poll: &Poll,
        new: bool,
        timeout: Duration,
    ) -> Result<Option<Announcement>, Refusal> {
        if !new && !poll.keep_alive && poll.acknowledge.is_none() {
            return Ok(None);
        }
        let Poll { session, acknowledge, keep_alive: alive, .. } = *poll;
        let event_index = acknowledge.unwrap_or(0);
        let item =
            KeepAlive { session, sequence: 0, event_index, alive, server: self.id, poll: new };
        self.enqueue(Request::Submit(Submit::KeepAlive(item)), timeout).map(Some)
    }

    /// Checks that a session is open and the caller's.
    async fn confirm(&self, session: u64, consistency: Consistency, timeout: Duration) -> Answered {
        let ask = Ask::Events { session, after: Some(Index::MAX), bytes: 0 };
        self.query(ask, Read { consistency, index: 0, timeout }).await
    }

    /// Returns an index from which on the state knows a session. Earlier states say nothing of it.
    pub(crate) async fn registered_by(&self, session: u64, timeout: Duration) -> Index {
        if self.views.cluster() == 0
            && let Ok(reply) = self.confirm(session, Consistency::Linearizable, timeout).await
        {
            return reply.index;
        }
        session.saturating_sub(Founding::of(self.views.cluster()).session_offset)
    }

    /// Refuses a poll that must not supersede others: that of a stranger, one that a later poll
    /// has overtaken, and one from another history.
    async fn admit_poll(&self, poll: &Poll, timeout: Duration) -> Result<(), Refusal> {
        let session = poll.session;
        let consistency = Consistency::Sequential;
        if self.token != ANONYMOUS && self.confirm(session, consistency, timeout).await.is_err() {
            self.confirm(session, Consistency::Linearizable, timeout).await?;
        }
        let Some(after) = poll.acknowledge else { return Ok(()) };
        let check = async |after, consistency| {
            let ask = Ask::Events { session, after: Some(after), bytes: 0 };
            match self.query(ask, Read { consistency, index: 0, timeout: POSITION_CHECK }).await {
                Err(gap @ Refusal::Session(SessionError::EventsGap { .. })) => Err(gap),
                other => Ok(other.ok().map(|reply| reply.index)),
            }
        };
        let mut seen = check(after, consistency).await?;
        // The server that has delayed a poll may also lack the acknowledgement of the later one.
        if self.views.has_leader() {
            seen = seen.max(check(after, Consistency::Lease).await?);
        }
        if let Some(seen) = seen
            && self.is_beyond(after, consistency, seen).await
        {
            // This fails with the acknowledged index, unless that is 0.
            check(0, consistency).await?;
            return Err(Refusal::Session(SessionError::EventsGap { acknowledged: 0 }));
        }
        Ok(())
    }

    /// Returns a session's events as soon as there are any. `timeout` applies to each step.
    ///
    /// # Errors
    /// Returns [`Refusal::Superseded`] as soon as a newer poll of the session has taken over, on
    /// this or another server. A poll without events fails if its keep-alive does, and a step of a
    /// stream if no leader answers.
    pub async fn poll(&self, mut poll: Poll, timeout: Duration) -> Result<Polled, Refusal> {
        self.interceptor.pass(Call::Wait { after: poll.after, wait: poll.wait }).await?;
        let session = poll.session;
        for position in poll.after.iter_mut().chain(&mut poll.acknowledge) {
            *position = self.index_of(*position);
        }
        // The steps before and between the waits are boxed, so that a waiting poll is small.
        Box::pin(self.admit_poll(&poll, timeout)).await?;
        let (ticket, waiter, mut announced) = {
            // Polls on two threads must be logged in the order in which they began here.
            static ORDER: Mutex<()> = Mutex::new(());
            let _order = ORDER.lock();
            let ticket = self.polls.begin(session, poll.stream)?;
            let topic = Topic::Session(session);
            let is_new = ticket.new;
            if is_new {
                self.waiters.wake(std::slice::from_ref(&topic), 0);
            }
            (ticket, self.wait(topic)?, self.announce(&poll, is_new, timeout)?)
        };
        let answer = self.hold(&poll, &ticket, &waiter, &mut announced, timeout).await;
        // Wait until the announcement is logged. If it were logged after this reply, it would
        // supersede the next poll on another server. If no leader accepts it, it will not be
        // logged, and the events found here are returned. A stream continues and must know the
        // entry by which it took over, or no poll on another server would supersede it.
        let failed = match announced {
            Some(announced) => record(&ticket, announced.recv().await.ok()),
            None => None,
        };
        let polled = answer?;
        ticket.assume_announced(polled.reply.index);
        if !ticket.new && polled.page.batches.is_empty() {
            // Silence may mean that this server is cut off, which only the leader can refute.
            self.confirm(session, Consistency::Linearizable, timeout).await?;
        }
        require_alive(&poll, &polled.page, failed.as_ref()).map(|()| polled)
    }

    /// Holds a poll until there are events. Handles the result of its announcement if that arrives
    /// earlier.
    async fn hold(
        &self,
        poll: &Poll,
        ticket: &Ticket,
        waiter: &Waiter,
        announced: &mut Option<Announcement>,
        timeout: Duration,
    ) -> Result<Polled, Refusal> {
        let session = poll.session;
        let first = Box::pin(self.registered_by(session, timeout)).await;
        let mut floor = first;
        // If this server has applied less than its client has seen, it usually catches up. But
        // there may be no such index yet, so it gets only as long as the poll may last.
        let mut seen = poll.after.filter(|&after| after > first).unwrap_or(0);
        let mut read_timeout = timeout;
        let begun = clock::monotonic();
        let mut wait = poll.wait;
        let mut failed = None;
        loop {
            let look =
                async { Looked::Page(self.events(session, poll.after, floor, read_timeout).await) };
            let announcement = async { Looked::Announced(heard(announced.as_ref()).await) };
            let catches_up = seen != 0 && floor >= seen;
            let changed = async {
                if catches_up {
                    Looked::Changed(waiter.woken().await)
                } else {
                    std::future::pending().await
                }
            };
            let (reply, page) = match Box::pin(or(or(look, announcement), changed)).await {
                Looked::Changed(index) => {
                    floor = first.max(index);
                    read_timeout = timeout;
                    continue;
                }
                Looked::Announced(heard) => {
                    failed = settle(ticket, announced, heard)?;
                    continue;
                }
                Looked::Page(Err(Refusal::Timeout { .. } | Refusal::NoLeader)) if catches_up => {
                    seen = 0;
                    floor = first;
                    read_timeout = timeout;
                    continue;
                }
                Looked::Page(found) => found?,
            };
            if ticket.is_superseded(page.poll) {
                return Err(Refusal::Superseded);
            }
            require_alive(poll, &page, failed.as_ref())?;
            if poll.stream.is_none() {
                wait = poll.wait.min(Duration::from_millis(page.timeout_ms / 2));
            }
            if self.stop().has_begun() {
                wait = wait.min(clock::monotonic().saturating_sub(begun));
            }
            let left = |wait: Duration| (begun + wait).saturating_sub(clock::monotonic());
            if reply.index < seen && !left(wait.max(POLL_LAG)).is_zero() {
                floor = seen;
                read_timeout = timeout.min(left(wait.max(POLL_LAG)));
                continue;
            }
            let left = left(wait);
            seen = 0;
            read_timeout = timeout;
            if !page.batches.is_empty() || left.is_zero() {
                return Ok(Polled { reply, page, wait });
            }
            let changed = async { Woken::Changed(waiter.woken().await) };
            let announcement = async { Woken::Announced(heard(announced.as_ref()).await) };
            let woken = self.stop().wait(left, or(changed, announcement));
            // An announcement finds out by itself whether there is a leader.
            let asked = match announced.is_some() {
                true => Consistency::Sequential,
                false => Consistency::Linearizable,
            };
            let needs = |it: Rights<'_>| it.sessions().then_some(()).ok_or(AccessError::Sessions);
            match self.pause(asked, reply.index, needs, woken).await?.unwrap_or(Woken::Over) {
                Woken::Changed(index) => floor = floor.max(index),
                Woken::Announced(heard) => failed = settle(ticket, announced, heard)?,
                Woken::Over => {}
            }
        }
    }
}

/// Records the result of the announcement. Returns the reason if no leader accepted it.
fn record(ticket: &Ticket, heard: Heard) -> Option<Refusal> {
    let entry = match heard.unwrap_or(Err(Refusal::LeaderLost)) {
        // Timeouts begin anew when the disks have space again.
        Err(Refusal::StorageFull) => return None,
        answered => answered.map(|reply| reply.index),
    };
    ticket.announced(entry.clone());
    entry.err()
}

/// Works like [`record`], and returns an error if the session does not exist or has ended.
fn settle(
    ticket: &Ticket,
    announced: &mut Option<Announcement>,
    heard: Heard,
) -> Result<Option<Refusal>, Refusal> {
    *announced = None;
    match record(ticket, heard) {
        Some(refusal @ Refusal::Session(SessionError::NotFound | SessionError::Ended(_))) => {
            Err(refusal)
        }
        failed => Ok(failed),
    }
}

/// Passes on the failure of a poll's keep-alive, unless there are events. Otherwise, the client of
/// a server that is cut off would see only successes while it loses its locks.
fn require_alive(poll: &Poll, page: &EventPage, failed: Option<&Refusal>) -> Result<(), Refusal> {
    failed.filter(|_| poll.keep_alive && page.batches.is_empty()).cloned().map_or(Ok(()), Err)
}

/// Waits for the result of the announcement. Waits forever if there is none.
async fn heard(announced: Option<&Announcement>) -> Heard {
    match announced {
        Some(receiver) => receiver.recv().await.ok(),
        None => std::future::pending().await,
    }
}
