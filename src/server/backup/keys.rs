//! Reading the keys of a backup without a server.

use super::contents::{configuration_in, state};
use super::lean::Lean;
use super::reader::{Part, Reader};
use super::saved::SavedEntries;
use crate::engine::machine::values::{self, ValueReader};
use crate::engine::machine::{Executor, StateMachine};
use crate::store::{Answer, Item, Listed, Listing, Query, Store};
use std::fs::File;
use std::io::{self, BufReader, Error, Read};
use std::sync::Arc;

/// The state of a backup, loaded into memory as a server would load it.
pub struct SavedKeys(Executor<Store>);

impl SavedKeys {
    /// Reads and verifies a whole backup.
    pub fn load(from: &mut dyn Read) -> io::Result<Self> {
        Self::load_beside(from, None)
    }

    /// Does the same. The large values stay in a `file` with the same bytes, if there is one.
    pub fn load_beside(from: &mut dyn Read, file: Option<File>) -> io::Result<Self> {
        let mut entries = SavedEntries::new(file);
        let from = BufReader::with_capacity(1 << 20, from);
        let mut reader = Reader::new(from).map_err(Error::other)?;
        let mut lean =
            Lean::read(reader.header(), &mut || reader.next_part()).map_err(Error::other)?;
        let file = lean.load()?;
        while let Some(part) = reader.next_part().map_err(Error::other)? {
            if let Part::Entry(entry) = part
                && lean.needs(entry.index)
            {
                entries.push(entry, reader.offset());
            }
        }
        let state = configuration_in(&file).and(state(&file)).ok_or_else(|| {
            Error::other("this version cannot read the backup: use the version that wrote it")
        })?;
        let (mut executor, entries) = (Executor::of_log(Store::default()), Arc::new(entries));
        let values = entries.clone();
        executor.read_from(ValueReader::of(move |at| values.value(at)));
        executor
            .install(state, &|index| entries.operation(index))
            .map_err(|e| Error::other(format!("its keys cannot be read: {e}")))?;
        Ok(Self(executor))
    }

    /// Returns the index of the state.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.0.applied()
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
            let Ok(page) = values::waiting(|| self.0.machine().query(Query::List(listing))) else {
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
