//! The settings and functions that a server is made from.

use super::durability::Durability;
use super::port::Port;
use crate::engine::{MemberType, NamedSettings, ServerId};
use crate::transport::Transport;
use async_channel::Receiver;
use async_std::net::TcpListener;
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

/// The settings of a builder.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) id: ServerId,
    pub(super) storage: Option<Storage>,
    pub(super) memory: u64,
    pub(super) durability: Durability,
    pub(super) segment_size: u32,
    pub(super) snapshot_bytes: Option<u64>,
    pub(super) transport: Arc<dyn Transport>,
    pub(super) tls: Option<copycat_tls::Tls>,
    pub(super) insecure: bool,
    pub(super) peer: Option<String>,
    pub(super) advertise_peer: Option<String>,
    pub(super) client: Option<String>,
    pub(super) client_bytes_in: usize,
    pub(super) client_bytes_out: usize,
    pub(super) http: Option<String>,
    pub(super) advertise_http: Option<String>,
    /// The cluster settings that are named explicitly.
    pub(super) given: NamedSettings,
    pub(super) await_tokens: bool,
    pub(super) token_connections: usize,
    pub(super) audit: Option<PathBuf>,
    pub(super) auto_replace: bool,
    pub(super) hold_level: u32,
    pub(super) machine_thread: bool,
    pub(super) timeout: Duration,
    pub(super) bootstrap: Vec<(ServerId, String)>,
    pub(super) join: Vec<String>,
    pub(super) member_type: MemberType,
}

/// A function that serves HTTP requests for a state machine until the given channel is closed. The
/// returned channel is closed when it has finished.
pub(super) type Serve = Box<dyn FnOnce(TcpListener, Arc<Port>, Receiver<()>) -> Receiver<()>>;
