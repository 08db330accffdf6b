//! The dispatch of queries to their subjects.

use crate::{Answer, LISTED, LockView, Query, Record, SessionId, Store, keys, locks, query_rights};
use copycat_engine::machine::QueryContext;
use copycat_protocol::access::{AccessError, Right, Space, Visible};
use std::sync::Arc;

impl Store {
    /// Returns a key with its value, for an answer.
    pub(crate) fn item(&self, record: &Record) -> crate::Item {
        record.item(Some(self.values.reader()))
    }

    /// Answers a [`Query::Details`] with the record of its key.
    pub(crate) fn details(&self, record: Option<&Record>, value: bool) -> Answer {
        Answer::Details {
            item: record.map(|record| record.item(value.then_some(self.values.reader()))),
            changed_by: record.and_then(Record::author).map(String::from),
            changed_at_ms: record.and_then(|record| self.history.time_of_put(record)),
        }
    }

    /// Answers a query with the caller's rights. Returns `None` if it is not valid.
    pub(crate) fn answer(
        &self,
        query: Query,
        context: &QueryContext<'_>,
    ) -> Result<Option<Answer>, AccessError> {
        let visible = &query_rights::visible(&query, context.rights)?;
        let mut answer = match query {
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
            Query::Details { key, value } => self.details(self.keys.get(key.as_slice()), value),
            Query::List(listing) => self.scan(keys::list::scan_of(listing), visible),
            Query::Changes(follow) => {
                Answer::Changes(self.changes_for(&follow, visible, context.rights))
            }
            Query::Scan(scan) => self.scan(scan, visible),
            Query::Count { range, from } => self.count(&range, from, visible),
            Query::Lock { lock } => {
                Answer::Lock(self.locks.get(&lock).map(|found| found.view(&lock)))
            }
            Query::Locks { after, limit } => {
                self.list_locks(after.as_deref(), limit.min(keys::list::ITEMS), visible)
            }
            Query::Holdings { session, limit } => {
                self.holdings(session, limit, query_rights::both(context.rights))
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
            Query::Wait { lock, session, mode, index, server, is_due } => Answer::Wait {
                place: self.place_of_wait(&lock, (session, mode), index, is_due),
                was_absent: self.absences.get(&server).is_some_and(|&at| at > index),
            },
            Query::Waited { lock, session } => Answer::Waited(self.waited_ms(&lock, session)),
            Query::OwnLock { session } => {
                let may = |it: &&[u8]| context.rights.check(Space::Locks, it, Right::Read).is_ok();
                Answer::OwnLock(self.own_lock(session).filter(may).map(<[u8]>::to_vec))
            }
            Query::HasOrphans(host) => {
                Answer::HasOrphans(!self.hosted(|other| host.replaces(other)).is_empty())
            }
            Query::Import(import) if !import.is_valid() => return Ok(None),
            Query::Import(import) => Answer::Import(self.preview_import(&import, context.index)),
            Query::Quotas => Answer::Quotas(self.usage(context)),
            Query::History(query) => {
                return Ok(self.query_history(query, context)?.map(Answer::History));
            }
            Query::Etcd(query) => return Ok(self.query_etcd(&query, context)?.map(Answer::Etcd)),
        };
        locks::add_names(&mut answer, context.sessions);
        Ok(Some(answer))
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
        visible: query_rights::Both<'_>,
    ) -> Answer {
        let limit = usize::try_from(limit.min(keys::list::ITEMS)).unwrap_or(usize::MAX);
        let [keys, locks] = visible.map(|visible| self.parts.get(&session).zip(visible));
        let keys = keys.map(|(part, visible)| {
            let onward = |start: &[u8]| part.keys.between(start, None);
            let keys =
                query_rights::only_visible(onward(&[]), onward, |record| record.key(), visible);
            keys.take(limit).map(|record| record.key().to_vec()).collect()
        });
        let locks = locks.map(|(part, visible)| {
            let onward = |start: &[u8]| part.locks.range(Arc::<[u8]>::from(start)..);
            let names = query_rights::only_visible(onward(&[]), onward, |name| name, visible);
            let holds =
                |name: &Vec<u8>| self.locks.get(name).is_some_and(|it| it.token(session).is_some());
            names.map(|name| name.to_vec()).filter(holds).take(limit).collect()
        });
        Answer::Holdings { locks: locks.unwrap_or_default(), keys: keys.unwrap_or_default() }
    }
}
