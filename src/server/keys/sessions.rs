//! What a session has in the store.

use super::Keys;
use crate::node::SessionView;
use crate::store::{Answer, Query};
use copycat_protocol::{Consistency, Read, Refusal, Reply};

impl Keys {
    /// Returns a session, with its locks, its ephemeral keys and its lock delay.
    pub async fn session(&self, session: u64, read: Read) -> Result<Reply<SessionView>, Refusal> {
        let (view, reply) = self.node.session(session, read).await?.split();
        let read = Read { consistency: Consistency::Sequential, index: reply.index, ..read };
        let (locks, ephemeral_keys) = self.holdings(session, read).await?;
        let lock_delay_ms = self.lock_delay(session, read).await?;
        let own_lock = self.own_lock(session, read).await?;
        Ok(reply.with(SessionView { locks, ephemeral_keys, lock_delay_ms, own_lock, ..view }))
    }

    /// Returns a session's locks and ephemeral keys.
    async fn holdings(
        &self,
        session: u64,
        read: Read,
    ) -> Result<(Vec<Vec<u8>>, Vec<Vec<u8>>), Refusal> {
        let limit = SessionView::SHOWN as u64 + 1;
        let (_, holdings) =
            self.node.ask_machine(&Query::Holdings { session, limit }, read).await?;
        let Answer::Holdings { locks, keys } = holdings else { return Err(Refusal::Internal) };
        Ok((locks, keys))
    }

    /// Returns a session's lock delay in milliseconds.
    pub(super) async fn lock_delay(&self, session: u64, read: Read) -> Result<u64, Refusal> {
        match self.node.ask_machine(&Query::LockDelay { session }, read).await {
            Ok((_, Answer::LockDelay(delay))) => Ok(delay),
            Ok(_) => Err(Refusal::Internal),
            Err(refusal) => Err(refusal),
        }
    }

    /// Returns the lock with which a session ends.
    async fn own_lock(&self, session: u64, read: Read) -> Result<Option<Vec<u8>>, Refusal> {
        match self.node.ask_machine(&Query::OwnLock { session }, read).await {
            Ok((_, Answer::OwnLock(lock))) => Ok(lock),
            Ok(_) => Err(Refusal::Internal),
            Err(refusal) => Err(refusal),
        }
    }
}
