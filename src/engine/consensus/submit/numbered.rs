//! The numbered commands of a session. They are appended once each, and in their order.

use super::Draft;
use crate::consensus::{Engine, Fatal, Kind, Refusal, RoleState};
use crate::sessions::sequencing::Logged;
use crate::sessions::{Admission, Session, SessionError, Submit, hash};
use copycat_protocol::limits::Limit;
use copycat_protocol::{Now, RequestId, SessionId, Settings};

impl Engine {
    pub(super) fn numbered(
        &mut self,
        now: Now,
        id: RequestId,
        submit: Submit,
    ) -> Result<(), Fatal> {
        let Submit::Command { session, sequence, ref operation, .. } = submit else {
            return Ok(());
        };
        let hash = hash(session, operation);
        let until = now.monotonic + self.hold();
        let Some(open) = self.state().sessions().get(session) else { return Ok(()) };
        match open.admit(sequence, hash) {
            Admission::Repeat(answer) => {
                self.tell(id, answer);
                return Ok(());
            }
            Admission::Refused(SessionError::SequenceGap { .. }) | Admission::New => {}
            Admission::Refused(error) => {
                self.decline(id, Refusal::Session(error));
                return Ok(());
            }
        }
        let expected = self.expected(session);
        let Some(leader) = self.leading() else { return Ok(()) };
        if let Some(logged) = leader.sequencing.number(session, sequence) {
            if logged.hash == hash {
                self.join(id, logged.index);
            } else {
                self.decline(id, Refusal::Session(SessionError::SequenceMismatch));
            }
            return Ok(());
        }
        if sequence > expected {
            match leader.sequencing.hold((session, sequence), id, hash, submit, until) {
                None => {}
                Some(true) => self.decline(id, Refusal::Session(SessionError::SequenceMismatch)),
                Some(false) => {
                    self.decline(id, Refusal::Session(SessionError::SequenceGap { expected }));
                }
            }
            return Ok(());
        }
        self.append_numbers(now, vec![id], submit)
    }

    /// Returns the number that a session's next command must have: one above the last one in the
    /// log.
    pub(super) fn expected(&self, session: SessionId) -> u64 {
        let applied = self.state().sessions().get(session).map_or(0, Session::sequence);
        let RoleState::Leader(leader) = &self.role else { return applied + 1 };
        leader.sequencing.last_number(session).map_or(applied, |(last, _)| last.max(applied)) + 1
    }

    /// Returns the limit on unacknowledged answers that keeps a session from submitting commands.
    fn busy_at(&self, session: SessionId) -> Option<Limit> {
        let (kept, bytes) = self.state().sessions().get(session).map_or((0, 0), Session::kept);
        let RoleState::Leader(leader) = &self.role else { return None };
        let coming = leader.sequencing.last_number(session).map_or(0, |(_, count)| count);
        let Settings { session_answers: most, session_answer_bytes: most_bytes, .. } =
            *self.settings();
        let by_count = ((kept + coming) as u64 >= most).then_some(Limit::SessionAnswers);
        by_count
            .or((bytes >= most_bytes).then_some(Limit::SessionAnswerBytes))
            .or_else(|| self.lacks_memory_for_answers(session).then_some(Limit::AnswerBytes))
    }

    /// Appends the command whose turn it is, and the held commands that follow it.
    fn append_numbers(
        &mut self,
        now: Now,
        requests: Vec<RequestId>,
        submit: Submit,
    ) -> Result<(), Fatal> {
        let mut next = Some((requests, submit));
        while let Some((requests, submit)) = next.take() {
            let Submit::Command { operation, mode, session, sequence, .. } = submit else {
                return Ok(());
            };
            if let Some(limit) = self.busy_at(session) {
                for id in requests {
                    self.decline(id, Refusal::SessionBusy(Some(limit)));
                }
                return Ok(());
            }
            let hash = hash(session, &operation);
            let draft = Draft { kind: Kind::Command, mode, session, sequence, data: operation };
            if !self.append_for(now, &requests, draft)? {
                return Ok(());
            }
            let logged = Logged { index: self.storage.last_index(), hash, end: u64::MAX };
            let Some(leader) = self.leading() else { return Ok(()) };
            leader.sequencing.log_number(session, sequence, logged);
            next = leader.sequencing.take(session, sequence + 1);
        }
        Ok(())
    }

    /// Declines the held commands whose turn did not come in time. They have no effect.
    pub(in crate::consensus) fn refuse_overdue(&mut self, now: Now) {
        if !self.is_resident() {
            return;
        }
        let Some(leader) = self.leading() else { return };
        for (session, id) in leader.sequencing.overdue(now.monotonic) {
            let sessions = self.state().sessions();
            // The session may have ended in the meantime.
            let error = match sessions.is_open(session) {
                true => SessionError::SequenceGap { expected: self.expected(session) },
                false => sessions.missing(session, self.applied()),
            };
            self.decline(id, Refusal::Session(error));
        }
    }
}
