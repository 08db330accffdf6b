//! The settings and functions that a server is made from.

use crate::durability::Durability;
use crate::engine::{MemberType, NamedSettings, ServerId};
use crate::port::Port;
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
pub(crate) type Restorer = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The settings of a server that decides by itself whether to found or to join a cluster.
#[derive(Clone)]
pub(crate) struct Pods {
    /// The peer addresses of all other pods.
    pub(crate) others: BTreeMap<ServerId, String>,
    pub(crate) restore: Option<Restorer>,
}

impl std::fmt::Debug for Pods {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pods").field("others", &self.others).finish_non_exhaustive()
    }
}

/// The settings of a builder.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) id: ServerId,
    pub(crate) storage: Option<Storage>,
    pub(crate) memory: u64,
    pub(crate) durability: Durability,
    pub(crate) segment_size: u32,
    pub(crate) snapshot_bytes: Option<u64>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) tls: Option<copycat_tls::Tls>,
    pub(crate) insecure: bool,
    pub(crate) peer: Option<String>,
    pub(crate) advertise_peer: Option<String>,
    pub(crate) client: Option<String>,
    pub(crate) client_bytes_in: usize,
    pub(crate) client_bytes_out: usize,
    pub(crate) http: Option<String>,
    pub(crate) advertise_http: Option<String>,
    pub(crate) etcd: Option<String>,
    pub(crate) advertise_etcd: Option<String>,
    pub(crate) etcd_metrics: Option<String>,
    pub(crate) etcd_request_bytes: Option<usize>,
    pub(crate) etcd_progress_interval: Option<Duration>,
    /// The cluster settings that are named explicitly.
    pub(crate) given: NamedSettings,
    pub(crate) await_tokens: bool,
    pub(crate) token_connections: usize,
    pub(crate) audit: Option<PathBuf>,
    #[cfg(feature = "http")]
    pub(crate) backups: Option<crate::backups::Plan>,
    pub(crate) auto_replace: bool,
    pub(crate) auto_promote: bool,
    pub(crate) zone: String,
    pub(crate) hold_level: u32,
    pub(crate) trust_copy: bool,
    pub(crate) available_memory: Option<u64>,
    pub(crate) machine_thread: bool,
    pub(crate) timeout: Duration,
    pub(crate) bootstrap: Vec<(ServerId, String)>,
    pub(crate) join: Vec<String>,
    pub(crate) member_type: MemberType,
    pub(crate) pods: Option<Pods>,
}

/// A function that serves HTTP requests for a state machine until the given channel is closed.
pub(crate) type Serve =
    Box<dyn FnOnce(TcpListener, Arc<Port>, Receiver<()>) -> copycat_runtime::JoinHandle<()>>;

/// A function that advertises an address, and serves the etcd API until the channel is closed.
/// The second listener is for probes and metrics.
pub(crate) type ServeEtcd = Box<
    dyn FnOnce(
        TcpListener,
        Option<TcpListener>,
        String,
        Arc<Port>,
        Receiver<()>,
    ) -> Vec<copycat_runtime::JoinHandle<()>>,
>;
