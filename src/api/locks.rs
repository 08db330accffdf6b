//! Locks, their holders and their queues.

#![expect(missing_docs, reason = "a comment on a field is also its description in /openapi.json")]

use crate::fields::Name;
use crate::text::{self, Encoding};
use copycat_protocol::locks::{DelayState, HolderState, LockMode, LockState};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The mode in which a lock is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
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
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Holder<'a> {
    pub session: u64,
    /// The session's name. Left out if it has none, and in answers that are kept for repeats; so
    /// are `permits` and `value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub name: Option<Cow<'a, str>>,
    /// The name of the person who registered the session, if their issuer has a name claim. Only in
    /// answers to `GET`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub person: Option<String>,
    /// The fencing token. It is higher than any token given before, over all locks.
    pub token: u64,
    #[schema(value_type = Mode)]
    pub mode: Name<Mode>,
    /// Number of permits that the session has. Left out if the lock is no semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub permits: Option<u64>,
    /// Time since when the session holds the lock, in milliseconds of log time since the Unix
    /// epoch.
    pub since_ms: u64,
    /// The value that the session gives the lock. Left out if there is none, and once the values of
    /// a lock's holders have more than 1 MiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub encoding: Option<Encoding>,
    /// Media type of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub content_type: Option<Cow<'a, str>>,
}

impl From<LockMode> for Name<Mode> {
    fn from(mode: LockMode) -> Self {
        Self::Known(mode.into())
    }
}

fn some_name(name: &str) -> Option<Cow<'_, str>> {
    (!name.is_empty()).then_some(name.into())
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
            person: None,
            token: holder.token,
            mode: holder.mode.into(),
            permits: some_permits(holder.permits),
            since_ms: holder.since,
            value: text,
            encoding,
            content_type: value.map(|value| value.content_type.as_str().into()),
        }
    }
}

fn owned(text: Option<Cow<'_, str>>) -> Option<Cow<'static, str>> {
    text.map(|text| text.into_owned().into())
}

impl Holder<'_> {
    /// Copies the text that it borrows.
    pub fn into_owned(self) -> Holder<'static> {
        Holder {
            session: self.session,
            name: owned(self.name),
            person: self.person,
            token: self.token,
            mode: self.mode,
            permits: self.permits,
            since_ms: self.since_ms,
            value: owned(self.value),
            encoding: self.encoding,
            content_type: owned(self.content_type),
        }
    }
}

/// Describes the holders of a lock.
pub fn holders(holders: &[HolderState]) -> Vec<Holder<'_>> {
    holders.iter().map(Holder::from).collect()
}

/// A session that waits for a lock.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Waiter<'a> {
    pub session: u64,
    /// The session's name. Left out if it has none, and in answers that are kept for repeats; so
    /// are the `permits`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub name: Option<Cow<'a, str>>,
    /// The name of the person who registered the session, if their issuer has a name claim. Only in
    /// answers to `GET`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub person: Option<String>,
    #[schema(value_type = Mode)]
    pub mode: Name<Mode>,
    /// Number of permits that the session waits for. Left out if the lock is no semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub permits: Option<u64>,
    /// Time since when the session waits, in milliseconds of log time since the Unix epoch.
    pub since_ms: u64,
    /// Position in the queue, from 1.
    pub position: u64,
}

impl Waiter<'_> {
    /// Copies the text that it borrows.
    pub fn into_owned(self) -> Waiter<'static> {
        let Self { session, name, person, mode, permits, since_ms, position } = self;
        Waiter { session, name: owned(name), person, mode, permits, since_ms, position }
    }
}

/// Describes the waiters of a lock.
pub fn queue(lock: &LockState) -> Vec<Waiter<'_>> {
    let waiters = (1..).zip(&lock.queue).map(|(position, waiter)| Waiter {
        session: waiter.session,
        name: some_name(&waiter.name),
        person: None,
        mode: waiter.mode.into(),
        permits: some_permits(waiter.permits),
        since_ms: waiter.since,
        position,
    });
    waiters.collect()
}

/// What a session had of a lock when it expired. It is given to nobody for the session's
/// `lock_delay`. To end the delay, revoke the lock from the session.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Delay {
    /// The session, which has ended.
    pub session: u64,
    #[schema(value_type = Mode)]
    pub mode: Name<Mode>,
    /// Number of permits that the session had. Left out if the lock is no semaphore.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub permits: Option<u64>,
    /// Time at which the delay is over, in milliseconds of log time since the Unix epoch.
    pub until_ms: u64,
}

/// Returns the delays of a lock, if there are any.
pub fn delays(lock: &LockState) -> Option<Vec<Delay>> {
    let delay = |&DelayState { session, mode, permits, until }: &DelayState| Delay {
        session,
        mode: mode.into(),
        permits: some_permits(permits),
        until_ms: until,
    };
    (!lock.delays.is_empty()).then(|| lock.delays.iter().map(delay).collect())
}

/// A lock with its holders and its queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Lock<'a> {
    pub lock: Cow<'a, str>,
    /// Left out if the name is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lock_encoding: Option<Encoding>,
    /// Number of permits of a semaphore. Left out for other locks.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub limit: Option<u64>,
    /// The sessions that hold the lock, in the order of their tokens.
    pub holders: Vec<Holder<'a>>,
    /// The sessions that wait for the lock, first come, first served.
    pub queue: Vec<Waiter<'a>>,
    /// Sessions of which each waits for a lock of the next: the first holds this lock, the last
    /// waits for it. Left out if no such circle is found, and in answers that are kept for repeats.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deadlock: Vec<u64>,
    /// What expired sessions had of the lock, and nobody gets yet. Left out if there is nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub delays: Option<Vec<Delay>>,
    /// The index at which the lock last changed hands, or a holder its value: the `ETag`. Left out
    /// in a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub version: Option<u64>,
    /// Left out in a list, which has an index of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub index: Option<u64>,
}

impl<'a> Lock<'a> {
    /// Creates an item of a list.
    pub fn listed(state: &'a LockState) -> Self {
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

    /// Adds the names of the people behind its sessions.
    pub fn with_people(mut self, people: &BTreeMap<u64, String>) -> Self {
        for holder in &mut self.holders {
            holder.person = people.get(&holder.session).cloned();
        }
        for waiter in &mut self.queue {
            waiter.person = people.get(&waiter.session).cloned();
        }
        self
    }

    /// Creates the answer about a single lock.
    pub fn new(state: &'a LockState, version: u64, index: u64) -> Self {
        Self { version: Some(version), index: Some(index), ..Self::listed(state) }
    }
}

/// A page of locks, in the order of their names.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Locks<'a> {
    pub locks: Vec<Lock<'a>>,
    /// The cursor of the next page.
    #[schema(required)]
    pub next: Option<String>,
    pub index: u64,
}

/// A lock that a session holds.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Held<'a> {
    pub lock: Cow<'a, str>,
    /// Left out if the name is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lock_encoding: Option<Encoding>,
    /// The session that holds the lock.
    pub session: u64,
    /// The fencing token. It is higher than any token given before, over all locks.
    pub token: u64,
    #[schema(value_type = Mode)]
    pub mode: Name<Mode>,
    /// With `ttl`: the timeout of the new session, which began with the grant, or with this retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ttl_ms: Option<u64>,
    /// With `ttl`: the time from the request to the grant. The session cannot expire before
    /// `waited_ms` plus `ttl_ms` have passed since you sent the first attempt.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waited_ms: Option<u64>,
    pub index: u64,
}

impl<'a> Held<'a> {
    /// Adds the times of a new session, if there is one.
    pub fn lasting(self, ttl_ms: Option<u64>, waited_ms: u64) -> Self {
        Self { ttl_ms, waited_ms: ttl_ms.and(Some(waited_ms)), ..self }
    }

    /// Describes a grant to an existing session.
    pub fn new(name: &'a [u8], session: u64, token: u64, mode: LockMode, index: u64) -> Self {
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
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Queued<'a> {
    pub lock: Cow<'a, str>,
    /// Left out if the name is text.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub lock_encoding: Option<Encoding>,
    pub session: u64,
    /// Position in the queue, from 1.
    pub position: u64,
    /// The sessions that hold the lock, in the order of their tokens.
    pub holders: Vec<Holder<'a>>,
    /// The sessions that wait for the lock, first come, first served.
    pub queue: Vec<Waiter<'a>>,
    /// Sessions of which each waits for a lock of the next: the first holds this lock, the last
    /// waits for it. Left out if no such circle is found, and in answers that are kept for repeats.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub deadlock: Vec<u64>,
    pub index: u64,
}

impl<'a> Queued<'a> {
    /// Describes the place of a session, with the holders and the whole queue.
    pub fn new(state: &'a LockState, session: u64, position: u64, index: u64) -> Self {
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
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Released {
    /// Always true.
    pub released: bool,
    /// True if the session held the lock, false if it waited for it.
    pub held: bool,
    pub index: u64,
}

/// Result of removing a session from a lock's queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Dismissed {
    /// Always true.
    pub revoked: bool,
    pub index: u64,
}

/// Result of taking a lock away from its holder.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Revoked {
    /// Always true.
    pub revoked: bool,
    /// The token that is no longer valid.
    pub token: u64,
    pub index: u64,
}
