//! Frames that a client gets without a request for each: the events of its session, and changes of
//! the cluster.

use super::unsent::Unsent;
use super::{PUSHED, REQUEST_TIMEOUT, cluster};
use crate::engine::SessionId;
use crate::engine::machine::Topic;
use crate::node::Node;
use crate::requests::Refusal;
use async_channel::{Receiver, Sender};
use copycat_client::wire::{Cluster, ToClient};
use copycat_protocol::access::ClusterRight;
use copycat_runtime as runtime;
use futures_lite::future::or;
use std::io;
use std::time::Duration;

/// The pause before a failed query is repeated.
const RETRY: Duration = Duration::from_millis(100);
/// The time between the notification of a change and its appearance in the view.
const SETTLES: Duration = Duration::from_millis(20);
/// The interval at which the cluster is checked without a notification.
const LOOK: Duration = Duration::from_secs(1);

fn ended() -> io::Error {
    io::Error::other("the server has ended")
}

/// Pushes changes of the cluster to a client that knows the state `known`. Ends with the server,
/// or with the client's token. The client learns why when it connects again.
pub(super) async fn news(
    node: &Node,
    mut known: Cluster,
    pushes: Sender<ToClient>,
) -> io::Result<()> {
    let waiter = node.wait_for_event().map_err(|_| io::Error::other("too many wait"))?;
    loop {
        let _ = runtime::timeout(LOOK, waiter.woken()).await;
        runtime::sleep(SETTLES).await;
        if node.has_ended() {
            return Err(ended());
        }
        node.check(ClusterRight::None).map_err(io::Error::other)?;
        let cluster = cluster(node);
        if cluster != known {
            known = cluster.clone();
            pushes.send(ToClient::Cluster(cluster)).await.map_err(io::Error::other)?;
        }
    }
}

/// Pushes the events of the session that the client last asked to follow.
pub(super) async fn events(
    node: &Node,
    followed: Receiver<(SessionId, u64)>,
    pushes: Sender<ToClient>,
    unsent: &Unsent<'_>,
) -> io::Result<()> {
    const { assert!(PUSHED > 1, "a page of events and an answer to a ping") };
    let mut now = followed.recv().await.map_err(io::Error::other)?;
    loop {
        let next = async { followed.recv().await.map_err(io::Error::other) };
        let (session, after) = now;
        now = or(next, async { follow(node, session, after, &pushes, unsent).await }).await?;
    }
}

/// Pushes the events of a session. Returns only in case of an error.
async fn follow(
    node: &Node,
    session: SessionId,
    mut after: u64,
    pushes: &Sender<ToClient>,
    unsent: &Unsent<'_>,
) -> io::Result<(SessionId, u64)> {
    // Registered before the first query, so that no event is missed in between.
    let waiter =
        node.wait(Topic::Session(session)).map_err(|_| io::Error::other("too many wait"))?;
    // A state below what the client has seen says nothing about its next events.
    let mut floor = node.registered_by(session, REQUEST_TIMEOUT).await.max(after);
    loop {
        match node.events(session, Some(after), floor, REQUEST_TIMEOUT).await {
            Ok((_, page)) => {
                if let Some(last) = page.batches.last() {
                    let last = last.index;
                    let events = ToClient::Events { session, batches: page.batches };
                    if unsent.push(events, pushes).await? {
                        after = last;
                    }
                    continue;
                }
                floor = floor.max(waiter.woken().await);
            }
            Err(Refusal::Session(error)) => {
                pushes.send(ToClient::Ended { session, error }).await.map_err(io::Error::other)?;
                return std::future::pending().await;
            }
            // The client learns of this from its next keep-alive.
            Err(Refusal::Access(_)) => runtime::sleep(LOOK).await,
            Err(Refusal::ShuttingDown) => return Err(ended()),
            // No leader is known, or the server is overloaded. The state may be recent enough
            // later.
            Err(_) => {
                runtime::sleep(RETRY).await;
                // This server may have learned the offset of session ids meanwhile.
                floor = node.registered_by(session, REQUEST_TIMEOUT).await.max(after);
            }
        }
    }
}
