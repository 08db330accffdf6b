//! Changes of term and vote, and the return to the role of a follower.

use crate::consensus::replication::follower::Follower;
use crate::consensus::{CompactionMode, Engine, Event, Kind, Output, RoleState, Unserved};
use copycat_protocol::{Now, Role, ServerId, Term};
use copycat_storage::AppendError;

impl Engine {
    /// Adopts a higher term that was seen, as a follower that has not voted in it.
    pub(in crate::consensus) fn adopt_term(&mut self, now: Now, term: Term) {
        assert!(term > self.term(), "term {} -> {term}", self.term());
        self.set_vote(term, 0);
        self.become_follower(now, "a higher term was seen");
    }

    /// Adopts the term of incoming entries if it is higher than the current one; see
    /// [`adopt_term`](Self::adopt_term).
    pub(in crate::consensus) fn raise_term(&mut self, now: Now, term: Term) {
        if term > self.term() {
            self.adopt_term(now, term);
        }
    }

    pub(in crate::consensus) fn set_vote(&mut self, term: Term, vote: ServerId) {
        let mut meta = self.storage.meta().clone();
        assert!(term >= meta.term, "term regression {} -> {term}", meta.term);
        assert!(
            term > meta.term || meta.vote == 0 || meta.vote == vote,
            "second vote in term {term}: {} and {vote}",
            meta.vote
        );
        (meta.term, meta.vote) = (term, vote);
        self.storage.set_meta(meta);
        self.term_sequence = self.storage.write_sequence();
    }

    /// Appends ticks in a term of their own. The only voter calls this before its first poll.
    /// Passive members may have lost writes at these indexes, so they get a later snapshot instead.
    ///
    /// # Errors
    /// Returns an error if the disk cannot take all of them.
    ///
    /// # Panics
    /// Panics if there are other voters, which might use the same term.
    pub fn skip_indexes(&mut self, now: Now, count: u64) -> Result<(), AppendError> {
        assert!(self.is_alone(), "entries without an election");
        self.set_vote(self.term() + 1, self.id);
        let skipped = (0..count).try_for_each(|_| {
            self.append_own(now, Kind::Tick, CompactionMode::Release, Vec::new())?;
            self.recent.clear();
            Ok(())
        });
        self.storage.mark_resumed();
        skipped
    }

    /// Becomes a follower. This is the only place where a server does so.
    pub(in crate::consensus) fn become_follower(&mut self, now: Now, reason: &'static str) {
        let was = self.role();
        let deadline = now.monotonic + self.standing_delay(now);
        let office =
            std::mem::replace(&mut self.role, RoleState::Follower(Follower::new(deadline)));
        self.leader = None;
        let mut waiting = self.reads.leave_office();
        if let RoleState::Leader(mut leader) = office {
            waiting.extend(leader.sequencing.leave_office());
            waiting.extend(leader.keep_alives.iter().map(|&(id, _)| id));
            waiting.extend(leader.changes.iter().map(|&(id, ..)| id));
            waiting.extend(std::mem::take(&mut self.deferred).into_iter().map(|(id, _)| id));
        }
        for id in waiting {
            self.decline(id, Unserved::NotLeader { leader: None });
        }
        if was != Role::Follower {
            self.tell_role(reason);
        }
    }

    pub(in crate::consensus) fn tell_role(&mut self, reason: &'static str) {
        let event = Event::Role { role: self.role(), term: self.term(), reason };
        self.outputs.push(Output::Event(event));
    }
}
