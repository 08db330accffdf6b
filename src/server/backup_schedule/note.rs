//! The message that members exchange about automatic backups.

use crate::clock;
use crate::engine::{Index, ServerId, Term};
use bincode::{Decode, Encode};

/// A duration, or a reading of one member's monotonic clock, in milliseconds. An event can be older
/// than that clock.
pub(super) type Millis = i64;

/// Reads the schedule's clock.
pub(super) fn now() -> Millis {
    clock::monotonic().as_millis().try_into().unwrap_or(Millis::MAX)
}

/// The id of an attempt: the term of the leader that ordered it, and a number that rises within the
/// term. A backup that was found at a target has term 0, and its Unix time as the number.
pub(super) type Attempt = (Term, u64);

/// A verified backup. The default stands for one that was lost, and has no substitute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub(super) struct Saved {
    pub(super) index: Index,
    pub(super) bytes: Option<u64>,
    pub(super) location: String,
}

/// A failed attempt.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Failed {
    /// The number of failures since the last good backup.
    pub(super) count: u32,
    pub(super) error: String,
}

/// The result of an attempt.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Record<T> {
    pub(super) attempt: Attempt,
    pub(super) server: ServerId,
    /// The start of a good backup, or the end of a failed one.
    pub(super) at: Millis,
    pub(super) result: T,
}

/// The state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) enum State {
    /// It has no target, or no current state.
    Unable,
    /// It has just started, and looks for earlier backups at its target.
    Listing,
    Idle,
    Working,
}

/// A leader's order to take one backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Order {
    pub(super) attempt: Attempt,
    pub(super) server: ServerId,
    /// The `sent` of that server's latest note, by which it recognises a delayed order.
    pub(super) echo: Millis,
}

/// All that a member knows. Each note replaces the one before, so any may be lost.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) struct Note {
    /// The sender's clock, to which the times of the records refer.
    pub(super) sent: Millis,
    pub(super) term: Term,
    pub(super) state: State,
    /// The sender's interval, if it has a target.
    pub(super) every: Option<Millis>,
    /// The shortest interval of the sender and the members that it has heard.
    pub(super) shortest: Option<Millis>,
    /// The latest order that the sender has accepted.
    pub(super) accepted: Attempt,
    pub(super) order: Option<Order>,
    pub(super) last: Option<Record<Saved>>,
    pub(super) failure: Option<Record<Failed>>,
}
