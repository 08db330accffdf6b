//! Observers of a lock: they learn who holds it, and take no part.

use super::locks::checked;
use super::{Consistency, Error, Keys};
use crate::store::{Answer, HolderState, Query};
use async_std::task;
use std::time::Duration;

/// The interval at which an observer asks. Its client has all operations answered in order, so a
/// server cannot hold the question until there is news.
const INTERVAL: Duration = Duration::from_millis(200);

impl Keys {
    /// Returns the holders of a lock, with their tokens and values. There are none if nobody has
    /// the lock.
    ///
    /// # Errors
    /// See [`Client::query`](super::Client::query).
    pub async fn holders(
        &self,
        name: impl AsRef<[u8]>,
        consistency: Consistency,
    ) -> Result<Vec<HolderState>, Error> {
        checked(name.as_ref())?;
        let query = Query::LockState { lock: name.as_ref().to_vec(), most: u64::MAX };
        match self.client.query(query, consistency).await?.output {
            Answer::LockState { lock, .. } => Ok(lock.map_or_else(Vec::new, |lock| lock.holders)),
            _ => Err(Error::Unexpected),
        }
    }

    /// Observes who holds a lock, such as the leader of an election.
    pub fn observe(&self, name: impl AsRef<[u8]>) -> Observer {
        Observer { keys: self.clone(), name: name.as_ref().to_vec(), seen: None }
    }
}

/// An observer of a lock. It asks the connected server five times a second.
#[derive(Debug)]
pub struct Observer {
    keys: Keys,
    name: Vec<u8>,
    seen: Option<Vec<HolderState>>,
}

impl Observer {
    /// Returns the holders of the lock as soon as they, or their values, are others than at the
    /// last call. The first call returns at once. Holders between two calls may be missed.
    ///
    /// # Errors
    /// See [`Client::query`](super::Client::query). The observer can be asked again after an error.
    pub async fn next(&mut self) -> Result<Vec<HolderState>, Error> {
        loop {
            let consistency = match self.seen {
                None => Consistency::Linearizable,
                Some(_) => Consistency::Sequential,
            };
            let holders = self.keys.holders(&self.name, consistency).await?;
            if self.seen.as_ref() != Some(&holders) {
                self.seen = Some(holders.clone());
                return Ok(holders);
            }
            task::sleep(INTERVAL).await;
        }
    }
}
