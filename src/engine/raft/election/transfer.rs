//! Leadership transfer (dissertation, 3.10), by request or by the members' priorities.
//!
//! The leader stops accepting commands, brings its successor up to date, and tells it to start an
//! election at once. If that has not happened after an election timeout, it leads on.

use super::transfer_backoff::RETRY_TIMEOUTS;
use crate::machine::DIGEST_EVERY;
use crate::message::Message;
use crate::raft::Raft;
use crate::raft::replication::progress::Mode;
use copycat_protocol::{ConfigurationError, Now, Outcome, Refusal, RequestId, ServerId, encode};
use std::time::Duration;

/// Number of election timeouts after a hung flush for which a server makes no use of its priority.
const HUNG_TIMEOUTS: u32 = 40;
/// The longest time without an entry that a transfer loses, in milliseconds of log time.
const IDLE_MS: u64 = 60_000;
/// The same while something is to end by log time.
const IDLE_WITH_TIMERS_MS: u64 = 1000;

/// A transfer that is under way.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::raft) struct Transfer {
    pub(in crate::raft) target: ServerId,
    pub(in crate::raft) deadline: Duration,
    /// True once `TimeoutNow` was sent.
    pub(in crate::raft) sent: bool,
    /// True if any other voter would do as well.
    is_open: bool,
    /// The time of the request, if there is one. The target must answer after it: one that is
    /// paused would depose the leader when it wakes, long after the request was refused.
    requested_at: Option<Duration>,
}

impl Raft {
    /// Starts a transfer to `target`, or else to the best voter. A `request` is answered when
    /// another member leads.
    pub(crate) fn start_transfer(
        &mut self,
        now: Now,
        target: Option<ServerId>,
        request: Option<RequestId>,
    ) {
        self.log_idle_time(now);
        if let Some(id) = request {
            if !self.is_leader() {
                return self.redirect(id);
            }
            if let Err(error) = self.check_transfer(now, target) {
                return self.outbox.decline(id, Refusal::Configuration(error));
            }
        }
        let named = target.filter(|&id| id != self.id && self.configuration().is_voter(id));
        let successor = named.or_else(|| self.best_successor(now));
        let successor = successor.filter(|_| !self.is_transferring() && target != Some(self.id));
        let deadline = now.monotonic + self.election_timeout();
        let Some(leader) = self.role.leader_mut() else { return };
        if let Some(successor) = successor {
            leader.transfer = Some(Transfer {
                target: successor,
                deadline,
                sent: false,
                is_open: target.is_none() && request.is_none(),
                requested_at: request.map(|_| now.monotonic),
            });
            if request.is_some() {
                leader.send_heartbeats_now(now.monotonic);
            }
            self.transfer_request = request;
            self.continue_transfer(successor);
        } else if let Some(id) = request {
            // This server stays the leader.
            self.reply_with_leader(id, self.id);
        }
    }

    /// Checks an operator's request for a transfer.
    fn check_transfer(&self, now: Now, target: Option<ServerId>) -> Result<(), ConfigurationError> {
        match target {
            Some(id) if id == self.id => Ok(()),
            Some(id) if !self.configuration().members.contains_key(&id) => {
                Err(ConfigurationError::NotMember(id))
            }
            Some(id) if !self.configuration().is_voter(id) => Err(ConfigurationError::NotVoter(id)),
            Some(id) if !self.was_heard(now, id) => Err(ConfigurationError::Unreachable(id)),
            _ if self.is_transferring() => Err(ConfigurationError::Busy),
            _ => Ok(()),
        }
    }

    fn was_heard(&self, now: Now, id: ServerId) -> bool {
        self.progress(id).is_some_and(|progress| progress.is_heard(now, self.election_timeout()))
    }

    /// Returns the voter that is likeliest to take over soon.
    fn best_successor(&self, now: Now) -> Option<ServerId> {
        let rank = |&id: &ServerId| {
            let progress = self.progress(id)?;
            let priority = self.configuration().priority_of(id);
            let is_reachable = (!progress.is_cut_off, progress.answered.is_some());
            let is_willing = (self.may_take_over(id), priority > 0);
            let is_pipelined = progress.mode == Mode::Replicate;
            Some((is_reachable, is_willing, progress.quorum_match(), priority, is_pipelined))
        };
        self.configuration().voters().filter(|&id| self.was_heard(now, id)).max_by_key(rank)
    }

    /// Appends a tick if the log has been idle. The next leader may have been restarted since the
    /// last entry, and would not count that time.
    fn log_idle_time(&mut self, now: Now) {
        if !self.is_leader() || self.has_handed_over() || self.machine.is_lent {
            return;
        }
        let most = if self.machine.has_timers { IDLE_WITH_TIMERS_MS } else { IDLE_MS };
        if self.clock.leader_time(now) >= self.clock.logged().saturating_add(most) {
            // If the log refuses it, things end that much later.
            let _ = self.append_tick(now);
        }
    }

    /// Tells the successor to start its election once it has the whole log and a state.
    pub(in crate::raft) fn continue_transfer(&mut self, from: ServerId) {
        if !self.is_transferring() || !self.has_loaded_snapshot(from) {
            return;
        }
        let term = self.term();
        if let Some(leader) = self.role.leader_mut()
            && let Some(transfer) = &mut leader.transfer
            && transfer.target == from
            && let Some(progress) = leader.progress.get(&from)
            && progress.quorum_match() == self.log.last_index()
            // One that has just restarted follows no leader before it has answered an append.
            && progress.mode == Mode::Replicate
            && progress.answered >= transfer.requested_at
            && !transfer.sent
        {
            transfer.sent = true;
            // The successor's voters do not wait for the lease to end.
            leader.rounds.give_up_lease();
            self.outbox.send(from, Message::TimeoutNow { term });
        }
    }

    /// Starts an election at the leader's request. A server whose disk has hung of late declines
    /// one from a leader of lower priority: each further hang would stop the cluster.
    pub(in crate::raft) fn on_timeout_now(&mut self, now: Now, from: ServerId) {
        let priority = |id| self.configuration().priority_of(id);
        let is_recent = |at| now.monotonic < at + self.election_timeout() * HUNG_TIMEOUTS;
        let declines =
            priority(self.id) > priority(from) && self.log.latency.hung_at().is_some_and(is_recent);
        if self.leader == Some(from) && self.can_lead(now) && !declines {
            self.transfer_backoff.followed = None;
            self.start_vote(now, true);
        }
    }

    /// Handles a broken connection to a member. If that was to take over, it may never hear so, and
    /// another one is chosen. Two candidates are no danger: each needs a majority.
    pub(in crate::raft) fn on_member_disconnected(&mut self, now: Now, id: ServerId) {
        let Some(leader) = self.role.leader_mut() else { return };
        leader.progress.entry(id).and_modify(|progress| progress.is_cut_off = true);
        let lost = leader.transfer.take_if(|transfer| transfer.is_open && transfer.target == id);
        let Some(lost) = lost else { return };
        self.start_transfer(now, None, None);
        if let Some(transfer) = self.role.leader_mut().and_then(|leader| leader.transfer.as_mut()) {
            transfer.deadline = lost.deadline;
        }
    }

    /// Answers a request for a transfer now that another server leads, whether or not it is the
    /// requested one.
    pub(in crate::raft) fn on_new_leader(&mut self, leader: ServerId) {
        self.transfer_backoff.note_success(leader);
        let has_priorities = self.configuration().priorities().next().is_some();
        self.transfer_backoff.followed = has_priorities.then_some(leader);
        if let Some(id) = self.transfer_request.take() {
            self.reply_with_leader(id, leader);
        }
    }

    pub(in crate::raft) fn fail_transfer_request(&mut self) {
        if let Some(id) = self.transfer_request.take() {
            self.outbox.decline(id, Refusal::Configuration(ConfigurationError::NotTransferred));
        }
    }

    fn reply_with_leader(&mut self, id: RequestId, leader: ServerId) {
        let reply = self.reply_at(self.commit, Outcome::Output(encode(&leader)));
        self.outbox.reply(id, reply);
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.as_leader().is_some_and(|leader| leader.transfer.is_some())
    }

    /// Returns the member that this leader has told to take over.
    pub(crate) fn successor(&self) -> Option<ServerId> {
        let transfer = self.as_leader()?.transfer.as_ref()?;
        transfer.sent.then_some(transfer.target)
    }

    /// Returns whether there is such a member. An entry appended after that would make its log too
    /// short to win.
    pub(crate) fn has_handed_over(&self) -> bool {
        self.successor().is_some()
    }

    /// Returns false if a voter is unlikely to take over when it is told to.
    pub(crate) fn may_take_over(&self, voter: ServerId) -> bool {
        self.has_loaded_snapshot(voter) && !self.transfer_backoff.has_failed(voter)
    }

    /// Returns false if this leader takes a member to be loading a snapshot: its last digest is
    /// from before entries that are dropped here. It may have the whole log, but would not take
    /// over.
    pub(in crate::raft) fn has_loaded_snapshot(&self, member: ServerId) -> bool {
        let digested = self.progress(member).map_or(0, |progress| progress.digested);
        let (own, _) = self.machine.digest;
        !self.is_leader() || digested >= own || digested + DIGEST_EVERY > self.log.highest_hole()
    }

    /// Hands leadership to the voter with the highest priority, if that is above this leader's own.
    /// The voter must be heard, be caught up, and accept entries.
    pub(crate) fn transfer_to_preferred(&mut self, now: Now) {
        let Some(leader) = self.as_leader() else { return };
        if self.configuration().priorities().next().is_none()
            || now.monotonic < leader.prefer_at
            || self.is_transferring()
            || !self.is_ready_leader()
        {
            return;
        }
        self.transfer_backoff.follow_configuration(self.configurations.current().index);
        let Some(id) = self.preferred_voter(now) else { return };
        let pause = self.election_timeout() * RETRY_TIMEOUTS;
        if self.transfer_backoff.note_attempt(id, now.monotonic, pause) == 2 {
            self.outbox.warn_of("a preferred member did not take over", format!("server {id}"));
        }
        if let Some(leader) = self.role.leader_mut() {
            leader.prefer_at = now.monotonic + pause;
        }
        self.start_transfer(now, Some(id), None);
    }

    fn preferred_voter(&self, now: Now) -> Option<ServerId> {
        let is_steady = |id| match self.transfer_backoff.steady_timeouts(id) {
            Some(timeouts) => self.is_steady(now, id, self.election_timeout() * timeouts),
            None => true,
        };
        let is_eligible = |id| {
            self.is_responsive(now, id)
                && self.is_caught_up(id)
                && self.progress(id).is_some_and(|progress| !progress.is_full)
                && self.transfer_backoff.may_try(id, now.monotonic)
                && is_steady(id)
        };
        let priority = |id| self.configuration().priority_of(id);
        let better = self.configuration().voters().filter(|&id| priority(id) > priority(self.id));
        better.filter(|&id| is_eligible(id)).max_by_key(|&id| (priority(id), id))
    }

    /// Records if this new leader was elected because a preferred one has dropped out.
    pub(in crate::raft) fn note_predecessor(&mut self, now: Now) {
        let current = self.configurations.current();
        let is_preferred = |&id: &ServerId| current.priority_of(id) > current.priority_of(self.id);
        let Some(id) = self.transfer_backoff.followed.take().filter(is_preferred) else { return };
        self.transfer_backoff.follow_configuration(current.index);
        if self.transfer_backoff.note_dropout(id, now.monotonic, self.election_timeout()) > 1 {
            self.outbox.warn_of("a preferred leader keeps dropping out", format!("server {id}"));
        }
    }
}
