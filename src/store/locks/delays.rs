//! Lock delays: what an expired session had of its locks is given to nobody for some time, since
//! its client may not know yet that the session has ended.

use super::{Local, Lock, LockMode};
use crate::coordination::claim_bytes;
use crate::{DelayState, Event, Output, Store, TimerData};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, TimerId, encode_operation};
use serde::{Deserialize, Serialize};

/// What an expired session had of a lock. Part of the snapshot format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Delayed {
    pub(super) session: SessionId,
    pub(super) mode: LockMode,
    pub(super) permits: u64,
    until: u64,
    /// The timer that ends the delay.
    timer: TimerId,
}

impl Delayed {
    pub(super) fn state(&self) -> DelayState {
        let Self { session, mode, permits, until, .. } = *self;
        DelayState { session, mode, permits, until }
    }
}

impl Store {
    /// Begins the lock delay of a session that expires. Its locks have one holder less, but nobody
    /// gets what it had.
    pub(crate) fn delay_locks(&mut self, session: SessionId, context: &mut Context<Event>) {
        let Some(part) = self.parts.get(&session).filter(|part| part.lock_delay_ms > 0) else {
            return;
        };
        let until = context.time().saturating_add(part.lock_delay_ms);
        for name in part.locks.clone() {
            let Some(lock) = self.locks.get_mut(&*name) else { continue };
            let Some((token, _)) = lock.token(session) else { continue };
            let Some(holder) = lock.holders.remove(&token) else { continue };
            self.claim_bytes -= holder.claim.bytes(&name) - claim_bytes(&name, None);
            let data = TimerData::EndDelay { lock: name.to_vec(), token };
            let timer = context.schedule(until, encode_operation(&data));
            let (mode, permits) = (holder.mode, holder.claim.permits);
            lock.delayed.insert(token, Delayed { session, mode, permits, until, timer });
            lock.changed = Local(context.index());
            Self::touch_lock(&name, context);
        }
    }

    /// Ends a delay whose time is over.
    pub(crate) fn end_delay(
        &mut self,
        name: &[u8],
        token: u64,
        timer: TimerId,
        context: &mut Context<Event>,
    ) {
        let delayed = |lock: &mut Lock| {
            let is_this = lock.delayed.get(&token).is_some_and(|delayed| delayed.timer == timer);
            is_this.then(|| lock.delayed.remove(&token))
        };
        if self.locks.get_mut(name).and_then(delayed).is_some() {
            self.claim_bytes -= claim_bytes(name, None);
            self.promote(name, context);
        }
    }

    /// Ends the delay of an expired session before its time.
    pub(super) fn revoke_delay(
        &mut self,
        name: &[u8],
        session: SessionId,
        context: &mut Context<Event>,
    ) -> Output {
        let delayed = |lock: &mut Lock| {
            let (&token, _) = lock.delayed.iter().find(|(_, had)| had.session == session)?;
            lock.delayed.remove(&token).map(|delayed| (token, delayed.timer))
        };
        let Some((token, timer)) = self.locks.get_mut(name).and_then(delayed) else {
            return Output::LockNotFound;
        };
        context.cancel(timer);
        self.claim_bytes -= claim_bytes(name, None);
        self.promote(name, context);
        Output::Revoked { token }
    }
}
