//! The appends that a leader sends.
//!
//! A commit needs only a majority. The voters that are furthest ahead form it, and get each entry
//! at once. The others get theirs at most once per [`Options::append_pace`](crate::Options), which
//! saves them most of their flushes. If a voter of the majority stalls, one of the others is ahead
//! of it after that time, and takes its place.

pub(super) mod feeding;
pub(super) mod follower;
pub(super) mod leader;
pub(super) mod progress;
pub(super) mod promises;
pub(super) mod quorum;
pub(super) mod recent;
mod rounds;
pub(super) mod traffic;

use super::{Engine, Fatal, RoleState};
use crate::message::Message;
use copycat_protocol::{Index, Now, ServerId};
use progress::Progress;
use std::cmp::Reverse;
use std::time::Duration;

/// Maximum number of messages with entries to one member per `poll`. A member that is far behind
/// catches up over several polls.
const APPENDS_A_POLL: usize = 4;

impl Engine {
    /// Sends each member the entries that it lacks, within the window, and at least a heartbeat if
    /// a new round or a waiting reader requires one.
    pub(super) fn replicate(&mut self, now: Now) -> Result<(), Fatal> {
        let members: Vec<ServerId> = match &self.role {
            RoleState::Leader(leader) => leader.progress.keys().copied().collect(),
            _ => return Ok(()),
        };
        self.ask_rest(now);
        let mut next_due = None;
        for id in members {
            let votes = self.configuration().is_voter(id);
            let held_until = if votes { self.held_until(now, id) } else { None };
            next_due = next_due.into_iter().chain(held_until).min();
            let mut told = false;
            for _ in 0..APPENDS_A_POLL {
                if !votes || held_until.is_some() {
                    break;
                }
                let Some(count) = self.next_entries(id) else { break };
                told |= self.send_append(now, id, count)?;
            }
            let commit = self.commit;
            let Some(leader) = self.leading() else { return Ok(()) };
            let unsent = leader.round_unsent.remove(&id);
            let wants = |p: &Progress| p.wants > p.commit_sent && commit > p.commit_sent;
            let awaited = votes && leader.progress.get(&id).is_some_and(wants);
            if unsent && !votes {
                self.configure(id);
            }
            if !told && (unsent || awaited) {
                self.send_append(now, id, 0)?;
            }
            // The entries that the member lacks are no longer in the log. The offer must follow the
            // append, which turns the member back into a follower. The member knows only an older
            // configuration, so its election timeout may be shorter than this leader's heartbeat
            // interval.
            if unsent
                && votes
                && let Some(has) = self.lacks_entries(id)
            {
                self.offer(now, id, has);
            }
        }
        if let Some(leader) = self.leading() {
            leader.held_until = next_due;
        }
        Ok(())
    }

    /// Returns the time until which a voter's entries wait for further ones, or `None` if it lacks
    /// none or they must leave now.
    fn held_until(&self, now: Now, id: ServerId) -> Option<Duration> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let own = leader.progress.get(&id).filter(|p| p.next <= self.storage.last_index())?;
        let until = own.held_until(now.monotonic)?;
        if leader.round_unsent.contains(&id) || leader.successor().is_some() {
            return None;
        }
        let rank = |id, p: &Progress| (!p.is_cut_off && !p.is_full, p.counted(), Reverse(id));
        let is_ahead = |&voter: &ServerId| {
            leader.progress.get(&voter).is_none_or(|other| rank(voter, other) > rank(id, own))
        };
        let is_spare = self.configuration().voters().filter(is_ahead).count() >= self.quorum();
        is_spare.then_some(until)
    }

    /// Returns the other voters that would be sent a new entry soon, and the number of them that a
    /// majority needs.
    pub(crate) fn voters_in_step(&self) -> (Vec<ServerId>, usize) {
        let RoleState::Leader(leader) = &self.role else { return (Vec::new(), 0) };
        let is_in_step = |p: &Progress| {
            let is_near = p.next > self.storage.last_index() || self.recent.get(p.next).is_some();
            is_near && p.answered.is_some() && !p.is_cut_off && !p.is_full
        };
        let voters = self.configuration().voters();
        let voters = voters.filter(|id| leader.progress.get(id).is_some_and(is_in_step));
        (voters.collect(), self.quorum() - 1)
    }

    /// Returns the index through which a member has the log, if it lacks entries that are no longer
    /// in the log here.
    fn lacks_entries(&self, id: ServerId) -> Option<Index> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let progress = leader.progress.get(&id).filter(|p| !self.has_entries_from(p.next))?;
        Some(progress.match_index)
    }

    /// Returns the most entries that a member can be sent now, unless that is none.
    fn next_entries(&mut self, id: ServerId) -> Option<usize> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let progress = leader.progress.get(&id).filter(|p| {
            p.next <= self.storage.last_index()
                && self.has_entries_from(p.next)
                && p.is_free(&self.options)
        })?;
        self.entries_at_hand(id, progress.next)
    }

    /// Sends an append with up to `count` entries. Returns whether it tells the commit index.
    fn send_append(&mut self, now: Now, to: ServerId, count: usize) -> Result<bool, Fatal> {
        let with_entries = count > 0;
        let (term, commit, digest, global) = (self.term(), self.commit, self.agreed, self.global);
        let votes = self.configuration().is_voter(to);
        let needs_full = with_entries && self.needs_full(now, to);
        let RoleState::Leader(leader) = &self.role else { return Ok(false) };
        let Some(next) = leader.progress.get(&to).map(|p| p.next) else { return Ok(false) };
        // Nonvoting members are fed by other servers. For them, this is a heartbeat that matches
        // any log.
        let previous_index = if votes { next - 1 } else { 0 };
        let previous_term =
            self.storage.term(previous_index).ok_or(Fatal::Missing(previous_index))?;
        let entries = if with_entries { self.entries_from(next, count)? } else { Vec::new() };
        let RoleState::Leader(leader) = &mut self.role else { return Ok(false) };
        let Some(p) = leader.progress.get_mut(&to) else { return Ok(false) };
        p.round_sent = leader.round;
        if !entries.is_empty() {
            p.sent_entries(&entries);
            p.pace(self.storage.last_index(), now.monotonic + self.options.append_pace);
        }
        // A member whose disk is full gives its last room only to entries that it takes for
        // uncommitted.
        let hides = needs_full && entries.first().is_some_and(|entry| entry.index <= commit);
        if !hides {
            p.commit_sent = commit;
        }
        let message = Message::Append {
            term,
            previous_index,
            previous_term,
            entries,
            commit: if hides { 0 } else { commit },
            round: leader.round,
            recover_to: p.lost_until,
            digest,
            global,
        };
        self.send(to, message);
        Ok(!hides)
    }
}
