//! One server: an engine, its driver, its disk, its peers and its ports. The native client and the
//! backups are here too, because they share its protocols and files.
//!
//! ```text
//! HTTP task ──► driver inbox ──► Engine::step ──► poll ──► outputs ──► peers' queues, answers
//!                    ▲                             │
//!                    └──── Persisted ◄── flusher ◄─┘ flush job
//! ```

// Some functions are used only by the HTTP API.
#![cfg_attr(not(feature = "http"), allow(dead_code))]

mod attendance;
mod audit;
pub mod backup;
#[cfg(feature = "http")]
mod backups;
mod bell;
mod budgets;
mod builder;
mod calls;
#[cfg_attr(not(feature = "etcd"), allow(dead_code))]
mod changes;
pub mod client;
mod clock;
mod cluster;
mod descriptors;
mod disk;
mod driver;
mod durability;
mod error;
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
mod platform;
mod pods;
mod port;
mod probe;
mod requests;
mod running;
pub mod secret;
mod stop;
#[cfg(test)]
mod tests;
pub mod transport;
#[cfg(any(feature = "http", feature = "etcd"))]
mod values;
mod waiters;
mod wire;

use copycat_engine as engine;
use copycat_store as store;

pub use crate::durability::Durability;
pub use crate::durability::stamp::is_copy;
pub use crate::error::{ServerError, ServerErrorKind};
pub use builder::Builder;
pub use builder::founding::allow_new_cluster;
pub use builder::places::is_in_data;
pub use builder::plan::Storage;
pub use builder::start::exposed;
pub use calls::{Error, Outcome, Reply};
pub use cluster::{Cluster, ClusterMember};
pub use disk::open::remedy;
pub use memory::process_memory;
#[cfg(test)]
pub(crate) use native::understood;
pub use probe::Probe;
#[cfg(test)]
pub(crate) use requests::Request;
pub use running::{Server, Stopper};

/// The commit that a release build was made from.
pub const COMMIT: Option<&str> = option_env!("COPYCAT_COMMIT");
/// The level of optimisation of this build.
pub const OPT_LEVEL: &str = env!("COPYCAT_OPT_LEVEL");
