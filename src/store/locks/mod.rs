//! Fair, fenced locks that are released when their session ends.
//!
//! A lock may be a semaphore, of which several sessions have permits. Holders may give a lock a
//! value.
//!
//! # Invariants
//! - A lock has either one exclusive holder or any number of shared ones. The holders of a
//!   semaphore share it, and have at most as many permits together as its limit.
//! - What an expired session had of a lock is in `delayed` for the session's lock delay, and counts
//!   as if the session still had it.
//! - A lock without holders, waiters and delays does not exist.
//! - Later requests never overtake earlier ones: a lock is granted to the first session in the
//!   queue, and to a new request only if nobody waits. The exception is a session that shares the
//!   lock and wants it exclusively: it waits at the front, since all others wait for it to leave.
//!   There is at most one such session.
//! - Tokens rise strictly, over all locks. A token is the index of its grant, or the last token
//!   plus one if that is higher (several grants at one index).
//! - Holders and waiters are open sessions.
//! - `part` of a session names exactly the locks that it holds or waits for, and `waiting` those
//!   that it waits for.

mod deadlocks;
pub(crate) mod delays;
pub(crate) mod dismissals;
mod downgrade;
mod extensions;
mod grants;
mod hosted_waits;
pub(crate) mod lock_sessions;
mod memory;
pub(crate) mod nesting;
mod queries;
mod releases;
mod requests;

pub(super) use extensions::More;
pub(super) use queries::add_names;

use crate::removals::Local;
use crate::{
    Command, Event, LockHolder, LockMode, LockPlace, LockValue, LockView, LockWaiter, Output,
    Permits, Store, TimerData,
};
use copycat_engine::machine::{Context, Later, TimerId, encode_operation};
use copycat_engine::{SessionId, planted_here};
use delays::Delayed;
use requests::Request;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Maximum number of holders, and of waiters, in the answer to a command. Part of the replicated
/// state.
const TOLD: usize = 100;

/// Maximum number of waits of one session for one lock whose repeats learn how they ended. The
/// latest waits count. Part of the replicated state.
const TOLD_LATER: usize = 16;

/// A request for a lock.
#[derive(Clone)]
pub(super) struct LockRequest {
    pub(super) mode: LockMode,
    pub(super) wait_ms: u64,
    pub(super) queue: bool,
    /// True for the command of version 0.1.0: a session that shares the lock never gets it
    /// exclusively, and repeats do not learn how a wait ended.
    pub(super) old: bool,
    /// The permits, if the lock is to be a semaphore.
    pub(super) permits: Option<Permits>,
    /// The value for the lock. `None` keeps the one that the session gave it before.
    pub(super) value: Option<LockValue>,
    /// True if the session must not join the queue where that closes a circle.
    pub(super) refuse_deadlock: bool,
}

/// What a session has of a lock, or waits for, beside the mode. Stored separately in snapshots,
/// since those of feature level 2 do not have it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Claim {
    /// Number of permits; 0 if the lock is not a semaphore.
    permits: u64,
    value: Option<Arc<LockValue>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Holder {
    session: SessionId,
    mode: LockMode,
    since: u64,
    #[serde(skip)]
    claim: Claim,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Waiter {
    session: SessionId,
    mode: LockMode,
    since: u64,
    /// The session stays in the queue until the lock is granted, and is notified by an event.
    stays: bool,
    /// Timer that removes the session from the queue, unless `stays` is set.
    timer: Option<TimerId>,
    /// Stored separately in snapshots, since those of version 0.1.0 do not have it.
    #[serde(skip)]
    wait: Wait,
    #[serde(skip)]
    claim: Claim,
    /// From feature level 5 on, these replace `timer`, `wait` and the value of `claim`.
    #[serde(skip)]
    requests: Vec<Request>,
}

/// The waits with a timeout of one session in the queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Wait {
    /// Index of the entry of the latest wait; 0 if there is none.
    index: u64,
    /// The waits whose repeats will learn how they ended.
    later: Vec<Later>,
}

/// A lock's holders and queue. The serialized form is part of the snapshot format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Lock {
    /// Holders by token.
    holders: BTreeMap<u64, Holder>,
    queue: VecDeque<Waiter>,
    /// Number of permits of a semaphore; 0 for any other lock.
    #[serde(skip)]
    limit: u64,
    /// What expired sessions had of the lock, by token.
    #[serde(skip)]
    delayed: BTreeMap<u64, Delayed>,
    /// Index at which the lock last got or lost a holder, or a holder changed its value. After the
    /// installation of a snapshot, it may be an upper bound; see [`more`].
    #[serde(skip)]
    changed: Local<u64>,
}

impl Lock {
    /// Returns the number of free permits; 0 if the lock is not a semaphore.
    fn free_permits(&self) -> u64 {
        if self.limit == 0 {
            return 0;
        }
        let held = self.holders.values().map(|holder| holder.claim.permits);
        self.limit.saturating_sub(held.chain(self.delayed.values().map(|had| had.permits)).sum())
    }

    /// Returns whether this session can have the lock in this mode now, apart from permits. A
    /// holder does not block itself.
    fn admits(&self, session: SessionId, mode: LockMode) -> bool {
        // If one holder shares the lock, all do.
        let other = self.holders.values().find(|it| it.session != session).map(|it| it.mode);
        let mut others = other.into_iter().chain(self.delayed.values().map(|had| had.mode));
        self.limit > 0 || others.all(|held| mode == LockMode::Shared && held == LockMode::Shared)
    }

    /// Returns whether nobody has the lock or waits for it, and no delay keeps it.
    fn is_free(&self) -> bool {
        self.holders.is_empty() && self.queue.is_empty() && self.delayed.is_empty()
    }

    /// Returns the number of permits that a session has or waits for.
    fn permits(&self, session: SessionId) -> Option<u64> {
        let held = self.holders.values().filter(|h| h.session == session).map(|h| &h.claim);
        let waits = self.queue.iter().filter(|w| w.session == session).map(|w| &w.claim);
        held.chain(waits).next().map(|claim| claim.permits)
    }

    /// Returns the session that shares the lock and waits to have it exclusively.
    fn upgrading(&self) -> Option<SessionId> {
        self.queue
            .front()
            .map(|first| first.session)
            .filter(|&session| self.token(session).is_some())
    }

    /// Returns the waits of the queue by position, for a snapshot.
    pub(super) fn waits(&self) -> impl Iterator<Item = (u64, &Wait)> {
        (0..)
            .zip(&self.queue)
            .map(|(place, waiter)| (place, &waiter.wait))
            .filter(|(_, wait)| wait.index != 0)
    }

    /// Restores a wait from a snapshot.
    pub(super) fn restore_wait(&mut self, place: u64, wait: Wait) {
        if let Some(waiter) =
            usize::try_from(place).ok().and_then(|place| self.queue.get_mut(place))
        {
            waiter.wait = wait;
        }
    }

    /// Returns the token with which a session holds the lock, and the mode.
    pub(super) fn token(&self, session: SessionId) -> Option<(u64, LockMode)> {
        self.holders.iter().find(|(_, h)| h.session == session).map(|(&token, h)| (token, h.mode))
    }

    /// Returns the sessions in the queue.
    pub(super) fn waiters(&self) -> impl Iterator<Item = SessionId> {
        self.queue.iter().map(|waiter| waiter.session)
    }

    /// Returns the waiters that may all get the lock at once.
    pub(super) fn sharing_next(&self) -> impl Iterator<Item = SessionId> {
        self.queue.iter().take_while(|w| w.mode == LockMode::Shared).map(|w| w.session)
    }

    fn position(&self, session: SessionId) -> Option<usize> {
        self.queue.iter().position(|w| w.session == session)
    }

    /// Returns whether this session stays in the queue until it gets the lock, however long that
    /// takes.
    pub(super) fn keeps_place_of(&self, session: SessionId) -> bool {
        self.queue.iter().any(|w| w.session == session && w.stays)
    }

    pub(super) fn holds(&self, token: u64) -> bool {
        self.holders.contains_key(&token)
    }

    /// Returns the sessions that hold the lock or wait for it.
    pub(super) fn sessions(&self) -> impl Iterator<Item = SessionId> + '_ {
        self.holders.values().map(|holder| holder.session).chain(self.waiters())
    }

    /// Returns the holders, at most as many as an answer contains.
    pub(super) fn holders(&self) -> Vec<LockHolder> {
        self.some(&[], TOLD).holders
    }

    fn some(&self, name: &[u8], most: usize) -> LockView {
        let holder = |(&token, h): (&u64, &Holder)| LockHolder {
            session: h.session,
            token,
            mode: h.mode,
            since: h.since,
        };
        let waiter = |w: &Waiter| LockWaiter { session: w.session, mode: w.mode, since: w.since };
        LockView {
            lock: name.to_vec(),
            holders: self.holders.iter().map(holder).take(most).collect(),
            queue: self.queue.iter().map(waiter).take(most).collect(),
        }
    }

    /// Returns all holders and waiters.
    pub(super) fn view(&self, name: &[u8]) -> LockView {
        self.some(name, usize::MAX)
    }

    /// Returns as many holders and waiters as an answer contains. Answers are kept for repeats, so
    /// they are bounded.
    fn brief(&self, name: &[u8]) -> LockView {
        self.some(name, TOLD)
    }
}

/// Makes `output` the answer to future repeats of these waits.
fn tell(wait: Wait, output: &Output, context: &mut Context<Event>) {
    for command in wait.later {
        context.answer(command, encode_operation(output));
    }
}

/// Returns the name of the topic that is touched when a session leaves the queue of a lock, with or
/// without it. The lock's own topic would wake all waiters at each handover.
#[must_use]
pub fn wait_topic(lock: &[u8], session: SessionId) -> Vec<u8> {
    [b"w", &session.to_le_bytes()[..], lock].concat()
}

impl LockRequest {
    /// Returns the lock and the request of a `Lock`, an `Acquire` or a `Claim`.
    pub(crate) fn of(command: &Command) -> (&[u8], Self) {
        let (Command::Lock { ref lock, mode, wait_ms, queue }
        | Command::Acquire { ref lock, mode, wait_ms, queue }
        | Command::Claim { ref lock, mode, wait_ms, queue, .. }) = *command
        else {
            unreachable!("only a request for a lock is decoded in its place")
        };
        let (permits, value, refuse_deadlock) = match command {
            Command::Claim { permits, value, refuse_deadlock, .. } => {
                (*permits, value.clone(), *refuse_deadlock)
            }
            _ => (None, None, false),
        };
        let old = matches!(command, Command::Lock { .. });
        (lock, Self { mode, wait_ms, queue, old, permits, value, refuse_deadlock })
    }
}

impl Store {
    /// Returns whether this token holds this lock.
    pub(super) fn token_holds(&self, name: &[u8], token: u64) -> bool {
        self.locks.get(name).is_some_and(|lock| lock.holds(token))
    }

    /// Returns the place of a session at a lock. All waiting sessions may ask at each change of the
    /// lock, so their answers contain its state only if `view` is set.
    pub(super) fn place(
        &self,
        name: &[u8],
        session: SessionId,
        mode: LockMode,
        view: bool,
    ) -> LockPlace {
        let nobody = Lock::default();
        let lock = self.locks.get(name).unwrap_or(&nobody);
        // The queue is checked first, because a session that waits for an exclusive lock may hold
        // it in shared mode meanwhile.
        if let Some(place) = lock.position(session) {
            let view = view.then(|| lock.brief(name));
            return LockPlace::Waits { position: place as u64 + 1, view };
        }
        match lock.token(session) {
            Some((token, held)) if held == mode || held == LockMode::Exclusive => {
                LockPlace::Holds { token, mode: held }
            }
            // A session that has waited in vain for an exclusive lock may still share it.
            _ => LockPlace::Neither { view: lock.brief(name) },
        }
    }

    fn touch_lock(name: &[u8], context: &mut Context<Event>) {
        context.touch(&[b"l", name]);
    }

    pub(super) fn lock(
        &mut self,
        name: &[u8],
        session: SessionId,
        wanted: LockRequest,
        context: &mut Context<Event>,
    ) -> Output {
        if session == 0 {
            return Output::NoSession;
        }
        if self.was_removed(name, session, &wanted) {
            return Output::WaiterRemoved;
        }
        let (limit, permits) = wanted.permits.map_or((0, 0), |Permits { limit, count }| {
            // Larger ones are refused before they are logged, and would wait forever.
            (limit, count.min(limit))
        });
        let mode = if limit > 0 { LockMode::Shared } else { wanted.mode };
        let lock = self.locks.entry(name.to_vec()).or_default();
        if lock.is_free() {
            lock.limit = limit;
        }
        let own = lock.permits(session);
        if lock.limit != limit || own.is_some_and(|own| own != permits) {
            return Output::LimitMismatch { limit: lock.limit, permits: own.unwrap_or(0) };
        }
        let held = lock.token(session);
        if let Some((token, held)) = held {
            if held == mode || held == LockMode::Exclusive {
                if let Some(value) = wanted.value {
                    self.set_value(name, token, value, context);
                }
                return Output::Granted { token, mode: held };
            }
            if wanted.old {
                return Output::Held {
                    position: lock.queue.len() as u64 + 1,
                    view: lock.brief(name),
                };
            }
            // Each would wait forever for the other to leave.
            if lock.upgrading().is_some_and(|other| other != session) {
                return Output::WouldDeadlock { view: lock.brief(name) };
            }
        }
        let shares = held.is_some();
        let place = lock.position(session);
        let its_turn = shares || lock.queue.is_empty() || planted_here!(context, LockOvertakes);
        if place.is_none()
            && its_turn
            && lock.admits(session, mode)
            && permits <= lock.free_permits()
        {
            let claim = Claim { permits, value: wanted.value.map(Arc::new) };
            let token = self.grant(name, (session, mode, claim), context);
            return Output::Granted { token, mode };
        }
        let last = if shares { 0 } else { lock.queue.len() };
        if place.is_none() && wanted.wait_ms == 0 && !wanted.queue {
            return Output::Held { position: last as u64 + 1, view: lock.brief(name) };
        }
        let closes = place.is_none()
            && wanted.refuse_deadlock
            && self.would_close_circle(name, session, permits);
        let lock = self.locks.entry(name.to_vec()).or_default();
        if closes {
            return Output::WouldDeadlock { view: lock.brief(name) };
        }
        let place = place.unwrap_or_else(|| {
            let (since, wait) = (context.time(), Wait::default());
            let claim = Claim { permits, value: None };
            let (stays, timer, requests) = (false, None, Vec::new());
            self.claim_bytes += claim.bytes(name);
            let waiter = Waiter { session, mode, since, stays, timer, wait, claim, requests };
            lock.queue.insert(last, waiter);
            self.waiting.insert((session, name.into()));
            last
        });
        self.part(session).locks.insert(name.into());
        let wanted = LockRequest { mode, ..wanted };
        match self.is_extended {
            true => self.add_request(name, place, wanted, context),
            false => self.merge_request(name, place, wanted, context),
        }
    }

    /// Merges a request into the waiter at a place, below feature level 5.
    fn merge_request(
        &mut self,
        name: &[u8],
        place: usize,
        wanted: LockRequest,
        context: &mut Context<Event>,
    ) -> Output {
        let Some(lock) = self.locks.get_mut(name) else { return Output::LockNotFound };
        // From now on, snapshots contain the index of the last change, which must be the same on
        // all servers.
        if wanted.value.is_some() && !lock.has_more() {
            lock.changed = Local(context.index());
            Self::touch_lock(name, context);
        }
        let waiter = &mut lock.queue[place];
        waiter.stays |= wanted.queue;
        self.claim_bytes -= waiter.claim.bytes(name);
        waiter.claim.value = wanted.value.map(Arc::new).or(waiter.claim.value.take());
        self.claim_bytes += waiter.claim.bytes(name);
        // A session that has asked for a shared lock and now wants it exclusively must not get less
        // than that.
        if wanted.mode == LockMode::Exclusive {
            waiter.mode = LockMode::Exclusive;
        }
        if wanted.wait_ms > 0 {
            if let Some(timer) = waiter.timer.take() {
                context.cancel(timer);
            }
            let due = context.time().saturating_add(wanted.wait_ms);
            let data = TimerData::GiveUp { lock: name.to_vec(), session: waiter.session };
            waiter.timer = Some(context.schedule(due, encode_operation(&data)));
            if !wanted.old {
                waiter.wait.index = context.index();
                waiter.wait.later.extend(context.later());
                let forgotten = waiter.wait.later.len().saturating_sub(TOLD_LATER);
                waiter.wait.later.drain(..forgotten);
            }
        }
        Output::Queued { position: place as u64 + 1, view: lock.brief(name) }
    }

    /// Removes a session from a lock, as a holder and from the queue. Returns whether it held the
    /// lock, or `None` if it neither held it nor waited for it.
    fn leave(
        &mut self,
        name: &[u8],
        session: SessionId,
        context: &mut Context<Event>,
    ) -> Option<bool> {
        let lock = self.locks.get_mut(name)?;
        let Some((token, _)) = lock.token(session) else {
            return self.leave_queue(name, session, context).then_some(false);
        };
        let waits = lock.upgrading() == Some(session);
        self.claim_bytes -= lock.holders.remove(&token)?.claim.bytes(name);
        lock.changed = Local(context.index());
        if !waits || !self.leave_queue(name, session, context) {
            self.forget_lock(name, session, context);
        }
        Some(true)
    }

    /// Removes a session from the queue; it keeps the lock if it holds it. Returns whether it was
    /// in the queue.
    fn leave_queue(
        &mut self,
        name: &[u8],
        session: SessionId,
        context: &mut Context<Event>,
    ) -> bool {
        let Some(place) = self.position(name, session) else { return false };
        let ended = self.take_requests(name, place, |_| true, context);
        let Some(Waiter { wait, .. }) = self.take_waiter(name, place, context) else {
            return false;
        };
        self.tell_ended(name, (session, place), ended, context);
        let Some(lock) = self.locks.get(name) else { return false };
        if !wait.later.is_empty() {
            tell(
                wait,
                &Output::Held { position: place as u64 + 1, view: lock.brief(name) },
                context,
            );
        }
        if lock.token(session).is_none() {
            self.forget_lock(name, session, context);
        }
        true
    }

    fn position(&self, name: &[u8], session: SessionId) -> Option<usize> {
        self.locks.get(name)?.position(session)
    }

    /// Takes a waiter out of its queue. Its requests must have been taken.
    fn take_waiter(
        &mut self,
        name: &[u8],
        place: usize,
        context: &mut Context<Event>,
    ) -> Option<Waiter> {
        let waiter = self.locks.get_mut(name)?.queue.remove(place)?;
        self.claim_bytes -= waiter.claim.bytes(name);
        self.waiting.remove(&(waiter.session, name.into()));
        context.touch(&[&wait_topic(name, waiter.session)]);
        if let Some(timer) = waiter.timer {
            context.cancel(timer);
        }
        Some(waiter)
    }

    /// Removes a lock from the part of a session that neither holds it nor waits for it any more.
    fn forget_lock(&mut self, name: &[u8], session: SessionId, context: &mut Context<Event>) {
        self.note_left(name, session, context);
        if let Some(part) = self.parts.get_mut(&session) {
            part.locks.remove(name);
        }
        self.forget_empty_part(session);
    }
}
