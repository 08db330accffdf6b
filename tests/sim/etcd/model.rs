//! A model of the etcd API that keeps a full copy of the keys for each revision.

use copycat_protocol::store::etcd::*;
use std::collections::{BTreeMap, BTreeSet};

type State = BTreeMap<Vec<u8>, KeyValue>;

pub(super) struct Model {
    pub(super) states: BTreeMap<i64, State>,
    pub(super) leases: BTreeSet<i64>,
    pub(super) compacted: i64,
}

fn select(state: &State, keys: &Keys) -> Vec<KeyValue> {
    state.values().filter(|kv| keys.range().contains(&kv.key)).cloned().collect()
}

/// A command in progress.
struct Draft {
    state: State,
    index: i64,
    revision: i64,
}

impl Model {
    pub(super) fn new() -> Self {
        Self { states: [(1, State::new())].into(), leases: BTreeSet::new(), compacted: -1 }
    }

    pub(super) fn revision(&self) -> i64 {
        *self.states.keys().next_back().unwrap()
    }

    pub(super) fn at(&self, revision: i64) -> &State {
        self.states.range(..=revision).next_back().unwrap().1
    }

    pub(super) fn apply(&mut self, command: &Command, index: i64) -> Reply {
        let revision = self.revision();
        let mut draft = Draft { state: self.at(revision).clone(), index, revision };
        let result = match *command {
            Command::Kv(ref operation) => self.run(operation, &mut draft).map(Response::Kv),
            Command::Compact(at) if at <= self.compacted => {
                Err(Error::Compacted { oldest: self.compacted })
            }
            Command::Compact(at) if at > revision => Err(Error::FutureRevision),
            Command::Compact(at) => {
                self.compacted = at;
                Ok(Response::Done)
            }
            Command::Grant { id, ttl } if self.leases.insert(id) => Ok(Response::Lease { id, ttl }),
            Command::Grant { .. } => Err(Error::LeaseExists),
            Command::KeepAlive(id) if self.leases.contains(&id) => {
                Ok(Response::Lease { id, ttl: super::TTL })
            }
            Command::Revoke(id) if self.leases.remove(&id) => {
                draft.state.retain(|_, kv| kv.lease != id);
                draft.revision = if draft.state == *self.at(revision) { revision } else { index };
                Ok(Response::Done)
            }
            Command::KeepAlive(_) | Command::Revoke(_) => Err(Error::LeaseNotFound),
            Command::KeepAlives(ref ids) => Ok(Response::Renewed(
                ids.iter().map(|id| self.leases.contains(id).then_some(super::TTL)).collect(),
            )),
            Command::Alarm { .. } => unreachable!("the workload raises no alarms"),
        };
        if result.is_ok() {
            self.states.insert(draft.revision, draft.state);
        }
        Reply { revision: self.revision(), result }
    }

    fn run(&self, operation: &Operation, draft: &mut Draft) -> Result<Outcome, Error> {
        Ok(match operation {
            Operation::Range(range) => {
                let state = match range.revision {
                    0 => &draft.state,
                    at if at > self.revision() => return Err(Error::FutureRevision),
                    at if at >= self.compacted => self.at(at),
                    _ => return Err(Error::Compacted { oldest: self.compacted }),
                };
                let mut kvs = select(state, &range.keys);
                let count = kvs.len().try_into().unwrap();
                kvs.truncate(range.limit.try_into().unwrap());
                Outcome::Range { revision: draft.revision, kvs, more: count > range.limit, count }
            }
            Operation::Put(put) => {
                if put.lease != 0 && !self.leases.contains(&put.lease) {
                    return Err(Error::LeaseNotFound);
                }
                let old = draft.state.get(&put.key);
                let value = match put.ignore_value {
                    true => &old.ok_or(Error::KeyNotFound)?.value,
                    false => &put.value,
                };
                let kv = KeyValue {
                    key: put.key.clone(),
                    create_revision: old.map_or(draft.index, |it| it.create_revision),
                    mod_revision: draft.index,
                    version: old.map_or(1, |it| it.version + 1),
                    value: value.clone(),
                    lease: put.lease,
                };
                draft.revision = draft.index;
                let prev_kv = draft.state.insert(put.key.clone(), kv).filter(|_| put.prev_kv);
                Outcome::Put { revision: draft.revision, prev_kv }
            }
            Operation::Delete { keys, .. } => {
                let prev_kvs = select(&draft.state, keys);
                for kv in &prev_kvs {
                    draft.state.remove(&kv.key);
                    draft.revision = draft.index;
                }
                let deleted = prev_kvs.len().try_into().unwrap();
                Outcome::Delete { revision: draft.revision, deleted, prev_kvs }
            }
            // The workload compares only whether keys exist.
            Operation::Txn { compare, success, failure } => {
                let succeeded = !select(self.at(self.revision()), &compare[0].keys).is_empty();
                let branch = if succeeded { success } else { failure };
                let responses = branch.iter().map(|it| self.run(it, draft));
                Outcome::Txn { succeeded, responses: responses.collect::<Result<_, _>>()? }
            }
        })
    }

    /// Returns all events that are kept, sorted by revision and key.
    pub(super) fn events(&self) -> Vec<Event> {
        let mut events = Vec::new();
        for (&mod_revision, after) in self.states.range(self.compacted.max(2)..) {
            let before = self.at(mod_revision - 1);
            let keys: BTreeSet<_> = before.keys().chain(after.keys()).collect();
            for key in keys.into_iter().filter(|&key| before.get(key) != after.get(key)) {
                let gone = KeyValue { key: key.clone(), mod_revision, ..KeyValue::default() };
                let kv = after.get(key).cloned().unwrap_or(gone);
                let has_previous = mod_revision > self.compacted && kv.version != 1;
                let prev_kv = before.get(key).filter(|_| has_previous).cloned();
                events.push(Event { is_delete: kv.version == 0, kv, prev_kv });
            }
        }
        events
    }
}
