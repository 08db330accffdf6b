//! The request table of a server. It tracks each request from its arrival to its reply.
//!
//! A server accepts any request. It serves what it can, forwards what needs the leader, retries
//! what was lost on the way, and refuses the rest. The table stands in front of an [`Engine`] and
//! is just as pure: it has no channel, socket or clock. Its driver feeds it events and carries out
//! its [`Effect`]s. The server's driver does so with sockets, `tests/sim/requests` on a simulated
//! network.
//!
//! # Invariants
//! - A command that would be applied twice if submitted twice is submitted at most once, unless its
//!   holder reported that it had no effect. Everything else (a query, a command with a sequence
//!   number or an idempotency key, a keep-alive) may be submitted again at any time.
//! - A request that may have had an effect is never refused as "not applied".
//! - Every request ends. Either it gets its reply, or, if its holder is lost, it is repeated or
//!   ends as "unknown" within an election timeout.
//! - A request is not submitted after its caller has disconnected.

mod admission;
mod future_reads;
mod leader_changes;
mod pending;
mod stopping;
mod unsent_replies;

pub use admission::Preload;
pub use copycat_protocol::{Refusal, Reply, Request};
pub use pending::Origin;
pub use unsent_replies::Return;

use super::{Engine, Fatal, Input, Now, Query, RequestId, Role, ServerId, Unserved};
use crate::options::planted;
use admission::{Admission, Cost};
use copycat_protocol::limits::{Limit, Usage};
use pending::{Holder, Pending, PendingRequests};
use std::time::Duration;
use unsent_replies::UnsentReplies;

/// Maximum number of pending requests on a server.
const REQUESTS: usize = Limit::Pending.row().default;
/// The interval at which parked requests are offered to a leader again.
const RETRY: Duration = Duration::from_millis(50);
/// Time that a request waits for a leader to appear, in election timeouts.
const WAIT_TIMEOUTS: u32 = 6;
/// The same at a server that has known no leader yet. The others may still be starting, too.
const FIRST_WAIT_TIMEOUTS: u32 = 30;

/// A client of this server that waits for a reply.
pub trait Caller {
    /// Returns whether the client has disconnected.
    fn has_left(&self) -> bool;
}

/// An action that the driver must carry out.
#[derive(Debug)]
pub enum Effect<C> {
    /// Send a reply to a client of this server.
    Answer {
        /// The client.
        caller: C,
        /// The reply.
        result: Result<Reply, Refusal>,
    },
    /// Return a reply to the server that forwarded the request. If the server cannot take it now,
    /// call [`RequestTable::unreturned`].
    Return(Return),
    /// Forward a request, which [`RequestTable::forwarded`] returns. If the server cannot take it
    /// now, call [`RequestTable::unsent`].
    Forward {
        /// The server.
        server: ServerId,
        /// The id of the request.
        id: RequestId,
    },
    /// Send the bytes of a large command to a voter ahead of its entry, or do not. The command
    /// waits for [`RequestTable::preloaded`] or [`RequestTable::disconnected`] in both cases.
    Preload(ServerId, Preload),
}

/// The request table of a server. See the [module documentation](self).
#[derive(Debug)]
pub struct RequestTable<C> {
    id: ServerId,
    requests: PendingRequests<C>,
    admission: Admission,
    retry_at: Option<Duration>,
    /// Replies for servers that could not take them.
    unreturned: UnsentReplies,
    /// The latest known leader, and whether this server was the leader at the last check.
    leader: Option<ServerId>,
    leads: bool,
    longest_wait: Duration,
    closing: bool,
    /// The time since which a stopping server has had no request.
    idle_since: Option<Duration>,
    /// The time until which others may take this server for their leader, if it is none any more.
    addressed_until: Duration,
    /// True if the engine has received input and must be polled.
    stepped: bool,
    effects: Vec<Effect<C>>,
    #[cfg(feature = "planted-bugs")]
    bug: Option<super::Bug>,
}

impl<C: Caller> RequestTable<C> {
    /// Creates the table of server `id`. Request ids start at `first`, which should be random, so
    /// that a late reply to an earlier run of the server matches no request.
    #[must_use]
    pub fn new(id: ServerId, first: RequestId) -> Self {
        Self {
            id,
            requests: PendingRequests::new(first),
            admission: Admission::default(),
            retry_at: None,
            unreturned: UnsentReplies::default(),
            leader: None,
            leads: false,
            longest_wait: Duration::MAX,
            closing: false,
            idle_since: None,
            addressed_until: Duration::ZERO,
            stepped: false,
            effects: Vec::new(),
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }

    /// Returns the usage of the queues for requests, here and in the engine.
    pub fn limits(&self, engine: &Engine) -> Vec<Usage> {
        [&self.requests.limits(engine.least_memory())[..], &engine.queue_limits()].concat()
    }

    /// Accepts a request.
    ///
    /// # Errors
    /// If the engine must stop.
    pub fn admit(
        &mut self,
        engine: &mut Engine,
        now: Now,
        origin: Origin<C>,
        request: Request,
        timeout: Duration,
    ) -> Result<(), Fatal> {
        let deadline = now.monotonic.saturating_add(timeout);
        // The leader would refuse it, too.
        if let Some(operation) = request.command()
            && operation.len() as u64 > engine.largest_entry()
        {
            self.answer(origin, Err(Refusal::TooLarge), deadline);
            return Ok(());
        }
        // A stopping server finishes its requests, but accepts no new ones.
        if self.closing && engine.role() != Role::Leader && matches!(origin, Origin::Local(_)) {
            self.answer(origin, Err(Refusal::ShuttingDown), deadline);
            return Ok(());
        }
        if !self.requests.fits(&request, || engine.least_memory()) {
            self.answer(origin, Err(Limit::PendingBytes.into()), deadline);
            return Ok(());
        }
        match self.requests.admit(origin, request, now.monotonic, timeout, engine.commit_index()) {
            Ok(id) => {
                while let Some(last) = self.requests.excess() {
                    if last != id {
                        engine.step(now, Input::Cancel(last))?;
                    }
                    self.finish(last, Err(Limit::AheadBytes.into()));
                }
                self.hand_over(engine, now, id)
            }
            Err(origin) => {
                self.answer(origin, Err(Limit::Pending.into()), deadline);
                Ok(())
            }
        }
    }

    /// Submits a request to a server that can serve it, or parks it. A request that was forwarded
    /// to this server is not forwarded again.
    fn hand_over(&mut self, engine: &mut Engine, now: Now, id: RequestId) -> Result<(), Fatal> {
        let Some(pending) = self.requests.get(id) else { return Ok(()) };
        if let Origin::Local(caller) = &pending.origin
            && caller.has_left()
        {
            self.requests.remove(id);
            return Ok(());
        }
        let leads = engine.role() == Role::Leader;
        let cost = if leads { self.admit_to_log(engine, now, id)? } else { Some(Cost::default()) };
        let (Some(cost), Some(pending)) = (cost, self.requests.get(id)) else { return Ok(()) };
        let sequential = matches!(
            pending.request,
            Request::Query { consistency: super::Consistency::Sequential, .. }
        );
        if leads || sequential {
            // Clones the request, since it is submitted again if the engine refuses it or loses it
            // with its leadership.
            let input = match &pending.request {
                Request::Submit(submit) => Input::Submit { id, submit: submit.clone() },
                Request::Query { consistency, index, ask } => {
                    let consistency = *consistency;
                    let index = *index;
                    Input::Query { id, query: Query { consistency, index, ask: ask.clone() } }
                }
                Request::Change(change) => Input::Change { id, change: change.clone() },
                Request::Transfer(target) => {
                    Input::Transfer { target: Some(*target), reply: Some(id) }
                }
            };
            self.requests.hand_to(id, Holder::Engine);
            self.stepped = true;
            let before = engine.storage().last_index();
            engine.step(now, input)?;
            self.admission.charge(engine, before, cost);
            return Ok(());
        }
        if matches!(pending.origin, Origin::Remote { .. }) {
            self.finish_without_leader(id);
        } else {
            self.forward(now, id, engine.serving_leader());
        }
        Ok(())
    }

    fn forward(&mut self, now: Now, id: RequestId, leader: Option<ServerId>) {
        match leader.filter(|&leader| leader != self.id) {
            Some(server) => {
                self.requests.hand_to(id, Holder::Member(server));
                self.effects.push(Effect::Forward { server, id });
            }
            None => self.park(now, id),
        }
    }

    /// Returns a request to be forwarded and its remaining time, or `None` if the request has
    /// ended.
    #[must_use]
    pub fn forwarded(&self, now: Now, id: RequestId) -> Option<(&Request, Duration)> {
        let pending = self.requests.get(id)?;
        Some((&pending.request, pending.deadline.saturating_sub(now.monotonic)))
    }

    /// Reports that a request could not be forwarded. It had no effect and is retried.
    pub fn unsent(&mut self, now: Now, id: RequestId) {
        self.park(now, id);
    }

    /// Reports that a reply could not be returned. Returning it is retried until the request's
    /// deadline. Even if the request can be repeated, the other server repeats it only when it
    /// loses a connection, not when its queue is full.
    pub fn unreturned(&mut self, now: Now, answer: Return) {
        if self.unreturned.keep(now.monotonic, answer) {
            self.retry_at.get_or_insert(now.monotonic + RETRY);
        }
    }

    /// Parks a request that its holder gave back without any effect. It waits for the next leader
    /// as long as a new one.
    fn park_anew(&mut self, now: Now, id: RequestId) {
        self.restart_wait(now, id);
        self.park(now, id);
    }

    fn restart_wait(&mut self, now: Now, id: RequestId) {
        if let Some(pending) = self.requests.get_mut(id) {
            pending.waits_since = now.monotonic;
        }
    }

    fn park(&mut self, now: Now, id: RequestId) {
        self.requests.park(id);
        self.retry_at.get_or_insert(now.monotonic + RETRY);
    }

    /// Processes the passing of time: ends overdue requests, offers parked ones to a leader
    /// again, and submits the commands that have waited. Call it after the engine's replies.
    ///
    /// # Errors
    /// If the engine must stop.
    pub fn pass_time(&mut self, engine: &mut Engine, now: Now) -> Result<(), Fatal> {
        if !planted!(self, TimeoutsForgotten) {
            self.expire(engine, now);
        }
        if self.retry_at.is_some_and(|at| now.monotonic >= at) {
            self.retry(engine, now)?;
        }
        self.submit_queued(engine, now)
    }

    fn retry(&mut self, engine: &mut Engine, now: Now) -> Result<(), Fatal> {
        self.retry_at = None;
        self.effects.extend(self.unreturned.take().into_iter().map(Effect::Return));
        let wait =
            engine.election_timeout() * self.leader.map_or(FIRST_WAIT_TIMEOUTS, |_| WAIT_TIMEOUTS);
        let wait = wait.min(self.longest_wait);
        for id in self.requests.take_parked() {
            let Some(pending) = self.requests.get(id) else { continue };
            if pending.holder != Holder::Parked {
                continue;
            }
            // Checked before submitting: a known but unreachable leader would be given the request
            // in vain each time.
            if now.monotonic >= pending.waits_since + wait {
                self.finish_without_leader(id);
            } else {
                self.hand_over(engine, now, id)?;
            }
        }
        Ok(())
    }

    /// Processes a member's reply to a forwarded request.
    pub fn returned(
        &mut self,
        engine: &Engine,
        now: Now,
        from: ServerId,
        id: RequestId,
        result: Result<Reply, Refusal>,
    ) {
        let Some(pending) = self.requests.get(id) else { return };
        // Only the current holder may reply.
        if pending.holder != Holder::Member(from) {
            return;
        }
        match result {
            Err(Refusal::NoLeader) => self.park_anew(now, id),
            Err(Refusal::Timeout { .. } | Refusal::LeaderLost)
                if pending.request.is_repeatable() =>
            {
                self.lose(engine, now, id);
            }
            Err(Refusal::Malformed) => {
                let command = pending.request.command();
                let refusal =
                    command.map_or(Refusal::Malformed, |command| engine.why_malformed(command));
                self.finish(id, Err(refusal));
            }
            result => self.finish(id, result),
        }
    }

    /// Processes the engine's reply to a request. `after` is the current time, read after the
    /// engine replied.
    ///
    /// # Errors
    /// If the engine must stop.
    pub fn answered(
        &mut self,
        engine: &mut Engine,
        now: Now,
        after: Duration,
        id: RequestId,
        result: Result<Reply, Unserved>,
        valid_until: Option<Duration>,
    ) -> Result<(), Fatal> {
        use Unserved as U;
        let why = match result {
            Ok(_) if !self.requests.may_leave(id, valid_until, after) => {
                return self.hand_over(engine, now, id);
            }
            Ok(reply) => {
                self.finish(id, Ok(reply));
                return Ok(());
            }
            Err(why) => why,
        };
        let Some(pending) = self.requests.get_mut(id) else { return Ok(()) };
        let has_it = pending.holder == Holder::Engine;
        let is_local = matches!(pending.origin, Origin::Local(_));
        match why {
            // The engine lost a request that another leader has been given since.
            U::NotLeader { .. } | U::Lost if !has_it => {}
            U::NotLeader { .. } if is_local => self.park_anew(now, id),
            U::NotLeader { .. } => {
                // The engine reports this only for requests that had no effect. The server that
                // forwarded this one retries with the next leader.
                pending.holder = Holder::Parked;
                self.finish_without_leader(id);
            }
            U::Behind => self.forward(now, id, engine.serving_leader()),
            U::Lost => self.lose(engine, now, id),
            U::Refused(refusal) => self.finish(id, Err(refusal)),
        }
        Ok(())
    }

    /// Refuses a request that no server can serve.
    fn finish_without_leader(&mut self, id: RequestId) {
        let uncertain = self.requests.get(id).is_some_and(Pending::may_have_effect);
        self.finish(id, Err(if uncertain { Refusal::LeaderLost } else { Refusal::NoLeader }));
    }

    fn finish(&mut self, id: RequestId, result: Result<Reply, Refusal>) {
        if let Some(pending) = self.requests.remove(id) {
            let result = result.map_err(|refusal| pending.refused(refusal));
            self.answer(pending.origin, result, pending.deadline);
        }
    }

    fn answer(&mut self, origin: Origin<C>, result: Result<Reply, Refusal>, keep_until: Duration) {
        self.effects.push(match origin {
            Origin::Local(caller) => Effect::Answer { caller, result },
            Origin::Remote { server, id } => {
                Effect::Return(Return { server, id, result, keep_until })
            }
        });
    }

    /// Ends the requests whose time is over.
    fn expire(&mut self, engine: &mut Engine, now: Now) {
        for (id, pending) in self.requests.take_overdue(now.monotonic) {
            if pending.holder == Holder::Engine && matches!(pending.request, Request::Query { .. })
            {
                // Cannot fail, since it only forgets the query.
                let _ = engine.step(now, Input::Cancel(id));
            }
            let maybe_applied = pending.may_have_effect();
            let refusal = match pending.holder {
                _ if now.monotonic < pending.deadline => Refusal::LeaderLost,
                Holder::Parked if !maybe_applied => Refusal::NoLeader,
                _ => Refusal::Timeout { maybe_applied },
            };
            self.answer(pending.origin, Err(refusal), pending.deadline);
        }
    }

    /// Returns the time at which [`pass_time`](Self::pass_time) is due if nothing happens before.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        let finished = self.idle_since.map(|since| since + stopping::LINGER);
        let all = [self.requests.next_due(), self.retry_at, self.admission.deadline(), finished];
        all.into_iter().flatten().min()
    }

    /// Returns whether the engine has received input since the last call. If so, it must be polled.
    pub fn take_stepped(&mut self) -> bool {
        std::mem::take(&mut self.stepped)
    }

    /// Takes the pending effects, in order.
    #[expect(clippy::drain_collect, reason = "the list keeps its memory for the next turn")]
    pub fn take_effects(&mut self) -> Vec<Effect<C>> {
        self.effects.drain(..).collect()
    }

    /// Switches on a bug that `tests/sim/requests` must find.
    #[cfg(feature = "planted-bugs")]
    pub fn plant(&mut self, bug: Option<super::Bug>) {
        self.bug = bug;
    }

    #[cfg(feature = "planted-bugs")]
    fn planted(&self, bug: super::Bug) -> bool {
        self.bug == Some(bug)
    }
}
