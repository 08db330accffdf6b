//! Numbers, queues, ranges, and writes that return what was there before.

use super::keys::{
    CONTENT_TYPE, Call, DELETED_KEYS, Delete, Keys, Put, READ_BYTES, Written, checked,
    checked_value, failed, guarded,
};
use super::{Consistency, Error, LockGuard};
use crate::store::{Answer, Command, Condition, Item, KeyRange, Output, Query};
use std::future::IntoFuture;
use std::time::Duration;

/// The longest prefix of a key that the cluster names, in bytes.
const PREFIX: usize = 4069;

/// Returns a lifetime in milliseconds of at least 1.
pub(super) fn milliseconds(ttl: Duration) -> u64 {
    u64::try_from(ttl.as_micros().div_ceil(1000)).unwrap_or(u64::MAX).max(1)
}

impl Keys {
    /// Adds to a key whose value is a decimal integer. A key that does not exist counts as 0. The
    /// returned request can be refined, and takes effect when it is awaited. It returns the sum.
    pub fn add(&self, key: impl AsRef<[u8]>, by: i64) -> Add<'_> {
        let key = key.as_ref().to_vec();
        Add { keys: self, key, by, ttl_ms: 0, condition: Condition::Always, guard: None }
    }

    /// Resets a key's TTL. Its value and its version stay. Returns the version, or `None` if the
    /// key does not exist.
    ///
    /// # Errors
    /// See [`Client::submit`](super::Client::submit).
    pub async fn touch(&self, key: impl AsRef<[u8]>, ttl: Duration) -> Result<Option<u64>, Error> {
        let key = key.as_ref().to_vec();
        let ttl_ms = milliseconds(ttl);
        checked(&key)?;
        let touch = Command::Touch { key, ttl_ms, condition: Condition::Always };
        match self.command(touch).await?.output {
            Output::Touched { version } => Ok(Some(version)),
            Output::KeyNotFound => Ok(None),
            other => Err(failed(&other)),
        }
    }

    /// Creates a key of its own below a prefix, such as an item of a queue. Such keys are listed in
    /// the order of their creation. Returns the key.
    ///
    /// # Errors
    /// See [`Client::submit`](super::Client::submit).
    pub async fn create(
        &self,
        prefix: impl AsRef<[u8]>,
        value: impl Into<Vec<u8>>,
    ) -> Result<Vec<u8>, Error> {
        let prefix = prefix.as_ref().to_vec();
        let value = value.into();
        if prefix.len() > PREFIX {
            return Err(Error::BadName);
        }
        checked_value(&value, CONTENT_TYPE)?;
        let content_type = CONTENT_TYPE.to_string();
        let create = Command::Create { prefix, value, content_type, ttl_ms: 0, ephemeral: false };
        match self.command(create).await?.output {
            Output::Created { key } => Ok(key),
            other => Err(failed(&other)),
        }
    }

    /// Deletes the first key with this prefix and returns it: the next item of a queue. Returns
    /// `None` if there is no such key.
    ///
    /// # Errors
    /// See [`Client::submit`](super::Client::submit). An empty prefix gives [`Error::BadName`].
    pub async fn take(&self, prefix: impl AsRef<[u8]>) -> Result<Option<Item>, Error> {
        checked(prefix.as_ref())?;
        let delete = Command::DeletePrefix { prefix: prefix.as_ref().to_vec(), limit: 1 };
        let take = Command::Returning { command: Box::new(delete), max_bytes: READ_BYTES };
        match self.command(take).await?.output {
            Output::Returned { items, .. } => Ok(items.into_iter().next()),
            other => Err(failed(&other)),
        }
    }

    /// Deletes the first `limit` keys in a range in one step, at most 10,000. Returns the number of
    /// deleted keys, and whether there are more.
    ///
    /// # Errors
    /// See [`Client::submit`](super::Client::submit).
    pub async fn delete_range(&self, range: KeyRange, limit: u64) -> Result<(u64, bool), Error> {
        let limit = limit.min(DELETED_KEYS);
        match self.command(Command::DeleteRange { range, limit }).await?.output {
            Output::DeletedMany { deleted, more } => Ok((deleted, more)),
            other => Err(failed(&other)),
        }
    }

    /// Counts the keys in a range. Beyond a million, each further million is counted at a later
    /// state.
    ///
    /// # Errors
    /// See [`Client::query`](super::Client::query).
    pub async fn count(&self, range: KeyRange, consistency: Consistency) -> Result<u64, Error> {
        self.count_in(range, None, consistency).await
    }

    pub(super) async fn count_in(
        &self,
        range: KeyRange,
        at: Option<u64>,
        consistency: Consistency,
    ) -> Result<u64, Error> {
        let mut total = 0;
        let mut from = None;
        loop {
            let query = Query::Count { range: range.clone(), from };
            let Answer::Count { count, next } = self.read(query, at, consistency).await?.0 else {
                return Err(Error::Unexpected);
            };
            total += count;
            if next.is_none() {
                return Ok(total);
            }
            from = next;
        }
    }
}

impl Put<'_> {
    /// Sets the key, and also returns it as it was before.
    ///
    /// # Errors
    /// See [`Client::submit`](super::Client::submit).
    pub async fn returning(self) -> Result<(Written, Option<Item>), Error> {
        let (keys, command, guard) = self.into_command()?;
        let (output, before, version) = returned(keys, command, guard).await?;
        match output {
            Output::Put { created } => Ok((Written { version, created }, before)),
            other => Err(failed(&other)),
        }
    }
}

impl Delete<'_> {
    /// Deletes the key and returns it as it was, or `None` if it did not exist.
    ///
    /// # Errors
    /// See [`Client::submit`](super::Client::submit).
    pub async fn returning(self) -> Result<Option<Item>, Error> {
        let (keys, command, guard) = self.into_command()?;
        let (output, before, _) = returned(keys, command, guard).await?;
        match output {
            Output::Deleted { .. } => Ok(before),
            other => Err(failed(&other)),
        }
    }
}

/// Executes a command on one key. Returns its output, the key as it was before, and the index.
async fn returned(
    keys: &Keys,
    command: Command,
    guard: Option<(Vec<u8>, u64)>,
) -> Result<(Output, Option<Item>, u64), Error> {
    let command = Command::Returning { command: Box::new(command), max_bytes: READ_BYTES };
    let answer = keys.command(guarded(command, guard)).await?;
    Ok(match answer.output {
        Output::Returned { output, items } => (*output, items.into_iter().next(), answer.index),
        output => (output, None, answer.index),
    })
}

/// A request to add to a number.
#[derive(Debug)]
#[must_use = "nothing is done before this is awaited"]
pub struct Add<'a> {
    keys: &'a Keys,
    key: Vec<u8>,
    by: i64,
    ttl_ms: u64,
    condition: Condition,
    /// The lock that must be held, and its token.
    guard: Option<(Vec<u8>, u64)>,
}

impl Add<'_> {
    /// Deletes the key after this time, unless it has a TTL or a session already.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl_ms = milliseconds(ttl);
        self
    }

    /// Adds only if the key exists in this version.
    pub fn if_version(mut self, version: u64) -> Self {
        self.condition = Condition::Versions(vec![version]);
        self
    }

    /// Adds only if the guard's lock is still held with its token.
    pub fn guarded_by(mut self, guard: &LockGuard) -> Self {
        self.guard = Some((guard.name().to_vec(), guard.token()));
        self
    }
}

impl<'a> IntoFuture for Add<'a> {
    /// The sum, which is the key's value now.
    type Output = Result<i64, Error>;
    type IntoFuture = Call<'a, i64>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { keys, key, by, ttl_ms, condition, guard } = self;
            checked(&key)?;
            let add = Command::Add { key, by, ttl_ms, condition };
            match keys.command(guarded(add, guard)).await?.output {
                Output::Added { value } => Ok(value),
                other => Err(failed(&other)),
            }
        })
    }
}
