//! From holding a lock alone to sharing it, without a moment in which another session has it alone.

use super::LockMode;
use crate::{Context, Event, Output, SessionId, Store};

impl Store {
    /// Makes a holder share its lock. It gets a new token, so that late writes with the exclusive
    /// one fail. Nothing changes for a session that shares the lock already.
    pub(crate) fn downgrade(
        &mut self,
        name: &[u8],
        session: SessionId,
        token: Option<u64>,
        context: &mut Context<Event>,
    ) -> Output {
        if let Some(stale) = self.stale(name, session, token) {
            return stale;
        }
        let held = self.locks.get(name).and_then(|lock| lock.token(session));
        let Some((mut token, mode)) = held else { return Output::LockNotFound };
        if mode == LockMode::Exclusive
            && let Some(holder) = self.locks.get_mut(name).and_then(|l| l.holders.remove(&token))
        {
            self.claim_bytes -= holder.claim.bytes(name);
            token = self.grant(name, (session, LockMode::Shared, holder.claim), context);
            self.promote(name, context);
        }
        Output::Granted { token, mode: LockMode::Shared }
    }
}
