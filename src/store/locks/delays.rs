//! Lock delays: what an expired session had of its locks is given to nobody for some time, since
//! its client may not know yet that the session has ended.

use super::lock::{Lock, RunningDelay};
use super::memory::claim_bytes;
use super::{LockWriter, Locks};
use crate::local::Local;
use crate::timers::TimerData;
use crate::{DelayState, Event, LockMode, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, TimerId, decode_operation, encode_operation};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;
use std::sync::Arc;

impl RunningDelay {
    pub(super) fn state(&self) -> DelayState {
        let Self { session, mode, permits, until, .. } = *self;
        DelayState { session, mode, permits, until }
    }
}

/// The end of a delay in a restored cluster, in milliseconds.
#[derive(Clone, Copy, Serialize, Deserialize)]
enum DelayEnd {
    /// The session was open, so its whole delay follows the restore.
    After(u64),
    /// It had expired already. This is a log time.
    At(u64),
}

/// What a restore keeps of a lock.
#[derive(Default, Serialize, Deserialize)]
struct RestoredLock {
    limit: u64,
    /// The token, the session, the mode, the permits and the end of each delay.
    delays: Vec<(u64, SessionId, LockMode, u64, DelayEnd)>,
}

/// The delays that a restore gives to locks, by their names. Pieces contain this type.
#[derive(Default, Serialize, Deserialize)]
pub struct Delays(BTreeMap<ByteBuf, RestoredLock>);

impl Delays {
    /// Takes over the encoded delays of a later piece. Returns `None` if they are malformed.
    pub fn update(&mut self, later: &[u8]) -> Option<()> {
        if !later.is_empty() {
            self.0.extend(decode_operation::<Self>(later)?.0);
        }
        Some(())
    }
}

/// A copy of the locks, for a piece.
pub(crate) struct ChangedLocks {
    /// The locks whose delays have changed, or `None` if any may have.
    names: Option<Vec<Arc<[u8]>>>,
    locks: OrdMap<Vec<u8>, Lock>,
    delays_ms: OrdMap<SessionId, u64>,
}

impl ChangedLocks {
    fn restored(&self, lock: &Lock) -> RestoredLock {
        let held = lock.holders.iter().filter_map(|(&token, holder)| {
            let ms = *self.delays_ms.get(&holder.session)?;
            Some((token, holder.session, holder.mode, holder.claim.permits, DelayEnd::After(ms)))
        });
        let running = lock.delayed.iter().map(|(&token, delay)| {
            (token, delay.session, delay.mode, delay.permits, DelayEnd::At(delay.until))
        });
        RestoredLock { limit: lock.limit, delays: held.chain(running).collect() }
    }

    /// Returns their encoded [`Delays`], or no bytes if there are none.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let of = |name: &[u8]| {
            let restored = self.locks.get(name).map(|lock| self.restored(lock));
            (ByteBuf::from(name), restored.unwrap_or_default())
        };
        let delays: BTreeMap<_, _> = match &self.names {
            Some(names) => names.iter().map(|name| of(name)).collect(),
            None => {
                let all = self.locks.keys().map(|name| of(name));
                all.filter(|(_, lock)| !lock.delays.is_empty()).collect()
            }
        };
        if delays.is_empty() { Vec::new() } else { encode_operation(&Delays(delays)) }
    }
}

impl Locks {
    pub(crate) fn changed_locks(&self, names: Option<Vec<Arc<[u8]>>>) -> ChangedLocks {
        ChangedLocks { names, locks: self.by_name.clone(), delays_ms: self.delays_ms.clone() }
    }
}

impl LockWriter<'_> {
    /// Replaces locks in the state of a backup by the delays that they had later.
    pub(crate) fn restore_delays(&mut self, delays: Delays, context: &mut Context<Event>) {
        for (name, RestoredLock { limit, delays }) in delays.0 {
            self.vacate(&name, context);
            for (token, session, mode, permits, end) in delays {
                let until = match end {
                    DelayEnd::After(ms) => context.time().saturating_add(ms),
                    DelayEnd::At(until) => until,
                };
                let data = TimerData::EndDelay { lock: name.to_vec(), token };
                let timer = context.schedule(until, encode_operation(&data));
                let lock = self.locks.by_name.entry(name.to_vec()).or_default();
                lock.limit = limit;
                lock.delayed.insert(token, RunningDelay { session, mode, permits, until, timer });
                self.locks.claim_bytes += claim_bytes(&name, None);
                self.locks.last_token = self.locks.last_token.max(token);
            }
        }
    }

    /// Removes a lock. Its waiters go first, so that none gets it.
    fn vacate(&mut self, name: &[u8], context: &mut Context<Event>) {
        let Some(lock) = self.locks.get(name) else { return };
        let holders = lock.holders.values().map(|holder| holder.session);
        let sessions = Vec::from_iter(lock.waiters().chain(holders));
        let expired = Vec::from_iter(lock.delayed.values().map(|delay| delay.session));
        for session in sessions {
            self.leave(name, session, context);
        }
        for session in expired {
            self.revoke_delay(name, session, context);
        }
        self.promote(name, context);
    }

    /// Begins the lock delay of a session that expires. Its locks have one holder less, but nobody
    /// gets what it had.
    pub(crate) fn delay_locks(&mut self, session: SessionId, context: &mut Context<Event>) {
        let Some(&delay_ms) = self.locks.delays_ms.get(&session) else { return };
        let Some(names) = self.locks.of_session(session).cloned() else { return };
        let until = context.time().saturating_add(delay_ms);
        for name in names {
            let Some(lock) = self.locks.by_name.get_mut(&*name) else { continue };
            let Some((token, _)) = lock.token(session) else { continue };
            let Some(holder) = lock.holders.remove(&token) else { continue };
            self.locks.claim_bytes -= holder.claim.bytes(&name) - claim_bytes(&name, None);
            let data = TimerData::EndDelay { lock: name.to_vec(), token };
            let timer = context.schedule(until, encode_operation(&data));
            let mode = holder.mode;
            let permits = holder.claim.permits;
            lock.delayed.insert(token, RunningDelay { session, mode, permits, until, timer });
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
        if self.locks.by_name.get_mut(name).and_then(delayed).is_some() {
            self.locks.claim_bytes -= claim_bytes(name, None);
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
        let Some((token, timer)) = self.locks.by_name.get_mut(name).and_then(delayed) else {
            return Output::LockNotFound;
        };
        context.cancel(timer);
        self.locks.claim_bytes -= claim_bytes(name, None);
        self.promote(name, context);
        Output::Revoked { token }
    }
}
