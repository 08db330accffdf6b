//! One server: an engine, its driver, its disk, its peers, and its HTTP port.
//!
//! ```text
//! HTTP task ──► driver inbox ──► Engine::step ──► poll ──► outputs ──► peers' queues, answers
//!                    ▲                             │
//!                    └──── Persisted ◄── flusher ◄─┘ flush job
//! ```

mod audit;
#[cfg(feature = "http")]
mod backend;
mod budgets;
mod builder;
mod cache;
mod cluster;
mod cores;
mod descriptors;
mod disks;
mod driver;
mod durability;
mod error;
mod feed;
mod flusher;
#[cfg(test)]
pub(crate) mod fuzzed;
mod gate;
mod inbox;
mod lag;
mod listeners;
mod machine;
mod maintenance;
mod monitor;
mod native;
mod plan;
mod port;
mod probe;
mod requests;
mod running;
mod settings;
mod stamp;
mod start;
mod transport;
mod view;
mod votes;
mod waiters;
mod watchdog;
mod worker;

use crate::clock;
#[allow(deprecated)]
pub use crate::compat::{Answer, Refusal};
pub use builder::Builder;
pub use cluster::{Cluster, ClusterMember};
#[doc(hidden)]
pub use disks::remedy;
pub use durability::Durability;
pub(crate) use durability::is_unflushed;
pub use error::{ServerError, ServerErrorKind};
#[cfg(test)]
pub(crate) use native::understood;
pub use plan::Storage;
pub use probe::Probe;
#[cfg(test)]
pub(crate) use requests::Request;
pub use running::{Server, Stopper};
#[doc(hidden)]
pub use stamp::is_copy;
