//! The settings that a server is started with.

use crate::budgets;
use crate::durability::Durability;
use crate::engine::{LEVEL, MemberType, NamedSettings, ServerId};
use copycat_client::reply::TIMEOUT;
use copycat_transport::{Tcp, Transport};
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
    /// it has to `join` after its old self was removed. If a majority is
    /// restarted at the same time, all data of the cluster is lost. This is for tests, and for data
    /// that may be lost.
    Memory,
}

/// A function that restores a backup into the empty directory of a founder.
pub type Restorer = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// The settings of a server that decides by itself whether to found or to join a cluster.
#[derive(Clone)]
pub struct Pods {
    /// The peer addresses of all other pods.
    pub others: BTreeMap<ServerId, String>,
    /// The restore that precedes the founding, if there is one.
    pub restore: Option<Restorer>,
}

impl std::fmt::Debug for Pods {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pods").field("others", &self.others).finish_non_exhaustive()
    }
}

/// The settings of a server. The library's `Builder` sets each, and describes it.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Settings {
    pub id: ServerId,
    /// True if the state machine is the store.
    pub has_store: bool,
    pub storage: Option<Storage>,
    pub memory: u64,
    pub durability: Durability,
    pub segment_size: u32,
    pub snapshot_bytes: Option<u64>,
    pub transport: Arc<dyn Transport>,
    pub tls: Option<copycat_tls::Tls>,
    pub insecure: bool,
    pub peer: Option<String>,
    pub advertise_peer: Option<String>,
    pub client: Option<String>,
    pub client_bytes_in: usize,
    pub client_bytes_out: usize,
    pub http: Option<String>,
    pub advertise_http: Option<String>,
    pub etcd: Option<String>,
    pub advertise_etcd: Option<String>,
    pub etcd_metrics: Option<String>,
    pub etcd_request_bytes: Option<usize>,
    /// The cluster settings that are named explicitly.
    pub given: NamedSettings,
    pub await_tokens: bool,
    pub token_connections: usize,
    pub audit: Option<PathBuf>,
    /// The prefixes whose reads that log has.
    pub audit_reads: Vec<String>,
    pub backups: Option<crate::backup_schedule::Plan>,
    pub auto_replace: bool,
    pub auto_promote: bool,
    pub zone: String,
    pub hold_level: u32,
    pub trust_copy: bool,
    pub available_memory: Option<u64>,
    pub machine_thread: bool,
    pub timeout: Duration,
    pub bootstrap: Vec<(ServerId, String)>,
    pub join: Vec<String>,
    pub member_type: MemberType,
    pub pods: Option<Pods>,
}

/// The default memory limit of a server that keeps its data in memory, in bytes.
const MEMORY: u64 = 1024 * 1024 * 1024;

impl Settings {
    /// Returns the number of descriptors that the connections of clients may take.
    #[must_use]
    pub fn client_descriptors() -> u64 {
        crate::descriptors::Descriptors::of_process().clients()
    }

    /// Returns the defaults for the server with this id.
    #[must_use]
    pub fn new(id: ServerId) -> Self {
        Self {
            id,
            has_store: false,
            storage: None,
            memory: MEMORY,
            durability: Durability::Always,
            segment_size: copycat_storage::Options::default().segment_size,
            snapshot_bytes: None,
            transport: Arc::new(Tcp),
            tls: None,
            insecure: false,
            peer: None,
            advertise_peer: None,
            client: None,
            client_bytes_in: budgets::BYTES,
            client_bytes_out: budgets::BYTES,
            http: None,
            advertise_http: None,
            etcd: None,
            advertise_etcd: None,
            etcd_metrics: None,
            etcd_request_bytes: None,
            given: NamedSettings::default(),
            await_tokens: false,
            token_connections: crate::access_cache::CONNECTIONS,
            audit: None,
            audit_reads: Vec::new(),
            backups: None,
            auto_replace: false,
            auto_promote: true,
            zone: String::new(),
            hold_level: LEVEL,
            trust_copy: false,
            available_memory: None,
            machine_thread: false,
            timeout: TIMEOUT,
            bootstrap: Vec::new(),
            join: Vec::new(),
            pods: None,
            member_type: MemberType::Active,
        }
    }
}
