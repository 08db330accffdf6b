//! The changes that a server's change feed gets from the store, and its own window of them. They
//! are no part of the state, so a connected watch does not depend on the history.

use super::entry::{HistoryEntry, OVERHEAD};
use super::recent::log::ChangeLog;
use crate::etcd::events::{self, PageRequest};
use crate::keys::record::Record;
use crate::local::Local;
use crate::values::resolver::ValueResolver;
use crate::{Changes, Follow, KeyChange};
use copycat_engine::Index;
use copycat_protocol::access::Visible;
use copycat_protocol::ranges::Span;
use copycat_protocol::store::etcd::{Error, Found};
use std::collections::VecDeque;

/// Consecutive changes.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    changes: VecDeque<HistoryEntry>,
    bytes: u64,
    /// The part of those that is memory, and the most that it may be.
    memory: u64,
    most_memory: u64,
    /// The resolver from before its first change, and whether a change needs it.
    resolver: ValueResolver,
    lacks_values: bool,
}

impl Journal {
    /// Creates a journal that names the changed keys, and has nothing to read.
    #[must_use]
    pub fn of_keys(changes: &[KeyChange]) -> Self {
        let mut journal = Self::default();
        for &KeyChange { index, kind, ref key, .. } in changes {
            let before = Some(Record::bare(key, &[]));

            journal.push(HistoryEntry {
                index,
                time: 0,
                kind,
                replaced: 0,
                before,
                after: None,
                remover: None,
            });
        }
        journal
    }

    pub(super) fn push(&mut self, change: HistoryEntry) {
        self.bytes += OVERHEAD;
        self.memory += OVERHEAD;
        for record in change.before.iter().chain(&change.after) {
            let lengths = record.lengths();
            self.lacks_values |= lengths.is_logged && record.resident().is_none();
            self.bytes += lengths.bytes();
            self.memory += lengths.bytes() - lengths.large();
        }
        self.changes.push_back(change);
    }

    /// Returns whether it has more changes than its owner has memory for.
    pub(super) fn has_overflowed(&self) -> bool {
        self.memory > self.most_memory
    }

    /// Returns the most memory that all of its changes have kept alive, in bytes.
    #[must_use]
    pub fn memory(&self) -> u64 {
        self.memory
    }

    /// Returns the most memory and disk that all of its changes have kept alive, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the key and the index of the first change that is left.
    #[must_use]
    pub fn first(&self) -> Option<(&[u8], Index)> {
        self.changes.front().map(|change| (change.key(), change.index))
    }
}

/// The journal that the store is writing, if the server has asked for one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Feed {
    journal: Local<Option<Journal>>,
}

impl Feed {
    /// Adds a change. A journal that exceeds its memory is dropped.
    pub(crate) fn record(&mut self, change: &HistoryEntry) {
        if let Some(journal) = &mut *self.journal {
            journal.push(change.clone());
        }
        self.journal.take_if(|journal| journal.has_overflowed());
    }

    /// See [`Store::take_journal`](crate::Store::take_journal).
    pub(crate) fn take(
        &mut self,
        most_memory: Option<u64>,
        resolver: &ValueResolver,
    ) -> Option<Journal> {
        let next = most_memory.map(|most_memory| Journal {
            changes: VecDeque::new(),
            bytes: 0,
            memory: 0,
            most_memory,
            resolver: resolver.pinned(),
            lacks_values: false,
        });

        std::mem::replace(&mut self.journal, next)
    }

    #[cfg(test)]
    pub(crate) fn journal(&self) -> Option<&Journal> {
        self.journal.as_ref()
    }
}

/// Recent changes. Its owner knows of which indexes it has all. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Window {
    log: ChangeLog,
    /// Each resolver finds the values of the changes after those of the one before it, and of later
    /// ones. The index is that of the last change which needs it.
    resolvers: VecDeque<(Index, ValueResolver)>,
    /// The resolver for changes that lack no value.
    none: ValueResolver,
}

impl Window {
    /// Moves the first change of a journal here.
    pub fn take_from(&mut self, journal: &mut Journal) {
        if let Some(change) = journal.changes.pop_front() {
            match self.resolvers.back_mut() {
                _ if !journal.lacks_values => {}
                Some((last, resolver)) if resolver.covers(&journal.resolver) => {
                    *last = change.index;
                }
                _ => self.resolvers.push_back((change.index, journal.resolver.clone())),
            }
            self.log.push(change);
        }
    }

    fn resolver(&self, after: Index) -> &ValueResolver {
        self.resolvers
            .iter()
            .find(|(last, _)| *last > after)
            .map_or(&self.none, |(_, resolver)| resolver)
    }

    /// Drops the oldest change, unless it lies after an index. Returns whether it did.
    pub fn drop_through(&mut self, index: Index) -> bool {
        self.resolvers.pop_front_if(|(last, _)| *last <= index);
        self.log.first().is_some_and(|first| first.index <= index) && self.log.pop().is_some()
    }

    /// Returns a page of changes up to the index `last`. It may read the log, so the caller makes
    /// an [attempt](copycat_engine::machine::values::attempt).
    #[must_use]
    pub fn changes(&self, follow: &Follow, last: Index, visible: &Visible<'_>) -> Changes {
        let after = follow.after.unwrap_or(last);
        self.log.page(follow, after, last, visible, self.resolver(after))
    }

    /// Returns a page of about `bytes` with the events after one index, up to another.
    ///
    /// # Errors
    /// If a single revision has more than `max_bytes` bytes.
    pub fn events(
        &self,
        span: &Span,
        prev_kv: bool,
        after: Index,
        last: Index,
        bytes: u64,
        max_bytes: u64,
    ) -> Result<Found, Error> {
        let prev_kv_after = if prev_kv { 0 } else { Index::MAX };
        events::page(
            &self.log,
            self.resolver(after),
            &PageRequest { span, after, last, prev_kv_after, bytes, max_bytes },
        )
    }
}
