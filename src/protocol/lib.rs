//! The vocabulary of Copycat: client requests, replies, refusals, and log entries.
//!
//! Each type is defined here once and used by every other crate: the engine, the store, the HTTP
//! API, the client. The encoding of types on the wire or in the log never changes: new variants and
//! fields come last, and tests pin the bytes of the existing ones.
//!
//! This crate depends on no other crate of Copycat, and touches no file, socket or clock.

pub mod access;
pub mod audit;
pub mod bounded_decoder;
pub mod changes;
pub mod code;
pub mod codec;
pub mod entries;
pub mod format;
pub mod ids;
pub mod layout;
pub mod limits;
pub mod locks;
pub mod members;
pub mod payload;
pub mod ranges;
pub mod refusal;
pub mod report;
pub mod request;
pub mod sessions;
pub mod settings;
pub mod store;
pub mod traffic;

pub use code::Code;
pub use codec::{DecodeError, decode, encode};
pub use entries::{CompactionMode, Kind};
pub use ids::{Consistency, Identity, Index, Now, RequestId, Role, ServerId, SessionId, Term};
pub use members::{
    Change, ConfigurationError, DEFAULT_PRIORITY, HIGHEST_PRIORITY, LEVEL, LevelChange, MEMBERS,
    MemberStatus, MemberType, OLDEST_LEVEL,
};
pub use payload::Payload;
pub use refusal::{CommandOutcome, Refusal};
pub use request::{Ask, Caller, Poll, Read, Reply, Request, Submit};
pub use sessions::Outcome;
pub use settings::{LARGEST_ENTRY, NamedSettings, Setting, Settings};
