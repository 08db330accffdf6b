//! Reads of large values. The leader is asked for everything about the key but its value, and that
//! comes from this server's own state. It would otherwise cross the connection that carries the
//! log, and delay all writes. At the leader itself, this spares the value two copies.

use super::Keys;
use crate::clock;
use crate::large_values::if_intact;
use crate::store::split_reads::{joined, without_value};
use copycat_protocol::access::{Right, Space};
use copycat_protocol::store::{Answer, Query};
use copycat_protocol::{Read, Refusal, Reply};

impl Keys {
    /// Returns whether this server has a large value of the key at hand. Callers who may not read
    /// it must not learn that from the time of their refusal.
    pub(super) fn is_large_here(&self, key: &[u8]) -> bool {
        self.node.reads_value_here(key) && self.node.allows(Space::Keys, key, Right::Read)
    }

    /// Answers a [`Query::Get`]. `own` returns this server's value, if it has that of a version.
    /// If not, the leader is asked again, for the value too.
    pub(super) async fn get_large(
        &self,
        key: &[u8],
        read: Read,
        own: impl Fn(u64) -> Option<Vec<u8>>,
    ) -> Result<Reply<Answer>, Refusal> {
        let end = clock::monotonic() + read.timeout;
        // In this order, no copy of the value takes memory while there is no leader.
        let (reply, page) = self.node.ask_machine(&without_value(key), read).await?;
        if let Some(answer) = if_intact(|| joined(key, page.clone(), &own)).await.flatten() {
            self.node.audit_reads(|each| each(key));
            return Ok(reply.with(answer));
        }
        let rest = Read { timeout: end.saturating_sub(clock::monotonic()), ..read };
        self.node.read(&Query::Get { key: key.to_vec() }, rest).await
    }

    /// Does the same for a [`Query::Details`] with the value.
    pub(super) async fn details_of_large(
        &self,
        key: &[u8],
        read: Read,
    ) -> Result<Reply<Answer>, Refusal> {
        let end = clock::monotonic() + read.timeout;
        let query = |value| Query::Details { key: key.into(), value };
        let mut reply = self.node.read(&query(false), read).await?;
        let Answer::Details { item: Some(item), .. } = &mut reply.output else { return Ok(reply) };
        let own = || self.node.peek(|store| store.value_of(key, item.version))?;
        if let Some(value) = if_intact(own).await.flatten() {
            item.value = value;
            self.node.audit_reads(|each| each(key));
            return Ok(reply);
        }
        let rest = Read { timeout: end.saturating_sub(clock::monotonic()), ..read };
        self.node.read(&query(true), rest).await
    }
}
