//! Sending operations, handling their answers and refusals, and sending them again.

use super::super::{Error, Lost};
use super::{Answered, Core, Operation, Ordinal, Purpose, WINDOW};
use crate::engine::machine::Outcome;
use crate::engine::sessions::SessionError;
use crate::wire::Request;
use copycat_protocol::{Refusal, Reply};
use std::time::Duration;

impl Core {
    /// Sends everything that may be sent.
    pub(super) fn send(&mut self, now: Duration) {
        let Some(session) = self.session() else { return };
        if self.connected.is_none() || now < self.backoff.until {
            return;
        }
        // If the session may be over, commands that could still move to the next session are not
        // sent.
        let over = self.valid_until().is_none_or(|until| now >= until);
        while let Some(&ordinal) = self.commands.first() {
            // The numbers from a failing command on may be free soon.
            if self.failing.first_key_value().is_some_and(|(&failing, _)| failing < ordinal) {
                break;
            }
            let last = self.numbers.last;
            let acknowledged = self.numbers.acknowledged;
            let Some(payload) = self.order.get_mut(ordinal) else { break };
            if payload.sequence == 0 {
                if over || last - acknowledged >= WINDOW {
                    break;
                }
                payload.sequence = last + 1;
                self.numbers.last = payload.sequence;
            }
            payload.in_flight = true;
            let Operation::Command { mode, ref bytes } = payload.operation else { break };
            let sequence = payload.sequence;
            let operation = bytes.clone();
            self.commands.remove(&ordinal);
            self.order.sent(ordinal);
            self.request(
                Purpose::Operation(ordinal),
                Request::Command { session, sequence, mode, operation },
            );
        }
        while let Some(&ordinal) = self.queries.first() {
            if self.unanswered.first().is_some_and(|&command| command < ordinal) {
                break;
            }
            let index = self.order.seen();
            let Some(payload) = self.order.get_mut(ordinal) else { break };
            payload.in_flight = true;
            let Operation::Query { consistency, ref bytes } = payload.operation else { break };
            let operation = bytes.clone();
            self.queries.remove(&ordinal);
            self.order.sent(ordinal);
            self.request(
                Purpose::Operation(ordinal),
                Request::Query { session, consistency, index, operation },
            );
        }
    }

    /// Handles the reply to an operation.
    pub(super) fn replied(
        &mut self,
        now: Duration,
        ordinal: Ordinal,
        result: Result<Reply, Refusal>,
    ) {
        let Some(payload) = self.order.get_mut(ordinal) else { return };
        payload.in_flight = false;
        let sequence = payload.sequence;
        let command = matches!(payload.operation, Operation::Command { .. });
        match result {
            Ok(Reply { index, event_index, output, consistency, .. }) => {
                self.backoff.reset();
                let answer = match output {
                    Outcome::Output(output) => {
                        let session = self.session().unwrap_or(0);
                        Ok(Answered { session, index, event_index, output, consistency })
                    }
                    // An older version logged a command that the machine cannot decode: it keeps
                    // its number.
                    _ => Err(Error::Malformed),
                };
                self.answered(ordinal, sequence, answer);
            }
            Err(refusal) if command => self.command_refused(now, ordinal, refusal),
            Err(Refusal::Malformed) => self.answered(ordinal, 0, Err(Error::Malformed)),
            Err(Refusal::TooLarge) => self.answered(ordinal, 0, Err(Error::TooLarge)),
            Err(Refusal::Access(error)) if !error.is_passing() => {
                self.answered(ordinal, 0, Err(Error::Access(error)));
            }
            Err(refusal) => {
                self.order.unsent(ordinal);
                self.queries.insert(ordinal);
                self.refused(now, &refusal);
            }
        }
    }

    fn answered(&mut self, ordinal: Ordinal, sequence: u64, answer: Result<Answered, Error>) {
        self.unanswered.remove(&ordinal);
        if sequence != 0 {
            self.numbers.answer(sequence);
        }
        self.order.answer(ordinal, answer);
    }

    /// Delays the next attempt after a refusal.
    fn refused(&mut self, now: Duration, refusal: &Refusal) {
        self.backoff.fail(now);
        match refusal {
            // The server has found no leader for some time: another one may.
            Refusal::NoLeader => self.reconnect(),
            Refusal::SessionBusy(_) => self.hurry(),
            _ => {}
        }
    }

    fn command_refused(&mut self, now: Duration, ordinal: Ordinal, refusal: Refusal) {
        let Some(payload) = self.order.get_mut(ordinal) else { return };
        match refusal {
            Refusal::TooLarge => {
                self.failing.insert(ordinal, Error::TooLarge);
                return;
            }
            Refusal::Malformed => {
                // Servers refuse such a command before they hold or log it, so no earlier attempt
                // has its number.
                payload.uncertain = false;
                self.failing.insert(ordinal, Error::Malformed);
                return;
            }
            Refusal::Access(error) if error.is_passing() => {}
            Refusal::Access(_) | Refusal::Configuration(_) => {
                // An earlier attempt may have been applied before the token lost its right.
                let error = if payload.uncertain { Error::Unknown } else { refusal.into() };
                self.failing.insert(ordinal, error);
                return;
            }
            Refusal::StorageFull | Refusal::Quota(_) if !payload.uncertain => {
                self.failing.insert(ordinal, refusal.into());
                return;
            }
            Refusal::Session(SessionError::SequenceGap { expected })
                if expected > self.numbers.answered => {}
            Refusal::Session(error) => return self.lose(error.into()),
            Refusal::Timeout { maybe_applied } => payload.uncertain |= maybe_applied,
            _ => {}
        }
        self.commands.insert(ordinal);
        self.refused(now, &refusal);
    }

    /// Fails commands that are refused for good, once it is certain that their numbers are unused.
    /// The next commands get these numbers.
    pub(super) fn settle_failing(&mut self, now: Duration) {
        let Some(&ordinal) = self.unanswered.first() else { return };
        if !self.failing.contains_key(&ordinal) {
            return;
        }
        let numbered: Vec<Ordinal> = self.unanswered.iter().copied().collect();
        let mut free = None;
        for &ordinal in &numbered {
            let Some(payload) = self.order.get_mut(ordinal).filter(|payload| payload.sequence != 0)
            else {
                break;
            };
            if payload.in_flight {
                return;
            }
            if payload.uncertain {
                return self.keep_numbers(now);
            }
            free = free.or(Some(payload.sequence));
        }
        let Some(free) = free else { return };
        self.numbers.last = free - 1;
        for ordinal in numbered {
            if let Some(payload) = self.order.get_mut(ordinal) {
                payload.sequence = 0;
            }
            self.order.unsent(ordinal);
            if let Some(error) = self.failing.remove(&ordinal) {
                self.answered(ordinal, 0, Err(error));
            }
        }
    }

    /// Keeps the numbers, because a server may hold a command under one of them. Commands that
    /// found no space are tried again. All others would be refused each time, so they end the
    /// session.
    fn keep_numbers(&mut self, now: Duration) {
        if self.failing.values().any(|error| !matches!(error, Error::StorageFull | Error::Quota(_)))
        {
            return self.lose(Lost::Broken);
        }
        self.backoff.fail(now);
        self.commands.extend(std::mem::take(&mut self.failing).into_keys());
    }
}
