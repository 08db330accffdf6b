//! The old entries of a member that lags. A job brings them into the system's cache before they
//! are sent, because a sender that waited for the disk would miss its heartbeats.

use super::{Entries, Order};
use crate::consensus::Engine;
use copycat_protocol::{Index, ServerId};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The number of messages for which a job reads.
const MESSAGES: usize = 4;

/// The entries that were last read for each member. `None` while a job reads the next ones.
pub(super) type Warmed = BTreeMap<ServerId, Option<RangeInclusive<Index>>>;

/// Reads entries from `first` on, and returns their indexes. The sender meets any error again.
pub(super) fn run(first: Index, entries: Entries) -> RangeInclusive<Index> {
    first..=entries.read().last().map_or(first, |(last, _)| last)
}

impl Engine {
    /// Returns the most entries from an index on that a message to a member may have. Returns
    /// `None` until a job has read them.
    pub(in crate::consensus) fn entries_at_hand(
        &mut self,
        to: ServerId,
        from: Index,
    ) -> Option<usize> {
        let most = self.options.append_entries;
        if self.cold.elsewhere().is_none() || from > self.commit || self.recent.get(from).is_some()
        {
            return Some(most);
        }
        match self.cold.warmed.get(&to) {
            Some(None) => return None,
            Some(Some(read)) if read.contains(&from) => {
                return Some(
                    usize::try_from(read.end() - from + 1).map_or(most, |it| it.min(most)),
                );
            }
            _ => {}
        }
        let indexes = (from..=self.commit).take(MESSAGES * most).collect();
        let (log, bytes) = (self.committed_entries()?, MESSAGES * self.options.append_bytes);
        let members = &self.configurations.current().members;
        self.cold.warmed.retain(|member, read| read.is_none() || members.contains_key(member));
        self.cold.warmed.insert(to, None);
        self.cold.orders.push_back(Order::Lagging(to, from, Entries { log, indexes, bytes }));
        None
    }
}
