//! The back-off of a leader that hands over to members with a higher priority.
//!
//! Each failed handover holds clients up for an election timeout, and each absence of a leader
//! stops the cluster. So a member that does not take over, or keeps dropping out, is tried less and
//! less often. This outlives a term, which a member that cannot win ends.

use copycat_protocol::{Index, ServerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Number of election timeouts for which a new leader leads at least. A preferred server that is
/// asked to stop, and has handed over, is gone by then.
pub(in crate::raft) const SETTLE_TIMEOUTS: u32 = 2;
/// Number of election timeouts between two attempts to hand over.
pub(super) const RETRY_TIMEOUTS: u32 = 20;
/// The number of times that this pause doubles for a member that does not take over.
const DOUBLINGS: u32 = 8;
/// The number of times that it doubles for a leader that drops out.
const DROPOUT_DOUBLINGS: u32 = 5;
/// Number of election timeouts after which a dropout is forgotten: an hour by default.
const FORGET_TIMEOUTS: u32 = 7200;

#[derive(Clone, Copy, Debug, Default)]
struct Attempts {
    count: u32,
    next_at: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct Dropouts {
    count: u32,
    last_at: Duration,
}

#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct TransferBackoff {
    /// The configuration in which they were made. An operator's change begins anew.
    configuration: Index,
    /// The attempts to hand over to members that have not led since.
    failed: BTreeMap<ServerId, Attempts>,
    dropouts: BTreeMap<ServerId, Dropouts>,
    /// The last leader, unless that has asked this server to take over, or there are no priorities.
    pub(super) followed: Option<ServerId>,
}

impl TransferBackoff {
    /// Forgets everything if the configuration is not the last one.
    pub(super) fn follow_configuration(&mut self, configuration: Index) {
        if self.configuration != configuration {
            *self = Self { configuration, ..Self::default() };
        }
    }

    /// Returns whether a member was to take over, and has not led since.
    pub(super) fn has_failed(&self, member: ServerId) -> bool {
        self.failed.contains_key(&member)
    }

    pub(super) fn may_try(&self, member: ServerId, now: Duration) -> bool {
        self.failed.get(&member).is_none_or(|attempts| now >= attempts.next_at)
    }

    /// Records an attempt, and returns their number. `pause` follows the first one.
    pub(super) fn note_attempt(&mut self, member: ServerId, now: Duration, pause: Duration) -> u32 {
        let attempts = self.failed.entry(member).or_default();
        attempts.next_at = now + pause * (1 << attempts.count);
        attempts.count = DOUBLINGS.min(attempts.count + 1);
        attempts.count
    }

    pub(super) fn note_success(&mut self, member: ServerId) {
        self.failed.remove(&member);
    }

    /// Records that a leader has dropped out, and returns how often it has of late.
    pub(super) fn note_dropout(
        &mut self,
        leader: ServerId,
        now: Duration,
        timeout: Duration,
    ) -> u32 {
        self.dropouts.retain(|_, dropouts| now < dropouts.last_at + timeout * FORGET_TIMEOUTS);
        let dropouts = self.dropouts.entry(leader).or_default();
        dropouts.count += 1;
        dropouts.last_at = now;
        dropouts.count
    }

    /// Returns the number of election timeouts for which a member that has dropped out must answer
    /// without a pause, before it leads again.
    pub(super) fn steady_timeouts(&self, member: ServerId) -> Option<u32> {
        let dropouts = self.dropouts.get(&member)?;
        Some(RETRY_TIMEOUTS << DROPOUT_DOUBLINGS.min(dropouts.count - 1))
    }
}
