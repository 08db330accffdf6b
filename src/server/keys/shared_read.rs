//! One read of a key for all waits that a change has woken.

use crate::engine::Index;
use crate::store::Item;
use copycat_protocol::Reply;
use copycat_protocol::access::TokenId;
use std::any::Any;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// A key as a wait has found it. Other waits may have the same allocation.
#[derive(Debug)]
pub struct FoundKey {
    /// The key and its value.
    pub item: Item,
    encodings: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl FoundKey {
    pub(super) fn new(item: Item) -> Arc<Self> {
        Arc::new(Self { item, encodings: OnceLock::new() })
    }

    /// Returns the place where a front end keeps its responses, so that it encodes them once.
    ///
    /// # Panics
    /// Panics if another call has asked for another type.
    pub fn encodings<T: Any + Default + Send + Sync>(&self) -> &T {
        let encodings = self.encodings.get_or_init(|| Box::<T>::default());
        encodings.downcast_ref().expect("only one front end waits for keys")
    }
}

/// The answer to a wait's query.
#[derive(Clone, Debug)]
pub(super) struct KeyRead {
    pub(super) seen: Reply<()>,
    pub(super) found: Option<Arc<FoundKey>>,
    /// The index of the key's last change, or an upper bound.
    pub(super) changed: Index,
}

#[derive(Debug)]
struct Offered {
    /// The tokens whose rights the query has checked.
    tokens: Vec<TokenId>,
    read: KeyRead,
}

/// The latest read by one of the waits that were woken together. It is freed with the last of them.
#[derive(Debug, Default)]
pub(crate) struct SharedRead(Mutex<Option<Offered>>);

impl SharedRead {
    fn lock(&self) -> MutexGuard<'_, Option<Offered>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the read, if it was made with these tokens at or after an index.
    pub(super) fn get(&self, tokens: &[TokenId], index: Index) -> Option<KeyRead> {
        let offered = self.lock();
        let Offered { tokens: checked, read } = offered.as_ref()?;
        (checked == tokens && read.seen.index >= index).then(|| read.clone())
    }

    pub(super) fn offer(&self, tokens: &[TokenId], read: &KeyRead) {
        *self.lock() = Some(Offered { tokens: tokens.into(), read: read.clone() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_serves_only_the_same_tokens_and_no_later_index() {
        let seen = Reply {
            index: 7,
            term: 1,
            event_index: None,
            output: (),
            consistency: None,
            served_by: 1,
        };
        let shared = SharedRead::default();
        assert!(shared.get(&[3], 0).is_none());
        shared.offer(&[3], &KeyRead { seen, found: None, changed: 7 });
        assert!(shared.get(&[3], 6).is_some() && shared.get(&[3], 7).is_some());
        assert!(shared.get(&[3], 8).is_none());
        assert!(shared.get(&[4], 7).is_none() && shared.get(&[3, 4], 7).is_none());
    }
}
