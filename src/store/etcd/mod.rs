//! The etcd v3 API over the store's keys, history and sessions.

mod alarms;
mod command;
pub(crate) mod events;
mod leases;
mod migration;
mod plan;
mod puts;
pub(crate) mod ranges;
mod rights;
mod sorting;
mod writes;

pub(crate) use alarms::Alarms;
pub(crate) use leases::Leases;
pub(crate) use puts::{PUT, change_values, each_put, load, operation_in};
pub(crate) use ranges::{is_backwards, reads_all, select};
pub(crate) use writes::PlainPut;

use crate::history::horizons::Needs;
use crate::{Record, Store};
use copycat_engine::machine::values::{self, Lack, Reading};
use copycat_engine::machine::{GREAT_EFFORT, QueryContext};
use copycat_protocol::access::{AccessError, Rights, Visible};
use copycat_protocol::store::etcd::{
    Error, Found, Lacking, Operation, Query, Reply, Response, Row, Rows, SortTarget, Target, Unread,
};
use copycat_protocol::store::quotas::Exceeded;
use plan::Plan;
use std::ops::Range;

/// The result of a command, unless a quota declines it.
type Applied = Result<Result<Response, Exceeded>, Error>;

/// The maximum size of a response in bytes, so that it fits into a message between servers. It
/// decides outcomes, so a change needs a new feature level.
const RESPONSE_BYTES: u64 = 16 * 1024 * 1024;
/// The size in bytes above which keys and events are read from an [`EtcdView`].
const READ_BYTES: u64 = 4 * 1024 * 1024;
/// The size in bytes that the response of a read-only transaction may have, or twice that of all
/// keys. Each of its 128 ranges could otherwise list them again, and the lists take memory.
const TRANSACTION_BYTES: u64 = 128 * 1024 * 1024;
/// The bytes that a key takes in a response beside its name and its value.
const FRAMING: u64 = 64;

fn row(record: &Record, has_value: bool) -> Row<'_> {
    let (meta, value) = (record.meta(), if has_value { record.resident() } else { Some(&[][..]) });
    Row {
        key: record.key(),
        create_revision: meta.created_index.cast_signed(),
        mod_revision: meta.version.cast_signed(),
        version: meta.rewrites.cast_signed() + 1,
        value: value.unwrap_or_default(),
        unread: if value.is_none() { record.value_len() } else { 0 },
        lease: leases::shown(&meta),
    }
}

/// Implements [`Rows::read`].
fn read_rows(all: &impl Rows, rows: Range<usize>, waits: bool) -> Result<Vec<Lacking>, Unread> {
    let reading = if waits { Reading::Waiting } else { Reading::Cached(None) };
    match values::attempt(reading, || rows.map(|at| all.lacking(at)).collect()) {
        (lacking, None) => Ok(lacking),
        (_, Some(Lack::Cold(_))) => Err(Unread::Cold),
        (_, Some(Lack::Failed(values::Unread::Damaged(_)))) => Err(Unread::Damaged),
        (_, Some(Lack::Failed(values::Unread::Lost(_)))) => Err(Unread::Lost),
        (_, Some(Lack::Failed(_))) => Err(Unread::Gone),
    }
}

/// The part of a store that one query needs, for a large read on another thread.
#[derive(Debug)]
pub struct EtcdView {
    store: Box<Store>,
    /// The maximum size of a transaction's response in bytes.
    transaction_room: u64,
}

impl EtcdView {
    /// Returns whether a query may have to read values in the log before it knows its keys.
    #[must_use]
    pub fn compares_values(&self, query: &Query) -> bool {
        let (Query::Kv(whole), mut found) = (query, false) else { return false };
        whole.visit(&mut |operation| {
            found |= match operation {
                Operation::Range(range) => range.sort_target == SortTarget::Value,
                Operation::Txn { compare, .. } => {
                    compare.iter().any(|it| matches!(it.target, Target::Value(_)))
                }
                Operation::Put(_) | Operation::Delete { .. } => false,
            };
        });
        found && self.store.values.any_unread()
    }

    /// Answers the query with at most `room` bytes. If that compares values, it may read the log,
    /// so the caller makes an [attempt](values::attempt).
    #[must_use]
    pub fn read(&self, query: &Query, room: u64) -> Reply<Found> {
        let room = match query {
            Query::Kv(Operation::Txn { .. }) => room.min(self.transaction_room),
            _ => room,
        };
        self.store.reply(self.store.read_keys(query, room).unwrap_or(Err(Error::ResponseTooLarge)))
    }
}

impl Store {
    /// Answers a query of keys or events without copying them, or returns a view if that would take
    /// long. Events are for a running watch, which a compaction does not end.
    ///
    /// # Errors
    /// Returns the right that the caller lacks.
    pub fn read_etcd(
        &self,
        query: &Query,
        rights: Rights<'_>,
    ) -> Result<Result<Reply<Found>, EtcdView>, AccessError> {
        self.authorize_etcd_query(query, rights)?;
        if let Some(error) = self.hidden_from(query, rights) {
            return Ok(Ok(self.reply(Err(error))));
        }
        let is_short = |it: &Operation| self.of_etcd_operation(it) < GREAT_EFFORT;
        let of_events = matches!(query, Query::Events { .. });
        if (of_events || matches!(query, Query::Kv(operation) if is_short(operation)))
            && let Some(Some(result)) = values::if_cached(|| self.read_keys(query, READ_BYTES))
            && !matches!(result, Err(Error::ResponseTooLarge))
        {
            return Ok(Ok(self.reply(result)));
        }
        let store = Box::new(Self {
            keys: self.keys.clone(),
            history: self.history.clone(),
            removed: if of_events { self.removed.clone() } else { Default::default() },
            is_extended: self.is_extended,
            values: self.values.view(),
            ..Self::default()
        });
        let all_keys = self.sizes.weight.bytes + FRAMING * self.keys.len() as u64;
        Ok(Err(EtcdView { store, transaction_room: TRANSACTION_BYTES.max(2 * all_keys) }))
    }

    /// Returns the revision for a response's header.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.history.revisions().latest.max(1).cast_signed()
    }

    /// Returns the revision of the last compaction, which is -1 in a new etcd.
    fn compacted(&self) -> i64 {
        self.history.revisions().compacted.map_or(-1, u64::cast_signed)
    }

    fn reply<R>(&self, result: Result<R, Error>) -> Reply<R> {
        Reply { revision: self.revision(), result }
    }

    /// Returns the error for a query that needs a value which is hidden from the caller.
    fn hidden_from(&self, query: &Query, rights: Rights<'_>) -> Option<Error> {
        let horizon = match *query {
            Query::Kv(ref operation) => self.hides_revision(operation, rights),
            Query::Events { ref keys, start, prev_kv, .. } if start != 0 => {
                let needs = if prev_kv { Needs::Both } else { Needs::Puts };
                let (span, after) = (keys.range().span(), start.max(1).cast_unsigned() - 1);
                self.history.horizons(rights).hides((&span, &Visible::ALL), after, needs)
            }
            _ => None,
        };
        horizon.map(|it| self.compacted_at(it))
    }

    /// Returns the error for a read from before a horizon. It names a revision to watch from.
    fn compacted_at(&self, horizon: u64) -> Error {
        Error::Compacted { oldest: self.revision().min(horizon.cast_signed()) + 1 }
    }

    /// Answers a query. Returns `None` if it could write.
    pub(crate) fn query_etcd(
        &self,
        query: &Query,
        context: &QueryContext<'_>,
    ) -> Result<Option<Reply>, AccessError> {
        self.authorize_etcd_query(query, context.rights)?;
        if let Some(error) = self.hidden_from(query, context.rights) {
            return Ok(Some(self.reply(Err(error))));
        }
        let result = match *query {
            Query::Events { start, .. } if start != 0 && self.misses_compacted(start.max(1)) => {
                Some(Err(self.compacted_events()))
            }
            Query::Kv(_) | Query::Events { .. } => {
                self.read_keys(query, READ_BYTES).map(|found| found.map(Found::copied))
            }
            Query::TimeToLive { id, keys } => Some(self.time_to_live(id, keys, context.sessions)),
            Query::Leases => Some(self.leases.list(context.sessions)),
            Query::Status => {
                let bytes = self.sizes.weight.bytes;
                let is_full = self.is_full();
                let alarms = self.alarms.0.iter().copied().collect();
                Some(Ok(Response::Status { bytes, is_full, alarms }))
            }
        };
        Ok(result.map(|result| self.reply(result)))
    }

    /// Answers a query with at most `room` bytes, if it only reads keys or events.
    fn read_keys(&self, query: &Query, room: u64) -> Option<Result<Found, Error>> {
        Some(match query {
            _ if !self.is_extended => Err(Error::NotFinalized),
            Query::Kv(operation) if operation.is_read_only() => operation
                .validate()
                .and_then(|()| Plan::make(self, operation, 0, room))
                .map(|(outcome, _)| Found::Kv(outcome)),
            Query::Events { keys, start, prev_kv, bytes } => {
                self.events(&keys.range().span(), *start, *prev_kv, (*bytes, room))
            }
            _ => return None,
        })
    }
}
