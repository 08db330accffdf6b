//! Watches: the sessions that get events about a key.
//!
//! This part touches no other. A writer tells it of each change, and locks send their events
//! through it, since both share the queue of a session.
//!
//! # Invariants
//! - A session has at most one watch per key and one per prefix. `by_session` names exactly these.
//! - `lengths` counts the watched prefixes by their length.
//! - A session without watches is in `by_session` only if it has subscribed.

mod bulk_deletes;
mod resync;
mod rights;

pub(crate) use rights::may_get;
pub(crate) mod snapshot;

use crate::keys::record::Record;
use crate::{Event, Output, Target};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, GREAT_EFFORT};
use copycat_protocol::access::{Right, Space};
use imbl::OrdMap;
use resync::Resyncs;
use std::collections::BTreeMap;

/// Maximum total size of the events of one entry, in bytes, up to which they carry values. Each
/// session that wants the value gets a copy, so one large value could otherwise take all memory.
/// Part of the replicated state.
const VALUE_BYTES: u64 = 64 * 1024 * 1024;
/// The number of prefixes that are looked up in a step of cost.
const LOOKUPS_PER_STEP: u64 = 4;
/// The number of prefixes after which an estimate assumes the worst.
const MOST_LOOKUPS: usize = 256;

/// The bytes of a watch. Most are the first node of its target's tree of watchers. Quotas depend on
/// this estimate, so a change needs a new feature level.
const WATCH: u64 = 512;

/// Returns the memory of a watch. Both its session and the index of watches have the target.
fn watch_bytes((Target::Key(name) | Target::Prefix(name)): &Target) -> u64 {
    WATCH + 2 * name.len() as u64
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Watcher {
    watch: u64,
    values: bool,
}

type Watchers = BTreeMap<SessionId, Watcher>;

/// A watch as its session has it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Watch {
    target: Target,
    /// True if its events carry values.
    values: bool,
}

/// The watches of one session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SessionWatches {
    /// By their numbers.
    watches: OrdMap<u64, Watch>,
    /// True once the session has subscribed: see [`resync`].
    resyncs: bool,
}

type BySession = OrdMap<SessionId, SessionWatches>;

/// All watches, by their targets and by their sessions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Watches {
    by_key: BTreeMap<Vec<u8>, Watchers>,
    by_prefix: BTreeMap<Vec<u8>, Watchers>,
    lengths: BTreeMap<usize, usize>,
    by_session: BySession,
    /// The number of the latest watch.
    last_watch: u64,
    resyncs: Resyncs,
    /// The memory of all watches in bytes.
    bytes: u64,
}

/// A change of a key.
pub(crate) enum Change<'a> {
    /// `value` may read the log, so it is called only for a watch that wants it. A lost value
    /// is `None`.
    Put {
        record: &'a Record,
        value: &'a dyn Fn() -> Option<&'a [u8]>,
        created: bool,
    },
    Delete {
        version: u64,
    },
    Expire {
        version: u64,
    },
}

impl Change<'_> {
    /// Returns the size of the new value in bytes.
    fn value_bytes(&self) -> u64 {
        if let Self::Put { record, .. } = self { record.value_len() as u64 } else { 0 }
    }

    fn event(&self, watcher: Watcher, key: &[u8]) -> Event {
        let Watcher { watch, values } = watcher;
        let key = key.to_vec();
        match *self {
            Change::Put { record, value, created } => Event::Put {
                watch,
                key,
                value: values.then(value).flatten().map(serde_bytes::ByteBuf::from),
                content_type: record.content_type().to_string(),
                version: record.version(),
                created,
            },
            Change::Delete { version } => Event::Delete { watch, key, version },
            Change::Expire { version } => Event::Expire { watch, key, version },
        }
    }
}

impl Watches {
    /// Returns the cost of finding the watches of a key, and of sending them a change.
    pub(crate) fn cost(&self, key: &[u8]) -> u64 {
        let prefixes = self.lengths.keys().map_while(|&length| key.get(..length));
        let lookups = prefixes.clone().take(MOST_LOOKUPS).count();
        if lookups == MOST_LOOKUPS {
            return GREAT_EFFORT;
        }
        let watchers = prefixes.filter_map(|prefix| self.by_prefix.get(prefix));
        let notified: usize = watchers.chain(self.by_key.get(key)).map(Watchers::len).sum();
        notified as u64 + lookups as u64 / LOOKUPS_PER_STEP
    }

    /// Returns whether there are more watches than this.
    fn exceed(&self, count: u64) -> bool {
        let mut all = self.by_prefix.values().chain(self.by_key.values());
        all.try_fold(count, |left, watchers| left.checked_sub(watchers.len() as u64)).is_none()
    }

    /// Sends an event to each session that watches this key.
    pub(crate) fn publish(
        &mut self,
        key: &[u8],
        change: &Change<'_>,
        context: &mut Context<Event>,
    ) {
        let is_old = context.settings().is_none();
        let mut publish = |watchers: &Watchers| {
            if self.resyncs.cover(watchers.values().map(|watcher| watcher.watch), context.index()) {
                return;
            }
            for (&session, &watcher) in watchers {
                if !context.may(session, Right::Read, Space::Keys, key) {
                    continue;
                }
                let fits = context.event_bytes() + change.value_bytes() <= VALUE_BYTES;
                let values = watcher.values && (fits || is_old);
                let watcher = Watcher { values, ..watcher };
                let event = || change.event(watcher, key);
                self.resyncs.send(&self.by_session, session, Some(watcher.watch), event, context);
            }
        };
        self.by_key.get(key).into_iter().for_each(&mut publish);
        for &length in self.lengths.keys().take_while(|&&length| length <= key.len()) {
            self.by_prefix.get(&key[..length]).into_iter().for_each(&mut publish);
        }
    }

    fn of(&mut self, target: &Target) -> &mut Watchers {
        match target {
            Target::Key(key) => self.by_key.entry(key.clone()).or_default(),
            Target::Prefix(prefix) => {
                if !self.by_prefix.contains_key(prefix) {
                    *self.lengths.entry(prefix.len()).or_default() += 1;
                }
                self.by_prefix.entry(prefix.clone()).or_default()
            }
        }
    }

    fn remove(&mut self, session: SessionId, target: &Target) {
        self.bytes -= watch_bytes(target);
        let watchers = self.of(target);
        watchers.remove(&session);
        if !watchers.is_empty() {
            return;
        }
        match target {
            Target::Key(key) => {
                self.by_key.remove(key);
            }
            Target::Prefix(prefix) => {
                self.by_prefix.remove(prefix);
                if let Some(count) = self.lengths.get_mut(&prefix.len()) {
                    *count -= 1;
                    if *count == 0 {
                        self.lengths.remove(&prefix.len());
                    }
                }
            }
        }
    }

    /// Sends a session an event about a lock, for which the events of its watches make room.
    pub(crate) fn publish_lock_event(
        &mut self,
        session: SessionId,
        event: Event,
        context: &mut Context<Event>,
    ) {
        self.resyncs.send(&self.by_session, session, None, || event, context);
    }

    pub(crate) fn watch(
        &mut self,
        session: SessionId,
        target: Target,
        values: bool,
        limit: u64,
        index: u64,
    ) -> Output {
        if session == 0 {
            return Output::NoSession;
        }
        let had = self.count_of(session);
        let known = match &target {
            Target::Key(key) => self.by_key.get(key),
            Target::Prefix(prefix) => self.by_prefix.get(prefix),
        };
        if known.is_none_or(|watchers| !watchers.contains_key(&session)) && had >= limit {
            return Output::TooManyWatches;
        }
        // Several watches of one batch have the same index, but each needs its own number.
        let next = index.max(self.last_watch + 1);
        let watcher = self.of(&target).entry(session).or_insert(Watcher { watch: 0, values });
        watcher.values = values;
        let created = watcher.watch == 0;
        if created {
            watcher.watch = next;
        }
        let watch = watcher.watch;
        if created {
            self.last_watch = watch;
            self.bytes += watch_bytes(&target);
        }
        self.resyncs.note_watch();
        self.by_session.entry(session).or_default().watches.insert(watch, Watch { target, values });
        Output::Watching { watch, created }
    }

    pub(crate) fn unwatch(&mut self, session: SessionId, watch: u64) -> Output {
        let Some(own) = self.by_session.get_mut(&session) else {
            return Output::Unwatched { existed: false };
        };
        let removed = own.watches.remove(&watch);
        if own.watches.is_empty() && !own.resyncs {
            self.by_session.remove(&session);
        }
        if let Some(Watch { target, .. }) = &removed {
            self.remove(session, target);
        }
        Output::Unwatched { existed: removed.is_some() }
    }

    /// Lets the watches of a session get resyncs when its queue is full.
    pub(crate) fn subscribe(&mut self, session: SessionId) {
        self.by_session.entry(session).or_default().resyncs = true;
    }

    /// Removes the watches of a session that has ended.
    pub(crate) fn close(&mut self, session: SessionId) {
        let Some(own) = self.by_session.remove(&session) else { return };
        for Watch { target, .. } in own.watches.values() {
            self.remove(session, target);
        }
    }

    /// Returns whether a session has a watch, or has subscribed.
    pub(crate) fn has_session(&self, session: SessionId) -> bool {
        self.by_session.contains_key(&session)
    }

    /// Returns the number of a session's watches.
    pub(crate) fn count_of(&self, session: SessionId) -> u64 {
        self.by_session.get(&session).map_or(0, |own| own.watches.len() as u64)
    }

    /// Returns the memory of all watches in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// See [`Command::BoundEvents`](crate::Command::BoundEvents).
    pub(crate) fn set_event_bound(&mut self, bytes: Option<u64>) {
        self.resyncs.bound = bytes;
    }
}

#[cfg(test)]
impl Watches {
    pub(crate) fn has_no_sessions(&self) -> bool {
        self.by_session.is_empty()
    }

    /// Returns whether it is as new, apart from the number of the latest watch.
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self { last_watch: self.last_watch, ..Self::default() }
    }
}
