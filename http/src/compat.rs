//! Deprecated names of earlier releases. Each stands for the type that replaced it.

use crate::backend::{
    Answer, Batch, Change, Command, ConfigurationError, EndReason, Event, MemberType, Output,
    Refusal, Target, Told,
};

/// The output of a command.
#[deprecated(since = "0.2.0", note = "use `Output`")]
pub type CommandOutput = Output;

/// The reason why a change of the configuration was refused.
#[deprecated(since = "0.2.0", note = "use `ConfigurationError`")]
pub type Conflict = ConfigurationError;

/// The reason why a session ended.
#[deprecated(since = "0.2.0", note = "use `EndReason`")]
pub type Ended = EndReason;

/// The events of a session at one index.
#[deprecated(since = "0.2.0", note = "use `Batch<Told<Event>>`")]
pub type EventBatch = Batch<Told<Event>>;

/// The reason why a request failed.
#[deprecated(since = "0.2.0", note = "use `Refusal`")]
pub type Failure = Refusal;

/// A command in the log.
#[deprecated(since = "0.2.0", note = "use `Told<Command>`")]
pub type Logged = Told<Command>;

/// A change of the members.
#[deprecated(since = "0.2.0", note = "use `Change`")]
pub type MemberChange = Change;

/// The type of a member.
#[deprecated(since = "0.2.0", note = "use `MemberType`")]
pub type MemberKind = MemberType;

/// The output of a query.
#[deprecated(since = "0.2.0", note = "use `Answer`")]
pub type QueryOutput = Answer;

/// An event of a session.
#[deprecated(since = "0.2.0", note = "use `Event`")]
pub type SessionEvent = Event;

/// The key or prefix of a watch.
#[deprecated(since = "0.2.0", note = "use `Target`")]
pub type WatchTarget = Target;
