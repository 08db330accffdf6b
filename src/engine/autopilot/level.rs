//! The feature level: which features may be in the log.
//!
//! During a rolling upgrade, members of two releases work together. Nothing is logged that one of
//! them cannot read. The leader raises the level when all members support a higher one
//! ([`LEVEL`]). It can be lowered again, to go back to the release before, until it is finalized:
//! by an operator, or by the leader a day later. Only then are its commands logged and its rules
//! applied. A new cluster has no release to go back to, and uses its level from the start.

use crate::raft::{FeatureLevel, Raft};
use crate::resources::Resources;
use copycat_protocol::{LEVEL, Now, OLDEST_LEVEL};

/// The log time for which the way back from an upgrade stays open. That stands still while the
/// servers are stopped, as they are after an upgrade that went wrong.
const FINALIZE_AFTER_MS: u64 = 24 * 3_600_000;

/// Returns the feature level that this leader wants to be in force.
pub(super) fn wanted_level(raft: &Raft, resources: &Resources, now: Now) -> FeatureLevel {
    let current = raft.configuration();
    // Every release that can talk to this one supports that level, and old holds are void.
    let oldest = FeatureLevel { allowed: OLDEST_LEVEL, used: OLDEST_LEVEL, held: false };
    if current.needs_migration() {
        return oldest;
    }
    let mut level = current.feature_level;
    if level.used < OLDEST_LEVEL {
        level = oldest;
    }
    let most = if level.held { 0 } else { raft.options().hold_level.min(LEVEL) };
    let supported = raft.with_view(now, |_, view| {
        (level.allowed + 1..=most).rfind(|&higher| current.member_below(higher, view).is_none())
    });
    let has_reported =
        |id| id == raft.id() || !current.is_available(id) || resources.report_of(id).is_some();
    let is_due = |at| at <= raft.clock.estimate(now.monotonic);
    if finalizes_at(raft, resources).is_some_and(is_due) && current.voters().all(has_reported) {
        level.used = level.allowed;
    }
    level.allowed = supported.unwrap_or(level.allowed);
    if current.cluster == 0 {
        level.used = level.allowed;
    }
    level
}

/// Returns the log time at which this server, if it leads then, finalizes the raised level. Returns
/// `None` if there is none, or if a member holds the level.
pub(crate) fn finalizes_at(raft: &Raft, resources: &Resources) -> Option<u64> {
    let FeatureLevel { allowed, used, held } = raft.configuration().feature_level;
    let raised_at = raft.log.meta().raised_at;
    let holds = |&id| resources.report_of(id).is_some_and(|report| report.holds_level);
    let is_held = || held || holds_level(raft) || raft.configuration().members.keys().any(holds);
    (used < allowed && raised_at > 0 && !is_held()).then(|| raised_at + FINALIZE_AFTER_MS)
}

/// Returns whether this server was told not to raise the level.
pub(crate) fn holds_level(raft: &Raft) -> bool {
    raft.options().hold_level < LEVEL
}

/// Records when this server has learned that the level was raised. The time cannot be in the log,
/// which the previous release must still read.
pub(crate) fn time_raised_level(raft: &mut Raft, now: Now) {
    let FeatureLevel { allowed, used, .. } = raft.committed_configuration().feature_level;
    let time = raft.clock.estimate(now.monotonic);
    // A time in the future is the wall time that 0.6.0 recorded, or log time has been lost.
    if used < allowed && time > 0 && !(1..=time).contains(&raft.log.meta().raised_at) {
        raft.set_level_raised_at(time);
    }
}
