//! The rights that queries need. Lists leave out the names that the caller may not read.

use crate::{KeyRange, Query};
use copycat_protocol::access::{AccessError, ClusterRight, Need, Right, Rights, Space, Visible};
use copycat_protocol::audit::Subjects;
use copycat_protocol::store::history;

/// Checks a query, and returns the names that its answer may list.
pub(super) fn visible<'a>(query: &Query, rights: Rights<'a>) -> Result<Visible<'a>, AccessError> {
    let one = |space, name| rights.check(space, name, Right::Read).map(|()| Visible::ALL);
    match query {
        Query::Get { key } | Query::Meta { key } | Query::Details { key, .. } => {
            one(Space::Keys, key)
        }
        Query::List(listing) => {
            rights.visible(Space::Keys, &KeyRange::of_prefix(listing.prefix.clone()))
        }
        Query::Scan(scan) => rights.visible(Space::Keys, &scan.range),
        Query::Changes(follow) => rights.visible(Space::Keys, &follow.range),
        Query::Count { range, .. } => rights.visible(Space::Keys, range),
        Query::Import(import) => {
            let mut verdict = Ok(());
            import.needs(Right::Read, &mut |need| match need {
                _ if verdict.is_err() => {}
                Need::Key(key, right) => verdict = rights.check(Space::Keys, key, right),
                _ => verdict = rights.check_range(&import.range, Right::Read),
            });
            verdict.map(|()| Visible::ALL)
        }
        Query::Lock { lock }
        | Query::Stays { lock, .. }
        | Query::Place { lock, .. }
        | Query::Wait { lock, .. }
        | Query::Waited { lock, .. }
        | Query::LockState { lock, .. } => one(Space::Locks, lock),
        Query::Locks { .. } | Query::LockStates { .. } => {
            rights.visible(Space::Locks, &KeyRange::default())
        }
        Query::Quotas => rights.check_cluster(ClusterRight::Read).map(|()| Visible::ALL),
        Query::HasOrphans(_) => rights.check_cluster(ClusterRight::Admin).map(|()| Visible::ALL),
        // The rights for the history and for the etcd API depend on the state.
        Query::Holdings { .. }
        | Query::LockDelay { .. }
        | Query::OwnLock { .. }
        | Query::History(_)
        | Query::Etcd(_) => Ok(Visible::ALL),
    }
}

/// Adds the keys and locks of a query to an audit record.
pub(super) fn add_subjects(query: &Query, subjects: &mut Subjects) {
    match query {
        Query::Get { key } | Query::Meta { key } | Query::Details { key, .. } => {
            subjects.add("key", key);
        }
        Query::List(listing) => subjects.add("prefix", &listing.prefix),
        Query::Scan(scan) => subjects.add_need(Need::Part(&scan.range)),
        Query::Changes(follow) => subjects.add_need(Need::Part(&follow.range)),
        Query::Count { range, .. } => subjects.add_need(Need::Part(range)),
        Query::Import(import) => subjects.add_need(Need::Part(&import.range)),
        Query::Lock { lock }
        | Query::Stays { lock, .. }
        | Query::Place { lock, .. }
        | Query::Wait { lock, .. }
        | Query::Waited { lock, .. }
        | Query::LockState { lock, .. } => subjects.add("lock", lock),
        Query::Holdings { session, .. }
        | Query::LockDelay { session }
        | Query::OwnLock { session } => {
            subjects.add_need(Need::Session(*session));
        }
        Query::History(query) => add_history_subjects(query, subjects),
        Query::Etcd(query) => query.add_subjects(subjects),
        Query::Locks { .. } | Query::LockStates { .. } | Query::Quotas | Query::HasOrphans(_) => {}
    }
}

/// The visible keys and the visible locks; `None` where there are none.
pub(super) type VisibleNames<'a> = [Option<Visible<'a>>; 2];

pub(super) fn visible_names(rights: Rights<'_>) -> VisibleNames<'_> {
    [Space::Keys, Space::Locks].map(|space| rights.visible(space, &KeyRange::default()).ok())
}

/// Returns the visible ones of items whose names rise. `onward` returns the items from a name on,
/// and is called once for each hidden span.
pub(super) fn only_visible<I: Iterator>(
    mut rest: I,
    onward: impl Fn(&[u8]) -> I,
    name: fn(&I::Item) -> &[u8],
    visible: Visible<'_>,
) -> impl Iterator<Item = I::Item> {
    let found = std::iter::from_fn(move || {
        loop {
            let next = rest.next()?;
            let Some(hidden) = visible.hides(name(&next)) else { return Some(next) };
            rest = onward(hidden.behind?);
        }
    });
    found.fuse()
}

pub(crate) fn add_history_subjects(query: &history::Query, subjects: &mut Subjects) {
    use history::{Diff, Query, Undo, Versions};
    match query {
        Query::Past(_, query) => add_subjects(query, subjects),
        Query::Versions(Versions { range, .. })
        | Query::VersionsBy(Versions { range, .. }, _)
        | Query::Diff(Diff { range, .. })
        | Query::Undoable(range, _)
        | Query::Reversal(Undo { range, .. })
        | Query::Preview(Undo { range, .. }, _) => subjects.add_need(Need::Part(range)),
        Query::Summary | Query::IndexAt(_) => {}
    }
}
