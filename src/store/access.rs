//! The rights that queries need. Lists leave out the names that the caller may not read.

use super::{Answer, KeyRange, Query, Store};
use copycat_protocol::access::{AccessError, Right, Rights, Space, Visible};

/// Checks a query, and returns the names that its answer may list.
pub(super) fn visible<'a>(query: &Query, rights: Rights<'a>) -> Result<Visible<'a>, AccessError> {
    let one = |space, name| rights.check(space, name, Right::Read).map(|()| Visible::ALL);
    match query {
        Query::Get { key } | Query::Meta { key } => one(Space::Keys, key),
        Query::List(listing) => {
            rights.visible(Space::Keys, &KeyRange::of_prefix(listing.prefix.clone()))
        }
        Query::Scan(scan) => rights.visible(Space::Keys, &scan.range),
        Query::Changes(follow) => rights.visible(Space::Keys, &follow.range),
        Query::Count { range, .. } => rights.visible(Space::Keys, range),
        Query::Lock { lock }
        | Query::Stays { lock, .. }
        | Query::Place { lock, .. }
        | Query::LockState { lock, .. } => one(Space::Locks, lock),
        Query::Locks { .. } | Query::LockStates { .. } => {
            rights.visible(Space::Locks, &KeyRange::default())
        }
        Query::Holdings { .. } | Query::LockDelay { .. } => Ok(Visible::ALL),
    }
}

impl Store {
    /// Answers a query of a caller with these rights.
    pub(super) fn answer_as(
        &self,
        query: Query,
        rights: Rights<'_>,
    ) -> Result<Answer, AccessError> {
        let visible = visible(&query, rights)?;
        let mut answer = self.answer(query, &visible);
        if let Answer::Holdings { locks, keys } = &mut answer {
            locks.retain(|lock| rights.check(Space::Locks, lock, Right::Read).is_ok());
            keys.retain(|key| rights.check(Space::Keys, key, Right::Read).is_ok());
        }
        Ok(answer)
    }
}
