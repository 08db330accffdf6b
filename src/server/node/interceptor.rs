//! The one switch for the tests of front ends: it shows them a node's calls, and lets them delay or
//! fail any of these. Without it, a call costs one atomic load.

use copycat_protocol::{Refusal, Request};
use futures_lite::future::Boxed;
use std::fmt::Debug;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Something that a node is about to do.
#[derive(Clone, Copy, Debug)]
pub enum Call<'a> {
    /// A command, a query or a change of the cluster goes to the driver.
    Request {
        /// The request, without its caller's token.
        request: &'a Request,
        /// Its time limit.
        timeout: Duration,
    },
    /// The driver is asked about this server alone, for example for its log or a snapshot.
    Local {
        /// The driver's event.
        event: &'a dyn Debug,
        /// Its time limit.
        timeout: Duration,
    },
    /// A wait for a key, a lock, changes or events begins.
    Wait {
        /// The position that the caller has seen.
        after: Option<u64>,
        /// The longest time to wait.
        wait: Duration,
    },
    /// The next page of a view of keys, or the next chunk of a backup, is read.
    Chunk,
}

/// A future that a call awaits first. If it fails, so does the call, without any effect.
pub type Detour = Boxed<Result<(), Refusal>>;

type Intercept = dyn Fn(Call<'_>) -> Option<Detour> + Send + Sync;

/// The function that sees the calls of all handles of a server, once a test has set it.
#[derive(Clone, Default)]
pub(crate) struct Interceptor(Arc<OnceLock<Box<Intercept>>>);

impl Interceptor {
    pub(super) fn set(&self, intercept: Box<Intercept>) {
        assert!(self.0.set(intercept).is_ok(), "it is set only once");
    }

    pub(super) fn is_set(&self) -> bool {
        self.0.get().is_some()
    }

    pub(super) fn detour(&self, call: Call<'_>) -> Option<Detour> {
        self.0.get()?(call)
    }

    /// Shows the function a call, and awaits its detour if it has one.
    pub(crate) fn pass(&self, call: Call<'_>) -> impl Future<Output = Result<(), Refusal>> + use<> {
        let detour = self.detour(call);
        async move {
            match detour {
                Some(detour) => detour.await,
                None => Ok(()),
            }
        }
    }
}
