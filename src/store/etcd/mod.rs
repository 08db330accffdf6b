//! The etcd v3 API over the store's keys, history and sessions.
//!
//! Its own state is [`EtcdState`]: the leases and the alarms. [`EtcdReader`] answers queries and
//! plans writes, and [`EtcdWriter`](writes::EtcdWriter) carries a plan out through the writer of
//! keys.
//!
//! Invariant: an operation is planned as a whole before anything changes, so one that fails has no
//! effect.

mod alarms;
pub(crate) mod events;
pub(crate) mod leases;
pub(crate) mod migration;
mod plan;
mod puts;
pub(crate) mod ranges;
mod rights;
mod sorting;
pub(crate) mod writes;

pub(crate) use alarms::Alarms;
pub(crate) use leases::Leases;
pub(crate) use puts::{PUT, change_values, each_put, operation_in, put_totals};
pub(crate) use ranges::{is_backwards, reads_all, select};
pub(crate) use writes::PlainPut;

use crate::history::History;
use crate::history::horizons::NeededValues;
use crate::history::reads::HistoryReader;
use crate::keys::Keys;
use crate::keys::record::Record;
use crate::quotas::{QuotaMeter, Weight};
use crate::values::Values;
use crate::{Exceeded, Output};
use copycat_engine::SessionId;
use copycat_engine::machine::values::{self, Lack, Reading};
use copycat_engine::machine::{GREAT_EFFORT, QueryContext};
use copycat_protocol::access::{AccessError, Rights, Visible};
use copycat_protocol::store::etcd::{
    Alarm, Error, Found, MissingValues, Operation, Query, Reply, Response, Row, Rows, SortTarget,
    Target, Unread,
};
use plan::Planner;
use std::ops::Range;

/// The result of a command, unless a quota declines it.
pub(crate) type Applied = Result<Result<Response, Exceeded>, Error>;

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
    let meta = record.meta();
    let value = if has_value { record.resident() } else { Some(&[][..]) };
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
fn read_rows(
    all: &impl Rows,
    rows: Range<usize>,
    waits: bool,
) -> Result<Vec<MissingValues>, Unread> {
    let reading = if waits { Reading::Waiting } else { Reading::Cached(None) };
    match values::attempt(reading, || rows.map(|at| all.lacking(at)).collect()) {
        (lacking, None) => Ok(lacking),
        (_, Some(Lack::Cold(_))) => Err(Unread::Cold),
        (_, Some(Lack::Failed(values::Unread::Damaged(_)))) => Err(Unread::Damaged),
        (_, Some(Lack::Failed(values::Unread::Lost(_)))) => Err(Unread::Lost),
        (_, Some(Lack::Failed(_))) => Err(Unread::Gone),
    }
}

/// The state that only the etcd API has.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct EtcdState {
    leases: Leases,
    alarms: Alarms,
}

impl EtcdState {
    pub(crate) fn new(leases: Leases, alarms: Alarms) -> Self {
        Self { leases, alarms }
    }

    pub(crate) fn leases(&self) -> &Leases {
        &self.leases
    }

    pub(crate) fn alarms(&self) -> &Alarms {
        &self.alarms
    }

    pub(crate) fn set_alarm(&mut self, alarm: Alarm, is_raised: bool) -> Result<Response, Error> {
        self.alarms.set(alarm, is_raised)
    }

    /// Removes the lease of a session that has ended.
    pub(crate) fn forget_session(&mut self, session: SessionId) {
        self.leases.forget(session);
    }
}

/// The parts that an [`EtcdView`] reads.
#[derive(Debug)]
struct CopiedParts {
    keys: Keys,
    history: History,
    values: Values,
    /// It is empty, because keys know their leases.
    state: EtcdState,
}

/// The part of a store that one query needs, for a large read on another thread.
#[derive(Debug)]
pub struct EtcdView {
    parts: Box<CopiedParts>,
    /// The maximum size of a transaction's response in bytes.
    transaction_bytes: u64,
}

impl EtcdView {
    /// Returns whether a query may have to read values in the log before it knows its keys.
    #[must_use]
    pub fn compares_values(&self, query: &Query) -> bool {
        let Query::Kv(root) = query else { return false };
        let mut found = false;
        root.visit(&mut |operation| {
            found |= match operation {
                Operation::Range(range) => range.sort_target == SortTarget::Value,
                Operation::Txn { compare, .. } => {
                    compare.iter().any(|check| matches!(check.target, Target::Value(_)))
                }
                Operation::Put(_) | Operation::Delete { .. } => false,
            };
        });
        found && self.parts.values.any_only_in_log()
    }

    /// Answers the query with at most `max_bytes` bytes. If that compares values, it may read the
    /// log, so the caller makes an [attempt](values::attempt).
    #[must_use]
    pub fn read(&self, query: &Query, max_bytes: u64) -> Reply<Found> {
        let max_bytes = match query {
            Query::Kv(Operation::Txn { .. }) => max_bytes.min(self.transaction_bytes),
            _ => max_bytes,
        };
        let CopiedParts { keys, history, values, state } = &*self.parts;
        let reader = EtcdReader::new(keys, history, values, state);
        reader.reply(reader.read_keys(query, max_bytes).unwrap_or(Err(Error::ResponseTooLarge)))
    }
}

/// Answers the queries of the etcd API, and checks its rights.
#[derive(Clone, Copy)]
pub(crate) struct EtcdReader<'a> {
    keys: &'a Keys,
    history: &'a History,
    values: &'a Values,
    leases: &'a Leases,
    alarms: &'a Alarms,
}

impl<'a> EtcdReader<'a> {
    pub(crate) fn new(
        keys: &'a Keys,
        history: &'a History,
        values: &'a Values,
        state: &'a EtcdState,
    ) -> Self {
        Self { keys, history, values, leases: &state.leases, alarms: &state.alarms }
    }

    fn past(&self) -> HistoryReader<'a> {
        HistoryReader::new(self.keys, self.history, self.values)
    }

    /// See [`Store::read_etcd`](crate::Store::read_etcd).
    pub(crate) fn read_or_view(
        &self,
        query: &Query,
        rights: Rights<'_>,
        cost: impl Fn(&Operation) -> u64,
    ) -> Result<Result<Reply<Found>, EtcdView>, AccessError> {
        self.authorize_etcd_query(query, rights)?;
        if let Some(error) = self.hidden_from(query, rights) {
            return Ok(Ok(self.reply(Err(error))));
        }
        let is_short = |operation: &Operation| cost(operation) < GREAT_EFFORT;
        let of_events = matches!(query, Query::Events { .. });
        if (of_events || matches!(query, Query::Kv(operation) if is_short(operation)))
            && let Some(Some(result)) = values::if_cached(|| self.read_keys(query, READ_BYTES))
            && !matches!(result, Err(Error::ResponseTooLarge))
        {
            return Ok(Ok(self.reply(result)));
        }
        let parts = Box::new(CopiedParts {
            keys: self.keys.view(of_events),
            history: self.history.clone(),
            values: self.values.view(),
            state: EtcdState::default(),
        });
        let all_keys = self.keys.sizes().weight.bytes + FRAMING * self.keys.len() as u64;
        Ok(Err(EtcdView { parts, transaction_bytes: TRANSACTION_BYTES.max(2 * all_keys) }))
    }

    pub(crate) fn output(&self, applied: Applied) -> Output {
        match applied {
            Ok(Err(exceeded)) => Output::Exceeded(exceeded),
            Ok(Ok(response)) => Output::Etcd(self.reply(Ok(response))),
            Err(error) => Output::Etcd(self.reply(Err(error))),
        }
    }

    /// Checks that the keys can be compacted at a revision.
    pub(crate) fn check_compact(&self, at: i64) -> Result<(), Error> {
        if at <= self.compacted() {
            Err(self.compacted_error())
        } else if at > self.revision() {
            Err(Error::FutureRevision)
        } else {
            Ok(())
        }
    }

    /// Visits the keys that an operation would write at the next revision, with their weights.
    pub(crate) fn planned_weights(
        &self,
        operation: &Operation,
        mut visit: impl FnMut(&[u8], Weight),
    ) {
        let next = self.history.revisions().latest + 1;
        let Ok((_, writes)) = Planner::make(self, operation, next, RESPONSE_BYTES) else { return };
        for (key, weight) in writes.iter().map(plan::Write::weight) {
            visit(key, weight);
        }
    }

    /// Returns the revision for a response's header.
    pub(crate) fn revision(&self) -> i64 {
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
            Query::Kv(ref operation) => self.history.hides_revision(operation, rights),
            Query::Events { ref keys, start, prev_kv, .. } if start != 0 => {
                let needs = if prev_kv { NeededValues::Both } else { NeededValues::Puts };
                let span = keys.range().span();
                let after = start.max(1).cast_unsigned() - 1;
                self.history.horizons(rights).hides(&span, &Visible::ALL, after, needs)
            }
            _ => None,
        };
        horizon.map(|horizon| self.compacted_at(horizon))
    }

    /// Returns the error for a read from before a horizon. It names a revision to watch from.
    fn compacted_at(&self, horizon: u64) -> Error {
        Error::Compacted { oldest: self.revision().min(horizon.cast_signed()) + 1 }
    }

    /// Answers a query. Returns `None` if it could write.
    pub(crate) fn query_etcd(
        &self,
        query: &Query,
        meter: QuotaMeter<'_>,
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
                let bytes = self.keys.sizes().weight.bytes;
                let is_full = meter.is_full();
                let alarms = self.alarms.list();
                Some(Ok(Response::Status { bytes, is_full, alarms }))
            }
        };
        Ok(result.map(|result| self.reply(result)))
    }

    /// Answers a query with at most `max_bytes` bytes, if it only reads keys or events.
    fn read_keys(&self, query: &Query, max_bytes: u64) -> Option<Result<Found, Error>> {
        Some(match query {
            _ if !self.history.is_replicated() => Err(Error::NotFinalized),
            Query::Kv(operation) if operation.is_read_only() => operation
                .validate()
                .and_then(|()| Planner::make(self, operation, 0, max_bytes))
                .map(|(outcome, _)| Found::Kv(outcome)),
            Query::Events { keys, start, prev_kv, bytes } => {
                self.events(&keys.range().span(), *start, *prev_kv, *bytes, max_bytes)
            }
            _ => return None,
        })
    }
}
