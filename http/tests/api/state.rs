//! The state of the in-memory backend: keys, and commands of every kind.

use crate::fake_locks::Locks;
use crate::fake_sessions::{Done, Session};
use copycat_http::{
    Answer, ClusterEvent, Command, EntryView, Event, Item, Listed, Listing, LockRequest, Operation,
    OperationOutput, Output, Poll, Predicate, Query, Read, Refusal, Told,
};
use copycat_protocol::store::import::Preview;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct State {
    pub(crate) index: u64,
    keys: BTreeMap<Vec<u8>, Item>,
    pub(crate) sessions: BTreeMap<u64, Session>,
    pub(crate) locks: Locks,
    /// Requests with their replies, by idempotency key.
    pub(crate) done: BTreeMap<String, Done>,
    pub(crate) feed: Vec<ClusterEvent>,
    /// The member's HTTP address.
    pub(crate) http: Option<String>,
    /// The index of each key's last change, including deletions.
    pub(crate) changed: BTreeMap<Vec<u8>, u64>,
    pub(crate) log: Vec<EntryView>,
    /// The error with which requests fail, if any.
    pub(crate) failure: Option<Refusal>,
    /// Number of reads that still succeed before `failure` applies.
    pub(crate) good_reads: u64,
    /// True if there is a snapshot to back up.
    pub(crate) has_snapshot: bool,
    /// Number of backup pieces that were created.
    pub(crate) pieces_given: Arc<AtomicU64>,
    /// True if the backup fails midway.
    pub(crate) backup_breaks_off: bool,
    /// True if reads of the log get no answer.
    pub(crate) log_is_silent: bool,
    /// The leader that the server knows, and whether it cannot be asked.
    pub(crate) leader: Option<u64>,
    pub(crate) is_cut_off: bool,
    /// True if the server answers requests itself, and does not forward them to server 2.
    pub(crate) serves_all: bool,
    /// True if the server is not ready.
    pub(crate) unready: bool,
    /// The time since the last keep-alive of every session.
    pub(crate) session_age_ms: u64,
    /// The calls of the backend with their arguments, if they are recorded. The backend then has
    /// the newest feature level, and carries out no command.
    pub(crate) calls: Option<Vec<String>>,
    pub(crate) timeouts: Vec<Duration>,
    pub(crate) reads: Vec<Read>,
    /// The options of the first read of each wait for a key.
    pub(crate) looks: Vec<Read>,
    pub(crate) waits: Vec<(Option<u64>, Duration)>,
    pub(crate) polls: Vec<Poll>,
    /// The quotas that were set or removed, in order.
    pub(crate) quotas: Vec<copycat_protocol::store::quotas::Quota>,
    pub(crate) usage: copycat_protocol::store::quotas::Usage,
    /// The queries of the history, and their answers in order. After those, there is no history.
    pub(crate) past_queries: Vec<(copycat_protocol::store::history::Query, Read)>,
    pub(crate) past_answers: std::collections::VecDeque<copycat_protocol::store::Answer>,
    /// The quota that commands exceed, if any.
    pub(crate) exceeded: Option<copycat_protocol::store::quotas::Exceeded>,
}

impl State {
    /// Returns the error with which the current request must fail, if any.
    pub(crate) fn failing(&mut self) -> Option<Refusal> {
        if self.good_reads > 0 {
            self.good_reads -= 1;
            return None;
        }
        self.failure.clone()
    }

    pub(crate) fn item(&self, key: &[u8]) -> Option<Item> {
        self.keys.get(key).cloned()
    }

    pub(crate) fn item_mut(&mut self, key: &[u8]) -> Option<&mut Item> {
        self.keys.get_mut(key)
    }

    pub(crate) fn all_keys(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.keys.keys()
    }

    fn version(&self, key: &[u8]) -> Option<u64> {
        self.keys.get(key).map(|item| item.version)
    }

    /// Appends a command to the log and applies it.
    pub(crate) fn commit(&mut self, command: Command, session: Option<u64>) -> Output {
        self.log(&command);
        self.apply(command, session)
    }

    pub(crate) fn log(&mut self, command: &Command) {
        self.index += 1;
        self.log.push(EntryView {
            session: None,
            token_id: None,
            index: self.index,
            term: 3,
            time_ms: 1_700_000_000_000 + self.index,
            kind: "command",
            mode: "release",
            bytes: 100,
            command: Some(Told::Keys(command.clone())),
        });
    }

    pub(crate) fn put(
        &mut self,
        key: Vec<u8>,
        value: Vec<u8>,
        content_type: String,
        ttl_ms: u64,
        session: Option<u64>,
    ) -> bool {
        let version = self.index;
        let created_index = self.keys.get(&key).map_or(version, |item| item.created_index);
        self.changed.insert(key.clone(), version);
        let created = !self.keys.contains_key(&key);
        self.tell(&key, |watch, values| Event::Put {
            watch,
            key: key.clone(),
            value: values.then(|| value.clone().into()),
            content_type: content_type.clone(),
            version,
            created,
        });
        let session = session.unwrap_or(0);
        self.keys.insert(
            key.clone(),
            Item { key, value, content_type, version, created_index, ttl_ms, session },
        );
        created
    }

    pub(crate) fn delete(&mut self, key: &[u8]) -> Option<u64> {
        let gone = self.keys.remove(key)?;
        self.changed.insert(key.to_vec(), self.index);
        let version = gone.version;
        self.tell(key, |watch, _| Event::Delete { watch, key: key.to_vec(), version });
        Some(version)
    }

    /// Lets a key expire.
    pub(crate) fn expire(&mut self, key: &[u8]) {
        self.index += 1;
        let gone = self.keys.remove(key).expect("it exists");
        self.tell(key, |watch, _| Event::Expire {
            watch,
            key: key.to_vec(),
            version: gone.version,
        });
    }

    /// Returns the ephemeral keys of a session.
    pub(crate) fn ephemeral(&self, session: u64) -> Vec<Vec<u8>> {
        self.keys
            .values()
            .filter(|item| item.session == session)
            .map(|item| item.key.clone())
            .collect()
    }

    pub(crate) fn delete_ephemeral(&mut self, session: u64) {
        for key in self.ephemeral(session) {
            self.delete(&key);
        }
    }

    pub(crate) fn apply(&mut self, command: Command, session: Option<u64>) -> Output {
        match command {
            Command::Put { key, condition, .. }
            | Command::Delete { key, condition }
            | Command::Add { key, condition, .. }
            | Command::Touch { key, condition, .. }
                if !condition.holds(self.version(&key)) =>
            {
                Output::ConditionFailed { version: self.version(&key) }
            }
            Command::Put { key, value, content_type, ttl_ms, ephemeral, .. } => {
                let session = session.filter(|_| ephemeral);
                assert!(session.is_some() || !ephemeral, "an ephemeral key has a session");
                Output::Put { created: self.put(key, value, content_type, ttl_ms, session) }
            }
            Command::Delete { key, .. } => Output::Deleted { version: self.delete(&key) },
            Command::DeletePrefix { prefix, limit } => {
                let matching: Vec<_> =
                    self.keys.keys().filter(|key| key.starts_with(&prefix)).cloned().collect();
                let some = matching.iter().take(usize::try_from(limit).expect("a small number"));
                let deleted = some.filter(|key| self.delete(key).is_some()).count() as u64;
                Output::DeletedMany { deleted, more: (matching.len() as u64) > deleted }
            }
            Command::Transaction { condition, then, otherwise, max_bytes } => {
                let succeeded = self.predicate(&condition);
                match self.bound(if succeeded { then } else { otherwise }, session) {
                    Ok(chosen) => self.transaction(succeeded, chosen, max_bytes),
                    Err(output) => output,
                }
            }
            Command::Batch(commands) => Output::Batch(
                commands.into_iter().map(|command| self.apply(command, session)).collect(),
            ),
            Command::Guarded { lock, token, command } => match self.locks.holds(&lock, token) {
                true => self.apply(*command, session),
                false => Output::TokenStale { holders: self.locks.holders(&lock) },
            },
            Command::Watch { target, values, .. } => {
                self.watch(session.expect("a session"), target, values)
            }
            Command::Unwatch { watch } => {
                let session =
                    self.sessions.get_mut(&session.expect("a session")).expect("it lives");
                Output::Unwatched { existed: session.watches.remove(&watch).is_some() }
            }
            Command::Unlock { lock, token } => {
                self.unlock(session.expect("a session"), &lock, token)
            }
            Command::Revoke { lock, session } => self.revoke(session, &lock),
            Command::Dismiss { lock, session, .. } => self.dismiss(session, &lock),
            Command::Acquire { lock, mode, queue, .. } => {
                let (wait, permits, value) = (None, None, None);
                let request =
                    LockRequest { lock, mode, wait, queue, permits, value, refuse_deadlock: false };
                self.lock_at_once(&request, session.expect("a session"))
            }
            Command::Claim { lock, mode, queue, permits, value, .. } => {
                let request = LockRequest {
                    lock,
                    mode,
                    wait: None,
                    queue,
                    permits,
                    value,
                    refuse_deadlock: false,
                };
                self.lock_at_once(&request, session.expect("a session"))
            }
            Command::SetLockValue { lock, token, value } => {
                self.set_lock_value(session.expect("a session"), &lock, token, value)
            }
            // Tests with real servers cover it.
            Command::Downgrade { .. } => Output::LockNotFound,
            Command::Inline { .. } | Command::Resync { .. } | Command::BoundEvents { .. } => {
                Output::Done
            }
            Command::Lock { .. } => unreachable!("of version 0.1.0"),
            other => self.special(other, session),
        }
    }

    fn transaction(&mut self, succeeded: bool, chosen: Vec<Operation>, max_bytes: u64) -> Output {
        let (keys, changed) = (self.keys.clone(), self.changed.clone());
        let results: Vec<_> =
            chosen.into_iter().map(|operation| self.operation(operation)).collect();
        let bytes = |result: &OperationOutput| match result {
            OperationOutput::Value(Some(item)) => item.value.len() as u64,
            _ => 0,
        };
        if results.iter().map(bytes).sum::<u64>() > max_bytes {
            (self.keys, self.changed) = (keys, changed);
            return Output::ResultTooLarge;
        }
        Output::Transaction { succeeded, results }
    }

    fn predicate(&self, predicate: &Predicate) -> bool {
        match predicate {
            Predicate::All(all) => all.iter().all(|p| self.predicate(p)),
            Predicate::Any(any) => any.iter().any(|p| self.predicate(p)),
            Predicate::Not(not) => !self.predicate(not),
            Predicate::Version { key, version } => self.version(key).unwrap_or(0) == *version,
            Predicate::Exists { key, exists } => self.keys.contains_key(key) == *exists,
            Predicate::Value { key, value } => {
                self.keys.get(key).is_some_and(|item| item.value == *value)
            }
            Predicate::Lock { lock, token } => self.locks.holds(lock, *token),
            other => self.special_predicate(other),
        }
    }

    fn operation(&mut self, operation: Operation) -> OperationOutput {
        match operation {
            Operation::Put { key, value, content_type, ttl_ms } => {
                OperationOutput::Put { created: self.put(key, value, content_type, ttl_ms, None) }
            }
            Operation::Delete { key } => OperationOutput::Deleted { version: self.delete(&key) },
            Operation::Get { key } => OperationOutput::Value(self.item(&key)),
            other => self.special_operation(other),
        }
    }

    pub(crate) fn ask(&self, query: Query) -> Answer {
        let Query::List(Listing { prefix, start, limit, max_bytes, separator, values }) = query
        else {
            return match query {
                Query::Get { key } => Answer::Value { item: self.item(&key), changed: 0 },
                Query::Details { key, .. } => {
                    Answer::Details { item: self.item(&key), changed_by: None, changed_at_ms: None }
                }
                Query::Scan(scan) => self.scan(&scan),
                Query::Import(_) => {
                    let (imported, differences) = Default::default();
                    Answer::Import(Ok(Preview {
                        imported,
                        exceeded: None,
                        differences,
                        next: None,
                    }))
                }
                Query::Count { .. } => self.count(&query),
                Query::LockState { lock, .. } => {
                    let (lock, changed) = self.lock_state(&lock);
                    Answer::LockState { lock, changed }
                }
                Query::LockStates { after, limit } => self.lock_states(after.as_deref(), limit),
                other => unreachable!("{other:?}"),
            };
        };
        let (mut items, mut bytes) = (Vec::<Listed>::new(), 0);
        let matching = self.keys.iter().filter(|(key, _)| key.starts_with(&prefix));
        for (key, item) in
            matching.filter(|(key, _)| start.as_ref().is_none_or(|start| *key >= start))
        {
            let found = separator.as_ref().and_then(|separator| {
                let at = key[prefix.len()..]
                    .windows(separator.len())
                    .position(|part| part == separator)?;
                Some(key[..prefix.len() + at + separator.len()].to_vec())
            });
            let listed = match found {
                Some(folded) => Listed::Prefix(folded),
                None if values => Listed::Key(item.clone()),
                None => Listed::Key(Item { value: Vec::new(), ..item.clone() }),
            };
            if items.last() == Some(&listed) {
                continue;
            }
            bytes += match &listed {
                Listed::Key(item) => item.key.len() + item.value.len(),
                Listed::Prefix(prefix) => prefix.len(),
            } as u64;
            if items.len() as u64 >= limit || (!items.is_empty() && bytes > max_bytes) {
                return Answer::Page { items, next: Some(key.clone()) };
            }
            items.push(listed);
        }
        Answer::Page { items, next: None }
    }
}
