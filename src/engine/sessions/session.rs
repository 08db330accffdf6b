//! The state of one open session.

use super::event_sharing::Tails;
use super::events::Events;
use bincode::{Decode, Encode};
use copycat_protocol::codec::{DecodeError, Decoder, Encoder};
use copycat_protocol::entries::{Limits, Register};
use copycat_protocol::sessions::{Answer, SessionError, SessionInfo};
use copycat_protocol::{Index, ServerId, SessionId};
use std::collections::VecDeque;
use std::sync::Arc;

/// The decision on a numbered command.
#[derive(Debug)]
pub(crate) enum RetryCheck {
    /// The command is the next one and must be applied.
    New,
    /// The command was applied before, with this answer.
    Repeat(Answer),
    /// The command must not be applied.
    Refused(SessionError),
}

/// The answer to a command, with the command's hash.
#[derive(Debug, Encode, Decode)]
struct NumberedAnswer {
    hash: u64,
    answer: Answer,
}

/// An open session. Copies are cheap, since they share the kept data.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    name: String,
    pub(super) timeout_ms: u64,
    pub(super) limits: Limits,
    /// Log time of the last keep-alive.
    pub(super) kept_at: u64,
    /// Index of the last keep-alive's entry.
    pub(super) kept_by: Index,
    pub(super) server: ServerId,
    /// Index of the entry of the latest poll.
    pub(super) poll: Index,
    sequence: u64,
    acknowledged: u64,
    /// Kept answers. The first belongs to the command `acknowledged + 1`.
    answers: VecDeque<Arc<NumberedAnswer>>,
    answer_bytes: u64,
    pub(super) events: Events,
}

impl Session {
    /// Returns the approximate memory of its unacknowledged answers in bytes.
    pub(crate) fn answer_weight(&self) -> u64 {
        self.answer_bytes + self.answers.len() as u64 * 128
    }

    pub(super) fn new(index: Index, time: u64, register: Register) -> Self {
        Self {
            name: register.name,
            timeout_ms: register.timeout_ms,
            limits: register.limits,
            kept_at: time,
            kept_by: index,
            server: 0,
            poll: 0,
            sequence: 0,
            acknowledged: 0,
            answers: VecDeque::new(),
            answer_bytes: 0,
            events: Events::default(),
        }
    }

    /// Returns the log time at which the session is overdue.
    pub(super) fn deadline(&self) -> u64 {
        self.kept_at.saturating_add(self.timeout_ms)
    }

    /// Returns the name given by the client.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the sequence number of the last applied command.
    pub(crate) fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Returns the index of the session's last event.
    pub(crate) fn event_index(&self) -> Index {
        self.events.last()
    }

    /// Returns whether the queue, with so many further events and bytes, has `most` events or is
    /// half full.
    pub(crate) fn has_backlog(&self, events: u64, bytes: u64, most: u64) -> bool {
        let queued = self.events.depth();
        queued.events + events >= most.min(self.limits.events / 2)
            || queued.bytes + bytes >= self.limits.event_bytes / 2
    }

    /// Returns the number of kept answers and their total size in bytes.
    pub(crate) fn kept(&self) -> (usize, u64) {
        (self.answers.len(), self.answer_bytes)
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = &Answer> {
        self.answers.iter().map(|kept| &kept.answer)
    }

    /// Decides on the command with this sequence number.
    pub(crate) fn admit(&self, sequence: u64, hash: u64) -> RetryCheck {
        if sequence <= self.acknowledged {
            return RetryCheck::Refused(SessionError::SequenceAcknowledged {
                acknowledged: self.acknowledged,
            });
        }
        let at = usize::try_from(sequence - self.acknowledged - 1).unwrap_or(usize::MAX);
        match self.answers.get(at) {
            Some(kept) if kept.hash == hash => RetryCheck::Repeat(kept.answer.clone()),
            Some(_) => RetryCheck::Refused(SessionError::SequenceMismatch),
            None if sequence == self.sequence + 1 => RetryCheck::New,
            None => RetryCheck::Refused(SessionError::SequenceGap { expected: self.sequence + 1 }),
        }
    }

    /// Keeps the answer to the next command, which was just applied.
    ///
    /// # Panics
    /// If `sequence` is not the next number.
    pub(crate) fn keep(&mut self, sequence: u64, hash: u64, answer: Answer) {
        assert_eq!(sequence, self.sequence + 1, "commands of a session are applied in order");
        self.sequence = sequence;
        self.answer_bytes += answer.outcome.bytes();
        self.answers.push_back(Arc::new(NumberedAnswer { hash, answer }));
    }

    /// Replaces the answer to the command with this sequence number, if its entry has this index.
    pub(super) fn answer_again(&mut self, sequence: u64, index: Index, answer: Answer) {
        let at =
            sequence.checked_sub(self.acknowledged + 1).and_then(|at| usize::try_from(at).ok());
        let Some(kept) =
            at.and_then(|at| self.answers.get_mut(at)).filter(|kept| kept.answer.index == index)
        else {
            return;
        };
        self.answer_bytes =
            self.answer_bytes - kept.answer.outcome.bytes() + answer.outcome.bytes();
        *kept = Arc::new(NumberedAnswer { hash: kept.hash, answer });
    }

    /// Drops the answers up to this sequence number, which the client has received. Commands
    /// without an answer cannot be acknowledged.
    pub(super) fn acknowledge(&mut self, through: u64) {
        while self.acknowledged < through.min(self.sequence) {
            self.acknowledged += 1;
            if let Some(kept) = self.answers.pop_front() {
                self.answer_bytes -= kept.answer.outcome.bytes();
            }
        }
    }

    /// Writes the complete session into a snapshot.
    pub(super) fn save(&self, to: &mut Encoder) {
        to.put(&self.name);
        to.put(&(self.timeout_ms, self.limits, self.kept_at, self.kept_by, self.server, self.poll));
        to.put(&(self.sequence, self.acknowledged));
        to.put_all(self.answers.iter().map(AsRef::as_ref));
        self.events.save(to);
    }

    pub(super) fn load(from: &mut Decoder<'_>, tails: &mut Tails) -> Result<Self, DecodeError> {
        let name = from.take()?;
        let (timeout_ms, limits, kept_at, kept_by, server, poll) = from.take()?;
        let (sequence, acknowledged) = from.take()?;
        let answers: VecDeque<Arc<NumberedAnswer>> = from.take_all(Arc::new)?;
        let answer_bytes = answers.iter().map(|kept| kept.answer.outcome.bytes()).sum();
        let events = Events::load(from, tails)?;
        let sequence: u64 = sequence;
        let acknowledged: u64 = acknowledged;
        if sequence.checked_sub(acknowledged) != Some(answers.len() as u64) {
            return Err(DecodeError::new(
                "a session's answers are not those above the acknowledged one",
            ));
        }
        Ok(Self {
            name,
            timeout_ms,
            limits,
            kept_at,
            kept_by,
            server,
            poll,
            sequence,
            acknowledged,
            answers,
            answer_bytes,
            events,
        })
    }

    pub(super) fn info(&self, session: SessionId) -> SessionInfo {
        SessionInfo {
            session,
            name: self.name.clone(),
            timeout_ms: self.timeout_ms,
            kept_at: self.kept_at,
            kept_by: self.kept_by,
            sequence: self.sequence,
            acknowledged: self.acknowledged,
            event_index: self.events.last(),
            event_acknowledged: self.events.acknowledged(),
            queued: self.events.queued(),
            server: self.server,
        }
    }
}
