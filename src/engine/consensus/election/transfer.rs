//! Leadership transfer (Ongaro's dissertation, 3.10).

use crate::consensus::replication::progress::Mode;
use crate::consensus::{ConfigurationError, Engine, Refusal, Unserved, encode};
use crate::machine::Outcome;
use crate::message::Message;
use copycat_protocol::{Now, RequestId, ServerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A transfer that is under way.
#[derive(Debug)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(in crate::consensus) struct Transfer {
    pub(in crate::consensus) target: ServerId,
    pub(in crate::consensus) deadline: Duration,
    /// True once `TimeoutNow` was sent.
    pub(in crate::consensus) sent: bool,
    /// True if any other voter would do as well.
    is_open: bool,
    /// The time of the request, if there is one. The target must answer after it: one that is
    /// paused would depose the leader when it wakes, long after the request was refused.
    asked: Option<Duration>,
}

impl Engine {
    /// Starts a leadership transfer.
    pub(in crate::consensus) fn start_transfer(
        &mut self,
        now: Now,
        target: Option<ServerId>,
        reply: Option<RequestId>,
    ) {
        self.hand_time_over(now);
        let (id, t) = (self.id, self.election_timeout());
        let voters: Vec<ServerId> = self.configuration().voters().filter(|&v| v != id).collect();
        let is_member =
            target.is_none_or(|target| self.configuration().members.contains_key(&target));
        let traits = |&v| (v, (self.may_take_over(v), self.configuration().priority_of(v)));
        let traits: BTreeMap<ServerId, (bool, u8)> = voters.iter().map(traits).collect();
        let Some(leader) = self.leading() else {
            if let Some(reply) = reply {
                self.decline(reply, Unserved::NotLeader { leader: self.leader });
            }
            return;
        };
        let heard =
            |v: &ServerId| leader.progress.get(v).is_some_and(|p| now.monotonic < p.heard + t);
        let closest = || {
            let key = |v: &ServerId| {
                let (p, (is_able, priority)) = (leader.progress.get(v)?, traits[v]);
                let fitness = (!p.is_cut_off, p.answered.is_some(), is_able, priority > 0);
                Some((fitness, p.counted(), priority, p.mode == Mode::Replicate))
            };
            voters.iter().copied().filter(heard).max_by_key(key)
        };
        let error = match target {
            Some(target) if target == id => None,
            Some(target) if !is_member => Some(ConfigurationError::NotMember(target)),
            Some(target) if !voters.contains(&target) => Some(ConfigurationError::NotVoter(target)),
            Some(target) if reply.is_some() && !heard(&target) => {
                Some(ConfigurationError::Unreachable(target))
            }
            _ if leader.transfer.is_some() && reply.is_some() => Some(ConfigurationError::Busy),
            _ => None,
        };
        if let (Some(reply), Some(error)) = (reply, error) {
            return self.decline(reply, Refusal::Configuration(error));
        }
        let is_open = target.is_none() && reply.is_none();
        let successor = target.filter(|v| voters.contains(v)).or_else(closest);
        if let Some(target) = successor.filter(|_| leader.transfer.is_none() && target != Some(id))
        {
            let (deadline, asked) = (now.monotonic + t, reply.map(|_| now.monotonic));
            leader.transfer = Some(Transfer { target, deadline, sent: false, is_open, asked });
            if asked.is_some() {
                leader.ask_again(now.monotonic);
            }
            self.transfer_reply = reply;
            self.continue_transfer(target);
        } else if let Some(reply) = reply {
            // This server stays the leader.
            self.name_leader(reply, id);
        }
    }

    /// Returns false if a voter is unlikely to take over when it is told to.
    pub(in crate::consensus) fn may_take_over(&self, voter: ServerId) -> bool {
        self.has_state(voter) && !self.attempts.has_failed(voter)
    }

    /// Handles a broken connection to a member. If that was to take over, it may never hear so, and
    /// another one is chosen. Two candidates are no danger: each needs a majority.
    pub(in crate::consensus) fn lose_member(&mut self, now: Now, id: ServerId) {
        let Some(leader) = self.leading() else { return };
        leader.progress.entry(id).and_modify(|p| p.is_cut_off = true);
        let Some(lost) = leader.transfer.take_if(|t| t.is_open && t.target == id) else { return };
        self.start_transfer(now, None, None);
        if let Some(transfer) = self.leading().and_then(|leader| leader.transfer.as_mut()) {
            transfer.deadline = lost.deadline;
        }
    }

    /// Answers a pending transfer request now that another server leads, whether or not it is the
    /// requested one.
    pub(in crate::consensus) fn transferred(&mut self, leader: ServerId) {
        self.attempts.forget(leader);
        let has_priorities = self.configuration().priorities().next().is_some();
        self.attempts.followed = has_priorities.then_some(leader);
        if let Some(reply) = self.transfer_reply.take() {
            self.name_leader(reply, leader);
        }
    }

    /// Answers a transfer request with the current leader.
    fn name_leader(&mut self, reply: RequestId, leader: ServerId) {
        self.reply(reply, self.answer_of(self.commit, Outcome::Output(encode(&leader))));
    }

    /// Tells the successor to start its election once it has the whole log and a state.
    pub(in crate::consensus) fn continue_transfer(&mut self, from: ServerId) {
        let (last, term) = (self.storage.last_index(), self.term());
        if self.leading().is_none_or(|leader| leader.transfer.is_none()) || !self.has_state(from) {
            return;
        }
        let Some(leader) = self.leading() else { return };
        if let Some(transfer) = &mut leader.transfer
            && transfer.target == from
            && let Some(p) = leader.progress.get(&from)
            && p.counted() == last
            // One that has just restarted follows no leader before it has answered an append.
            && p.mode == Mode::Replicate
            && p.answered >= transfer.asked
            && !transfer.sent
        {
            transfer.sent = true;
            leader.no_lease = true;
            self.send(from, Message::TimeoutNow { term });
        }
    }
}
