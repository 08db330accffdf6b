//! State that is not replicated.

use std::ops::{Deref, DerefMut};

/// State that is not replicated. It may differ between servers, so only answers to queries depend
/// on it, and it counts as equal.
#[derive(Clone, Debug, Default)]
pub(crate) struct Local<T>(pub(crate) T);

impl<T> PartialEq for Local<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Local<T> {}

impl<T> Deref for Local<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Local<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}
