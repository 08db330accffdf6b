//! The causes that keep a client from reaching its cluster. Each is logged once.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The number of causes that are remembered. Further ones are not logged.
const CAUSES: usize = 256;

#[derive(Debug, Default)]
struct Causes {
    logged: BTreeSet<String>,
    last: Option<String>,
}

/// The causes since the client was last connected.
#[derive(Clone, Debug, Default)]
pub(super) struct ConnectionErrors(Arc<Mutex<Causes>>);

impl ConnectionErrors {
    fn lock(&self) -> MutexGuard<'_, Causes> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a cause, and logs it if it is new. `why` begins with the address or the server.
    pub(super) fn note(&self, why: &str) {
        let mut causes = self.lock();
        causes.last = Some(why.to_string());
        if causes.logged.len() < CAUSES && causes.logged.insert(why.to_string()) {
            tracing::warn!("the client is not connected to its cluster: {why}");
        }
    }

    /// Forgets all causes because the client is connected.
    pub(super) fn end(&self) {
        if !std::mem::take(&mut *self.lock()).logged.is_empty() {
            tracing::info!("the client is connected to its cluster");
        }
    }

    /// Returns the last cause.
    pub(super) fn last(&self) -> Option<String> {
        self.lock().last.clone()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::ConnectionErrors;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tracing::span::{Attributes, Id, Record};
    use tracing::{Event, Level, Metadata, Subscriber};

    /// Counts warnings and errors.
    struct Warnings(Arc<AtomicUsize>);

    impl Subscriber for Warnings {
        fn enabled(&self, metadata: &Metadata<'_>) -> bool {
            *metadata.level() <= Level::WARN
        }
        fn new_span(&self, _: &Attributes<'_>) -> Id {
            Id::from_u64(1)
        }
        fn record(&self, _: &Id, _: &Record<'_>) {}
        fn record_follows_from(&self, _: &Id, _: &Id) {}
        fn event(&self, _: &Event<'_>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
        fn enter(&self, _: &Id) {}
        fn exit(&self, _: &Id) {}
    }

    /// Returns the number of warnings and errors that `action` logs.
    pub(crate) fn warnings(action: impl FnOnce()) -> usize {
        let count = Arc::new(AtomicUsize::new(0));
        tracing::subscriber::with_default(Warnings(count.clone()), action);
        count.load(Ordering::Relaxed)
    }

    #[test]
    fn each_connection_error_is_logged_once_until_connected() {
        let errors = ConnectionErrors::default();
        let logged = |why| warnings(|| errors.note(why));
        assert_eq!([logged("a: refused"), logged("b: refused"), logged("a: refused")], [1, 1, 0]);
        assert_eq!(errors.last().as_deref(), Some("a: refused"));
        errors.end();
        assert_eq!((errors.last(), logged("a: refused")), (None, 1));
    }
}
