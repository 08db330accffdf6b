//! The state of an entry that is being applied.

use crate::keys::range_budget::RangeBudget;
use copycat_engine::SessionId;

/// The bytes by which a transaction may exceed its limit: the largest value of the APIs, and a key.
const ONE_ITEM: u64 = (1024 + 4) * 1024;

/// The state that the parts of one entry share while they are applied.
#[derive(Default)]
pub(crate) struct EntryState {
    /// The caller's session, or 0.
    pub(crate) session: SessionId,
    /// The number of the entry's puts before this part, including those that are not executed.
    pub(crate) put_number: u32,
    pub(crate) allowance: OversizeAllowance,
    pub(crate) range_budget: RangeBudget,
}

/// The right of an entry to return one item above its limit. Without it, a large item would block
/// its queue for all consumers with that limit.
#[derive(Default)]
pub(crate) struct OversizeAllowance {
    pub(crate) is_unspent: bool,
}

impl OversizeAllowance {
    /// Uses it up. Returns false if there is none.
    pub(crate) fn spend(&mut self) -> bool {
        std::mem::take(&mut self.is_unspent)
    }

    /// Returns a higher limit for a transaction that takes an item.
    pub(crate) fn raise(&mut self, max_bytes: u64) -> Option<u64> {
        self.spend().then(|| max_bytes.saturating_add(ONE_ITEM))
    }
}
