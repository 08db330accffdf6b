//! The dispatch of each query to the parts that it reads.

use crate::keys::record::Record;
use crate::write::import::ImportPlanner;
use crate::{Answer, Query, Store, keys, locks, query_rights};
use copycat_engine::SessionId;
use copycat_engine::machine::QueryContext;
use copycat_protocol::access::{AccessError, Right, Space};

impl Store {
    /// Answers a query with the caller's rights. Returns `None` if it is not valid.
    pub(crate) fn answer(
        &self,
        query: Query,
        context: &QueryContext<'_>,
    ) -> Result<Option<Answer>, AccessError> {
        let visible = &query_rights::visible(&query, context.rights)?;
        let mut answer = match query {
            Query::Get { key } => match self.keys.get(key.as_slice()) {
                Some(record) => Answer::Value {
                    item: Some(self.values.item(record)),
                    changed: record.version(),
                },
                None => Answer::Value { item: None, changed: self.keys.removals().last(&key) },
            },
            Query::Meta { key } => {
                let record = self.keys.get(key.as_slice());
                let changed_by = record.and_then(Record::author).map(String::from);
                Answer::Meta { item: record.map(|record| self.values.item(record)), changed_by }
            }
            Query::Details { key, value } => {
                self.history_reader().details(self.keys.get(key.as_slice()), value)
            }
            Query::List(listing) => {
                self.keys.scan(keys::list::scan_of(listing), self.values.resolver(), visible)
            }
            Query::Changes(follow) => {
                Answer::Changes(self.history_reader().changes_for(&follow, visible, context.rights))
            }
            Query::Scan(scan) => self.keys.scan(scan, self.values.resolver(), visible),
            Query::Count { range, from } => self.keys.count_visible(&range, from, visible),
            Query::Lock { lock } => {
                Answer::Lock(self.locks.get(&lock).map(|found| found.view(&lock)))
            }
            Query::Locks { after, limit } => {
                self.locks.list_locks(after.as_deref(), limit.min(keys::list::ITEMS), visible)
            }
            Query::Holdings { session, limit } => {
                self.holdings(session, limit, query_rights::visible_names(context.rights))
            }
            Query::Stays { lock, session } => {
                Answer::Stays(self.locks.get(&lock).is_some_and(|lock| lock.stays_queued(session)))
            }
            Query::Place { lock, session, mode, view } => {
                Answer::Place(self.locks.session_status(&lock, session, mode, view))
            }
            Query::LockState { lock, most } => self.locks.lock_state(&lock, most),
            Query::LockStates { after, limit } => {
                self.locks.list_lock_states(after.as_deref(), limit.min(keys::list::ITEMS), visible)
            }
            Query::LockDelay { session } => Answer::LockDelay(self.locks.delay_ms(session)),
            Query::Wait { lock, session, mode, index, server, is_due } => Answer::Wait {
                place: self.locks.wait_status(&lock, session, mode, index, is_due),
                was_absent: self.locks.was_absent(server, index),
            },
            Query::Waited { lock, session } => Answer::Waited(self.locks.waited_ms(&lock, session)),
            Query::OwnLock { session } => {
                let may =
                    |name: &&[u8]| context.rights.check(Space::Locks, name, Right::Read).is_ok();
                Answer::OwnLock(self.locks.own_lock(session).filter(may).map(<[u8]>::to_vec))
            }
            Query::HasOrphans(host) => {
                Answer::HasOrphans(!self.locks.hosted(|other| host.replaces(other)).is_empty())
            }
            Query::Import(import) if !import.is_valid() => return Ok(None),
            Query::Import(import) => {
                let planner = ImportPlanner::new(&self.keys, &self.history, &self.values);
                Answer::Import(planner.preview_import(&import, context.index, self.meter()))
            }
            Query::Quotas => Answer::Quotas(self.meter().usage(context)),
            Query::History(query) => {
                let answer =
                    self.history_reader().query_history(query, &self.undo_planner(), context)?;
                return Ok(answer.map(Answer::History));
            }
            Query::Etcd(query) => {
                let reply = self.etcd_reader().query_etcd(&query, self.meter(), context)?;
                return Ok(reply.map(Answer::Etcd));
            }
        };
        locks::add_names(&mut answer, context.sessions);
        Ok(Some(answer))
    }

    /// Returns the first visible keys of a session, and the first visible locks that it holds.
    fn holdings(
        &self,
        session: SessionId,
        limit: u64,
        visible: query_rights::VisibleNames<'_>,
    ) -> Answer {
        let limit = usize::try_from(limit.min(keys::list::ITEMS)).unwrap_or(usize::MAX);
        let [visible_keys, visible_locks] = visible;
        let keys = self.keys.of_session(session).zip(visible_keys).map(|(owned, visible)| {
            let onward = |start: &[u8]| owned.between(start, None);
            let keys =
                query_rights::only_visible(onward(&[]), onward, |record| record.key(), visible);
            keys.take(limit).map(|record| record.key().to_vec()).collect()
        });
        let locks = visible_locks.map(|visible| self.locks.held_by(session, limit, visible));
        Answer::Holdings { locks: locks.unwrap_or_default(), keys: keys.unwrap_or_default() }
    }
}
