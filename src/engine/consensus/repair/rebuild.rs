//! A new log for a server that has set its files aside.
//!
//! While there is a leader, the server catches up like any other that has lost its log. Without
//! one, it must vote again before there can be one. So it builds the log itself: from a snapshot,
//! and from the entries of the log with the greatest end, wherever each of them is. That is safe
//! for the same reason as a late message of that log's leader is, and nothing counts on the new log
//! before it is [enough](is_enough).

use super::search::{EntryId, WANTED};
use crate::consensus::{Configuration, Engine, Fatal, RoleState, decode};
use crate::message::{Holdings, SnapshotId};
use copycat_protocol::{Index, Now, ServerId, Term};
use copycat_storage::{Meta, Outline};
use std::time::Duration;

/// The number of election timeouts after which all that has failed is tried again.
const AGAIN: u32 = 30;
/// The number of election timeouts for which only a leader is asked for the entries of a snapshot.
const LATE: u32 = 3;

#[derive(Clone, Debug, Default)]
pub(super) struct Rebuild {
    /// The entries that no member has, and the snapshots that need such ones.
    missing: Vec<EntryId>,
    useless: Vec<SnapshotId>,
    retry_at: Duration,
    /// The earliest time for another copy of its own snapshot. A full disk ends one at once.
    copy_at: Duration,
    /// The entry that it waits for.
    next: Option<EntryId>,
    /// The time from which it waits for no member, once it has reached its old end.
    ends_at: Option<Duration>,
}

/// Returns whether a log with this end has all committed entries that its server had acknowledged,
/// though it does not reach the old end, or nobody knows that. `voters` are all voters.
fn is_enough(end: (Term, Index), voters: &[&Holdings], quorum: usize) -> bool {
    let is_ahead = |it: &Holdings| it.end.map_or(it.reached > end.1, |own| own > end);
    let ahead = voters.iter().filter(|it| is_ahead(it)).count();
    let unknown = voters.iter().filter(|it| it.end.is_none() && !is_ahead(it)).count();
    // Only an entry that a majority may have had can be committed.
    voters.iter().all(|it| it.committed <= end.1)
        && voters.iter().any(|it| it.end.is_some())
        && (ahead == 0 || ahead + unknown < quorum)
}

impl Engine {
    /// Sets the files aside, if an entry cannot be repaired in its place.
    pub(super) fn set_files_aside(&mut self, now: Now) -> Result<(), Fatal> {
        let Some(damage) = self.repairs.incurable.clone() else { return Ok(()) };
        if !matches!(self.role, RoleState::Follower(_)) {
            self.become_follower(now, "its log is damaged");
        }
        self.abandon();
        if !self.is_resident() || self.is_receiving() || !self.storage.set_aside(&damage)? {
            return Ok(());
        }
        self.cold.log = self.storage.reader();
        self.forget_state();
        self.complain("its files are set aside until it has built a new log", damage);
        Ok(())
    }

    /// Takes the next step. Returns whether another one can follow at once.
    pub(super) fn rebuild(&mut self, now: Now) -> Result<bool, Fatal> {
        let is_needed = self.storage.meta().former.is_some() && self.is_stateful();
        let is_alone = is_needed && self.cluster() != 0 && !self.hears_leader(now);
        let survey_at = &mut self.repairs.search.survey_at;
        *survey_at = is_alone.then(|| survey_at.unwrap_or_default());
        if !is_needed {
            self.repairs.rebuild = Rebuild::default();
        }
        // Its own snapshot may wait for a member that is long gone, and keep out the leader's.
        if self.hears_leader(now) && self.fetching().is_some_and(|(from, ..)| from == self.id) {
            self.abandon();
        }
        if self.is_receiving() {
            return Ok(self.complete_snapshot(now, is_alone));
        }
        if !is_alone || !self.is_resident() || self.discard || self.storage.is_snapshot_pending() {
            return Ok(false);
        }
        if now.monotonic >= self.repairs.rebuild.retry_at {
            let retry_at = now.monotonic + self.election_timeout() * AGAIN;
            self.repairs.rebuild = Rebuild { retry_at, ..Rebuild::default() };
        }
        let end = (self.storage.last_term(), self.storage.last_index());
        let former = self.storage.meta().former.and_then(|it| Some((it.term?, it.index)));
        let is_back = former.is_some_and(|former| end >= former);
        // Damage may have erased the last entries without a trace. A member that is up has them.
        let wait = now.monotonic + self.election_timeout();
        let has_waited =
            is_back && now.monotonic >= *self.repairs.rebuild.ends_at.get_or_insert(wait);
        if has_waited {
            self.end_rebuild();
        } else if let Some(own) = self.own_snapshot().filter(|own| own.index > end.1) {
            if now.monotonic >= self.repairs.rebuild.copy_at {
                self.repairs.rebuild.copy_at = now.monotonic + self.heartbeat_interval();
                self.take_snapshot_from(now, self.id, own);
            }
            return Ok(self.is_receiving());
        } else if let Some(best) = self.best_log().filter(|best| best.end() > end) {
            return self.follow_log(now, &best);
        } else if is_back && self.silent().is_empty() || self.all_voters_allow(end) {
            self.end_rebuild();
        }
        Ok(false)
    }

    /// Returns the members that have not answered since this start.
    pub(in crate::consensus) fn silent(&self) -> Vec<ServerId> {
        self.holders().filter(|it| !self.repairs.search.holdings.contains_key(it)).collect()
    }

    /// Returns whether all voters have answered, and a log with this end is [enough](is_enough).
    pub(in crate::consensus) fn all_voters_allow(&self, end: (Term, Index)) -> bool {
        let (own, others) = (self.holdings(), &self.repairs.search.holdings);
        let of = |id| if id == self.id { Some(&own) } else { Some(&others.get(&id)?.0) };
        let voters: Option<Vec<_>> = self.configuration().voters().map(of).collect();
        own.committed <= end.1 && voters.is_some_and(|all| is_enough(end, &all, self.quorum()))
    }

    fn end_rebuild(&mut self) {
        if self.storage.durable_index() == self.storage.last_index() {
            self.storage.set_meta(Meta { lost: false, promised: 0, ..self.storage.meta().clone() });
            self.term_sequence = self.storage.write_sequence();
        }
    }

    /// Returns the snapshot that was set aside, if it can be used.
    fn own_snapshot(&self) -> Option<SnapshotId> {
        let remnants = self.storage.remnants()?;
        let length = u32::from_le_bytes(remnants.snapshot_prefix(4)?.try_into().ok()?);
        let front = remnants.snapshot_prefix(4 + length as usize)?;
        let (_, configuration): (Index, Configuration) = decode(&front[4..]).ok()?;
        let id = SnapshotId::from(remnants.snapshot()?);
        // A restored cluster begins with the snapshot of another one.
        let is_ours =
            self.storage.meta().origin != 0 || [0, self.cluster()].contains(&configuration.cluster);
        (is_ours && !self.repairs.rebuild.useless.contains(&id)).then_some(id)
    }

    /// Returns the log with the greatest end, as far as its entries may still exist.
    fn best_log(&self) -> Option<Outline> {
        let (own, others) = (self.holdings(), self.repairs.search.holdings.values());
        let all = others.map(|it| &it.0).chain([&own]).flat_map(|it| it.outlines.clone());
        let all = Outline::join(all.filter_map(|(runs, last)| Outline::new(runs, last)).collect());
        let existing = |log: Outline| {
            let missing = self.repairs.rebuild.missing.iter();
            let within = missing.filter(|&&(index, term)| log.term(index) == Some(term));
            log.through(within.map(|&(index, _)| index - 1).min().unwrap_or(Index::MAX))
        };
        let fits = |log: &Outline| {
            log.first() == 1
                && log.term(self.commit).unwrap_or(0) == self.storage.term(self.commit).unwrap_or(0)
        };
        all.into_iter().filter_map(existing).filter(fits).max_by_key(Outline::end)
    }

    /// Appends the next entries of a log, or begins to fetch a snapshot in their place.
    fn follow_log(&mut self, now: Now, log: &Outline) -> Result<bool, Fatal> {
        let shared = self.storage.outline().map_or(0, |own| own.shared_with(log));
        let ids = (shared + 1..).map_while(|index| Some((index, log.term(index)?))).take(WANTED);
        let (ids, mut entries, mut bytes) = (Vec::from_iter(ids), Vec::new(), 0);
        for &id in &ids {
            let copy = self.repairs.search.take_copy(id).or_else(|| self.own_copy(id).ok());
            let Some(copy) = copy else { break };
            bytes += copy.data.len();
            entries.push(copy);
            if bytes >= self.options.piece_bytes {
                break;
            }
        }
        if let Some(last) = entries.last() {
            let previous = (shared, log.term(shared).unwrap_or(0));
            if self.judge_run(previous, &entries, last.term).is_err() {
                return Ok(false);
            }
            self.raise_term(now, last.term);
            return Ok(self.store(now, shared, entries, 0)? > shared);
        }
        let Some(&next) = ids.first() else { return Ok(false) };
        self.repairs.rebuild.next = Some(next);
        ids.into_iter().for_each(|id| _ = self.repairs.search.seek(now.monotonic, id));
        if let Some((member, snapshot)) = self.snapshot_for(now, next) {
            self.take_snapshot_from(now, member, snapshot);
        } else if self.awaited(next).is_empty() && !self.may_get_snapshot(next) {
            self.repairs.rebuild.missing.push(next);
            return Ok(true);
        }
        Ok(false)
    }

    /// Returns the newest snapshot that covers an entry, of a member that has just lacked that.
    fn snapshot_for(&self, now: Now, id: EntryId) -> Option<(ServerId, SnapshotId)> {
        let (search, useless) = (&self.repairs.search, &self.repairs.rebuild.useless);
        let offered = search.get(id)?.lacking.keys().filter_map(|&member| {
            let (holdings, at) = search.holdings.get(&member)?;
            let is_up = now.monotonic < *at + self.election_timeout() * 2;
            Some((member, holdings.snapshot.filter(|_| is_up)?))
        });
        offered
            .filter(|(_, it)| it.index >= id.0 && !useless.contains(it))
            .max_by_key(|it| it.1.index)
    }

    /// Returns whether a member knows that an entry's index is committed. It may be about to have a
    /// snapshot, and no shorter log would be enough.
    fn may_get_snapshot(&self, (index, _): EntryId) -> bool {
        let all = self.repairs.search.holdings.values().map(|it| it.0.committed);
        all.chain([self.storage.meta().committed]).any(|committed| committed >= index)
    }

    /// Finds the entries that the sender of a snapshot cannot read. Returns whether there is more
    /// to do at once.
    fn complete_snapshot(&mut self, now: Now, is_alone: bool) -> bool {
        // A leader gives such an entry up, and then has another snapshot. But it may need this
        // member to commit that.
        let wait =
            if is_alone { self.heartbeat_interval() * 2 } else { self.election_timeout() * LATE };
        let Some((snapshot, wanted)) = self.late_entries(now, wait, WANTED) else { return false };
        let mut has_more = false;
        for reference in &wanted {
            let Some(copy) = self.repairs.search.take_copy((reference.index, reference.term))
            else {
                break;
            };
            self.stage_next(now, Ok(copy));
            has_more = true;
        }
        let ids = Vec::from_iter(wanted.iter().map(|it| (it.index, it.term)));
        let Some(&next) = ids.first().filter(|_| !has_more) else { return has_more };
        self.repairs.rebuild.next = Some(next);
        ids.into_iter().for_each(|id| _ = self.repairs.search.seek(now.monotonic, id));
        if !self.awaited(next).is_empty() {
            return false;
        }
        let others = self.repairs.search.get(next).into_iter().flat_map(|it| it.lacking.values());
        let others = others.flatten().next().cloned();
        match self.own_copy(next).err().flatten().or(others) {
            Some(data) => self.stage_next(now, Err(data.to_vec())),
            None => {
                self.repairs.rebuild.useless.push(snapshot);
                self.abandon();
            }
        }
        true
    }

    /// Drops a rebuilt snapshot whose state needs a damaged entry, so that another can be tried.
    ///
    /// # Errors
    /// Returns the error of the load in all other cases.
    pub(in crate::consensus) fn drop_unloadable(&mut self, error: Fatal) -> Result<(), Fatal> {
        let is_rebuilt = self.storage.meta().former.is_some() && self.has_peers();
        if !is_rebuilt || !matches!(error, Fatal::Corrupt(_)) {
            return Err(self.distrust(error));
        }
        self.repairs.rebuild.useless.extend(self.storage.snapshot().map(SnapshotId::from));
        self.discard = true;
        self.discard_state()?;
        if self.discard {
            return Err(self.distrust(error));
        }
        self.complain("a snapshot cannot be used", error);
        Ok(())
    }

    pub(super) fn describe_rebuild(&self) -> Option<String> {
        self.storage.meta().former?;
        let (rebuild, answered) = (&self.repairs.rebuild, &self.repairs.search.holdings);
        let silent = Vec::from_iter(self.silent().iter().map(ToString::to_string));
        let snapshots = || answered.values().filter_map(|it| it.0.snapshot);
        let is_covered =
            |at| snapshots().any(|it| it.index >= at && !rebuild.useless.contains(&it));
        let lacked = rebuild.next.filter(|&id| self.awaited(id).is_empty() && !is_covered(id.0));
        let state = match rebuild.missing.first().or(lacked.as_ref()) {
            _ if self.repairs.search.survey_at.is_none() => {
                "it gets the log from the leader".into()
            }
            _ if !silent.is_empty() => format!("it may need server {}", silent.join(" and ")),
            Some((index, _)) => format!(
                "no member has entry {index}: stop all members, and run `copycat recover --salvage`"
            ),
            None => "it builds a new log".to_owned(),
        };
        Some(format!("its log is damaged; {state}"))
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
