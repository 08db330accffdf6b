//! The entries that stand for lost values.

use copycat_engine::Index;
use imbl::OrdMap;
use serde_bytes::ByteBuf;
use std::sync::Arc;

/// The entries that have given up values, each with the keys that had those. Snapshots contain this
/// type.
pub(crate) type StoredLost = Vec<(Index, Vec<ByteBuf>)>;

/// The same, with the number of uses of each entry. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lost {
    pub(super) entries: OrdMap<Index, (Arc<[ByteBuf]>, u64)>,
}

impl From<StoredLost> for Lost {
    fn from(stored: StoredLost) -> Self {
        let entries = stored.into_iter().map(|(index, keys)| (index, (Arc::from(keys), 0)));
        Self { entries: entries.collect() }
    }
}

impl Lost {
    pub(crate) fn stored(&self) -> StoredLost {
        self.entries.iter().map(|(&index, (keys, _))| (index, keys.to_vec())).collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(super) fn has(&self, entry: Index) -> bool {
        self.entries.contains_key(&entry)
    }

    pub(super) fn drop_unused(&mut self) {
        self.entries =
            self.entries.clone().into_iter().filter(|(_, (_, uses))| *uses > 0).collect();
    }
}
