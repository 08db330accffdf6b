//! The front ends that a server starts at its HTTP and etcd addresses. It binds their sockets, and
//! knows nothing of what they serve.

use crate::node::Node;
use async_std::net::TcpListener;
use copycat_runtime::JoinHandle;
use std::sync::Arc;

/// The sockets of the etcd port.
#[derive(Debug)]
pub struct EtcdSockets {
    /// The socket of the API.
    pub api: TcpListener,
    /// The socket for probes and metrics.
    pub monitoring: Option<TcpListener>,
    /// The `HOST:PORT` that clients are told.
    pub advertised: String,
}

/// A function that serves on its sockets in a task, which ends after the node has begun to stop.
pub type FrontEnd<S> = Box<dyn FnOnce(S, Arc<Node>) -> JoinHandle<()>>;

/// The front ends that a program has.
#[derive(Default)]
pub struct FrontEnds {
    /// The HTTP API.
    pub http: Option<FrontEnd<TcpListener>>,
    /// The etcd API.
    pub etcd: Option<FrontEnd<EtcdSockets>>,
}
