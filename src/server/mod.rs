//! One server: an engine, its driver, its disk, its peers, and its HTTP port.
//!
//! ```text
//! HTTP task ──► driver inbox ──► Engine::step ──► poll ──► outputs ──► peers' queues, answers
//!                    ▲                             │
//!                    └──── Persisted ◄── flusher ◄─┘ flush job
//! ```

mod attendance;
mod audit;
#[cfg(feature = "http")]
mod backups;
mod bell;
mod budgets;
mod builder;
#[cfg_attr(not(feature = "etcd"), allow(dead_code))]
mod changes;
mod cluster;
mod descriptors;
mod disk;
mod driver;
#[cfg(feature = "etcd")]
mod etcd;
#[cfg(test)]
pub(crate) mod fuzzed;
mod gate;
#[cfg(feature = "http")]
mod http;
mod inbox;
mod listeners;
mod memory;
mod monitor;
mod native;
mod peer;
mod pods;
mod port;
mod probe;
mod requests;
mod running;
mod stop;
#[cfg(any(feature = "http", feature = "etcd"))]
mod values;
mod waiters;

use crate::clock;
pub use crate::durability::Durability;
#[doc(hidden)]
pub use crate::durability::stamp::is_copy;
pub use crate::error::{ServerError, ServerErrorKind};
pub use builder::Builder;
pub use builder::founding::allow_new_cluster;
#[doc(hidden)]
pub use builder::places::is_in_data;
pub use builder::plan::Storage;
pub use cluster::{Cluster, ClusterMember};
#[doc(hidden)]
pub use disk::open::remedy;
#[doc(hidden)]
pub use memory::process_memory;
#[cfg(test)]
pub(crate) use native::understood;
pub use probe::Probe;
#[cfg(test)]
pub(crate) use requests::Request;
pub use running::{Server, Stopper};
