//! The answers that clients with sessions get, and their checks.

use super::{Actor, Actors, Intent, Next, What};
use crate::simulation::model::{LOCKS, Model};
use copycat_engine::machine::{Outcome, decode_operation, decode_output, encode_operation};
use copycat_engine::sessions::{EventPage, SessionError};
use copycat_engine::{Refusal, Reply, RequestId, Unserved};
use copycat_store::{Command, Event, Output, Store};
use std::collections::BTreeSet;

impl Actors {
    pub(crate) fn answered(
        &mut self,
        request: RequestId,
        result: Result<Reply, Unserved>,
        model: &Model,
    ) -> Result<Next, String> {
        let at = self.of(request);
        let Some(intent) = self.all[at].open.get(&request).cloned() else { return Ok(Next::Done) };
        let response = match result {
            Ok(response) => response,
            Err(Unserved::Refused(Refusal::Session(error))) => {
                return self.refused(request, &intent, error, model);
            }
            Err(Unserved::Refused(Refusal::Malformed)) => {
                return Err("MALFORMED: an operation of an actor's was refused".into());
            }
            // The leader does not know yet that all members support it. Nothing depends on these.
            Err(refusal) => {
                if let Unserved::NotLeader { leader } = refusal {
                    self.leader = leader;
                }
                return Ok(self.again(request));
            }
        };
        self.all[at].open.remove(&request);
        self.count("actors answered");
        self.is_extended = model.is_extended();
        match (intent.what, &response.output) {
            (What::Register { timeout_ms, .. }, Outcome::Registered { session, .. }) => {
                self.all[at] = Actor { session: *session, timeout_ms, ..Actor::default() };
            }
            (What::Command { sequence, key, command }, Outcome::Output(bytes)) => {
                let output = decode_output::<Store>(bytes).ok_or("MALFORMED output")?;
                let once = sequence != 0 || key.is_some();
                if once && !model.is_command(response.index, sequence, &encode_operation(&command))
                {
                    let at = response.index;
                    return Err(format!(
                        "ANOTHER COMMAND'S ANSWER: {command:?}, number {sequence}, at {at}"
                    ));
                }
                if key.is_some() && !model.may_answer(response.index, intent.since) {
                    let (at, since) = (response.index, intent.since);
                    return Err(format!(
                        "KEPT TOO LONG: {key:?}, asked for at {since} µs, has the answer of entry \
                         {at}"
                    ));
                }
                self.counted.answered(&command, &output, response.index, &model.tallies)?;
                self.done(at, sequence, &command, &output, response.index);
            }
            (What::Poll { after }, Outcome::Events(page)) => {
                self.told(at, after, page, response.index, model)?;
            }
            (What::Close, Outcome::Closed) => self.all[at] = Actor::default(),
            (What::KeepAlive { .. }, Outcome::KeptAlive { .. })
            | (What::Hosted(_), Outcome::Output(_)) => {}
            (what, output) => return Err(format!("MALFORMED: {output:?} answers {what:?}")),
        }
        Ok(Next::Done)
    }

    fn done(&mut self, at: usize, sequence: u64, command: &Command, output: &Output, index: u64) {
        let actor = &mut self.all[at];
        if sequence != 0 {
            actor.answered.insert(sequence);
            while actor.answered.remove(&(actor.contiguous + 1)) {
                actor.contiguous += 1;
            }
        }
        let which =
            |lock: &Vec<u8>| LOCKS.iter().position(|name| name.as_bytes() == lock.as_slice());
        match (command, output) {
            (Command::Watch { .. } | Command::Subscribe { .. }, Output::Watching { watch, .. }) => {
                actor.watching = *watch;
                actor.seen = actor.seen.max(*watch.min(&index));
            }
            (
                Command::Acquire { lock, .. }
                | Command::Claim { lock, .. }
                | Command::Downgrade { lock, .. },
                Output::Granted { token, .. },
            ) => {
                which(lock).map(|which| actor.tokens.insert(which, *token));
            }
            _ => {}
        }
    }

    /// Handles an error of the session: it has ended, or a number is out of date.
    fn refused(
        &mut self,
        request: RequestId,
        intent: &Intent,
        error: SessionError,
        model: &Model,
    ) -> Result<Next, String> {
        let at = self.of(request);
        let actor = &mut self.all[at];
        let wrong = |what: &str| Err(format!("{what}: {intent:?}: {error:?}; {actor:?}"));
        match (error, &intent.what) {
            (SessionError::Ended(_), _) if model.is_open(intent.session) => {
                wrong("SAID TO HAVE ENDED")
            }
            (SessionError::Ended(_), _) => {
                if actor.session == intent.session {
                    self.all[at] = Actor::default();
                }
                self.count("actors outlive their session");
                Ok(Next::Done)
            }
            (SessionError::NotFound, _) => wrong("SAID TO BE UNKNOWN"),
            (SessionError::SequenceGap { .. }, What::Command { .. }) => Ok(self.again(request)),
            // One of two commands with the same number.
            (SessionError::SequenceMismatch, What::Command { sequence, .. }) => {
                let twin = |i: &Intent| {
                    matches!(&i.what, What::Command { sequence: s, .. }
                    if s == sequence)
                };
                let twins = actor.open.iter().filter(|&(id, i)| *id != request && twin(i)).count();
                // Two leaders in turn may each hold one of them, and refuse the other.
                let is_used = actor.answered.contains(sequence) || actor.twice.contains(sequence);
                if twins == 0 && !is_used && *sequence > actor.contiguous {
                    return wrong("MISTAKEN FOR ANOTHER");
                }
                actor.twice.insert(*sequence);
                actor.open.remove(&request);
                self.count("numbers used twice");
                Ok(Next::Done)
            }
            (SessionError::SequenceAcknowledged { .. }, What::Command { sequence, .. }) => {
                if *sequence > actor.acknowledged {
                    return wrong("ANSWER FORGOTTEN");
                }
                actor.open.remove(&request);
                Ok(Next::Done)
            }
            // The reply to an earlier poll came late, and its events were acknowledged since.
            (SessionError::EventsGap { acknowledged }, What::Poll { after })
                if *after < acknowledged =>
            {
                if acknowledged > actor.seen {
                    return wrong("ACKNOWLEDGED UNSEEN");
                }
                actor.open.remove(&request);
                Ok(Next::Done)
            }
            _ => wrong("REFUSED"),
        }
    }

    /// Checks that each event arrives once, in order and without gaps.
    fn told(
        &mut self,
        at: usize,
        after: u64,
        page: &EventPage,
        applied: u64,
        model: &Model,
    ) -> Result<(), String> {
        let actor = &mut self.all[at];
        if after != actor.seen {
            return Ok(());
        }
        let wrong = |what: &str| Err(format!("{what}: after {after}, applied {applied}: {page:?}"));
        let mut batches = 0;
        for batch in &page.batches {
            if batch.previous > actor.seen
                || batch.index <= actor.seen
                || batch.previous >= batch.index
            {
                return wrong("EVENTS OUT OF THEIR CHAIN");
            }
            let (mut keys, mut resyncs) = (BTreeSet::new(), false);
            for bytes in &batch.events {
                match decode_operation::<Event>(bytes).ok_or("MALFORMED event")? {
                    Event::Put { key, .. }
                    | Event::Delete { key, .. }
                    | Event::Expire { key, .. } => {
                        keys.insert(key);
                    }
                    Event::LockAcquired { lock, token, .. } => {
                        let which =
                            LOCKS.iter().position(|name| name.as_bytes() == lock.as_slice());
                        which.map(|which| actor.tokens.insert(which, token));
                    }
                    Event::Resync { .. } if self.limited => resyncs = true,
                    Event::Resync { .. } => return wrong("NEEDLESS RESYNC"),
                    Event::LockLost { .. } => return wrong("LOST A LOCK that nobody took"),
                }
            }
            let from = actor.seen.max(actor.watching);
            let due: Vec<_> = model.changes(from, batch.index).collect();
            let told_of =
                due.iter().find(|(index, _)| **index == batch.index).map(|(_, keys)| *keys);
            let skipped = due.iter().any(|(index, _)| **index < batch.index);
            let differs =
                batch.index > actor.watching && told_of.cloned().unwrap_or_default() != keys;
            if self.limited && keys.is_empty() {
                // Only events of locks may come between a gap and its resync.
                actor.has_gap = !resyncs && (actor.has_gap || skipped || differs);
                *self.counts.entry("resyncs told").or_default() += u64::from(resyncs);
            } else if skipped || actor.has_gap {
                return wrong("EVENTS MISSED");
            } else if differs {
                return wrong("WRONG EVENTS");
            }
            actor.seen = batch.index;
            batches += 1;
        }
        // A page that is not full contains all events.
        let all = page.batches.last().is_none_or(|batch| batch.index == page.event_index);
        if all && actor.has_gap && page.event_index > after {
            return wrong("EVENTS MISSED");
        }
        if all && !self.limited {
            let from = actor.seen.max(actor.watching);
            if model.is_open(actor.session) && model.changes(from, applied).next().is_some() {
                return wrong("EVENTS NOT TOLD");
            }
        }
        *self.counts.entry("batches told").or_default() += batches;
        Ok(())
    }
}
