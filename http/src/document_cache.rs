//! The texts of documents, which the polls for them share.

use bytes::Bytes;
use copycat_document::Format;
use copycat_protocol::Reply;
use copycat_protocol::access::TokenId;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// The text of a document, or `None` if it has no keys.
pub(crate) type Text = Reply<Option<Bytes>>;
/// The latest text of a document. It is locked while a newer one is made.
pub(crate) type Latest = async_lock::Mutex<Option<Text>>;

/// A document as one caller may see it.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Wanted {
    pub(crate) prefix: Vec<u8>,
    pub(crate) format: Format,
    pub(crate) tokens: Vec<TokenId>,
}

/// The documents that polls are getting, so that a change renders each only once.
#[derive(Default)]
pub(crate) struct Documents(Mutex<HashMap<Wanted, Weak<Latest>>>);

impl Documents {
    pub(crate) fn latest(&self, wanted: &Wanted) -> Arc<Latest> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() == all.capacity() {
            all.retain(|_, it| it.strong_count() > 0);
        }
        all.get(wanted).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::default();
            all.insert(wanted.clone(), Arc::downgrade(&new));
            new
        })
    }
}
