//! The Copycat engine: Raft consensus, and the execution of one state machine on its log.
//!
//! The engine is *pure*: it reads no clock, opens no file, starts no thread and draws no randomness
//! of its own. The driver calls [`Engine::step`] with an input and the time, then [`Engine::poll`],
//! and then carries out the outputs of [`Engine::take_outputs`] and [`Engine::flush`]. The same
//! inputs give the same outputs, byte for byte. The simulator in `tests/sim` and the server in the
//! crate `copycat` drive the same code.
//!
//! # The parts
//! Each folder is a part with its own private state. A part is handed the ones above it in this
//! table that it needs, and returns what the others must hear.
//!
//! | Part | Job |
//! |---|---|
//! | [`machine`], [`sessions`] | the replicated state: a machine, its sessions and its timers |
//! | `log` | the storage, with a cache, the rules for a full disk, and reads on other threads |
//! | `raft` | elections, replication, membership and read rounds. **Begin here.** |
//! | `apply` | applies committed entries, and answers the requests that wait for them |
//! | `resources` | the members' memory and disk space |
//! | `queries` | lets each query wait until the state is fresh enough |
//! | `commands` | checks submissions, recognises retries, and appends the others |
//! | `housekeeping` | a leader's own entries: the ends of sessions, ticks and upkeep |
//! | `autopilot` | a leader's own changes of the configuration |
//! | `snapshots` | takes, sends and receives snapshots, and compacts the log |
//! | `repair` | replaces damaged data with other members' copies. All parts add to its list. |
//! | `engine` | [`Engine`], which owns and connects all of these |
//! | [`requests`] | tracks each request of a server, in front of its engine |
//!
//! # Requirements for drivers
//! - Call `poll` after each batch of inputs and no later than [`Engine::deadline`], with a
//!   monotonic clock that also runs while the machine sleeps.
//! - Run every [`FlushJob`](copycat_storage::FlushJob) to completion, one at a time and in order,
//!   on any thread, and feed its result back as [`Input::Persisted`]. An error of a flush job is
//!   fatal for the server: the job is never retried.
//! - Messages may be lost, duplicated, delayed or reordered. They must not be altered, and must
//!   carry the identity that their sender proved in its handshake.
//! - An error of `step` or `poll` ([`Fatal`]) ends the server. No output that is still pending may
//!   be sent.
//!
//! # Limits
//! A cluster has at most [`MEMBERS`] members. One snapshot or compaction runs at a time.

mod apply;
mod autopilot;
#[cfg(feature = "planted-bugs")]
mod bugs;
mod commands;
mod engine;
mod events;
mod fatal;
mod format;
mod housekeeping;
mod input;
mod log;
pub mod machine;
mod message;
mod options;
mod output;
mod queries;
mod raft;
mod repair;
pub mod requests;
mod resources;
pub mod sessions;
mod snapshots;
mod threads;

pub use apply::{AppliedJob, ApplyJob};
pub use autopilot::{FirstStart, Witness, record_join};
#[cfg(feature = "planted-bugs")]
pub use bugs::Bug;
pub use copycat_protocol::{
    Change, ConfigurationError, Consistency, DecodeError, HIGHEST_PRIORITY, Identity, Index, Kind,
    LARGEST_ENTRY, LEVEL, MEMBERS, MemberStatus, MemberType, NamedSettings, Now, OLDEST_LEVEL,
    Payload, Refusal, Reply, RequestId, Role, ServerId, SessionId, Setting, Settings, Term, decode,
    encode,
};
pub use engine::{Engine, MemberProgress, Status};
pub use events::{Event, MemberChange};
pub use fatal::Fatal;
pub use input::{Input, Query};
pub use log::{ReadDone, ReadJob};
pub use message::{AppendOutcome, Message, SnapshotId, Want, WireEntry};
pub use options::Options;
pub use output::{Output, Unserved};
pub use raft::{Configuration, FeatureLevel, Member, Traffic};
pub use snapshots::{Failed, Work, Worked};
