//! The interface to the server.

use async_trait::async_trait;
use copycat_http::Figures;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::store::etcd;
use copycat_protocol::store::etcd::{Found, Keys, Notice};
use copycat_protocol::{Index, Read, Refusal, Reply, ServerId, Term};
use copycat_runtime::requests::{Times, Totals};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A client of the server's change feed.
#[async_trait]
pub trait Subscriber: Send + Sync {
    /// Adds a subscription with a new id. The notices after the next one cover it.
    fn follow(&self, id: u64, keys: &Keys);

    /// Ends a subscription.
    fn unfollow(&self, id: u64);

    /// Waits until there may be news.
    async fn woken(&self);

    /// Takes the news, and tells whether the caller's rights may have changed.
    fn notice(&self) -> (Notice, bool);

    /// Reads about `bytes` of the events after one index, up to another that a notice has reached.
    /// Returns `None` if they have left the feed, or the caller may lack the right.
    async fn events(
        &self,
        keys: &Keys,
        prev_kv: bool,
        indexes: (Index, Index),
        bytes: u64,
    ) -> Option<Found>;
}

/// A server, as one caller may use it. Each future may be dropped before it ends.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Logs and applies a write, and audits it.
    async fn execute(
        &self,
        command: etcd::Command,
        timeout: Duration,
    ) -> Result<Reply<etcd::Reply>, Refusal>;

    /// Estimates the bytes that an operation would return now, if this server can tell.
    fn reply_bytes(&self, operation: &etcd::Operation) -> Option<u64>;

    /// Renews a lease. It may share its entry with others.
    async fn renew(&self, id: i64, timeout: Duration) -> Result<Reply<etcd::Reply>, Refusal>;

    /// Reads any amount of keys, or of the events of a running watch, without copying them.
    async fn read(
        &self,
        query: etcd::Query,
        read: Read,
    ) -> Result<Reply<etcd::Reply<Found>>, Refusal>;

    /// Answers a read with a short response.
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

    /// Subscribes to the change feed.
    fn subscribe(&self) -> Arc<dyn Subscriber>;

    /// Checks the secret of a token. Returns false if the cluster has no tokens.
    async fn authenticate(&self, secret: &str) -> Result<bool, Refusal>;

    /// Freezes all keys and leases for a caller with the right to take backups, and audits that.
    /// Other callers may have to wait until the second value is dropped.
    async fn export(&self, timeout: Duration) -> Result<(etcd::Export, Box<dyn Send>), Refusal>;

    /// Returns the members.
    async fn members(&self) -> Result<Vec<Member>, Refusal>;

    /// Transfers leadership to a member.
    async fn transfer(&self, member: ServerId, timeout: Duration) -> Result<(), Refusal>;

    /// Returns the state of this server. It is cheap enough for each response.
    fn standing(&self) -> Standing;

    /// Returns the measurements of this server, without waiting for its driver or a leader.
    fn measurements(&self) -> Measurements;
}

/// The measurements behind `/metrics`.
#[derive(Clone, Debug)]
pub struct Measurements {
    /// Those that the HTTP port reports too.
    pub figures: Figures,
    /// The requests of all protocols.
    pub requests: Totals,
    /// The round-trip times to each peer.
    pub round_trips: BTreeMap<ServerId, Times>,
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
    /// True if it has begun to stop.
    pub is_stopping: bool,
    /// True if its disk is full.
    pub is_full: bool,
}
