//! The bugs that this build can switch on. A few are in the source, as a quick check of the
//! checkers. `bugs.patch` has the others, and `make planted` tests a copy of the tree with it.

use copycat_engine::Bug;

/// The patch sets this.
const IS_PATCHED: bool = false;

const IN_THE_SOURCE: &[Bug] = &[
    Bug::ChangesAtOnce,
    Bug::ElectionExpires,
    Bug::FlushWithoutBuffer,
    Bug::GuardWithoutToken,
    Bug::LeaderCountsMemory,
    Bug::LockOvertakes,
    Bug::NoCheckQuorum,
    Bug::ReadWithoutRound,
    Bug::ReleasedDroppedAtOnce,
    Bug::SnapshotWithoutTimers,
    Bug::StartDiscardsSnapshot,
    Bug::TimeoutsForgotten,
    Bug::TrustsReset,
    Bug::ValueOfAnyVersion,
    Bug::ValueOutlivesSegment,
];

pub(crate) fn is_planted(bug: Bug) -> bool {
    IS_PATCHED || IN_THE_SOURCE.contains(&bug)
}

/// Returns the bugs of this build that are not in the request table.
pub(crate) fn all() -> impl Iterator<Item = Bug> {
    Bug::ALL.iter().chain(Bug::UNFOUND).copied().filter(|&bug| is_planted(bug))
}

pub(crate) fn named(name: &str) -> Option<Bug> {
    all().find(|bug| format!("{bug:?}") == name)
}

/// Returns the bug that an environment variable names, if that is set.
pub(crate) fn from_environment(variable: &str) -> Option<Bug> {
    let name = std::env::var(variable).ok()?;
    let bug = named(&name);
    assert!(bug.is_some(), "{variable}={name} is no bug, or needs `tests/sim/planted/patch apply`");
    bug
}
