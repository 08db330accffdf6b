//! The reading of changes from a copy of the store, on any thread.

use super::{Effect, Version};
use crate::Store;
use crate::history::History;
use crate::keys::record::{Meta, Record};
use crate::keys::tree::RecordTree;
use crate::locks::delays::ChangedLocks;
use crate::values::resolver::ValueResolver;
use copycat_engine::Index;
use copycat_engine::machine::{Executor, SnapshotWriter, TimerId};
use copycat_protocol::format::Feature;
use copycat_protocol::ranges::Span;
use serde_bytes::Bytes;
use std::sync::Arc;

/// The bytes of keys and values after which a page ends. Tests have few keys.
const PAGE: usize = if cfg!(any(test, feature = "planted-bugs")) { 16 } else { 256 << 10 };

/// The changes after an index. Each page has pairs of a key and its [`Effect`], and keys rise.
pub struct Delta {
    after: Index,
    keys: RecordTree,
    /// The keys that were removed or touched. `None` if some of them are forgotten.
    unversioned: Option<Vec<Arc<[u8]>>>,
    /// The source of those that the list still lacks.
    history: Option<History>,
    /// True if it lacks renewals too, which no history has. Any key with a TTL may have had one.
    lacks_renewals: bool,
    /// `None` below the feature level at which pieces have lock delays and lost values.
    locks: Option<ChangedLocks>,
    values: ValueResolver,
    time: u64,
    left_ms: Box<dyn Fn(TimerId) -> u64 + Send>,
    /// The key with which the next page begins.
    next: Option<Vec<u8>>,
}

impl Delta {
    /// Takes the changes after an index. This copies no keys or values.
    #[must_use]
    pub fn of(state: &Executor<Store>, after: Index) -> Self {
        let store = state.machine();
        let [removed, touched, delayed] =
            [store.keys.removals(), &store.unversioned.touched, &store.unversioned.delayed]
                .map(|remembered| remembered.keys_after(after).map(Vec::from_iter));
        let lacks_renewals = touched.is_none();
        let is_complete = removed.is_some() && touched.is_some();
        let history = (!is_complete && store.history.reaches(after)).then(|| store.history.clone());
        let remembered = removed.into_iter().chain(touched).flatten();
        let has_locks = Feature::CompletePieces.is_in(state.settings_and_level().1);
        Self {
            after,
            keys: store.keys.records().clone(),
            unversioned: (is_complete || history.is_some()).then(|| remembered.collect()),
            history,
            lacks_renewals,
            locks: has_locks.then(|| store.locks.changed_locks(delayed)),
            values: store.values.resolver().pinned(),
            time: state.time(),
            left_ms: Box::new(state.times_left()),
            next: Some(Vec::new()),
        }
    }

    /// Returns whether it names all lasting keys, so that any others are gone.
    #[must_use]
    pub fn names_all(&self) -> bool {
        self.unversioned.is_none()
    }

    /// Returns the encoded [`Delays`](super::Delays) of the locks that have changed, or no bytes.
    #[must_use]
    pub fn delays(&self) -> Vec<u8> {
        self.locks.as_ref().map(ChangedLocks::encode).unwrap_or_default()
    }

    /// Completes the keys that were removed or touched, and sorts them.
    fn gather(&mut self) {
        let Some(all) = &mut self.unversioned else { return };
        if let Some(history) = self.history.take() {
            all.extend(history.unversioned_after(self.after).map(Arc::from));
        }
        if self.lacks_renewals {
            let expiring = self.keys.iter().filter(|record| record.meta().expiry.is_some());
            all.extend(expiring.map(|record| Arc::from(record.key())));
        }
        all.sort_unstable();
        all.dedup();
    }

    fn write(&self, key: &[u8], record: Option<&Record>, to: &mut SnapshotWriter) -> usize {
        let key = Bytes::new(key);
        let Some((record, meta)) =
            record.map(|record| (record, record.meta())).filter(|(_, meta)| meta.session == 0)
        else {
            to.write(&(key, Effect::Delete));
            return key.len() + 1;
        };
        let Meta { version, created_index, time, rewrites, expiry, .. } = meta;
        let life = expiry
            .map(|expiry| (expiry.ttl_ms, self.time.saturating_add((self.left_ms)(expiry.timer))));
        if version <= self.after {
            to.write(&(key, Effect::Keep(life)));
            return key.len() + 1;
        }
        if self.locks.is_some() && self.values.is_lost(record) {
            to.write(&(key, Effect::Lost(version)));
            return key.len() + 1;
        }
        let value = &*self.values.value(record);
        let content_type = record.content_type();
        let author = record.author();
        let put =
            Version { value, content_type, author, version, created_index, time, rewrites, life };
        to.write(&(key, Effect::Put(put)));
        key.len() + value.len() + 1
    }

    /// Returns the next page, or no bytes at the end. It reads values, so it needs an
    /// [attempt](copycat_engine::machine::values::attempt).
    pub fn page(&mut self) -> Vec<u8> {
        let Some(first) = self.next.take() else { return Vec::new() };
        if first.is_empty() {
            self.gather();
        }
        let named = self.unversioned.as_deref().unwrap_or_default();
        let mut named = named[named.partition_point(|key| **key < *first)..].iter().peekable();
        let least = if self.names_all() { 0 } else { self.after + 1 };
        let onward = Span { first, behind: None };
        let mut put = self.keys.stamped(&onward, 0, least).peekable();
        let mut to = SnapshotWriter::new();
        let mut bytes = 0;
        let next = loop {
            let (key, record) =
                match named.next_if(|key| put.peek().is_none_or(|record| ***key < *record.key())) {
                    Some(key) => (&**key, self.keys.get(key)),
                    None => {
                        let Some(record) = put.next() else { break None };
                        named.next_if(|key| ***key == *record.key());
                        (record.key(), Some(record))
                    }
                };
            if bytes >= PAGE {
                break Some(key.to_vec());
            }
            bytes += self.write(key, record, &mut to);
        };
        drop(put);
        self.next = next;
        to.finish().0
    }
}
