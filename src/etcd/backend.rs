//! The interface to the server.

use async_trait::async_trait;
use copycat_extension::{Failure, etcd};
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::{Index, Read, Refusal, Reply, ServerId, Term};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The progress of a wait, once it has begun. The function returns an index up to which the range
/// has not changed, or `None` if the wait is ending.
pub type Cursor = Arc<OnceLock<Box<dyn Fn() -> Option<Index> + Send + Sync>>>;

/// A server, as one caller may use it. Each future may be dropped before it ends.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Logs and applies a write, and audits it.
    async fn execute(
        &self,
        command: etcd::Command,
        timeout: Duration,
    ) -> Result<Reply<etcd::Reply>, Failure>;

    /// Answers a read, also one that is too large for a message between servers.
    async fn query(&self, query: etcd::Query, read: Read) -> Result<Reply<etcd::Reply>, Refusal>;

    /// Waits until a key in a range may have changed after an index, but at most for `wait`.
    /// Returns an index up to which none has. It fails if the server stops, or the caller loses its
    /// token.
    async fn changed(
        &self,
        range: KeyRange,
        after: Index,
        wait: Duration,
    ) -> Result<Index, Refusal>;

    /// Works like [`changed`](Self::changed) without a time limit, and fills in `cursor`.
    async fn follow(&self, range: KeyRange, after: Index, cursor: Cursor)
    -> Result<Index, Refusal>;

    /// Checks the secret of a token. Returns false if the cluster has no tokens.
    async fn authenticate(&self, secret: &str) -> Result<bool, Refusal>;

    /// Returns the members.
    async fn members(&self) -> Result<Vec<Member>, Refusal>;

    /// Transfers leadership to a member.
    async fn transfer(&self, member: ServerId, timeout: Duration) -> Result<(), Refusal>;

    /// Returns the state of this server. It is cheap enough for each response.
    fn standing(&self) -> Standing;
}

/// A member of the cluster.
#[derive(Clone, Debug)]
pub struct Member {
    /// Its id.
    pub id: ServerId,
    /// The URL of its peer port.
    pub peer_url: String,
    /// The URL of its etcd listener, if it has one and that is known.
    pub client_url: Option<String>,
    /// True unless it votes.
    pub is_learner: bool,
}

/// The state of a server.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    /// A number that follows from the cluster's id.
    pub cluster: u64,
    /// The server's id.
    pub id: ServerId,
    /// The leader, if one is known.
    pub leader: Option<ServerId>,
    /// The current term.
    pub term: Term,
    /// The last committed index.
    pub commit: Index,
    /// The last applied index.
    pub applied: Index,
    /// The estimated log time in milliseconds.
    pub time: u64,
    /// True if `/readyz` succeeds.
    pub is_ready: bool,
    /// True if it has been unready for longer than an ordinary election takes.
    pub is_cut_off: bool,
    /// True if its disk is full.
    pub is_full: bool,
}
