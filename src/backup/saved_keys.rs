//! Reading the keys of a backup without a server.

use super::contents::{configuration_in, state};
use super::from_state::backup_of;
use super::reader::{Part, Reader};
use super::saved_entries::SavedEntries;
use super::without_history::TrimmedSnapshot;
use crate::engine::machine::values::{self, ValueReader};
use crate::engine::machine::{Executor, StateMachine};
use crate::engine::{Configuration, FeatureLevel, OLDEST_LEVEL, Term};
use crate::store::{Answer, Item, Listed, Listing, Query, Store};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Error, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The state of a backup, loaded into memory as a server would load it.
pub struct SavedKeys {
    /// The store, with the sessions and the tokens.
    pub state: Executor<Store>,
    pub(super) entries: Entries,
    pub(super) term: Term,
    pub(super) configuration: Configuration,
    /// The keys that it lacks, since their values were lost before any file had them.
    pub(super) lost: BTreeSet<Vec<u8>>,
}

/// The entries of a state, which its reader of values shares.
#[derive(Clone)]
pub(super) struct Entries(Arc<Mutex<SavedEntries>>);

impl Entries {
    pub(super) fn lock(&self) -> MutexGuard<'_, SavedEntries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SavedKeys {
    /// Reads and verifies a whole backup. The large values stay in a `file` with the same bytes, if
    /// there is one. Others go into a temporary file in the directory `scratch`.
    pub fn load(from: &mut dyn Read, file: Option<File>, scratch: PathBuf) -> io::Result<Self> {
        let mut entries = SavedEntries::new(file, scratch);
        let from = BufReader::with_capacity(1 << 20, from);
        let mut reader = Reader::new(from).map_err(Error::other)?;
        let header = reader.header();
        let mut trimmed =
            TrimmedSnapshot::read(header, &mut || reader.next_part()).map_err(Error::other)?;
        let file = trimmed.load()?;
        while let Some(part) = reader.next_part().map_err(Error::other)? {
            if let Part::Entry(entry) = part
                && trimmed.needs(entry.index)
            {
                entries.push(&entry, Some(reader.offset()))?;
            }
        }
        let (configuration, bytes) =
            configuration_in(&file).zip(state(&file)).ok_or_else(|| {
                Error::other("this version cannot read the backup: use the version that wrote it")
            })?;
        let mut state = Executor::of_log(Store::default());
        let entries = Entries(Arc::new(Mutex::new(entries)));
        let values = entries.clone();
        state.read_from(ValueReader::of(move |at| values.lock().value(at)));
        state
            .install(bytes, &|index| entries.lock().operation(index))
            .map_err(|e| Error::other(format!("its keys cannot be read: {e}")))?;
        state.skip_to(header.index, 0);
        Ok(Self { state, entries, term: header.term, configuration, lost: BTreeSet::new() })
    }

    /// Puts a feature level in use, and at least one whose snapshots this release writes.
    pub(super) fn raise_level(&mut self, level: u32) {
        let used = level.max(self.configuration.feature_level.used).max(OLDEST_LEVEL);
        self.configuration.feature_level = FeatureLevel { allowed: used, used, held: false };
        self.state.raise_level(used);
    }

    /// Returns a backup of the state.
    pub fn into_backup(mut self) -> io::Result<impl Read> {
        self.raise_level(0);
        let Self { state, entries, term, configuration, .. } = self;
        let unread = || Error::other("a value cannot be read again");
        backup_of(state, term, configuration, move |it| entries.lock().entry(it).ok_or_else(unread))
    }

    /// Returns the index of the state.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.state.applied()
    }

    /// Returns the keys with a prefix that it lacks, since their values were lost.
    pub fn lost<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        self.lost.iter().map(Vec::as_slice).filter(move |key| key.starts_with(prefix))
    }

    /// Returns the keys with a prefix, in order.
    ///
    /// # Panics
    /// If the backup lacks a value, although its checksums are right.
    pub fn items(&self, prefix: &[u8]) -> impl Iterator<Item = Item> {
        self.try_items(prefix).map(|item| item.expect("the backup was verified"))
    }

    /// Does the same, and ends with an error if a value cannot be read.
    pub fn try_items(&self, prefix: &[u8]) -> impl Iterator<Item = io::Result<Item>> {
        let mut start = Some(prefix.to_vec());
        let pages = std::iter::from_fn(move || {
            let listing = Listing {
                prefix: prefix.to_vec(),
                start: Some(start.take()?),
                limit: 1000,
                max_bytes: 1 << 20,
                separator: None,
                values: true,
            };
            let Ok(page) = values::waiting(|| self.state.machine().query(Query::List(listing)))
            else {
                return Some(vec![Err(Error::other("a value cannot be read from it again"))]);
            };
            let Answer::Page { items, next } = page else {
                unreachable!("a list is answered with a page");
            };
            start = next;
            let keys = items.into_iter().filter_map(|listed| match listed {
                Listed::Key(item) => Some(Ok(item)),
                Listed::Prefix(_) => None,
            });
            Some(keys.collect())
        });
        pages.flatten()
    }
}
