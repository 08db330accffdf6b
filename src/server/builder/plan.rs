//! The settings and functions that a server is made from.

use crate::durability::Durability;
use crate::engine::{MemberType, NamedSettings, ServerId};
use crate::server::port::Port;
use crate::transport::Transport;
use async_channel::Receiver;
use async_std::net::TcpListener;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The place where a server keeps its log, its snapshots, and its term and vote.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Storage {
    /// Memory-mapped files in this directory, which is created if it does not exist. Only one
    /// server at a time can use it.
    Mapped(PathBuf),
    /// Memory. Nothing survives the server. A restarted server is a new one, even with its old id:
    /// it has to [`join`](super::Builder::join) after its old self was removed. If a majority is
    /// restarted at the same time, all data of the cluster is lost. This is for tests, and for data
    /// that may be lost.
    Memory,
}

/// A function that restores a backup into the empty directory of a founder.
pub(in crate::server) type Restorer = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The settings of a server that decides by itself whether to found or to join a cluster.
#[derive(Clone)]
pub(in crate::server) struct Pods {
    /// The peer addresses of all other pods.
    pub(in crate::server) others: BTreeMap<ServerId, String>,
    pub(in crate::server) restore: Option<Restorer>,
}

impl std::fmt::Debug for Pods {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pods").field("others", &self.others).finish_non_exhaustive()
    }
}

/// The settings of a builder.
#[derive(Clone, Debug)]
pub(in crate::server) struct Settings {
    pub(in crate::server) id: ServerId,
    pub(in crate::server) storage: Option<Storage>,
    pub(in crate::server) memory: u64,
    pub(in crate::server) durability: Durability,
    pub(in crate::server) segment_size: u32,
    pub(in crate::server) snapshot_bytes: Option<u64>,
    pub(in crate::server) transport: Arc<dyn Transport>,
    pub(in crate::server) tls: Option<copycat_tls::Tls>,
    pub(in crate::server) insecure: bool,
    pub(in crate::server) peer: Option<String>,
    pub(in crate::server) advertise_peer: Option<String>,
    pub(in crate::server) client: Option<String>,
    pub(in crate::server) client_bytes_in: usize,
    pub(in crate::server) client_bytes_out: usize,
    pub(in crate::server) http: Option<String>,
    pub(in crate::server) advertise_http: Option<String>,
    pub(in crate::server) etcd: Option<String>,
    pub(in crate::server) advertise_etcd: Option<String>,
    pub(in crate::server) etcd_metrics: Option<String>,
    pub(in crate::server) etcd_request_bytes: Option<usize>,
    pub(in crate::server) etcd_progress_interval: Option<Duration>,
    /// The cluster settings that are named explicitly.
    pub(in crate::server) given: NamedSettings,
    pub(in crate::server) await_tokens: bool,
    pub(in crate::server) token_connections: usize,
    pub(in crate::server) audit: Option<PathBuf>,
    #[cfg(feature = "http")]
    pub(in crate::server) backups: Option<crate::server::backups::Plan>,
    pub(in crate::server) auto_replace: bool,
    pub(in crate::server) auto_promote: bool,
    pub(in crate::server) zone: String,
    pub(in crate::server) hold_level: u32,
    pub(in crate::server) trust_copy: bool,
    pub(in crate::server) available_memory: Option<u64>,
    pub(in crate::server) machine_thread: bool,
    pub(in crate::server) timeout: Duration,
    pub(in crate::server) bootstrap: Vec<(ServerId, String)>,
    pub(in crate::server) join: Vec<String>,
    pub(in crate::server) member_type: MemberType,
    pub(in crate::server) pods: Option<Pods>,
}

/// A function that serves HTTP requests for a state machine until the given channel is closed.
pub(in crate::server) type Serve =
    Box<dyn FnOnce(TcpListener, Arc<Port>, Receiver<()>) -> copycat_runtime::JoinHandle<()>>;

/// A function that advertises an address, and serves the etcd API until the channel is closed.
/// The second listener is for probes and metrics.
pub(in crate::server) type ServeEtcd = Box<
    dyn FnOnce(
        TcpListener,
        Option<TcpListener>,
        String,
        Arc<Port>,
        Receiver<()>,
    ) -> Vec<copycat_runtime::JoinHandle<()>>,
>;
