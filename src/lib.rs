//! Copycat: a replicated key-value and lock service, and the engine it is built on.
//!
//! This crate has the names that the guide shows. [`store`] is the state machine of the key-value
//! and lock service, [`server`] runs a state machine, and [`transport`] connects servers.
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

mod library;

pub use client::{Client, Error, Keys, Outcome, Reply};
#[doc(inline)]
pub use copycat_client as client;
pub use copycat_engine::machine::{
    Bincode, Codec, Commit, CompactionMode, Context, Frozen, Held, Json, Persistence,
    SnapshotError, SnapshotReader, SnapshotWriter, StateMachine, Timer, TimerId, testing,
};
pub use copycat_engine::{
    Consistency, Index, MemberStatus, MemberType, Role, ServerId, SessionId, Status, Term,
};
pub use copycat_tls::{Tls, TlsError, TlsFiles};
pub use server::{
    Builder, Cluster, ClusterMember, Durability, Probe, Server, ServerError, ServerErrorKind,
    Stopper, Storage,
};
pub use transport::{Local, LocalNetwork, Tcp, Transport};

/// The names that most programs that embed Copycat use: `use copycat::prelude::*;`.
pub mod prelude {
    pub use crate::{
        Bincode, Client, Commit, CompactionMode, Consistency, Context, Durability, Frozen, Held,
        Json, Keys, LocalNetwork, MemberType, Persistence, Server, SessionId, SnapshotError,
        SnapshotReader, SnapshotWriter, StateMachine, Storage, Timer, TimerId,
    };
}

/// The reasons why a token is refused.
pub mod access {
    pub use copycat_protocol::access::{AccessError, ClusterRight, Right};
}

/// The events and settings of a cluster, and the tools for state machines.
pub mod engine {
    pub use copycat_engine::{
        ConfigurationError, Event, MemberChange, MemberType, NamedSettings, Role, Setting, Settings,
    };

    /// The efforts and the upkeep of a state machine, and the replay checker.
    pub mod machine {
        pub use copycat_engine::machine::{GREAT_EFFORT, HELD_BYTES, Task, Upkeep, replay};
    }
}

/// A server inside a program.
pub mod server {
    pub use crate::library::{Builder, Server};
    pub use copycat_server::{
        Cluster, ClusterMember, Durability, Probe, ServerError, ServerErrorKind, Stopper, Storage,
        allow_new_cluster,
    };
}

/// The state machine of the key-value and lock service.
pub mod store {
    pub use copycat_store::{
        Answer, ChangeKind, Changes, Command, Condition, Event, Exceeded, Follow, Item, KeyChange,
        KeyRange, Listed, LockHolder, LockMode, LockState, LockValue, LockView, Operation,
        OperationOutput, Output, Permits, Predicate, Query, Quota, QuotaLimit, Scan, Store, Target,
    };
}

/// The connections between servers, and to their native clients.
pub mod transport {
    pub use copycat_transport::{Connection, Listener, Local, LocalNetwork, Tcp, Transport};
}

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
