//! State that is not replicated.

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
