//! The model's part for the holders, queues, values and delays of locks.

use super::waits::{Request, Requests};
use super::{Delay, LOCKS, Model, Wait, lock_name};
use copycat_engine::machine::{Executor, decode_query_output, encode_operation};
use copycat_engine::{Configuration, Index, SessionId};
use copycat_protocol::format::Feature;
use copycat_protocol::store::waits::Ticket;
use copycat_store::{Answer, Command, HolderState, LockMode, LockState, Permits, Query, Store};
use std::collections::BTreeSet;

fn lock_state(executor: &Executor<Store>, name: &str) -> (Option<LockState>, Index) {
    let query = Query::LockState { lock: name.into(), most: u64::MAX };
    let answer = executor.query(&encode_operation(&query)).expect("a query");
    match decode_query_output::<Store>(&answer) {
        Some(Answer::LockState { lock, changed }) => (lock, changed),
        other => panic!("not a lock: {other:?}"),
    }
}

/// Returns the tokens of a lock's holders, with their values.
fn held(lock: Option<&LockState>) -> Vec<(u64, Option<&[u8]>)> {
    let holders = lock.into_iter().flat_map(|lock| &lock.holders);
    let with_value = holders.map(|holder| (holder.token, holder.value.as_ref()));
    with_value.map(|(token, value)| (token, value.map(|value| value.bytes.as_slice()))).collect()
}

impl Model {
    /// Returns whether feature level 5 is in use.
    pub(crate) fn is_extended(&self) -> bool {
        self.requests.is_some()
    }

    pub(super) fn configure(&mut self, configuration: &Configuration) {
        let timeout = configuration.settings.unwrap_or_default().election_timeout;
        self.election_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        self.pauses_timeouts |= Feature::PausedTimeouts.is_in(configuration.feature_level.used);
        if let Some(requests) = &mut self.requests {
            requests.end_at(|host| !configuration.is_available(host.server));
        } else if Feature::Extension.is_in(configuration.feature_level.used) {
            let convert = |((lock, session), wait): ((&'static str, SessionId), Wait)| {
                let queue = &self.locks.get(lock)?.0.as_ref()?.queue;
                let mode = queue.iter().find(|it| it.session == session)?.mode;
                let until = wait.until.filter(|_| !wait.stays);
                let value = self.values.remove(&(lock, session));
                Some(Request { lock, session, index: 0, mode, until, value, ticket: None })
            };
            let waits = std::mem::take(&mut self.waits).into_iter();
            self.requests = Some(Requests(waits.filter_map(convert).collect()));
        }
    }

    /// Records what a session that expires had of its locks.
    pub(super) fn delay(&mut self, session: SessionId, until: u64) {
        for (&name, (lock, _)) in &self.locks {
            let holders = lock.iter().flat_map(|lock| &lock.holders);
            let had = holders.filter(|holder| holder.session == session);
            let had = had.map(|&HolderState { mode, permits, .. }| Delay { mode, permits, until });
            self.delays.entry(name).or_default().extend(had);
        }
    }

    /// Records a request for a lock that is carried out.
    pub(super) fn wish(
        &mut self,
        (session, index): (SessionId, Index),
        command: &Command,
        ticket: Option<Ticket>,
    ) {
        let (lock, mode, wait_ms, queue, permits, value) = match command {
            Command::Acquire { lock, mode, wait_ms, queue } => {
                (lock, mode, wait_ms, queue, &None, &None)
            }
            Command::Claim { lock, mode, wait_ms, queue, permits, value, .. } => {
                (lock, mode, wait_ms, queue, permits, value)
            }
            Command::Subscribe { .. } => return self.events.subscribed(session),
            Command::Unlock { lock, token } => {
                let Some((name, requests)) = lock_name(lock).zip(self.requests.as_mut()) else {
                    return;
                };
                let holder = |token: u64| self.holders.get(name)?.get(&token);
                if token.is_none_or(|token| holder(token) == Some(&session)) {
                    requests.end_of(name, session);
                }
                return;
            }
            Command::SetLockValue { lock, token, value } => {
                let Some(name) = lock_name(lock) else { return };
                let own = self.holders.get(name).into_iter().flatten();
                let own = own.into_iter().find(|(_, holder)| **holder == session);
                if own.is_some_and(|(own, _)| token.is_none_or(|token| token == *own)) {
                    self.values.insert((name, session), value.bytes.clone());
                }
                return;
            }
            _ => return,
        };
        let Some(name) = lock_name(lock) else { return };
        let permits = permits.unwrap_or(Permits { limit: 0, count: 0 });
        if let Some((Some(lock), _)) = self.locks.get(name) {
            let held = lock.holders.iter().map(|holder| (holder.session, holder.permits));
            let waits = lock.queue.iter().map(|waiter| (waiter.session, waiter.permits));
            let own = held.chain(waits).find(|(of, _)| *of == session);
            // Refused: another limit, or another number of permits.
            if lock.limit != permits.limit || own.is_some_and(|(_, own)| own != permits.count) {
                return;
            }
        }
        if let Some(requests) = &mut self.requests {
            let mode = if permits.limit > 0 { LockMode::Shared } else { *mode };
            let until = (!queue).then_some(self.time + wait_ms);
            let value = value.as_ref().map(|value| value.bytes.clone());
            let new = Request { lock: name, session, index, mode, until, value, ticket };
            let lock = self.locks.get(name).and_then(|(lock, _)| lock.as_ref());
            self.values.extend(requests.ask(new, lock, self.time).map(|it| ((name, session), it)));
            return;
        }
        if let Some(value) = value {
            self.values.insert((name, session), value.bytes.clone());
        }
        // It is granted at once, even while the session waits to have the lock alone.
        let shared = *mode == LockMode::Shared || permits.limit > 0;
        if shared && self.had.get(name).is_some_and(|had| had.contains(&session)) {
            return;
        }
        let waits = self.queues.get(name).is_some_and(|queue| queue.contains(&session));
        let wait = self.waits.entry((name, session)).or_default();
        if !waits {
            *wait = Wait::default();
        }
        wait.stays |= queue;
        if *wait_ms > 0 {
            wait.until = Some(self.time + wait_ms);
        }
    }

    pub(super) fn check_locks(
        &mut self,
        index: Index,
        reference: &Executor<Store>,
    ) -> Result<(), String> {
        let mut granted = BTreeSet::new();
        for name in LOCKS {
            let (view, changed) = lock_state(reference, name);
            let holders = view.as_ref().map_or(&[][..], |view| &view.holders);
            let queue = view.as_ref().map_or(&[][..], |view| &view.queue);
            if holders.len() > 1 && holders.iter().any(|h| h.mode == LockMode::Exclusive) {
                return Err(format!("TWO HOLDERS: at {index} {view:?}"));
            }
            let known = self.holders.entry(name).or_default();
            for holder in holders {
                if known.get(&holder.token) == Some(&holder.session) {
                    continue;
                }
                if holder.token <= self.last_token || !granted.insert(holder.token) {
                    return Err(format!(
                        "TOKEN {} after {}: at {index} {view:?}",
                        holder.token, self.last_token
                    ));
                }
            }
            *known = holders.iter().map(|h| (h.token, h.session)).collect();
            let sessions = holders.iter().map(|h| h.session).chain(queue.iter().map(|w| w.session));
            if let Some(dead) =
                sessions.into_iter().find(|session| !self.sessions.contains_key(session))
            {
                return Err(format!(
                    "LOCK OF THE DEAD: at {index} session {dead} is over: {view:?}"
                ));
            }
            let delays = self.delays.entry(name).or_default();
            delays.retain(|delay| delay.until > self.time);
            let taken = || {
                let held = holders.iter().map(|holder| (holder.mode, holder.permits));
                held.chain(delays.iter().map(|delay| (delay.mode, delay.permits)))
            };
            let limit = view.as_ref().map_or(0, |view| view.limit);
            let out: u64 = taken().map(|(_, permits)| permits).sum();
            if out > limit {
                return Err(format!("PERMITS OVERDRAWN: at {index} {out} of {limit}: {view:?}"));
            }
            let shared = taken().all(|(mode, _)| mode == LockMode::Shared);
            if !delays.is_empty() && !holders.is_empty() && !shared {
                return Err(format!("NO DELAY: at {index}, before {delays:?} is over: {view:?}"));
            }
            let admits = |mode, permits| match limit {
                0 => taken().next().is_none() || shared && mode == LockMode::Shared,
                _ => out + permits <= limit,
            };
            if let Some(first) = queue.first().filter(|first| admits(first.mode, first.permits)) {
                return Err(format!(
                    "LOCK FOR NOBODY: at {index} session {} waits: {view:?}",
                    first.session
                ));
            }
            if let Some(requests) = &mut self.requests {
                requests.0.retain(|request| self.sessions.contains_key(&request.session));
                let before = self.locks.get(name).and_then(|(lock, _)| lock.as_ref());
                let values = requests.check(name, (index, self.time), [before, view.as_ref()])?;
                self.values.extend(values.into_iter().map(|(session, it)| ((name, session), it)));
            }
            self.check_values(name, index, view.as_ref())?;
            self.check_queue(name, index, view.as_ref())?;
            self.check_change(name, index, (view, changed))?;
        }
        self.last_token = granted.last().copied().unwrap_or(self.last_token);
        Ok(())
    }

    /// Checks that each holder of a semaphore has the value that it gave last.
    fn check_values(
        &mut self,
        name: &'static str,
        index: Index,
        lock: Option<&LockState>,
    ) -> Result<(), String> {
        let sessions: BTreeSet<SessionId> = lock
            .iter()
            .flat_map(|l| {
                let held = l.holders.iter().map(|holder| holder.session);
                held.chain(l.queue.iter().map(|waiter| waiter.session))
            })
            .collect();
        self.values.retain(|(of, session), _| *of != name || sessions.contains(session));
        for holder in lock.iter().flat_map(|lock| &lock.holders) {
            let (value, given) = (
                holder.value.as_ref().map(|value| &value.bytes),
                self.values.get(&(name, holder.session)),
            );
            if value != given {
                return Err(format!("WRONG VALUE: at {index} {holder:?} of {name}, not {given:?}"));
            }
        }
        Ok(())
    }

    /// Checks that the index of the last change is that of this entry if holders or values have
    /// changed, and stays otherwise.
    fn check_change(
        &mut self,
        name: &'static str,
        index: Index,
        now: (Option<LockState>, Index),
    ) -> Result<(), String> {
        let before = self.locks.entry(name).or_default();
        // A lock without holders may go, too.
        let gone = before.0.is_some() && now.0.is_none();
        let expected = match gone || held(before.0.as_ref()) != held(now.0.as_ref()) {
            true => index,
            false => before.1,
        };
        if now.1 != expected {
            return Err(format!("CHANGE NOT TOLD: {name} at {index}, not {expected}: {now:?}"));
        }
        *before = now;
        Ok(())
    }

    /// Checks that no session overtakes another, and that none waits for longer than it asked for.
    fn check_queue(
        &mut self,
        name: &'static str,
        index: Index,
        view: Option<&LockState>,
    ) -> Result<(), String> {
        let holders: Vec<SessionId> =
            view.iter().flat_map(|v| &v.holders).map(|h| h.session).collect();
        let queue: Vec<SessionId> = view.iter().flat_map(|v| &v.queue).map(|w| w.session).collect();
        let before = self.queues.insert(name, queue.clone()).unwrap_or_default();
        let held = self.had.insert(name, holders.clone()).unwrap_or_default();
        for session in holders.iter().filter(|session| !held.contains(session)) {
            // A session that gets the lock without waiting ranks behind all that wait.
            let ahead = before.iter().position(|waiter| waiter == session).unwrap_or(before.len());
            if let Some(passed) = before[..ahead].iter().find(|waiter| queue.contains(waiter)) {
                return Err(format!(
                    "OVERTAKEN: at {index} session {session} gets {name} before {passed}"
                ));
            }
        }
        self.waits.retain(|&(of, session), _| of != name || queue.contains(&session));
        let over = |w: &&Wait| !w.stays && w.until.is_some_and(|until| until <= self.time);
        let late = queue
            .iter()
            .find(|&&session| self.waits.get(&(name, session)).as_ref().is_some_and(over));
        match late {
            Some(session) => {
                Err(format!("WAITS TOO LONG: at {index} session {session} for {name}: {view:?}"))
            }
            None => Ok(()),
        }
    }
}
