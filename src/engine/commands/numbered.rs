//! The numbered commands of a session. They are appended once each, and in their order
//! (Raft dissertation, 6.3).

use super::Submitter;
use crate::apply::{Proposal, reply_with};
use crate::fatal::Fatal;
use crate::sessions::sequencing::{Logged, NotHeld};
use crate::sessions::{RetryCheck, Session, SessionError, Submit, hash};
use copycat_protocol::limits::Limit;
use copycat_protocol::{Kind, Refusal, RequestId, SessionId};

/// Number of election timeouts for which a command is held if its number comes too early.
const HOLD_TIMEOUTS: u32 = 2;

impl Submitter<'_> {
    pub(super) fn submit_numbered(&mut self, id: RequestId, submit: Submit) -> Result<(), Fatal> {
        let &Submit::Command { session, sequence, ref operation, .. } = submit.inner() else {
            return Ok(());
        };
        let hash = hash(session, operation);
        let Some(open) = self.sessions().get(session) else { return Ok(()) };
        match open.admit(sequence, hash) {
            RetryCheck::Repeat(answer) => {
                reply_with(self.raft, id, answer);
                return Ok(());
            }
            RetryCheck::Refused(SessionError::SequenceGap { .. }) | RetryCheck::New => {}
            RetryCheck::Refused(error) => return self.decline(id, Refusal::Session(error)),
        }
        if let Some(logged) = self.commands.sequencing.number(session, sequence) {
            if logged.hash != hash {
                return self.decline(id, Refusal::Session(SessionError::SequenceMismatch));
            }
            self.applier.await_entry(self.raft, id, logged.index, 0);
            return Ok(());
        }
        let expected = self.next_sequence(session);
        if sequence <= expected {
            return self.append_in_order(vec![id], submit);
        }
        let until = self.now.monotonic + self.raft.election_timeout() * HOLD_TIMEOUTS;
        let error = match self.commands.sequencing.hold(session, sequence, id, hash, submit, until)
        {
            None => return Ok(()),
            Some(NotHeld::Mismatch) => SessionError::SequenceMismatch,
            Some(NotHeld::Full) => SessionError::SequenceGap { expected },
        };
        self.decline(id, Refusal::Session(error))
    }

    /// Returns the number that a session's next command must have: one above the last one in the
    /// log.
    pub(super) fn next_sequence(&self, session: SessionId) -> u64 {
        let applied = self.sessions().get(session).map_or(0, Session::sequence);
        let logged = self.commands.sequencing.last_number(session).map_or(0, |(last, _)| last);
        applied.max(logged) + 1
    }

    /// Returns the limit on unacknowledged answers that keeps a session from submitting commands.
    fn exceeded_limit(&self, session: SessionId) -> Option<Limit> {
        let (kept, bytes) = self.sessions().get(session).map_or((0, 0), Session::kept);
        let coming = self.commands.sequencing.last_number(session).map_or(0, |(_, count)| count);
        let settings = self.raft.settings();
        if (kept + coming) as u64 >= settings.session_answers {
            Some(Limit::SessionAnswers)
        } else if bytes >= settings.session_answer_bytes {
            Some(Limit::SessionAnswerBytes)
        } else {
            self.lacks_memory_for_answers(session).then_some(Limit::AnswerBytes)
        }
    }

    /// Returns whether the answers of all sessions take too much memory for this one to add to
    /// them. Those that hold more than an equal share have to acknowledge theirs first.
    fn lacks_memory_for_answers(&self, session: SessionId) -> bool {
        let sessions = self.sessions();
        let most = self.resources.answer_bytes(self.raft).unwrap_or(u64::MAX);
        let own = || sessions.get(session).map_or(0, Session::answer_weight);
        sessions.answer_weight >= most
            || sessions.answer_weight >= most / 2 && own() * sessions.len() as u64 >= most / 2
    }

    /// Appends the command whose turn it is, and the held commands that follow it.
    fn append_in_order(&mut self, requests: Vec<RequestId>, submit: Submit) -> Result<(), Fatal> {
        let mut next = Some((requests, submit));
        while let Some((requests, submit)) = next {
            let jwt = submit.signer().jwt.clone();
            let Submit::Command { operation, mode, session, sequence, .. } = submit.into_inner()
            else {
                break;
            };
            if let Some(limit) = self.exceeded_limit(session) {
                for id in requests {
                    self.raft.outbox.decline(id, Refusal::SessionBusy(Some(limit)));
                }
                break;
            }
            let hash = hash(session, &operation);
            let proposal =
                Proposal { kind: Kind::Command, mode, session, sequence, data: operation }
                    .by(jwt.as_deref());
            if !self.applier.propose(self.raft, self.now, &requests, proposal)? {
                break;
            }
            let logged = Logged { index: self.raft.log.last_index(), hash, end: u64::MAX };
            self.commands.sequencing.log_number(session, sequence, logged);
            next = self.commands.sequencing.take(session, sequence + 1);
        }
        Ok(())
    }

    /// Declines the held commands whose turn did not come in time. They have no effect.
    pub(crate) fn decline_overdue(&mut self) {
        if !self.applier.is_resident() {
            return;
        }
        for (session, id) in self.commands.sequencing.overdue(self.now.monotonic) {
            // The session may have ended in the meantime.
            let error = match self.sessions().is_open(session) {
                true => SessionError::SequenceGap { expected: self.next_sequence(session) },
                false => self.sessions().missing(session, self.raft.applied()),
            };
            self.raft.outbox.decline(id, Refusal::Session(error));
        }
    }
}
