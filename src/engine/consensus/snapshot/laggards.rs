//! The entries that compaction keeps for members that lag.
//!
//! A snapshot takes long to fetch and to install. If the entries after it were dropped meanwhile,
//! the member would need the next snapshot, and never catch up while clients write. So a server
//! keeps the log for the members that it leads or feeds, within a bound on its size.
//!
//! Safety does not depend on this: a member for which nothing is kept is offered a snapshot.

use crate::consensus::replication::progress::Progress;
use crate::consensus::{Engine, Event, Output, RoleState};
use copycat_protocol::{Index, ServerId};

/// The number of segments that are kept even for a small state.
const SEGMENTS: u64 = 8;
/// The bytes that are kept, as a multiple of the state. A member that can keep up at all gets the
/// state before the log has grown by as much. The rest is for the time of its install.
const STATES: u64 = 2;

impl Engine {
    /// Returns the progress of a member if this server sends it entries.
    fn supplied(&self, id: ServerId) -> Option<&Progress> {
        match &self.role {
            RoleState::Leader(l) if self.configuration().is_voter(id) => {
                l.progress.get(&id).filter(|p| p.answered.is_some())
            }
            _ => self.feeding.progress(id),
        }
    }

    /// Returns whether a member that fetched the snapshot at an index may still be installing it,
    /// and can then go on with entries. It answers nothing during a long install.
    pub(in crate::consensus) fn awaits_install(&self, id: ServerId, index: Index) -> bool {
        let is_back =
            |p: &Progress| p.match_index >= index && self.configuration().is_available(id);
        !self.room.is_full
            && self.has_entries_from(index + 1)
            && self.supplied(id).is_some_and(|p| !is_back(p))
    }

    /// Returns the members that go on with entries after an index below the snapshot.
    pub(in crate::consensus) fn laggards(&self) -> impl Iterator<Item = (ServerId, Index)> {
        let keeps = !self.room.is_full;
        let snapshot = self.storage.snapshot().filter(|_| keeps).map_or(0, |s| s.index);
        self.configuration().members.keys().filter_map(move |&id| {
            let p = self.supplied(id).filter(|p| p.match_index < snapshot)?;
            let available = (self.configuration().is_available(id) && !p.is_full).then_some(0);
            let has = self.installing.fetched_by(id).or(available)?.max(p.match_index);
            // During a probe, no match may be known.
            let has = [has, p.next - 1].into_iter().find(|has| self.has_entries_from(has + 1));
            Some((id, has.filter(|&has| has < snapshot)?))
        })
    }

    /// Reports those of the earlier laggards whose entries a compaction has dropped.
    pub(in crate::consensus) fn report_left_behind(&mut self, laggards: Vec<(ServerId, Index)>) {
        for (id, has) in laggards {
            if !self.has_entries_from(has + 1) {
                let text = format!(
                    "server {id} lags too far to keep the log for it, and needs a snapshot"
                );
                self.outputs.push(Output::Event(Event::Trouble { text }));
            }
        }
    }

    /// Returns the index above which compaction drops nothing: that of the snapshot, or a lower one
    /// while a member catches up.
    #[must_use]
    pub fn compaction_bound(&self) -> Index {
        let Some(snapshot) = self.storage.snapshot() else { return 0 };
        let segments = self.storage.segments();
        let through = |index: Index| -> u64 {
            segments.iter().take_while(|s| s.last <= index).map(|s| u64::from(s.size)).sum()
        };
        let least = SEGMENTS * u64::from(self.storage.options().segment_size);
        let room = self.free_space().unwrap_or(u64::MAX) / 2;
        let is_affordable = |&has: &Index| {
            let most = least.max((snapshot.size + through(has)) * STATES).min(room);
            through(snapshot.index) - through(has) <= most
        };
        self.laggards().map(|(_, has)| has).filter(is_affordable).min().unwrap_or(snapshot.index)
    }
}
