//! One server: an engine, its driver, its disk, its peers and its native port.
//!
//! [`start()`] starts one. Its [`Node`] is the handle through which every front end reaches it, and
//! [`Keys`] adds the store's keys and locks to that. This crate knows no HTTP and no gRPC.
//!
//! ```text
//! Node ──► driver inbox ──► Engine::step ──► poll ──► outputs ──► peers' queues, answers
//!               ▲                             │
//!               └──── Persisted ◄── flusher ◄─┘ flush job
//! ```

mod access_cache;
pub mod audit;
mod backup_schedule;
mod budgets;
pub mod changes;
mod clock;
mod cluster;
mod descriptors;
mod disk;
mod driver;
mod durability;
mod error;
mod event_listeners;
mod inbox;
pub mod keys;
pub mod large_values;
mod lock_waits;
mod memory;
mod monitor;
mod native;
pub mod node;
mod peer;
mod pods;
mod probe;
mod requests;
mod running;
#[cfg(test)]
mod sample_frames;
mod start;
mod stop;
#[cfg(test)]
mod tests;
mod waiters;
mod waker;

use copycat_engine as engine;
use copycat_store as store;

pub use crate::durability::stamp::is_copy;
pub use crate::durability::{Durability, is_unflushed};
pub use crate::error::{ServerError, ServerErrorKind};
pub use backup_schedule::Plan as BackupPlan;
pub use cluster::{Cluster, ClusterMember};
pub use disk::open::remedy;
pub use event_listeners::EventListeners;
pub use keys::Keys;
pub use monitor::etcd::EtcdPorts;
#[cfg(test)]
pub(crate) use native::convert_request;
pub use node::Node;
pub use probe::Probe;
#[cfg(test)]
pub(crate) use requests::Request;
pub use running::{Running, Stopper};
pub use start::data_directory::is_in_data;
pub use start::founding::allow_new_cluster;
pub use start::front_ends::{EtcdSockets, FrontEnd, FrontEnds};
pub use start::settings::{Pods, Restorer, Settings, Storage};
pub use start::{exposed, start};

/// The commit that a release build was made from.
pub const COMMIT: Option<&str> = option_env!("COPYCAT_COMMIT");
/// The level of optimisation of this build.
pub const OPT_LEVEL: &str = env!("COPYCAT_OPT_LEVEL");
