//! The Copycat engine: Raft consensus, and the execution of one state machine on its log.
//!
//! The engine is *pure*: it reads no clock, opens no file, starts no thread and draws no randomness
//! of its own. The driver calls [`Engine::step`] with an input and the time, then [`Engine::poll`],
//! and then carries out the outputs of [`Engine::take_outputs`] and [`Engine::flush`]. The same
//! inputs give the same outputs, byte for byte. The simulator in `tests/sim` and the server in the
//! crate `copycat` drive the same code.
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

#[cfg(feature = "planted-bugs")]
mod bugs;
pub mod consensus;
mod format;
pub mod machine;
mod message;
pub mod node;
mod options;
pub mod sessions;
mod threads;

#[cfg(feature = "planted-bugs")]
pub use bugs::Bug;
pub use consensus::{
    AppliedJob, ApplyJob, Configuration, Engine, Event, Failed, Fatal, FeatureLevel, Input, Member,
    MemberChange, MemberProgress, Output, Query, Status, Traffic, Unserved, Work, Worked,
};
pub use copycat_protocol::{
    Change, ConfigurationError, Consistency, DecodeError, HIGHEST_PRIORITY, Identity, Index, Kind,
    LARGEST_ENTRY, LEVEL, MEMBERS, MemberStatus, MemberType, NamedSettings, Now, OLDEST_LEVEL,
    Payload, Refusal, Reply, RequestId, Role, ServerId, SessionId, Setting, Settings, Term, decode,
    encode,
};
pub use message::{AppendOutcome, Message, SnapshotId, Want, WireEntry};
pub use options::Options;
