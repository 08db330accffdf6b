//! The API of the product's own state machine: keys and the operations on them.

use super::{Client, Consistency, Error, Reply};
use crate::store::{
    Command, Condition, Item, KeyRange, Listed, Operation, OperationOutput, Output, Predicate,
    Query, Scan, Store,
};
use copycat_protocol::store::limits::{KEY_BYTES, is_content_type};
use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::Duration;

/// The longest value, in bytes. It is the same as in the HTTP API, so that either can write what
/// the other can.
const VALUE: usize = 1024 * 1024;
/// The most keys that one command deletes by prefix. Servers refuse more.
pub(super) const DELETED_KEYS: u64 = 10_000;
/// The most bytes in a page, far below the limit of a frame.
const PAGE_BYTES: u64 = 4 * 1024 * 1024;
/// The most bytes that a transaction may read.
pub(super) const READ_BYTES: u64 = 4 * 1024 * 1024;
/// The media type of values written without one.
pub(super) const CONTENT_TYPE: &str = "application/octet-stream";

/// The future of a call.
pub(super) type Call<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send + 'a>>;

/// Keys, watches and locks on top of a [`Client`]. Clones share its session.
#[derive(Clone, Debug)]
pub struct Keys {
    pub(super) client: Client<Store>,
}

/// The result of setting a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    /// The key's version: the index of its last change.
    pub version: u64,
    /// True if the key did not exist before.
    pub created: bool,
}

/// A part of a list of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The keys in order, including prefixes that stand for several keys.
    pub items: Vec<Listed>,
    /// The start of the next page, or `None` if this is the last one.
    pub next: Option<Vec<u8>>,
    /// The index of the state that was read.
    pub index: u64,
}

/// The result of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// True if the condition held and `then` was executed, false if `otherwise` was.
    pub succeeded: bool,
    /// The results of the operations, in order.
    pub results: Vec<OperationOutput>,
    /// The transaction's index, which is the version of the keys it put.
    pub index: u64,
}

pub(super) fn checked(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() || key.len() > KEY_BYTES { Err(Error::BadName) } else { Ok(()) }
}

pub(super) fn checked_value(value: &[u8], content_type: &str) -> Result<(), Error> {
    let is_large = value.len() > VALUE || !is_content_type(content_type);
    if is_large { Err(Error::TooLarge) } else { Ok(()) }
}

/// Converts an output that reports a failure, or that does not fit the command, into an error.
pub(super) fn failed(output: &Output) -> Error {
    match output {
        Output::ConditionFailed { version } => Error::ConditionFailed { version: *version },
        Output::TokenStale { .. } => Error::TokenStale,
        Output::TooManyWatches => Error::TooManyWatches,
        Output::ResultTooLarge | Output::RangeTooLarge => Error::ResultTooLarge,
        Output::Held { .. } => Error::LockHeld,
        Output::NotANumber | Output::OutOfRange => Error::NotANumber,
        Output::SessionNotOpen { .. } => Error::SessionNotOpen,
        _ => Error::Unexpected,
    }
}

impl Keys {
    /// Connects to the cluster that these servers belong to, with a session of its own.
    ///
    /// # Errors
    /// See [`Builder::connect`](super::Builder::connect).
    pub async fn connect(
        servers: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Self, Error> {
        Ok(Self::new(Client::builder(servers).connect().await?))
    }

    /// Creates the API on top of a client. All instances on one client share its locks: only one of
    /// their callers at a time can have each.
    #[must_use]
    pub fn new(client: Client<Store>) -> Self {
        Self { client }
    }

    /// Returns the underlying client.
    #[must_use]
    pub fn client(&self) -> &Client<Store> {
        &self.client
    }

    pub(super) async fn command(&self, command: Command) -> Result<Reply<Output>, Error> {
        self.client.submit(command).await
    }

    /// Reads a key. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// See [`Client::query`].
    pub async fn get(
        &self,
        key: impl AsRef<[u8]>,
        consistency: Consistency,
    ) -> Result<Option<Item>, Error> {
        let key = key.as_ref().to_vec();
        checked(&key)?;
        match self.client.query(Query::Get { key }, consistency).await?.output {
            crate::store::Answer::Value { item, .. } => Ok(item),
            _ => Err(Error::Unexpected),
        }
    }

    /// Sets a key. The returned request can be refined, and takes effect when it is awaited.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Vec<u8>>) -> Put<'_> {
        Put {
            keys: self,
            key: key.as_ref().to_vec(),
            value: value.into(),
            content_type: CONTENT_TYPE.into(),
            ttl: Duration::ZERO,
            ephemeral: false,
            condition: Condition::Always,
            guard: None,
        }
    }

    /// Deletes a key. The returned request can be refined, and takes effect when it is awaited.
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Delete<'_> {
        Delete { keys: self, key: key.as_ref().to_vec(), condition: Condition::Always, guard: None }
    }

    /// Deletes the first `limit` keys with this prefix in one step, at most 10,000. Returns the
    /// number of deleted keys, and whether there are more.
    ///
    /// # Errors
    /// See [`Client::submit`]. An empty prefix gives [`Error::BadName`]: to delete all keys, pass
    /// `KeyRange::default()` to [`delete_range`](Self::delete_range).
    pub async fn delete_prefix(
        &self,
        prefix: impl AsRef<[u8]>,
        limit: u64,
    ) -> Result<(u64, bool), Error> {
        checked(prefix.as_ref())?;
        let prefix = prefix.as_ref().to_vec();
        let limit = limit.min(DELETED_KEYS);
        match self.command(Command::DeletePrefix { prefix, limit }).await?.output {
            Output::DeletedMany { deleted, more } => Ok((deleted, more)),
            other => Err(failed(&other)),
        }
    }

    /// Lists the keys with this prefix. An empty prefix matches all keys. The returned request can
    /// be refined, and is sent when it is awaited.
    pub fn list(&self, prefix: impl AsRef<[u8]>) -> List<'_> {
        let scan = Scan {
            range: KeyRange::of_prefix(prefix.as_ref().to_vec()),
            from: None,
            descending: false,
            limit: u64::MAX,
            max_bytes: PAGE_BYTES,
            separator: None,
            values: true,
        };
        List { keys: self, scan, is_page: false, at: None, consistency: Consistency::Linearizable }
    }

    /// Executes `then` if the condition holds, else `otherwise`, atomically.
    ///
    /// # Errors
    /// See [`Client::submit`]. Returns [`Error::ResultTooLarge`] if the operations would read more
    /// than 4 MiB.
    pub async fn transaction(
        &self,
        condition: Predicate,
        then: Vec<Operation>,
        otherwise: Vec<Operation>,
    ) -> Result<Transaction, Error> {
        for operation in then.iter().chain(&otherwise) {
            match operation {
                Operation::Put { key, value, content_type, .. }
                | Operation::PutEphemeral { key, value, content_type, .. }
                | Operation::PutKeeping { key, value, content_type, .. } => {
                    checked(key)?;
                    checked_value(value, content_type)?;
                }
                Operation::Delete { key } | Operation::Get { key } | Operation::Add { key, .. } => {
                    checked(key)?;
                }
                Operation::DeleteRange { .. }
                | Operation::DeleteAll { .. }
                | Operation::List(_)
                | Operation::ListAll(_) => {}
            }
        }
        let command = Command::Transaction { condition, then, otherwise, max_bytes: READ_BYTES };
        let answer = self.command(command).await?;
        match answer.output {
            Output::Transaction { succeeded, results } => {
                Ok(Transaction { succeeded, results, index: answer.index })
            }
            other => Err(failed(&other)),
        }
    }
}

/// Makes a command depend on a lock, if a guard is given.
pub(super) fn guarded(command: Command, guard: Option<(Vec<u8>, u64)>) -> Command {
    match guard {
        Some((lock, token)) => Command::Guarded { lock, token, command: Box::new(command) },
        None => command,
    }
}

/// A request to set a key.
#[derive(Debug)]
#[must_use = "nothing is done before this is awaited"]
pub struct Put<'a> {
    keys: &'a Keys,
    key: Vec<u8>,
    value: Vec<u8>,
    content_type: String,
    ttl: Duration,
    ephemeral: bool,
    condition: Condition,
    /// The lock that must be held, and its token.
    pub(super) guard: Option<(Vec<u8>, u64)>,
}

impl Put<'_> {
    /// Deletes the key after this time, measured by the cluster. The TTL is at least 1 ms, and
    /// fractions of a millisecond are rounded up.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl = ttl.max(Duration::from_millis(1));
        self
    }

    /// Binds the key to this client's session: it is deleted when the session ends.
    pub fn ephemeral(mut self) -> Self {
        self.ephemeral = true;
        self
    }

    /// Sets the media type of the value: `application/octet-stream` by default.
    pub fn content_type(mut self, content_type: impl Into<String>) -> Self {
        self.content_type = content_type.into();
        self
    }

    /// Sets the key only if it does not exist.
    pub fn if_absent(mut self) -> Self {
        self.condition = Condition::Absent;
        self
    }

    /// Sets the key only if it exists in this version.
    pub fn if_version(mut self, version: u64) -> Self {
        self.condition = Condition::Versions(vec![version]);
        self
    }
}

/// A command on one key, and the lock that guards it.
type OfOneKey<'a> = (&'a Keys, Command, Option<(Vec<u8>, u64)>);

impl<'a> Put<'a> {
    pub(super) fn into_command(self) -> Result<OfOneKey<'a>, Error> {
        let Self { keys, key, value, content_type, ttl, ephemeral, condition, guard } = self;
        checked(&key)?;
        checked_value(&value, &content_type)?;
        let ttl_ms = u64::try_from(ttl.as_micros().div_ceil(1000)).unwrap_or(u64::MAX);
        let put =
            Command::Put { key, value, content_type, ttl_ms, ephemeral, keep: false, condition };
        Ok((keys, put, guard))
    }
}

impl<'a> IntoFuture for Put<'a> {
    type Output = Result<Written, Error>;
    type IntoFuture = Call<'a, Written>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (keys, put, guard) = self.into_command()?;
            let answer = keys.command(guarded(put, guard)).await?;
            match answer.output {
                Output::Put { created } => Ok(Written { version: answer.index, created }),
                other => Err(failed(&other)),
            }
        })
    }
}

/// A request to delete a key.
#[derive(Debug)]
#[must_use = "nothing is done before this is awaited"]
pub struct Delete<'a> {
    keys: &'a Keys,
    key: Vec<u8>,
    condition: Condition,
    /// The lock that must be held, and its token.
    pub(super) guard: Option<(Vec<u8>, u64)>,
}

impl Delete<'_> {
    /// Deletes the key only if it exists in this version.
    pub fn if_version(mut self, version: u64) -> Self {
        self.condition = Condition::Versions(vec![version]);
        self
    }
}

impl<'a> Delete<'a> {
    pub(super) fn into_command(self) -> Result<OfOneKey<'a>, Error> {
        let Self { keys, key, condition, guard } = self;
        checked(&key)?;
        Ok((keys, Command::Delete { key, condition }, guard))
    }
}

impl<'a> IntoFuture for Delete<'a> {
    /// The version that the key had, or `None` if it did not exist.
    type Output = Result<Option<u64>, Error>;
    type IntoFuture = Call<'a, Option<u64>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (keys, delete, guard) = self.into_command()?;
            match keys.command(guarded(delete, guard)).await?.output {
                Output::Deleted { version } => Ok(version),
                other => Err(failed(&other)),
            }
        })
    }
}

/// A request to list keys.
#[derive(Debug)]
#[must_use = "nothing is done before this is awaited"]
pub struct List<'a> {
    keys: &'a Keys,
    scan: Scan,
    /// True if the caller has set a limit.
    is_page: bool,
    at: Option<u64>,
    consistency: Consistency,
}

impl List<'_> {
    /// Starts the page at this key: the `next` of the previous page.
    pub fn start(mut self, key: impl AsRef<[u8]>) -> Self {
        self.scan.from = Some(key.as_ref().to_vec());
        self
    }

    /// Lists only keys before this one.
    pub fn end(mut self, key: impl AsRef<[u8]>) -> Self {
        self.scan.range.end = Some(key.as_ref().to_vec());
        self
    }

    /// Lists the last key first. A page then starts at the greatest of its keys.
    pub fn descending(mut self) -> Self {
        self.scan.descending = true;
        self
    }

    /// Asks for one page of at most so many items. A page also has at most 4 MiB, or a single key.
    /// Without a limit, the list is whole and of one state. Its later parts are read from the
    /// history, with the errors of [`Keys::get_at`].
    pub fn limit(mut self, limit: u64) -> Self {
        self.scan.limit = limit;
        self.is_page = true;
        self
    }

    /// Folds keys that contain this separator after the prefix: those that are equal up to the
    /// separator become one item.
    pub fn separator(mut self, separator: impl AsRef<[u8]>) -> Self {
        self.scan.separator = Some(separator.as_ref().to_vec());
        self
    }

    /// Lists the keys as they were at an index, with the errors of [`Keys::get_at`]. Pass the
    /// `index` of the first page to read all later pages from the same state.
    pub fn at(mut self, index: u64) -> Self {
        self.at = Some(index);
        self
    }

    /// Leaves the values out.
    pub fn without_values(mut self) -> Self {
        self.scan.values = false;
        self
    }

    /// Sets the consistency of the read: linearizable by default.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }
}

impl<'a> IntoFuture for List<'a> {
    type Output = Result<Page, Error>;
    type IntoFuture = Call<'a, Page>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { keys, mut scan, is_page, mut at, consistency } = self;
            let mut all = Vec::new();
            loop {
                let (answer, index) = keys.read(Query::list(scan.clone()), at, consistency).await?;
                let crate::store::Answer::Page { items, next } = answer else {
                    return Err(Error::Unexpected);
                };
                all.extend(items);
                if is_page || next.is_none() {
                    return Ok(Page { items: all, next, index });
                }
                scan.from = next;
                at = Some(index);
            }
        })
    }
}
