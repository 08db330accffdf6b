//! A request that waits for a round of heartbeats, an index or its values.

use crate::machine::Ask;
use crate::machine::values::Fetched;
use crate::sessions::Submit;
use copycat_protocol::{Consistency, RequestId};

/// A task to perform once the state is fresh enough.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) enum Task {
    /// Answer a query.
    Ask(Ask),
    /// Check a submission again, because its session was not known, its caller not allowed, or its
    /// values not in the cache.
    Submit(Submit, Checked),
}

/// The checks that a submission has already passed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Checked {
    /// A check has confirmed that this server leads, so it may report an unknown session or a
    /// missing right.
    pub(crate) leadership: bool,
    /// The values that it reads were brought into the cache.
    pub(crate) values: bool,
}

#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(super) struct Waiting {
    pub(super) id: RequestId,
    pub(super) consistency: Consistency,
    pub(super) task: Task,
    pub(super) fetched: Fetched,
}

impl Waiting {
    pub(super) fn new(id: RequestId, consistency: Consistency, task: Task) -> Self {
        Self { id, consistency, task, fetched: Fetched::default() }
    }
}
