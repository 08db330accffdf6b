//! Reads of large values. The leader is asked for everything about the key but its value, and that
//! comes from this server's own state. It would otherwise cross the connection that carries the
//! log, and delay all writes. At the leader itself, this spares the value two copies.
//!
//! The answer is the leader's, with the leader's consistency: a key has the same value on all
//! servers that have it at the same version.

use super::keys::StoreKeys;
use crate::server::clock;
use crate::store::{Item, Listed, Listing};
use copycat_http::{Answer, Query, Read, Refusal, Reply};
use copycat_protocol::access::{Right, Space};

/// Returns a query whose page has the key without its value, if it exists. Leaders of all releases
/// know it.
pub(super) fn without_value(key: &[u8]) -> Query {
    let (prefix, start, separator) = (key.to_vec(), None, None);
    Query::List(Listing { prefix, start, limit: 1, max_bytes: 0, separator, values: false })
}

/// Completes the leader's page with this server's value, if both are of the same put.
fn joined(key: &[u8], page: Answer, own: impl FnOnce(u64) -> Option<Vec<u8>>) -> Option<Answer> {
    let Answer::Page { mut items, .. } = page else { return None };
    match items.pop()? {
        // If the key is gone, the page may have a longer one that was put in the same entry.
        Listed::Key(item) if item.key == key => {
            let (value, changed) = (own(item.version)?, item.version);
            Some(Answer::Value { item: Some(Item { value, ..item }), changed })
        }
        _ => None,
    }
}

impl StoreKeys {
    /// Returns whether this server has a large value of the key at hand. Callers who may not read
    /// it must not learn that from the time of their refusal.
    pub(super) fn is_large_here(&self, key: &[u8]) -> bool {
        self.port.peek(|store| store.has_large_value(key)) == Some(true)
            && self.port.allows(Space::Keys, key, Right::Read)
    }

    /// Answers a [`Query::Get`]. `own` returns this server's value, if it has that of a version at
    /// hand. If not, the leader is asked again, for the value too.
    pub(super) async fn get_large(
        &self,
        key: &[u8],
        read: Read,
        own: impl FnOnce(u64) -> Option<Vec<u8>>,
    ) -> Result<Reply<Answer>, Refusal> {
        let end = clock::monotonic() + read.timeout;
        // In this order, no copy of the value takes memory while there is no leader.
        let (reply, page) = self.port.look(&without_value(key), read).await?;
        if let Some(answer) = joined(key, page, own) {
            return Ok(reply.with(answer));
        }
        let rest = Read { timeout: end.saturating_sub(clock::monotonic()), ..read };
        let (reply, answer) = self.port.look(&Query::Get { key: key.to_vec() }, rest).await?;
        Ok(reply.with(answer))
    }
}
