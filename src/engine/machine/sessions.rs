//! Applies the entries of sessions, and the commands whose repeats must have no effect.

use super::{Context, Executor, StateMachine};
use crate::sessions::{
    Answer, CommandName, EndReason, KeepAlive, Outcome, Pool, RetryCheck, Session, Unregister,
    hash, hash_of,
};
use copycat_protocol::entries::Register;
use copycat_protocol::format::Feature;
use copycat_protocol::{Index, SessionId, Settings};
use copycat_storage::EntryRef;

impl<E> Context<E> {
    /// Drops the saved response to a numbered idempotency key of the current command's caller.
    pub fn acknowledge(&mut self, key: &str) {
        let time = self.time();
        self.sessions.keys.acknowledge(&self.caller.scoped(key), time);
    }
}

impl<M: StateMachine> Executor<M> {
    /// Returns whether the answers kept for repeats have reached a bound. A leader does not log
    /// commands then, but it does not know the answers to those that it has logged before. Version
    /// 0.1.0 did not check this here.
    fn is_full(&self, kept: u64, most: impl Fn(&Settings) -> u64) -> bool {
        self.context.settings.is_some_and(|settings| kept >= most(&settings))
    }

    /// Returns whether a command was refused when it was applied. Its answer is not kept, so that
    /// a retry may succeed.
    fn was_refused(outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Output(output) => M::hooks().refusal(output).is_some(),
            _ => matches!(outcome, Outcome::Denied(_)),
        }
    }

    /// Applies a command that may belong to a session and may have a sequence number there.
    pub(super) fn numbered(&mut self, entry: &EntryRef<'_>, time: u64) -> Answer {
        let session = entry.session;
        let sequence = entry.sequence;
        if session == 0 {
            let outcome = self.operate(0, time, entry.data);
            return Self::answer(entry, None, outcome);
        }
        let Some(open) = self.context.sessions.get(session) else {
            let error = self.context.sessions.missing(session, entry.index);
            return Self::answer(entry, None, Outcome::Refused(error));
        };
        let event_index = Some(open.event_index());
        let (_, kept) = open.kept();
        if sequence == 0 {
            let outcome = self.operate(session, time, entry.data);
            return Self::answer(entry, event_index, outcome);
        }
        let hash = hash(session, entry.data);
        match open.admit(sequence, hash) {
            RetryCheck::Repeat(answer) => answer,
            RetryCheck::Refused(error) => Self::answer(entry, event_index, Outcome::Refused(error)),
            RetryCheck::New if self.is_full(kept, |settings| settings.session_answer_bytes) => {
                Self::answer(entry, event_index, Outcome::Overloaded)
            }
            RetryCheck::New => {
                let name = CommandName::Number(sequence);
                self.context.repeatable = self.freezes.then_some((session, name));
                let outcome = self.operate(session, time, entry.data);
                self.context.repeatable = None;
                let answer = Self::answer(entry, event_index, outcome);
                // Like a refusal before the log, it uses up no number.
                if Self::was_refused(&answer.outcome) {
                    return answer;
                }
                let sessions = &mut self.context.sessions;
                sessions.change_answers(session, |open| open.keep(sequence, hash, answer.clone()));
                answer
            }
        }
    }

    /// Returns whether the answer to a keyed command would crowd out those of other callers. A
    /// leader can only estimate that. The last eighth of the table is reserved for small answers.
    fn crowds_out(&self, key: &str, operation: &[u8], session: SessionId, time: u64) -> bool {
        let Self { context, machine, .. } = self;
        let Some(settings) = context.settings.filter(|_| Feature::Extension.is_in(context.level()))
        else {
            return false;
        };
        let keys = &context.sessions.keys;
        let bytes = settings.key_bytes.saturating_sub(keys.bytes_of(Pool::Registrations));
        if keys.is_within_share(key, time, bytes / 8 * 7) {
            return false;
        }
        // The refusal must not tell the size of a key to a caller without the right to it.
        !keys.is_within_share(key, time, bytes)
            || M::hooks().decode(operation).is_some_and(|command| {
                let caller = context.principal(&context.caller, time);
                command.returns_much(machine, session, context)
                    && caller.is_ok_and(|principal| command.authorize(machine, &principal).is_ok())
            })
    }

    pub(super) fn keyed(
        &mut self,
        entry: &EntryRef<'_>,
        time: u64,
        key: &str,
        operation: &[u8],
        window_ms: u64,
    ) -> Answer {
        let session = entry.session;
        let event_index = self.context.sessions.get(session).map(Session::event_index);
        if session != 0 && event_index.is_none() {
            let error = self.context.sessions.missing(session, entry.index);
            return Self::answer(entry, None, Outcome::Refused(error));
        }
        let hash = hash(session, operation);
        match self.admit_key(key, hash, time) {
            RetryCheck::Repeat(answer) => answer,
            RetryCheck::Refused(error) => Self::answer(entry, event_index, Outcome::Refused(error)),
            RetryCheck::New
                if self
                    .is_full(self.context.sessions.keys.bytes(), |settings| settings.key_bytes)
                    || self.crowds_out(key, operation, session, time) =>
            {
                Self::answer(entry, event_index, Outcome::Overloaded)
            }
            RetryCheck::New => {
                let name = CommandName::Key(key.into());
                self.context.repeatable = self.freezes.then_some((session, name));
                let outcome = self.operate(session, time, operation);
                self.context.repeatable = None;
                let answer = Self::answer(entry, event_index, outcome);
                if !Self::was_refused(&answer.outcome) {
                    self.keep_key(key.into(), hash, time.saturating_add(window_ms), &answer);
                }
                answer
            }
        }
    }

    /// Decides on an entry with a key. A new key acknowledges the earlier ones of its writer.
    fn admit_key(&mut self, key: &str, hash: u64, time: u64) -> RetryCheck {
        let admission = self.context.sessions.keys.admit(key, hash, time);
        if matches!(admission, RetryCheck::New) {
            self.context.sessions.keys.acknowledge(key, time);
        }
        admission
    }

    fn keep_key(&mut self, key: String, hash: u64, end: u64, answer: &Answer) {
        if Feature::Writers.is_in(self.context.level()) {
            self.context.sessions.keys.writers.record(&key, end, answer.index);
        }
        self.context.sessions.keys.keep(key, hash, end, answer.clone());
    }

    pub(super) fn register(
        &mut self,
        entry: &EntryRef<'_>,
        time: u64,
        mut register: Register,
    ) -> Answer {
        let named = register.key.clone().map(|key| (key, hash_of(&register)));
        if let Some((key, hash)) = &named {
            match self.admit_key(key, *hash, time) {
                RetryCheck::Repeat(answer) => return answer,
                RetryCheck::Refused(error) => {
                    return Self::answer(entry, None, Outcome::Refused(error));
                }
                RetryCheck::New => {}
            }
        }
        let granted = self.context.principal(&self.context.caller, time).and_then(|caller| {
            caller.check_own(0)?;
            Ok(caller.granting_token(|alone| alone.rights.sessions()))
        });
        let token = match granted {
            Ok(token) => token,
            Err(error) => return Self::answer(entry, None, Outcome::Denied(error)),
        };
        self.context.caller.token = token;
        let open = self.context.principals.open_sessions(token, self.sessions());
        let name = self.context.author().map(|name| name.as_str());
        if let Some(why) = M::hooks().decline_session(&self.machine, name, open) {
            return Self::answer(entry, None, Outcome::Output(why));
        }
        let session = self.context.next_session();
        self.context.principals.add_session(session, &self.context.caller);
        let end = time.saturating_add(register.window_ms);
        self.context.lock_delay_ms = register.lock_delay_ms;
        let within = std::mem::take(&mut register.within);
        let outcome = self.context.sessions.register(entry.index, time, register);
        self.context.touch_session(session);
        self.machine.register(session, &mut self.context);
        self.settle();
        self.notify(super::Notice::Registered(session, &within));
        let answer = Self::answer(entry, Some(0), outcome);
        if let Some((key, hash)) = named {
            self.keep_key(key, hash, end, &answer);
        }
        answer
    }

    /// Gives clients time after a stretch in which they could send no keep-alives: an election, or
    /// else a full disk.
    pub(super) fn restart_timeouts(&mut self, index: Index, time: u64, is_election: bool) {
        let pauses = Feature::PausedTimeouts.is_in(self.context.level());
        let least = self.context.settings.unwrap_or_default().election_timeout.as_millis();
        let sessions = &mut self.context.sessions;
        match pauses && is_election {
            true => sessions.resume(index, time, self.time, least.try_into().unwrap_or(u64::MAX)),
            false => sessions.reset(index, time),
        }
        sessions.resumed_by = if pauses { index } else { 0 };
    }

    pub(super) fn keep_alive(
        &mut self,
        entry: &EntryRef<'_>,
        time: u64,
        items: &[KeepAlive],
    ) -> Vec<Answer> {
        let one = |item: &KeepAlive| {
            let outcome = self.context.sessions.keep_alive(entry.index, time, item);
            if item.poll {
                self.context.touch_session(item.session);
            }
            Self::answer(entry, None, outcome)
        };
        items.iter().map(one).collect()
    }

    /// All sessions end before the machine is notified of the first one. Otherwise a lock released
    /// by one could go to another that is ending, too.
    pub(super) fn end(
        &mut self,
        entry: &EntryRef<'_>,
        time: u64,
        items: &[Unregister],
    ) -> Vec<Answer> {
        let is_old = self.context.settings.is_none();
        let mut ended = Vec::new();
        let mut answers = Vec::new();
        for item in items {
            let outcome = if self.context.sessions.is_open(item.session) {
                if self.context.sessions.end(time, item, is_old) {
                    ended.push(*item);
                }
                Outcome::Closed
            } else {
                Outcome::Refused(self.context.sessions.missing(item.session, entry.index))
            };
            answers.push(Self::answer(entry, None, outcome));
        }
        for Unregister { session, reason, .. } in ended {
            self.context.principals.remove_session(session);
            self.context.touch_session(session);
            if reason == EndReason::QueueFull {
                self.overflowed.push(session);
            }
            if reason == EndReason::Closed {
                self.machine.unregister(session, &mut self.context);
            } else {
                self.machine.expire(session, &mut self.context);
            }
            self.machine.close(session, &mut self.context);
            self.settle();
        }
        answers
    }
}
