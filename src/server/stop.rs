//! The signal that a server has begun to stop.

use async_channel::{Receiver, Sender};
use copycat_runtime as runtime;
use futures_lite::future::or;
use futures_util::FutureExt;
use std::sync::Arc;
use std::time::Duration;

/// A channel on which nothing is sent. It closes when the stop begins. The `Arc` keeps the public
/// handles that contain it `Unpin`.
#[derive(Clone, Debug)]
pub(crate) struct Stop(Sender<()>, Arc<Receiver<()>>);

impl Stop {
    pub(crate) fn new() -> Self {
        let (sender, receiver) = async_channel::bounded(1);
        Self(sender, receiver.into())
    }

    pub(crate) fn begin(&self) {
        self.0.close();
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.0.is_closed()
    }

    pub(crate) async fn begun(&self) {
        let _ = self.1.recv().await;
    }

    /// Returns the channel, for a listener.
    pub(crate) fn signal(&self) -> Receiver<()> {
        Receiver::clone(&self.1)
    }

    /// Waits for a future, but at most for this time and until the stop begins.
    pub(crate) fn wait<T>(
        &self,
        time: Duration,
        it: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        // An async function would reserve space for the future twice.
        or(it.map(Some), or(runtime::sleep(time), self.begun()).map(|()| None))
    }
}
