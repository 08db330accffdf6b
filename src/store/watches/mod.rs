//! Watches: the sessions that get events about a key.
//!
//! Invariants: a session has at most one watch per key and one per prefix. `part` of a session
//! names exactly its watches. `lengths` counts the watched prefixes by their length.

mod bulk_deletes;
mod resync;
mod rights;

use crate::quotas::coordination::watch_bytes;
use crate::{Event, Output, Record, Store, Target};
use copycat_engine::SessionId;
use copycat_engine::machine::{Context, GREAT_EFFORT};
use copycat_protocol::access::{Right, Space};
use resync::{Parts, Resyncs};
use std::collections::BTreeMap;

/// Maximum total size of the events of one entry, in bytes, up to which they carry values. Each
/// session that wants the value gets a copy, so one large value could otherwise take all memory.
/// Part of the replicated state.
const VALUE_BYTES: u64 = 64 * 1024 * 1024;
/// The number of prefixes that are looked up in a step of effort, and at most for an estimate.
const LOOKUPS: (u64, usize) = (4, 256);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Watcher {
    watch: u64,
    values: bool,
}

type Watchers = BTreeMap<SessionId, Watcher>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Watches {
    by_key: BTreeMap<Vec<u8>, Watchers>,
    by_prefix: BTreeMap<Vec<u8>, Watchers>,
    lengths: BTreeMap<usize, usize>,
    pub(super) resyncs: Resyncs,
    /// The memory of all watches in bytes.
    pub(super) bytes: u64,
}

/// A change of a key.
pub(super) enum Change<'a> {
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
    /// Returns the effort of finding the watches of a key, and of telling them of a change.
    pub(super) fn effort(&self, key: &[u8]) -> u64 {
        let prefixes = self.lengths.keys().map_while(|&length| key.get(..length));
        let lookups = prefixes.clone().take(LOOKUPS.1).count();
        if lookups == LOOKUPS.1 {
            return GREAT_EFFORT;
        }
        let watchers = prefixes.filter_map(|prefix| self.by_prefix.get(prefix));
        let told: usize = watchers.chain(self.by_key.get(key)).map(Watchers::len).sum();
        told as u64 + lookups as u64 / LOOKUPS.0
    }

    /// Returns whether there are more watches than this.
    pub(super) fn exceed(&self, count: u64) -> bool {
        let mut all = self.by_prefix.values().chain(self.by_key.values());
        all.try_fold(count, |left, watchers| left.checked_sub(watchers.len() as u64)).is_none()
    }

    /// Sends an event to each session that watches this key.
    pub(super) fn tell(
        &mut self,
        key: &[u8],
        change: &Change<'_>,
        parts: &Parts,
        context: &mut Context<Event>,
    ) {
        let is_old = context.settings().is_none();
        let mut tell = |watchers: &Watchers| {
            if self.resyncs.cover(watchers.values().map(|it| it.watch), context.index()) {
                return;
            }
            for (&session, &watcher) in watchers {
                if !context.may(session, Right::Read, Space::Keys, key) {
                    continue;
                }
                let fits = context.event_bytes() + change.value_bytes() <= VALUE_BYTES;
                let values = watcher.values && (fits || is_old);
                let watcher = Watcher { values, ..watcher };
                let to = (session, Some(watcher.watch));
                self.resyncs.send(parts, to, || change.event(watcher, key), context);
            }
        };
        self.by_key.get(key).into_iter().for_each(&mut tell);
        for &length in self.lengths.keys().take_while(|&&length| length <= key.len()) {
            self.by_prefix.get(&key[..length]).into_iter().for_each(&mut tell);
        }
    }

    /// Restores a watch from a snapshot.
    pub(super) fn restore(
        &mut self,
        session: SessionId,
        watch: u64,
        target: &Target,
        values: bool,
    ) {
        self.bytes += watch_bytes(target);
        self.of(target).insert(session, Watcher { watch, values });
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
            Target::Key(key) => drop(self.by_key.remove(key)),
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
}

impl Store {
    /// Sends a session an event about a lock, for which the events of its watches make room.
    pub(super) fn notify(
        &mut self,
        session: SessionId,
        event: Event,
        context: &mut Context<Event>,
    ) {
        self.watches.resyncs.send(&self.parts, (session, None), || event, context);
    }

    pub(super) fn watch(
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
        let had = self.parts.get(&session).map_or(0, |part| part.watches.len() as u64);
        let known = match &target {
            Target::Key(key) => self.watches.by_key.get(key),
            Target::Prefix(prefix) => self.watches.by_prefix.get(prefix),
        };
        if known.is_none_or(|watchers| !watchers.contains_key(&session)) && had >= limit {
            return Output::TooManyWatches;
        }
        let watcher =
            self.watches.of(&target).entry(session).or_insert(Watcher { watch: 0, values });
        watcher.values = values;
        let created = watcher.watch == 0;
        if created {
            // Several watches of one batch have the same index, but each needs its own number.
            watcher.watch = index.max(self.last_watch + 1);
            self.last_watch = watcher.watch;
        }
        let watch = watcher.watch;
        self.watches.bytes += if created { watch_bytes(&target) } else { 0 };
        self.watches.resyncs.note_watch();
        self.part(session).watches.insert(watch, (target, values));
        Output::Watching { watch, created }
    }

    pub(super) fn unwatch(&mut self, session: SessionId, watch: u64) -> Output {
        let target = self.parts.get_mut(&session).and_then(|part| part.watches.remove(&watch));
        if let Some((target, _)) = &target {
            self.watches.remove(session, target);
            self.forget_empty_part(session);
        }
        Output::Unwatched { existed: target.is_some() }
    }

    pub(super) fn unwatch_all<'a>(
        &mut self,
        session: SessionId,
        targets: impl IntoIterator<Item = &'a Target>,
    ) {
        for target in targets {
            self.watches.remove(session, target);
        }
    }
}
