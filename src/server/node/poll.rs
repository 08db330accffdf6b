//! Long polls: requests for a session's events that are held until there are any.

use super::polls::Ticket;
use super::{Answered, Call, Node, Poll, Read};
use crate::clock;
use crate::engine::machine::{Ask, Topic};
use crate::engine::sessions::{EventPage, KeepAlive, SessionError, Submit};
use crate::engine::{Consistency, Index};
use crate::requests::{Refusal, Reply, Request};
use crate::waiters::Waiter;
use copycat_protocol::access::{ANONYMOUS, AccessError, Rights};
use copycat_protocol::format::legacy::Founding;
use futures_lite::future::or;
use std::sync::Mutex;
use std::time::Duration;

/// The time for which a poll without a wait is held, if this server has applied less than its
/// client has seen.
const LAG: Duration = Duration::from_secs(1);
/// The time for which the check of a poll's position may hold up its keep-alive.
const CHECK: Duration = Duration::from_millis(100);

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
        self.hand_in(Request::Submit(Submit::KeepAlive(item)), timeout).map(Some)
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
        let (session, consistency) = (poll.session, Consistency::Sequential);
        if self.token != ANONYMOUS && self.confirm(session, consistency, timeout).await.is_err() {
            self.confirm(session, Consistency::Linearizable, timeout).await?;
        }
        let Some(after) = poll.acknowledge else { return Ok(()) };
        let check = async |after, consistency| {
            let ask = Ask::Events { session, after: Some(after), bytes: 0 };
            match self.query(ask, Read { consistency, index: 0, timeout: CHECK }).await {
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
            && self.is_beyond(after, (consistency, seen)).await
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
            let (topic, is_new) = (Topic::Session(session), ticket.new);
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
        let (mut seen, mut patience) =
            (poll.after.filter(|&after| after > first).unwrap_or(0), timeout);
        let begun = clock::monotonic();
        let (mut wait, mut failed) = (poll.wait, None);
        loop {
            let look =
                async { Looked::Page(self.events(session, poll.after, floor, patience).await) };
            let told = async { Looked::Announced(heard(announced.as_ref()).await) };
            let catches_up = seen != 0 && floor >= seen;
            let changed = async {
                if catches_up {
                    Looked::Changed(waiter.woken().await)
                } else {
                    std::future::pending().await
                }
            };
            let (reply, page) = match Box::pin(or(or(look, told), changed)).await {
                Looked::Changed(index) => {
                    (floor, patience) = (first.max(index), timeout);
                    continue;
                }
                Looked::Announced(heard) => {
                    failed = settle(ticket, announced, heard)?;
                    continue;
                }
                Looked::Page(Err(Refusal::Timeout { .. } | Refusal::NoLeader)) if catches_up => {
                    (seen, floor, patience) = (0, first, timeout);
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
            if reply.index < seen && !left(wait.max(LAG)).is_zero() {
                (floor, patience) = (seen, timeout.min(left(wait.max(LAG))));
                continue;
            }
            let left = left(wait);
            (seen, patience) = (0, timeout);
            if !page.batches.is_empty() || left.is_zero() {
                return Ok(Polled { reply, page, wait });
            }
            let changed = async { Woken::Changed(waiter.woken().await) };
            let told = async { Woken::Announced(heard(announced.as_ref()).await) };
            let woken = self.stop().wait(left, or(changed, told));
            // An announcement finds out by itself whether there is a leader.
            let asked = match announced.is_some() {
                true => Consistency::Sequential,
                false => Consistency::Linearizable,
            };
            let needs = |it: Rights<'_>| it.sessions().then_some(()).ok_or(AccessError::Sessions);
            match self.pause((asked, reply.index), needs, woken).await?.unwrap_or(Woken::Over) {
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
        // Timeouts begin anew when the disks have room again.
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
