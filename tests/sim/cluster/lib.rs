//! Simulated servers: the shipped request table, engine and storage, with a shell that has no
//! threads, sockets or clocks.
//!
//! A [`Node`] is one server. Tests that decide on every message and flush drive nodes by hand. A
//! [`Cluster`] connects nodes and lets them run.

mod cluster;
mod links;
mod node;
mod queue;

pub use cluster::{Cluster, News};
pub use node::{Frame, Nobody, Node, NodeDisk, Outgoing, bootstrap};
pub use queue::{Queue, Ticket};
