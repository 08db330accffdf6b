//! A running server, as the program that has started it holds it: its node, its events and its end.

use crate::ServerError;
use crate::cluster::Cluster;
use crate::driver::Stopped;
use crate::engine::{ConfigurationError, Event as EngineEvent};
use crate::event_listeners::EventListeners;
use crate::inbox::{Event, Inbox};
use crate::monitor::feed::Feeds;
use crate::node::Node;
use crate::probe::Probe;
use async_channel::Receiver;
use copycat_client::Error;
use copycat_runtime::{self as runtime, JoinHandle};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

/// The time for which a leaving server tries to be removed from the cluster.
const LEAVING: Duration = Duration::from_secs(60);
/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(100);
/// The time that the HTTP server and the listeners have to finish after the server itself has
/// ended.
const CLOSING: Duration = Duration::from_secs(2);

/// A running server. Dropping this does not stop it.
pub struct Running {
    /// The handle for callers without a token.
    pub node: Arc<Node>,
    pub(super) inbox: Inbox,
    /// The address at which it serves HTTP, if it does.
    pub http: Option<SocketAddr>,
    /// The address at which it serves the etcd API, if it does.
    pub etcd: Option<SocketAddr>,
    pub(super) feeds: Feeds,
    /// The program's listeners for the events of the cluster.
    pub listeners: EventListeners,
    /// The task of the driver. It returns the driver's result, or the panic that ended it.
    pub(super) driving: JoinHandle<thread::Result<Result<(), Stopped>>>,
    /// The tasks that accept connections and ask for tokens. They end when the driver does.
    pub(super) tasks: Vec<JoinHandle<()>>,
}

/// A handle that stops a server.
#[derive(Clone, Debug)]
pub struct Stopper(Inbox);

impl Stopper {
    /// Asks the server to stop, and returns at once. A leader hands over leadership first.
    pub fn stop(&self) {
        self.0.stop.begin();
    }
}

/// Carries out the stop of a server once it has begun. The driver goes on until the `listeners` of
/// the HTTP and etcd ports have finished their requests, which they do within a bound.
pub(super) async fn stop_in_order(
    inbox: Inbox,
    listeners: Vec<JoinHandle<()>>,
    last_work: impl Future<Output = ()>,
) {
    inbox.stop.begun().await;
    inbox.send_waiting(Event::HandOver).await;
    for listener in listeners {
        listener.await;
    }
    inbox.lock_waits.withdrawn().await;
    last_work.await;
    inbox.send_waiting(Event::Shutdown).await;
}

impl Running {
    /// Returns the cluster as this server knows it now.
    #[must_use]
    pub fn cluster(&self) -> Cluster {
        Cluster::new(self.inbox.clone(), self.node.view())
    }

    /// Returns a channel of the events that this server sees from now on, about itself and the
    /// cluster: elections, and members that join, leave or change.
    #[must_use]
    pub fn events(&self) -> Receiver<EngineEvent> {
        self.feeds.listen()
    }

    /// Returns a handle that stops the server.
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        Stopper(self.inbox.clone())
    }

    /// Returns a handle that tells how the server is, also to a thread that does not own it.
    #[must_use]
    pub fn probe(&self) -> Probe {
        Probe::new(self.inbox.clone(), self.node.clone())
    }

    /// Removes the server from its cluster for good.
    pub async fn leave(&self) -> Result<(), Error> {
        let begun = Instant::now();
        loop {
            let has_ended = self.inbox.is_closed();
            let removed = match self.cluster().member(self.node.id()) {
                _ if self.node.view().is_removed => return Ok(()),
                Some(me) => me.remove().await,
                // The removal is only logged, and another leader may replace it.
                None if has_ended || begun.elapsed() >= LEAVING => Err(Error::Unknown),
                None => {
                    runtime::sleep(PAUSE).await;
                    continue;
                }
            };
            let again = match removed {
                Ok(_) | Err(Error::Configuration(ConfigurationError::NotMember(_))) => {
                    return Ok(());
                }
                Err(
                    again @ (Error::Configuration(
                        ConfigurationError::Stale { .. } | ConfigurationError::Busy,
                    )
                    | Error::NoLeader
                    | Error::Overloaded),
                ) => again,
                Err(error) => return Err(error),
            };
            if begun.elapsed() >= LEAVING {
                return Err(again);
            }
            runtime::sleep(PAUSE).await;
        }
    }

    /// Waits until the server has stopped, for whatever reason.
    pub fn wait(self) -> Result<(), ServerError> {
        let Self { driving, tasks, node, .. } = self;
        let result = runtime::wait_for(async {
            let result = driving.await;
            // All callers have been answered. The HTTP server sends these replies and ends.
            let closing = async {
                for task in tasks {
                    task.await;
                }
            };
            let _ = runtime::timeout(CLOSING, closing).await;
            result
        });
        node.audit.iter().for_each(super::audit::Audit::drain);
        match result {
            Ok(result) => result.map_err(|stopped| ServerError::of_kind(stopped.kind(), &stopped)),
            Err(panic) => {
                let text = panic.downcast_ref::<String>().cloned();
                let text = text.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_string()));
                let text = text.unwrap_or_else(|| "unknown".into());
                Err(ServerError::new(format!(
                    "the server panicked, which is a bug of the server or of its state machine: \
                     {text}"
                )))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inbox::Inspector;

    /// Keeps an inbox from becoming empty until the channel is closed.
    fn refill(inbox: &Inbox, goes_on: async_channel::Sender<()>) {
        let same = inbox.clone();
        inbox.offer(Event::Inspect(Inspector(Box::new(move |_| {
            if goes_on.force_send(()).is_ok() {
                refill(&same, goes_on);
            }
        }))));
    }

    #[test]
    fn driver_whose_inbox_is_never_empty_lets_other_tasks_run() {
        let server = crate::tests::single_server();
        let (goes_on, has_begun) = async_channel::bounded(1);
        refill(&server.inbox, goes_on);
        has_begun.recv_blocking().expect("the driver runs");
        let other = runtime::spawn(async {
            for _ in 0..100 {
                runtime::yield_now().await;
            }
        });
        let ran = runtime::block_on(runtime::timeout(Duration::from_secs(60), other));
        drop(has_begun);
        server.stopper().stop();
        server.wait().expect("it stops");
        assert_eq!(ran, Ok(()));
    }

    #[test]
    fn busy_server_is_stopped() {
        let (inbox, arriving) = Inbox::new();
        while inbox.offer(Event::Applied) {}
        runtime::spawn(stop_in_order(inbox.clone(), Vec::new(), async {}));
        Stopper(inbox).stop();
        let asked = async {
            while let Some(event) = arriving.next().await {
                if let Event::Shutdown = event {
                    return true;
                }
            }
            false
        };
        assert_eq!(runtime::block_on(runtime::timeout(Duration::from_secs(20), asked)), Ok(true));
    }
}
