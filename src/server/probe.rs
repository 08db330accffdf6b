//! A handle by which a supervisor watches over a server.

use super::inbox::{Event, Inbox, Inspector};
use super::node::Node;
use crate::engine::Status;
use copycat_runtime as runtime;
use std::sync::Arc;
use std::time::Duration;

/// A handle that tells how a running server is.
#[derive(Clone)]
pub struct Probe {
    inbox: Inbox,
    node: Arc<Node>,
}

impl std::fmt::Debug for Probe {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Probe").field("id", &self.node.id()).finish_non_exhaustive()
    }
}

impl Probe {
    pub(super) fn new(inbox: Inbox, node: Arc<Node>) -> Self {
        Self { inbox, node }
    }

    /// Returns the server's role and term, the leader, and the committed and applied indexes, as of
    /// a moment ago.
    #[must_use]
    pub fn state(&self) -> Status {
        self.node.status()
    }

    /// Returns whether the server can serve: it knows a leader and has applied all that it knows to
    /// be committed. This is what `/readyz` tells.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.node.is_ready()
    }

    /// Returns whether the server has ended.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.inbox.is_closed()
    }

    /// Asks the server for a sign of life, and waits for it at most for `time`. It does not depend
    /// on other servers or on the disk. A server that has ended does not respond.
    ///
    /// Blocks the thread. Do not call this from an async task, because the server may run on the
    /// same thread.
    #[must_use]
    pub fn responds(&self, time: Duration) -> bool {
        let (reply, answer) = async_channel::bounded(1);
        let question = Event::Inspect(Inspector(Box::new(move |_| _ = reply.try_send(()))));
        runtime::wait_for(runtime::timeout(time, async {
            self.inbox.send_waiting(question).await;
            answer.recv().await.is_ok()
        }))
        .unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    #[test]
    fn probe_tells_a_running_server_from_an_ended_one() {
        let server = crate::tests::single_server();
        let (probe, begun) = (server.probe(), Instant::now());
        let timeout = Duration::from_secs(60);
        assert!(probe.responds(timeout));
        while !probe.is_ready() {
            assert!(begun.elapsed() < timeout, "{:?}", probe.state());
            std::thread::sleep(Duration::from_millis(10));
        }
        server.stopper().stop();
        server.wait().expect("an orderly end");
        assert!(probe.has_ended());
        assert!(!probe.responds(timeout) && begun.elapsed() < timeout);
    }
}
