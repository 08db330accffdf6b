//! A new log for a server that has set its files aside.
//!
//! While there is a leader, the server catches up like any other that has lost its log. Without
//! one, it must vote again before there can be one. So it builds the log itself: from a snapshot,
//! and from the entries of the log with the greatest end, wherever each of them is. That is safe
//! for the same reason as a late message of that log's leader is, and nothing counts on the new log
//! before it is [enough](is_enough).

use super::Repairer;
use super::search::{EntryId, REQUEST_ENTRIES, Search, own_holdings};
use crate::fatal::Fatal;
use crate::log::Position;
use crate::message::{Holdings, SnapshotId};
use crate::raft::{Configuration, Raft, validate_entries};
use copycat_protocol::{Index, ServerId, Term, decode};
use copycat_storage::{Meta, Outline};
use std::time::Duration;

/// The number of election timeouts after which all that has failed is tried again.
const RETRY_TIMEOUTS: u32 = 30;
/// The number of election timeouts for which only a leader is asked for the entries of a snapshot.
const LEADER_TIMEOUTS: u32 = 3;

#[derive(Clone, Debug, Default)]
pub(crate) struct Rebuild {
    /// The entries that no member has.
    missing: Vec<EntryId>,
    /// The snapshots that need such entries.
    unusable: Vec<SnapshotId>,
    retry_at: Duration,
    /// The earliest time for another copy of its own snapshot. A full disk ends one at once.
    copy_at: Duration,
    /// The entry that it waits for.
    awaited: Option<EntryId>,
    /// The time from which it waits for no member, once it has reached its old end.
    ends_at: Option<Duration>,
}

impl Rebuild {
    /// Records that the state of the log's snapshot needs a damaged entry.
    pub(crate) fn reject_snapshot(&mut self, raft: &Raft) {
        self.unusable.extend(raft.log.snapshot().map(SnapshotId::from));
    }

    pub(super) fn describe(&self, raft: &Raft, search: &Search) -> Option<String> {
        raft.log.meta().former?;
        let silent: Vec<String> = search.silent_members(raft).iter().map(u64::to_string).collect();
        let is_covered = |index| {
            let mut snapshots = search.holdings().filter_map(|holdings| holdings.snapshot);
            snapshots.any(|snapshot| snapshot.index >= index && !self.unusable.contains(&snapshot))
        };
        let is_lost = |&id @ (index, _): &EntryId| {
            search.possible_holders(raft, id).is_empty() && !is_covered(index)
        };
        let state = match self.missing.first().copied().or(self.awaited.filter(is_lost)) {
            _ if search.survey_at.is_none() => "it gets the log from the leader".into(),
            _ if !silent.is_empty() => format!("it may need server {}", silent.join(" and ")),
            Some((index, _)) => format!(
                "no member has entry {index}: stop all members, and run `copycat recover --salvage`"
            ),
            None => "it builds a new log".to_owned(),
        };
        Some(format!("its log is damaged; {state}"))
    }
}

/// Returns whether a log with this end has all committed entries that its server had acknowledged,
/// though it does not reach the old end, or nobody knows that. `voters` are all voters.
fn is_enough(end: (Term, Index), voters: &[&Holdings], quorum: usize) -> bool {
    let (_, last) = end;
    let is_ahead = |voter: &Holdings| voter.end.map_or(voter.reached > last, |own| own > end);
    let ahead = voters.iter().filter(|voter| is_ahead(voter)).count();
    let unknown = voters.iter().filter(|voter| voter.end.is_none() && !is_ahead(voter)).count();
    // Only an entry that a majority may have had can be committed.
    voters.iter().all(|voter| voter.committed <= last)
        && voters.iter().any(|voter| voter.end.is_some())
        && (ahead == 0 || ahead + unknown < quorum)
}

impl Repairer<'_> {
    /// Takes the next step. Returns whether another one can follow at once.
    pub(super) fn rebuild_log(&mut self) -> Result<bool, Fatal> {
        let now = self.now;
        let is_needed = self.raft.log.meta().former.is_some() && self.raft.keeps_state();
        let is_leaderless = is_needed && self.raft.cluster() != 0 && !self.raft.hears_leader(now);
        let survey_at = &mut self.repairs.search.survey_at;
        *survey_at = is_leaderless.then(|| survey_at.unwrap_or_default());
        if !is_needed {
            self.repairs.rebuild = Rebuild::default();
        }
        // Its own snapshot may wait for a member that is long gone, and keep out the leader's.
        let copies_own = self.receiver.progress().is_some_and(|(from, ..)| from == self.raft.id());
        if copies_own && self.raft.hears_leader(now) {
            self.receiver.abandon(self.raft);
        }
        if self.receiver.is_receiving() {
            return Ok(self.complete_snapshot(is_leaderless));
        }
        let can_write = self.applier.is_resident()
            && !self.raft.must_discard()
            && !self.raft.log.is_snapshot_pending();
        if is_leaderless && can_write { self.rebuild_without_leader() } else { Ok(false) }
    }

    fn rebuild_without_leader(&mut self) -> Result<bool, Fatal> {
        let now = self.now.monotonic;
        let timeout = self.raft.election_timeout();
        if now >= self.repairs.rebuild.retry_at {
            let retry_at = now + timeout * RETRY_TIMEOUTS;
            self.repairs.rebuild = Rebuild { retry_at, ..Rebuild::default() };
        }
        let last = self.raft.log.last_index();
        let end = (self.raft.log.last_term(), last);
        let former = self.raft.log.meta().former;
        let former_end = former.and_then(|former| Some((former.term?, former.index)));
        let is_back = former_end.is_some_and(|former_end| end >= former_end);
        // Damage may have erased the last entries without a trace. A member that is up has them.
        if is_back && now >= *self.repairs.rebuild.ends_at.get_or_insert(now + timeout) {
            self.end_rebuild();
        } else if let Some(own) = self.own_snapshot().filter(|own| own.index > last) {
            if now >= self.repairs.rebuild.copy_at {
                self.repairs.rebuild.copy_at = now + self.raft.heartbeat_interval();
                self.receiver.fetch_from(self.raft, self.now, self.raft.id(), own);
            }
            return Ok(self.receiver.is_receiving());
        } else if let Some(best) = self.best_log().filter(|best| best.end() > end) {
            return self.follow_log(&best);
        } else if is_back && self.repairs.search.silent_members(self.raft).is_empty()
            || self.all_voters_allow(end)
        {
            self.end_rebuild();
        }
        Ok(false)
    }

    /// Returns whether all voters have answered, and a log with this end is [enough](is_enough).
    pub(crate) fn all_voters_allow(&self, end: (Term, Index)) -> bool {
        let (_, last) = end;
        let own = own_holdings(self.raft);
        let holdings_of = |id| match id == self.raft.id() {
            true => Some(&own),
            false => Some(&self.repairs.search.answers.get(&id)?.holdings),
        };
        let voters: Option<Vec<_>> = self.raft.configuration().voters().map(holdings_of).collect();
        own.committed <= last && voters.is_some_and(|all| is_enough(end, &all, self.raft.quorum()))
    }

    fn end_rebuild(&mut self) {
        let log = &self.raft.log;
        if log.durable_index() == log.last_index() {
            self.raft.set_meta(Meta { lost: false, promised: 0, ..log.meta().clone() });
        }
    }

    /// Returns the snapshot that was set aside, if it can be used.
    fn own_snapshot(&self) -> Option<SnapshotId> {
        let damaged_files = self.raft.log.damaged_files()?;
        let length = u32::from_le_bytes(damaged_files.snapshot_prefix(4)?.try_into().ok()?);
        let front = damaged_files.snapshot_prefix(4 + length as usize)?;
        let (_, configuration): (Index, Configuration) = decode(&front[4..]).ok()?;
        let id = SnapshotId::from(damaged_files.snapshot()?);
        // A restored cluster begins with the snapshot of another one.
        let is_ours = self.raft.log.meta().origin != 0
            || [0, self.raft.cluster()].contains(&configuration.cluster);
        (is_ours && !self.repairs.rebuild.unusable.contains(&id)).then_some(id)
    }

    /// Returns the log with the greatest end, as far as its entries may still exist.
    fn best_log(&self) -> Option<Outline> {
        let own = own_holdings(self.raft);
        let holdings = self.repairs.search.holdings().chain([&own]);
        let outlines = holdings.flat_map(|holdings| holdings.outlines.clone());
        let logs =
            Outline::join(outlines.filter_map(|(runs, last)| Outline::new(runs, last)).collect());
        let existing = |log: Outline| {
            let missing = self.repairs.rebuild.missing.iter();
            let within = missing.filter(|&&(index, term)| log.term(index) == Some(term));
            log.through(within.map(|&(index, _)| index - 1).min().unwrap_or(Index::MAX))
        };
        let commit = self.raft.commit();
        let fits = |log: &Outline| {
            log.first() == 1
                && log.term(commit).unwrap_or(0) == self.raft.log.term(commit).unwrap_or(0)
        };
        logs.into_iter().filter_map(existing).filter(fits).max_by_key(Outline::end)
    }

    /// Appends the next entries of a log, or begins to fetch a snapshot in their place.
    fn follow_log(&mut self, log: &Outline) -> Result<bool, Fatal> {
        let shared = self.raft.log.outline().map_or(0, |own| own.shared_with(log));
        let later = (shared + 1..).map_while(|index| Some((index, log.term(index)?)));
        let ids: Vec<EntryId> = later.take(REQUEST_ENTRIES).collect();
        let mut entries = Vec::new();
        let mut bytes = 0;
        for &id in &ids {
            let copy = self.repairs.search.take_copy(id).or_else(|| self.own_copy(id).ok());
            let Some(copy) = copy else { break };
            bytes += copy.data.len();
            entries.push(copy);
            if bytes >= self.raft.options().chunk_bytes {
                break;
            }
        }
        if let Some(last) = entries.last() {
            let previous = Position { term: log.term(shared).unwrap_or(0), index: shared };
            if validate_entries(self.raft, previous, &entries, last.term).is_err() {
                return Ok(false);
            }
            self.raft.raise_term(self.now, last.term);
            // No snapshot is on its way, so none needs the space.
            self.raft.log.keep_space_for_snapshot(false);
            return Ok(self.raft.store_entries(self.now, shared, entries, 0)? > shared);
        }
        let Some(next) = self.seek_all(&ids) else { return Ok(false) };
        if let Some((member, snapshot)) = self.snapshot_for(next) {
            self.receiver.fetch_from(self.raft, self.now, member, snapshot);
        } else if self.repairs.search.possible_holders(self.raft, next).is_empty()
            && !self.may_get_snapshot(next)
        {
            self.repairs.rebuild.missing.push(next);
            return Ok(true);
        }
        Ok(false)
    }

    /// Asks for some entries, and returns the first, which the rebuild now waits for.
    fn seek_all(&mut self, ids: &[EntryId]) -> Option<EntryId> {
        let &next = ids.first()?;
        self.repairs.rebuild.awaited = Some(next);
        ids.iter().for_each(|&id| self.repairs.search.seek(self.now.monotonic, id));
        Some(next)
    }

    /// Returns the newest snapshot that covers an entry, of a member that has just lacked that.
    fn snapshot_for(&self, id: EntryId) -> Option<(ServerId, SnapshotId)> {
        let (index, _) = id;
        let search = &self.repairs.search;
        let usable = search.lacking(id).filter_map(|(member, _)| {
            let answer = search.answers.get(&member)?;
            let snapshot = answer.holdings.snapshot?;
            let is_up = self.now.monotonic < answer.at + self.raft.election_timeout() * 2;
            let helps =
                snapshot.index >= index && !self.repairs.rebuild.unusable.contains(&snapshot);
            (is_up && helps).then_some((member, snapshot))
        });
        usable.max_by_key(|(_, snapshot)| snapshot.index)
    }

    /// Returns whether a member knows that an entry's index is committed. It may be about to have a
    /// snapshot, and no shorter log would be enough.
    fn may_get_snapshot(&self, id: EntryId) -> bool {
        let (index, _) = id;
        self.raft.log.meta().committed >= index
            || self.repairs.search.holdings().any(|holdings| holdings.committed >= index)
    }

    /// Finds the entries that the sender of a snapshot cannot read. Returns whether there is more
    /// to do at once.
    fn complete_snapshot(&mut self, is_leaderless: bool) -> bool {
        // A leader gives such an entry up, and then has another snapshot. But it may need this
        // member to commit that.
        let wait = match is_leaderless {
            true => self.raft.heartbeat_interval() * 2,
            false => self.raft.election_timeout() * LEADER_TIMEOUTS,
        };
        let late = self.receiver.late_entries(self.raft, self.now, wait, REQUEST_ENTRIES);
        let Some((snapshot, references)) = late else { return false };
        let ids: Vec<EntryId> = references.iter().map(|entry| (entry.index, entry.term)).collect();
        let mut has_staged = false;
        for &id in &ids {
            let Some(copy) = self.repairs.search.take_copy(id) else { break };
            self.receiver.stage_next(self.raft, self.now, Ok(copy));
            has_staged = true;
        }
        if has_staged {
            return true;
        }
        let Some(next) = self.seek_all(&ids) else { return false };
        if !self.repairs.search.possible_holders(self.raft, next).is_empty() {
            return false;
        }
        let of_others = self.repairs.search.lacking(next).find_map(|(_, damaged)| damaged.cloned());
        match self.own_copy(next).err().flatten().or(of_others) {
            Some(data) => self.receiver.stage_next(self.raft, self.now, Err(data.to_vec())),
            None => {
                self.repairs.rebuild.unusable.push(snapshot);
                self.receiver.abandon(self.raft);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorter_log_is_enough_only_if_the_rest_cannot_be_committed() {
        let known = |term, index| Holdings { end: Some((term, index)), ..Holdings::default() };
        let unknown = |reached| Holdings { reached, ..Holdings::default() };
        let committed = |committed| Holdings { committed, ..unknown(1) };
        for (voters, expected) in [
            ([unknown(9), unknown(5), known(2, 9)], true),
            ([known(2, 10), known(2, 9), known(2, 9)], true),
            ([known(2, 10), known(3, 4), known(2, 9)], false),
            ([known(2, 10), unknown(5), known(2, 9)], false),
            ([unknown(10), unknown(10), known(2, 9)], false),
            ([committed(10), known(2, 9), known(2, 9)], false),
            ([unknown(9), unknown(9), unknown(9)], false),
        ] {
            assert_eq!(is_enough((2, 9), &voters.each_ref(), 2), expected, "{voters:?}");
        }
    }
}
