//! Reading the keys of a backup without a server.

use super::contents::{configuration_in, state};
use super::lean::Lean;
use super::reader::{Part, Reader};
use crate::engine::machine::{Executor, StateMachine, operation};
use crate::store::{Answer, Item, Listed, Listing, Query, Store};
use std::collections::BTreeMap;
use std::io::{self, BufReader, Error, Read};

/// The state of a backup, loaded into memory as a server would load it.
pub struct SavedKeys(Executor<Store>);

impl SavedKeys {
    /// Reads and verifies a whole backup.
    pub fn load(from: &mut dyn Read) -> io::Result<Self> {
        let from = BufReader::with_capacity(1 << 20, from);
        let mut reader = Reader::new(from).map_err(Error::other)?;
        let mut lean =
            Lean::read(reader.header(), &mut || reader.next_part()).map_err(Error::other)?;
        let (file, mut entries) = (lean.load()?, BTreeMap::new());
        while let Some(part) = reader.next_part().map_err(Error::other)? {
            if let Part::Entry(entry) = part
                && lean.needs(entry.index)
            {
                entries.insert(entry.index, entry);
            }
        }
        let state = configuration_in(&file).and(state(&file)).ok_or_else(|| {
            Error::other("this version cannot read the backup: use the version that wrote it")
        })?;
        let mut executor = Executor::new(Store::default());
        executor
            .install(state, &|index| operation(&entries.get(&index)?.borrow()))
            .map_err(|e| Error::other(format!("its keys cannot be read: {e}")))?;
        Ok(Self(executor))
    }

    /// Returns the index of the state.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.0.applied()
    }

    /// Returns the keys with a prefix, in order.
    pub fn items(&self, prefix: &[u8]) -> impl Iterator<Item = Item> {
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
            let Answer::Page { items, next } = self.0.machine().query(Query::List(listing)) else {
                unreachable!("a list is answered with a page");
            };
            start = next;
            Some(items)
        });
        pages.flatten().filter_map(|listed| match listed {
            Listed::Key(item) => Some(item),
            Listed::Prefix(_) => None,
        })
    }
}
