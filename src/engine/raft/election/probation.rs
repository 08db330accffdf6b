//! Elections on a directory that is a copy, which may have forgotten entries and votes.
//!
//! Such a server is on probation until it has caught up with a leader. Meanwhile, it helps to elect
//! a server, or itself, only after every other voter has asked it for a pre-vote. Each majority
//! that it was part of had another member, so the best of those logs has every committed entry, and
//! the highest of those terms is above every election that it has decided. It votes as if they were
//! its own.
//!
//! Voters ask for pre-votes whenever they have no leader, and so do copies. A cluster that was
//! copied whole therefore elects a leader as soon as all of its voters run.

use crate::log::Position;
use copycat_protocol::{Index, ServerId, Term};
use std::collections::BTreeMap;

/// A voter's latest request for a pre-vote.
#[derive(Clone, Copy, Debug)]
struct Candidacy {
    term: Term,
    end: Position,
}

/// The knowledge that a server on a copy has gained since its start.
#[derive(Clone, Debug, Default)]
pub(in crate::raft) struct Probation {
    candidacies: BTreeMap<ServerId, Candidacy>,
    /// A leader's term, and the index through which this server needs its log.
    goal: Option<Position>,
}

impl Probation {
    pub(super) fn note_pre_vote(&mut self, from: ServerId, term: Term, end: Position) {
        self.candidacies.insert(from, Candidacy { term, end });
    }

    /// Returns whether a candidate's term and log are known to be as good as a voter's.
    pub(super) fn covers(&self, voter: ServerId, term: Term, end: Position) -> bool {
        self.candidacies.get(&voter).is_some_and(|known| term >= known.term && end >= known.end)
    }

    /// Returns the index that ends the probation. It is the first `needed` of a term, because a
    /// busy leader is always ahead.
    pub(super) fn goal(&mut self, term: Term, needed: Index) -> Index {
        self.goal.take_if(|goal| goal.term != term);
        self.goal.get_or_insert(Position { term, index: needed }).index
    }
}
