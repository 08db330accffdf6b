//! Deprecated names of earlier releases. Each stands for the type or call that replaced it.

use crate::client::blocking;
use crate::{Cluster, ClusterMember, Error, MemberType, Outcome, Reply, StateMachine};
use std::time::Duration;

/// The reply to a command or a query.
#[deprecated(since = "0.2.0", note = "use `Reply`")]
pub type Answer<T> = Reply<T>;

/// The reason why a call of a server failed.
#[deprecated(since = "0.2.0", note = "use `Error`")]
pub type Refusal = Error;

/// The effect of a call that failed.
#[deprecated(since = "0.2.0", note = "use `Outcome`")]
pub type Fate = Outcome;

// These were variants of `Refusal`. Constants work in patterns too.
#[allow(non_upper_case_globals)]
impl Error {
    /// The leader was lost before it replied.
    #[deprecated(since = "0.2.0", note = "use `Error::Unknown`")]
    pub const LeaderLost: Self = Self::Unknown;

    /// The server is shutting down.
    #[deprecated(since = "0.2.0", note = "use `Error::Closed`")]
    pub const ShuttingDown: Self = Self::Closed;
}

impl ClusterMember {
    /// Changes the member's type.
    ///
    /// # Errors
    /// See [`set_type`](Self::set_type).
    #[deprecated(since = "0.2.0", note = "use `set_type`")]
    pub async fn turn_into(&self, member_type: MemberType) -> Result<Cluster, Error> {
        self.set_type(member_type).await
    }
}

impl<M: StateMachine> blocking::Client<M> {
    /// Sets the timeout of calls.
    #[deprecated(since = "0.2.0", note = "use `with_timeout`")]
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        self.with_timeout(timeout)
    }
}
