//! Reads of the keys as they were at an index.

use super::keys::checked;
use super::{Consistency, Error, Keys};
use crate::store::{Answer, Item, KeyRange, Query};
use copycat_protocol::store::history;

impl Keys {
    /// Reads a key as it was at an index. Returns `None` if it did not exist then.
    ///
    /// # Errors
    /// Returns [`Error::Trimmed`] or [`Error::FutureIndex`] if the cluster
    /// does not have that state. See also [`Client::query`](super::Client::query).
    pub async fn get_at(
        &self,
        key: impl AsRef<[u8]>,
        index: u64,
        consistency: Consistency,
    ) -> Result<Option<Item>, Error> {
        let key = key.as_ref().to_vec();
        checked(&key)?;
        match self.read(Query::Get { key }, Some(index), consistency).await?.0 {
            Answer::Value { item, .. } => Ok(item),
            _ => Err(Error::Unexpected),
        }
    }

    /// Counts the keys that were in a range at an index.
    ///
    /// # Errors
    /// See [`get_at`](Self::get_at).
    pub async fn count_at(
        &self,
        range: KeyRange,
        index: u64,
        consistency: Consistency,
    ) -> Result<u64, Error> {
        self.count_in(range, Some(index), consistency).await
    }

    /// Runs a query on a past state or on the current one. Also returns the index of that state.
    pub(super) async fn read(
        &self,
        query: Query,
        at: Option<u64>,
        mut consistency: Consistency,
    ) -> Result<(Answer, u64), Error> {
        let Some(index) = at else {
            let reply = self.client.query(query, consistency).await?;
            return Ok((reply.output, reply.index));
        };
        let query = Query::History(history::Query::Past(index, query.into()));
        loop {
            let reply = self.client.query(query.clone(), consistency).await?;
            let Answer::History(answer) = reply.output else { return Err(Error::Unexpected) };
            return match answer {
                Ok(history::Answer::Past(answer)) => Ok((*answer, index)),
                Err(history::Error::Trimmed { oldest }) => Err(Error::Trimmed { oldest }),
                // This server may merely lag.
                Err(_) if consistency == Consistency::Sequential => {
                    consistency = Consistency::Linearizable;
                    continue;
                }
                Err(history::Error::Future { latest }) => Err(Error::FutureIndex { latest }),
                _ => Err(Error::Unexpected),
            };
        }
    }
}
