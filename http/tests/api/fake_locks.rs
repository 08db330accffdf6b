//! The locks of the in-memory backend.

use crate::fake_sessions::{Kept, Request};
use crate::state::State;
use copycat_http::{
    Answer, Caller, Event, LockHolder, LockMode, LockOutput, LockRequest, LockState, LockValue,
    LockView, LockWaiter, Output, Permits, Refusal, Reply,
};
use std::collections::BTreeMap;
use std::time::Duration;

type Claim = (Option<Permits>, Option<LockValue>);

#[derive(Default)]
pub(crate) struct Locks {
    all: BTreeMap<Vec<u8>, LockView>,
    /// Sessions that wait with a held request, instead of for an event.
    waiting: Vec<(Vec<u8>, u64)>,
    /// The permits and the value of each session at a lock.
    claims: BTreeMap<(Vec<u8>, u64), Claim>,
    /// The index of the last change of each lock's holders and values.
    changed: BTreeMap<Vec<u8>, u64>,
}

impl Locks {
    pub(crate) fn holders(&self, lock: &[u8]) -> Vec<LockHolder> {
        self.all.get(lock).map(|view| view.holders.clone()).unwrap_or_default()
    }

    pub(crate) fn holds(&self, lock: &[u8], token: u64) -> bool {
        self.holders(lock).iter().any(|holder| holder.token == token)
    }

    pub(crate) fn of(&self, session: u64) -> Vec<Vec<u8>> {
        let held = self
            .all
            .values()
            .filter(|view| view.holders.iter().any(|holder| holder.session == session));
        held.map(|view| view.lock.clone()).collect()
    }

    fn permits(&self, lock: &[u8], session: u64) -> Option<Permits> {
        self.claims.get(&(lock.to_vec(), session)).and_then(|(permits, _)| *permits)
    }

    /// Returns whether the lock can be granted to this session beside the holders.
    fn is_free_for(&self, lock: &[u8], session: u64, mode: LockMode) -> bool {
        let holders = self.holders(lock);
        if let Some(Permits { limit, count }) = self.permits(lock, session) {
            let count_of = |held: &LockHolder| self.permits(lock, held.session).map(|p| p.count);
            return holders.iter().filter_map(count_of).sum::<u64>() + count <= limit;
        }
        let shared =
            |holder: &LockHolder| mode == LockMode::Shared && holder.mode == LockMode::Shared;
        holders.iter().all(shared)
    }
}

impl State {
    /// Returns everything about a lock, and the index of its last change.
    pub(crate) fn lock_state(&self, lock: &[u8]) -> (Option<LockState>, u64) {
        let changed = self.locks.changed.get(lock).copied().unwrap_or(0);
        let Some(view) = self.locks.all.get(lock) else { return (None, changed) };
        let mut state = LockState::from(view.clone());
        let claim = |session| self.locks.claims.get(&(lock.to_vec(), session)).cloned();
        let count = |permits: Option<Permits>| permits.map_or(0, |permits| permits.count);
        for holder in &mut state.holders {
            let (permits, value) = claim(holder.session).unwrap_or_default();
            state.limit = permits.map_or(0, |permits| permits.limit);
            (holder.permits, holder.value) = (count(permits), value);
            holder.name.clone_from(&self.sessions[&holder.session].name);
        }
        for waiter in &mut state.queue {
            waiter.permits = count(claim(waiter.session).unwrap_or_default().0);
            waiter.name.clone_from(&self.sessions[&waiter.session].name);
        }
        (Some(state), changed)
    }

    pub(crate) fn lock_states(&self, after: Option<&[u8]>, limit: u64) -> Answer {
        let names =
            self.locks.all.keys().filter(|name| after.is_none_or(|after| &name[..] > after));
        let mut locks: Vec<_> = names.filter_map(|name| self.lock_state(name).0).collect();
        let limit = usize::try_from(limit).expect("a small number");
        let next = (locks.len() > limit).then(|| locks[limit - 1].lock.clone());
        locks.truncate(limit);
        Answer::LockStates { locks, next }
    }

    fn since(&self) -> u64 {
        1_700_000_000_000 + self.index
    }

    /// Returns the token and the mode with which a session holds the lock.
    fn held(&self, lock: &[u8], session: u64) -> Option<LockOutput> {
        let holders = self.locks.holders(lock);
        let own = holders.iter().find(|holder| holder.session == session)?;
        Some(LockOutput::Granted { token: own.token, mode: own.mode })
    }

    fn place(&self, lock: &[u8], session: u64) -> Option<u64> {
        let at =
            self.locks.all.get(lock)?.queue.iter().position(|waiter| waiter.session == session)?;
        Some(at as u64 + 1)
    }

    /// Grants the lock, or queues the session if it asked for that.
    fn try_lock(&mut self, request: &LockRequest, session: u64) -> LockOutput {
        let LockRequest { lock, mode, wait, queue, permits, value, .. } = request;
        let limit = |permits: Option<Permits>| permits.map_or(0, |permits| permits.limit);
        let count = |permits: Option<Permits>| permits.map_or(0, |permits| permits.count);
        let used = self.locks.all.get(lock).map(|view| {
            let first =
                view.holders.iter().map(|h| h.session).chain(view.queue.iter().map(|w| w.session));
            first.take(1).find_map(|session| self.locks.permits(lock, session))
        });
        let own = self.locks.claims.get(&(lock.clone(), session)).map(|(permits, _)| *permits);
        if used.is_some_and(|used| limit(used) != limit(*permits))
            || own.is_some_and(|own| count(own) != count(*permits))
        {
            let (limit, permits) = (limit(used.flatten()), count(own.flatten()));
            return LockOutput::LimitMismatch { limit, permits };
        }
        let claim = self.locks.claims.entry((lock.clone(), session)).or_default();
        *claim = (*permits, value.clone().or(claim.1.take()));
        let mode = if permits.is_some() { &LockMode::Shared } else { mode };
        if let Some(held) = self.held(lock, session) {
            let shares = matches!(held, LockOutput::Granted { mode: LockMode::Shared, .. });
            if !shares || *mode == LockMode::Shared {
                return held;
            }
            let view = self.locks.all[lock].clone();
            let shared_by = |of: u64| view.holders.iter().any(|holder| holder.session == of);
            if view
                .queue
                .iter()
                .any(|waiter| waiter.session != session && shared_by(waiter.session))
            {
                return LockOutput::WouldDeadlock { view };
            }
        }
        let since = self.since();
        let free = self.locks.is_free_for(lock, session, *mode);
        let empty = LockView { lock: lock.clone(), holders: Vec::new(), queue: Vec::new() };
        let view = self.locks.all.entry(lock.clone()).or_insert(empty);
        if free && view.queue.is_empty() {
            let token = self.index;
            view.holders.push(LockHolder { session, token, mode: *mode, since });
            self.locks.changed.insert(lock.clone(), token);
            return LockOutput::Granted { token, mode: *mode };
        }
        if !view.queue.iter().any(|waiter| waiter.session == session) {
            if wait.is_none() && !queue {
                self.locks.claims.remove(&(lock.clone(), session));
                return LockOutput::Held {
                    position: view.queue.len() as u64 + 1,
                    view: view.clone(),
                    wait: Duration::ZERO,
                };
            }
            view.queue.push(LockWaiter { session, mode: *mode, since });
            if !queue {
                self.locks.waiting.push((lock.clone(), session));
            }
        }
        let view = self.locks.all[lock].clone();
        LockOutput::Queued {
            position: self.place(lock, session).expect("it waits"),
            view,
            wait: Duration::ZERO,
        }
    }

    /// Grants the lock to as many sessions of its queue as can hold it now.
    fn grant(&mut self, lock: &[u8]) {
        while let Some(next) = self.locks.all.get(lock).and_then(|view| view.queue.first().cloned())
        {
            if !self.locks.is_free_for(lock, next.session, next.mode) {
                break;
            }
            let (token, since) = (self.index, self.since());
            let LockWaiter { session, mode, .. } = next;
            let view = self.locks.all.get_mut(lock).expect("it is there");
            view.queue.remove(0);
            let tokens = view.holders.iter().map(|holder| holder.token + 1);
            let token = tokens.max().unwrap_or(token).max(token);
            view.holders.push(LockHolder { session, token, mode, since });
            self.locks.changed.insert(lock.to_vec(), self.index);
            let place = (lock.to_vec(), session);
            match self.locks.waiting.iter().position(|waiting| *waiting == place) {
                Some(at) => drop(self.locks.waiting.remove(at)),
                None => self.tell_session(
                    session,
                    Event::LockAcquired { lock: lock.to_vec(), token, mode },
                ),
            }
        }
        self.locks.all.retain(|_, view| !view.holders.is_empty() || !view.queue.is_empty());
    }

    /// Carries out a lock request that is part of `/v1/commands`.
    pub(crate) fn lock_at_once(&mut self, request: &LockRequest, session: u64) -> Output {
        match self.try_lock(request, session) {
            LockOutput::Granted { token, mode } => Output::Granted { token, mode },
            LockOutput::Queued { position, view, .. } => Output::Queued { position, view },
            LockOutput::Held { position, view, .. } => Output::Held { position, view },
            LockOutput::Removed => Output::WaiterRemoved,
            LockOutput::WouldDeadlock { view } => Output::WouldDeadlock { view },
            LockOutput::LimitMismatch { limit, permits } => {
                Output::LimitMismatch { limit, permits }
            }
        }
    }

    pub(crate) fn set_lock_value(
        &mut self,
        session: u64,
        lock: &[u8],
        token: Option<u64>,
        value: LockValue,
    ) -> Output {
        let holders = self.locks.holders(lock);
        let own = holders.iter().find(|holder| holder.session == session).copied();
        match own {
            Some(own) if token.is_none_or(|token| token == own.token) => {
                let claim = self.locks.claims.entry((lock.to_vec(), session)).or_default();
                claim.1 = Some(value);
                self.locks.changed.insert(lock.to_vec(), self.index);
                Output::Granted { token: own.token, mode: own.mode }
            }
            _ if token.is_some() => Output::TokenStale { holders },
            _ => Output::LockNotFound,
        }
    }

    pub(crate) fn ask_for_lock(
        &mut self,
        request: &LockRequest,
        caller: &Caller,
    ) -> Result<Reply<LockOutput>, Refusal> {
        let session = caller.session.expect("a session");
        self.alive(session)?;
        let known = Request::Lock(request.clone());
        if let Some(Kept::Lock(first)) = self.known(caller, &known)? {
            return Ok(first);
        }
        let wait_ms =
            request.wait.map_or(0, |wait| u64::try_from(wait.as_millis()).expect("a short time"));
        let event_index = self.event_index(caller);
        self.log(&request.clone().command(wait_ms));
        let output = self.try_lock(request, session);
        let answer = Reply { event_index, ..self.answer(output) };
        if request.wait.is_none() || !matches!(answer.output, LockOutput::Queued { .. }) {
            self.keep(caller, known, Kept::Lock(answer.clone()));
        }
        Ok(answer)
    }

    /// Returns the result of a wait, or `None` if it continues.
    pub(crate) fn look_for_lock(
        &mut self,
        request: &LockRequest,
        caller: &Caller,
        over: bool,
    ) -> Result<Option<Reply<LockOutput>>, Refusal> {
        let session = caller.session.expect("a session");
        self.alive(session)?;
        let output = match self.held(&request.lock, session) {
            Some(granted) => granted,
            None if !over => return Ok(None),
            None => {
                let wait = request.wait.unwrap_or_default();
                let position = self.place(&request.lock, session).expect("it waits");
                let view = self.locks.all[&request.lock].clone();
                if request.queue {
                    LockOutput::Queued { position, view, wait }
                } else {
                    self.leave(&request.lock, session);
                    let view = self.locks.all[&request.lock].clone();
                    LockOutput::Held { position, view, wait }
                }
            }
        };
        let answer = Reply { event_index: self.event_index(caller), ..self.answer(output) };
        self.keep(caller, Request::Lock(request.clone()), Kept::Lock(answer.clone()));
        Ok(Some(answer))
    }

    /// Removes a session from the queue.
    fn leave(&mut self, lock: &[u8], session: u64) {
        self.index += 1;
        let view = self.locks.all.get_mut(lock).expect("it waits");
        view.queue.retain(|waiter| waiter.session != session);
        self.locks.claims.remove(&(lock.to_vec(), session));
        self.locks.waiting.retain(|(name, waiter)| name != lock || *waiter != session);
        self.grant(lock);
    }

    pub(crate) fn unlock(&mut self, session: u64, lock: &[u8], token: Option<u64>) -> Output {
        let holders = self.locks.holders(lock);
        let own = holders.iter().find(|holder| holder.session == session);
        if self.place(lock, session).is_none() && own.is_none() {
            return Output::LockNotFound;
        }
        if token.is_some() && own.map(|own| own.token) != token {
            return Output::TokenStale { holders };
        }
        let held = own.is_some();
        self.locks.claims.remove(&(lock.to_vec(), session));
        if held {
            self.locks.changed.insert(lock.to_vec(), self.index);
        }
        let view = self.locks.all.get_mut(lock).expect("it is there");
        view.holders.retain(|holder| holder.session != session);
        view.queue.retain(|waiter| waiter.session != session);
        self.grant(lock);
        Output::Unlocked { held }
    }

    pub(crate) fn revoke(&mut self, session: u64, lock: &[u8]) -> Output {
        let Some(own) =
            self.locks.holders(lock).into_iter().find(|holder| holder.session == session)
        else {
            return Output::LockNotFound;
        };
        let view = self.locks.all.get_mut(lock).expect("it is held");
        view.holders.retain(|holder| holder.session != session);
        self.tell_session(session, Event::LockLost { lock: lock.to_vec(), token: own.token });
        self.grant(lock);
        Output::Revoked { token: own.token }
    }

    pub(crate) fn dismiss(&mut self, session: u64, lock: &[u8]) -> Output {
        if self.place(lock, session).is_none() {
            return Output::LockNotFound;
        }
        self.leave(lock, session);
        self.tell_session(session, Event::LockLost { lock: lock.to_vec(), token: 0 });
        Output::Dismissed
    }

    /// Releases all locks of a session and removes it from all queues.
    pub(crate) fn leave_locks(&mut self, session: u64) {
        let names: Vec<_> = self.locks.all.keys().cloned().collect();
        for lock in names {
            self.unlock(session, &lock, None);
        }
    }
}
