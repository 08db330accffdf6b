//! The dispatch of queries to their subjects.

use crate::{Answer, LockView, Query, Record, SessionId, Store, access, history, keys};
use copycat_engine::machine::{QueryContext, decode_operation};
use copycat_extension::{self as extension, Query as Extended};
use copycat_protocol::access::{AccessError, ClusterRight, Right, Space, Visible};
use copycat_protocol::audit::Subjects;
use std::sync::Arc;

/// Number of holders and waiters after which a page of locks ends, so that an answer has a bounded
/// size. The last lock of a page is complete.
pub(crate) const LISTED: usize = 4096;

/// Adds the keys and locks of an encoded query to an audit record.
pub(crate) fn add_subjects(query: &[u8], subjects: &mut Subjects) {
    match extension::decode(query) {
        None => decode_operation(query).iter().for_each(|it| access::add_subjects(it, subjects)),
        Some(Extended::History(query)) => history::queries::add_query_subjects(&query, subjects),
        Some(Extended::Etcd(query)) => query.add_subjects(subjects),
        Some(Extended::Wait { lock, .. } | Extended::Waited { lock, .. }) => {
            subjects.add("lock", &lock);
        }
        Some(Extended::Quotas | Extended::HasOrphans(_)) => {}
    }
}

impl Store {
    /// Returns a key with its value, for an answer.
    pub(crate) fn item(&self, record: &Record) -> crate::Item {
        record.item(Some(self.values.reader()))
    }

    /// Answers a query. Lists contain only the visible names.
    pub(crate) fn answer(&self, query: Query, visible: &Visible<'_>) -> Answer {
        match query {
            Query::Get { key } => match self.keys.get(key.as_slice()) {
                Some(record) => {
                    Answer::Value { item: Some(self.item(record)), changed: record.version() }
                }
                None => Answer::Value { item: None, changed: self.removed.last(&key) },
            },
            Query::Meta { key } => {
                let record = self.keys.get(key.as_slice());
                let changed_by = record.and_then(Record::author).map(String::from);
                Answer::Meta { item: record.map(|record| self.item(record)), changed_by }
            }
            Query::List(listing) => self.scan(keys::list::scan_of(listing), visible),
            Query::Changes(follow) => Answer::Changes(self.changes(&follow, visible)),
            Query::Scan(scan) => self.scan(scan, visible),
            Query::Count { range, from } => self.count(&range, from, visible),
            Query::Lock { lock } => {
                Answer::Lock(self.locks.get(&lock).map(|found| found.view(&lock)))
            }
            Query::Locks { after, limit } => {
                self.list_locks(after.as_deref(), limit.min(keys::list::ITEMS), visible)
            }
            Query::Holdings { session, limit } => {
                self.holdings(session, limit, [Some(Visible::ALL); 2])
            }
            Query::Stays { lock, session } => Answer::Stays(
                self.locks.get(&lock).is_some_and(|lock| lock.keeps_place_of(session)),
            ),
            Query::Place { lock, session, mode, view } => {
                Answer::Place(self.place(&lock, session, mode, view))
            }
            Query::LockState { lock, most } => self.lock_state(&lock, most),
            Query::LockStates { after, limit } => {
                self.list_lock_states(after.as_deref(), limit.min(keys::list::ITEMS), visible)
            }
            Query::LockDelay { session } => {
                Answer::LockDelay(self.parts.get(&session).map_or(0, |part| part.lock_delay_ms))
            }
        }
    }

    /// Answers a query with the caller's rights. Returns `None` if it is malformed.
    pub(crate) fn answer_extended(
        &self,
        query: Extended,
        context: &QueryContext<'_>,
    ) -> Result<Option<extension::Answer>, AccessError> {
        Ok(Some(match query {
            Extended::Wait { lock, session, mode, index, server, is_due } => {
                context.rights.check(Space::Locks, &lock, Right::Read)?;
                let place = self.place_of_wait(&lock, (session, mode), index, is_due);
                let was_absent = self.absences.get(&server).is_some_and(|&at| at > index);
                extension::Answer::Wait { place, was_absent }
            }
            Extended::Waited { lock, session } => {
                context.rights.check(Space::Locks, &lock, Right::Read)?;
                extension::Answer::Waited(self.waited_ms(&lock, session))
            }
            Extended::HasOrphans(host) => {
                context.rights.check_cluster(ClusterRight::Admin)?;
                extension::Answer::HasOrphans(!self.hosted(|other| host.replaces(other)).is_empty())
            }
            Extended::History(query) => match self.query_history(query, context)? {
                Some(answer) => extension::Answer::History(answer),
                None => return Ok(None),
            },
            Extended::Etcd(query) => match self.query_etcd(&query, context)? {
                Some(reply) => extension::Answer::Etcd(reply),
                None => return Ok(None),
            },
            Extended::Quotas => {
                context.rights.check_cluster(ClusterRight::Read)?;
                extension::Answer::Quotas(self.usage(context))
            }
        }))
    }

    pub(crate) fn of_extended_query(&self, query: Extended) -> u64 {
        match query {
            Extended::History(query) => self.effort_of_history_query(query),
            Extended::Etcd(query) => self.effort_of_etcd_query(&query),
            Extended::Quotas
            | Extended::Wait { .. }
            | Extended::Waited { .. }
            | Extended::HasOrphans(_) => 1,
        }
    }

    fn list_locks(&self, after: Option<&[u8]>, limit: u64, visible: &Visible<'_>) -> Answer {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let mut rest = self.visible_locks(after, visible);
        let (mut locks, mut listed) = (Vec::<LockView>::new(), 0);
        while locks.len() < limit
            && listed < LISTED
            && let Some((name, lock)) = rest.next()
        {
            let view = lock.view(name);
            listed += view.holders.len() + view.queue.len();
            locks.push(view);
        }
        let next = rest.next().and_then(|_| locks.last().map(|view| view.lock.clone()));
        Answer::Locks { locks, next }
    }

    /// Returns the first visible keys of a session, and the first visible locks that it holds.
    pub(crate) fn holdings(
        &self,
        session: SessionId,
        limit: u64,
        visible: access::Both<'_>,
    ) -> Answer {
        let limit = usize::try_from(limit.min(keys::list::ITEMS)).unwrap_or(usize::MAX);
        let [keys, locks] = visible.map(|visible| self.parts.get(&session).zip(visible));
        let keys = keys.map(|(part, visible)| {
            let onward = |start: &[u8]| part.keys.between(start, None);
            let keys = access::only_visible(onward(&[]), onward, |record| record.key(), visible);
            keys.take(limit).map(|record| record.key().to_vec()).collect()
        });
        let locks = locks.map(|(part, visible)| {
            let onward = |start: &[u8]| part.locks.range(Arc::<[u8]>::from(start)..);
            let names = access::only_visible(onward(&[]), onward, |name| name, visible);
            let holds =
                |name: &Vec<u8>| self.locks.get(name).is_some_and(|it| it.token(session).is_some());
            names.map(|name| name.to_vec()).filter(holds).take(limit).collect()
        });
        Answer::Holdings { locks: locks.unwrap_or_default(), keys: keys.unwrap_or_default() }
    }
}
