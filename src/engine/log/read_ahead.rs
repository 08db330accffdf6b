//! The old entries of a member that lags. A job brings them into the system's cache before they
//! are sent, because a sender that waited for the disk would miss its heartbeats.

use super::{Entries, Log, Read};
use crate::Options;
use copycat_protocol::{Index, ServerId};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The number of messages for which a job reads.
const MESSAGES: usize = 4;

/// The entries that were last read for each member. `None` while a job reads the next ones.
pub(super) type ReadAhead = BTreeMap<ServerId, Option<RangeInclusive<Index>>>;

impl Log {
    /// Returns the most entries from an index on that a message to a member may have. Returns
    /// `None` until a job has read them.
    pub(crate) fn entries_available(
        &mut self,
        to: ServerId,
        from: Index,
        commit: Index,
        options: &Options,
        is_member: impl Fn(ServerId) -> bool,
    ) -> Option<usize> {
        let most = options.append_entries;
        if self.job_reader().is_none() || from > commit || self.cached(from).is_some() {
            return Some(most);
        }
        match self.read_ahead.get(&to) {
            Some(None) => return None,
            Some(Some(read)) if read.contains(&from) => {
                let count = usize::try_from(read.end() - from + 1).unwrap_or(most);
                return Some(count.min(most));
            }
            _ => {}
        }
        let entries = Entries {
            log: self.reader_through(commit)?,
            indexes: (from..=commit).take(MESSAGES * most).collect(),
            bytes: MESSAGES * options.append_bytes,
        };
        self.read_ahead.retain(|&member, read| read.is_none() || is_member(member));
        self.read_ahead.insert(to, None);
        self.read_in_background(Read::Ahead { to, first: from, entries });
        None
    }

    /// Records that a job has read entries for a member.
    pub(crate) fn note_read_ahead(&mut self, to: ServerId, read: RangeInclusive<Index>) {
        self.read_ahead.insert(to, Some(read));
    }
}
