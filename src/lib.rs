//! Copycat: a replicated key-value and lock service, and the engine it is built on.
//!
//! [`engine`] implements Raft and runs the state machine, without any I/O. [`store`] is the state
//! machine of the key-value and lock service. [`server`] connects them to disks and sockets,
//! [`transport`] provides its connections, and [`backup`] saves its state to a file.
//!
//! # Custom state machines
//! A program replicates its own state by implementing [`StateMachine`]. Each [`Server`] runs inside
//! the program:
//!
//! ```no_run
//! use copycat::prelude::*;
//!
//! /// A sum.
//! #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
//! struct Sum(u64);
//!
//! impl StateMachine for Sum {
//!     type Codec = Bincode;
//!     type Command = u64;
//!     type Query = ();
//!     type Output = u64;
//!     type Answer = u64;
//!     type Event = ();
//!
//!     const PERSISTENCE: Persistence<Self> = Persistence::SERDE;
//!
//!     fn apply(&mut self, commit: Commit<u64>, _: &mut Context<()>) -> u64 {
//!         self.0 = self.0.saturating_add(commit.operation);
//!         self.0
//!     }
//!
//!     fn query(&self, (): ()) -> u64 {
//!         self.0
//!     }
//! }
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let members = [(1, "127.0.0.1:9700"), (2, "127.0.0.1:9701"), (3, "127.0.0.1:9702")];
//! let server = Server::<Sum>::builder(1)
//!     .storage(Storage::Mapped("data".into()))
//!     .bootstrap(members)?;
//! server.on_leader(|leader, term| println!("server {leader} leads term {term}"));
//! println!("{}", server.submit(7).await?.output);
//! # Ok(())
//! # }
//! ```
//!
//! [`prelude`] exports the names that most programs use. [`client`] is the client for programs on
//! other machines. The guide in `docs/guide/` covers everything in detail.

// Some server functions are used only by the HTTP API.
#![cfg_attr(not(feature = "http"), allow(dead_code))]

pub mod backup;
mod calls;
pub mod client;
mod clock;
mod durability;
mod error;
mod platform;
pub mod prelude;
#[doc(hidden)]
pub mod secret;
pub mod server;
#[cfg(test)]
mod tests;
pub mod transport;
mod wire;

pub use calls::{Error, Outcome, Reply};
pub use client::{Client, Keys};
pub use copycat_engine as engine;
pub use copycat_protocol::access;
pub use copycat_store as store;
pub use copycat_tls::{Tls, TlsError, TlsFiles};
pub use engine::machine::{
    Bincode, Codec, Commit, CompactionMode, Context, Frozen, Held, Json, Persistence,
    SnapshotError, SnapshotReader, SnapshotWriter, StateMachine, Timer, TimerId, testing,
};
pub use engine::{
    Consistency, Index, MemberStatus, MemberType, Role, ServerId, SessionId, Status, Term,
};
pub use server::{
    Builder, Cluster, ClusterMember, Durability, Probe, Server, ServerError, ServerErrorKind,
    Stopper, Storage,
};
pub use transport::{Local, LocalNetwork, Tcp, Transport};

/// The code examples of the guide, compiled and run as doctests.
#[cfg(doctest)]
mod guide {
    #[doc = include_str!("../docs/guide/getting-started.md")]
    mod getting_started {}
    #[doc = include_str!("../docs/guide/servers.md")]
    mod servers {}
    #[doc = include_str!("../docs/guide/clients.md")]
    mod clients {}
    #[doc = include_str!("../docs/guide/cluster.md")]
    mod cluster {}
    #[doc = include_str!("../docs/guide/compaction.md")]
    mod compaction {}
    #[doc = include_str!("../docs/guide/state-machines.md")]
    mod state_machines {}
    #[doc = include_str!("../docs/guide/runtimes.md")]
    mod runtimes {}
}
