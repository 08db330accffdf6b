//! Elections on a directory that is a copy, which may have forgotten entries and votes.
//!
//! Such a server is on probation until it has caught up with a leader. Meanwhile, it helps to elect
//! a server, or itself, only after every other voter has polled it. Each majority that it was part
//! of had another member, so the best of those logs has every committed entry, and the highest of
//! those terms is above every election that it has decided. It votes as if they were its own.
//!
//! Voters poll whenever they have no leader, and so do copies. A cluster that was copied whole
//! therefore elects a leader as soon as all of its voters run.

use crate::consensus::{Engine, RoleState};
use copycat_protocol::{Index, ServerId, Term};
use std::collections::BTreeMap;

/// The knowledge that a server on a copy has gained since its start.
#[derive(Clone, Debug, Default)]
pub(in crate::consensus) struct Probation {
    /// The term of each voter's latest poll, and the term and index of its last entry.
    polls: BTreeMap<ServerId, (Term, (Term, Index))>,
    /// A leader's term, and the index through which this server needs its log.
    goal: Option<(Term, Index)>,
}

impl Engine {
    pub(super) fn note_poll(&mut self, from: ServerId, term: Term, last: Index, last_term: Term) {
        if self.storage.is_copy() && self.configuration().is_voter(from) {
            self.probation.polls.insert(from, (term, (last_term, last)));
        }
    }

    /// Returns false if this server may have forgotten a reason to refuse such a candidate.
    pub(super) fn may_elect(&self, term: Term, last: Index, last_term: Term) -> bool {
        let is_covered = |voter| {
            let poll = self.probation.polls.get(&voter);
            poll.is_some_and(|&(least, end)| term >= least && (last_term, last) >= end)
        };
        !self.storage.is_copy()
            || self.configuration().voters().filter(|&voter| voter != self.id).all(is_covered)
    }

    /// Clears the mark of a copy once this server durably has all that a leader has committed.
    pub(in crate::consensus) fn end_probation(&mut self) {
        let term = self.term();
        // A leader knows all committed entries only after one of its own term is committed.
        if !self.storage.is_copy() || self.storage.term(self.commit) != Some(term) {
            return;
        }
        let needed = match &self.role {
            RoleState::Leader(_) => self.commit,
            RoleState::Follower(f) if f.verified > 0 && f.leader_commit > 0 => {
                f.verified.max(f.leader_commit)
            }
            RoleState::Follower(_) | RoleState::Candidate(_) => return,
        };
        // The goal stays fixed, because a busy leader is always ahead.
        self.probation.goal.take_if(|&mut (of, _)| of != term);
        let (_, goal) = *self.probation.goal.get_or_insert((term, needed));
        if self.commit.min(self.storage.durable_index()) >= goal {
            self.storage.set_copy(false);
            self.probation = Probation::default();
        }
    }
}
