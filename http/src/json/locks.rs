//! Responses about locks.

use super::text::{self, Encoding};
use crate::backend::{DelayState, HolderState, LockMode, LockState};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use utoipa::ToSchema;

/// The mode in which a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    /// Held by one session alone.
    Exclusive,
    /// Shared by several sessions.
    Shared,
}

impl From<LockMode> for Mode {
    fn from(mode: LockMode) -> Self {
        match mode {
            LockMode::Exclusive => Self::Exclusive,
            LockMode::Shared => Self::Shared,
        }
    }
}

/// A session that holds a lock.
#[derive(Serialize, ToSchema)]
pub(crate) struct Holder<'a> {
    session: u64,
    /// The session's name. Left out if it has none, and in answers that are kept for repeats; so
    /// are `permits` and `value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    name: Option<&'a str>,
    /// The fencing token. It is higher than any token given before, over all locks.
    token: u64,
    mode: Mode,
    /// Number of permits that the session has. Left out if the lock is no semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    permits: Option<u64>,
    /// Time since when the session holds the lock, in milliseconds of log time since the Unix
    /// epoch.
    since_ms: u64,
    /// The value that the session gives the lock. Left out if there is none, and once the values of
    /// a lock's holders have more than 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    encoding: Option<Encoding>,
    /// Media type of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    content_type: Option<&'a str>,
}

fn some_name(name: &str) -> Option<&str> {
    Some(name).filter(|name| !name.is_empty())
}

fn some_permits(permits: u64) -> Option<u64> {
    Some(permits).filter(|&permits| permits > 0)
}

impl<'a> From<&'a HolderState> for Holder<'a> {
    fn from(holder: &'a HolderState) -> Self {
        let value = holder.value.as_ref();
        let (text, encoding) = value.map(|value| text::text(&value.bytes)).unzip();
        Self {
            session: holder.session,
            name: some_name(&holder.name),
            token: holder.token,
            mode: holder.mode.into(),
            permits: some_permits(holder.permits),
            since_ms: holder.since,
            value: text,
            encoding,
            content_type: value.map(|value| value.content_type.as_str()),
        }
    }
}

pub(crate) fn holders(holders: &[HolderState]) -> Vec<Holder<'_>> {
    holders.iter().map(Holder::from).collect()
}

/// A session that waits for a lock.
#[derive(Serialize, ToSchema)]
pub(crate) struct Waiter<'a> {
    session: u64,
    /// The session's name. Left out if it has none, and in answers that are kept for repeats; so
    /// are the `permits`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    name: Option<&'a str>,
    mode: Mode,
    /// Number of permits that the session waits for. Left out if the lock is no semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    permits: Option<u64>,
    /// Time since when the session waits, in milliseconds of log time since the Unix epoch.
    since_ms: u64,
    /// Position in the queue, from 1.
    position: u64,
}

pub(crate) fn queue(lock: &LockState) -> Vec<Waiter<'_>> {
    let waiters = (1..).zip(&lock.queue).map(|(position, waiter)| Waiter {
        session: waiter.session,
        name: some_name(&waiter.name),
        mode: waiter.mode.into(),
        permits: some_permits(waiter.permits),
        since_ms: waiter.since,
        position,
    });
    waiters.collect()
}

/// What a session had of a lock when it expired. It is given to nobody for the session's
/// `lock_delay`. To end the delay, revoke the lock from the session.
#[derive(Serialize, ToSchema)]
pub(crate) struct Delay {
    /// The session, which has ended.
    session: u64,
    mode: Mode,
    /// Number of permits that the session had. Left out if the lock is no semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    permits: Option<u64>,
    /// Time at which the delay is over, in milliseconds of log time since the Unix epoch.
    until_ms: u64,
}

/// Returns the delays of a lock, if there are any.
pub(crate) fn delays(lock: &LockState) -> Option<Vec<Delay>> {
    let delay = |&DelayState { session, mode, permits, until }: &DelayState| Delay {
        session,
        mode: mode.into(),
        permits: some_permits(permits),
        until_ms: until,
    };
    (!lock.delays.is_empty()).then(|| lock.delays.iter().map(delay).collect())
}

/// A lock with its holders and its queue.
#[derive(Serialize, ToSchema)]
pub(crate) struct Lock<'a> {
    lock: Cow<'a, str>,
    /// Left out if the name is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    lock_encoding: Option<Encoding>,
    /// Number of permits of a semaphore. Left out for other locks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    limit: Option<u64>,
    /// The sessions that hold the lock, in the order of their tokens.
    holders: Vec<Holder<'a>>,
    /// The sessions that wait for the lock, first come, first served.
    queue: Vec<Waiter<'a>>,
    /// Sessions of which each waits for a lock of the next: the first holds this lock, the last
    /// waits for it. Left out if no such circle is found, and in answers that are kept for repeats.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deadlock: Vec<u64>,
    /// What expired sessions had of the lock, and nobody gets yet. Left out if there is nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    delays: Option<Vec<Delay>>,
    /// The index at which the lock last changed hands, or a holder its value: the `ETag`. Left out
    /// in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    version: Option<u64>,
    /// Left out in a list, which has an index of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    index: Option<u64>,
}

impl<'a> Lock<'a> {
    /// Creates an item of a list.
    pub(crate) fn listed(state: &'a LockState) -> Self {
        let (lock, lock_encoding) = text::key(&state.lock);
        Self {
            lock,
            lock_encoding,
            limit: some_permits(state.limit),
            holders: holders(&state.holders),
            queue: queue(state),
            deadlock: state.deadlock.clone(),
            delays: delays(state),
            version: None,
            index: None,
        }
    }

    /// Creates the answer about a single lock.
    pub(crate) fn new(state: &'a LockState, version: u64, index: u64) -> Self {
        Self { version: Some(version), index: Some(index), ..Self::listed(state) }
    }
}

/// A page of locks, in the order of their names.
#[derive(Serialize, ToSchema)]
pub(crate) struct Locks<'a> {
    pub(crate) locks: Vec<Lock<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub(crate) next: Option<String>,
    pub(crate) index: u64,
}

/// A lock that a session holds.
#[derive(Serialize, ToSchema)]
pub(crate) struct Held<'a> {
    lock: Cow<'a, str>,
    /// Left out if the name is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    lock_encoding: Option<Encoding>,
    /// The session that holds the lock.
    session: u64,
    /// The fencing token. It is higher than any token given before, over all locks.
    token: u64,
    mode: Mode,
    /// With `ttl`: the timeout of the new session, which began with the grant, or with this retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    ttl_ms: Option<u64>,
    /// With `ttl`: the time from the request to the grant. The session cannot expire before
    /// `waited_ms` plus `ttl_ms` have passed since you sent the first attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    waited_ms: Option<u64>,
    index: u64,
}

impl<'a> Held<'a> {
    /// Adds the times of a new session, if there is one.
    pub(crate) fn lasting(self, ttl_ms: Option<u64>, waited_ms: u64) -> Self {
        Self { ttl_ms, waited_ms: ttl_ms.and(Some(waited_ms)), ..self }
    }

    pub(crate) fn new(
        name: &'a [u8],
        session: u64,
        token: u64,
        mode: LockMode,
        index: u64,
    ) -> Self {
        let (lock, lock_encoding) = text::key(name);
        Self {
            lock,
            lock_encoding,
            session,
            token,
            mode: mode.into(),
            ttl_ms: None,
            waited_ms: None,
            index,
        }
    }
}

/// A session's place in a lock's queue.
#[derive(Serialize, ToSchema)]
pub(crate) struct Queued<'a> {
    lock: Cow<'a, str>,
    /// Left out if the name is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    lock_encoding: Option<Encoding>,
    session: u64,
    /// Position in the queue, from 1.
    position: u64,
    /// The sessions that hold the lock, in the order of their tokens.
    holders: Vec<Holder<'a>>,
    /// The sessions that wait for the lock, first come, first served.
    queue: Vec<Waiter<'a>>,
    /// Sessions of which each waits for a lock of the next: the first holds this lock, the last
    /// waits for it. Left out if no such circle is found, and in answers that are kept for repeats.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    deadlock: Vec<u64>,
    index: u64,
}

impl<'a> Queued<'a> {
    pub(crate) fn new(state: &'a LockState, session: u64, position: u64, index: u64) -> Self {
        let (lock, lock_encoding) = text::key(&state.lock);
        Self {
            lock,
            lock_encoding,
            session,
            position,
            holders: holders(&state.holders),
            queue: queue(state),
            deadlock: state.deadlock.clone(),
            index,
        }
    }
}

/// Result of releasing a lock or leaving its queue.
#[derive(Serialize, ToSchema)]
pub(crate) struct Released {
    /// Always true.
    pub(crate) released: bool,
    /// True if the session held the lock, false if it waited for it.
    pub(crate) held: bool,
    pub(crate) index: u64,
}

/// Result of removing a session from a lock's queue.
#[derive(Serialize, ToSchema)]
pub(crate) struct Dismissed {
    /// Always true.
    pub(crate) revoked: bool,
    pub(crate) index: u64,
}

/// Result of taking a lock away from its holder.
#[derive(Serialize, ToSchema)]
pub(crate) struct Revoked {
    /// Always true.
    pub(crate) revoked: bool,
    /// The token that is no longer valid.
    pub(crate) token: u64,
    pub(crate) index: u64,
}
