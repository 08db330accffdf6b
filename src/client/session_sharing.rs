//! The state that the callers of one client share, because to the cluster they are all one session.

use async_lock::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, PoisonError, Weak};

/// Mutexes that let one caller at a time have a lock, because the cluster grants a lock to their
/// common session only once.
#[derive(Debug, Default)]
pub(super) struct Locks(std::sync::Mutex<HashMap<Vec<u8>, Weak<Mutex<()>>>>);

impl Locks {
    pub(super) fn of(&self, name: &[u8]) -> Arc<Mutex<()>> {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(mutex) = names.get(name).and_then(Weak::upgrade) {
            return mutex;
        }
        // Names that nobody holds or waits for are forgotten before the map would grow.
        if names.len() == names.capacity() {
            names.retain(|_, mutex| mutex.strong_count() > 0);
            let used = names.len();
            names.reserve(used);
        }
        let mutex = Arc::default();
        names.insert(name.to_vec(), Arc::downgrade(&mutex));
        mutex
    }
}

/// The number of this client's watches that share each watch of the session. The map stays locked
/// while a watch of the session is created or removed, so that no new watch gets a number that is
/// about to go.
#[derive(Debug, Default)]
pub(super) struct Watches(pub(super) Mutex<HashMap<u64, usize>>);
