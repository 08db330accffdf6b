//! Client submissions. Each one is recognised as a repeat, held until its turn, refused, or
//! appended.
//!
//! Nothing is appended that this server's state machine cannot decode, because an entry is
//! permanent and reaches every server.
//!
//! A new leader knows everything that earlier leaders logged only once it has applied it. Until
//! then, submissions with a sequence number, a key or a session wait. (Searching the log instead
//! takes time in proportion to its length. That may be longer than other servers wait before they
//! stand for election against a silent leader.)
//!
//! A session that this leader does not know may have been registered by an entry that it has not
//! applied yet, and the leader may have been deposed. It therefore reports that a session has ended
//! or never existed only after the same check as for a linearizable read.

mod keyed;
mod numbered;

use super::apply::waiting::{Checked, Task};
use super::clock::CLOCK_SET;
use super::{AppendError, Engine, Fatal, Kind, Refusal, Reply, RoleState, Unserved, encode};
use crate::machine::CompactionMode;
use crate::machine::Traits;
use crate::message::WireEntry;
use crate::sessions::{
    Answer, KeepAlive, Keyed, Outcome, Register, SessionError, Submit, hash, hash_of,
};
use copycat_protocol::format::legacy;
use copycat_protocol::limits::Limit;
use copycat_protocol::{Index, Now, Payload, RequestId, SessionId, Setting};

/// Maximum number of keep-alives in one entry.
const KEEP_ALIVES: usize = 1024;

/// Maximum advance of log time, in milliseconds, over entries that this leader has not applied.
/// They may have set timers that it does not know of.
const UNSEEN_MS: u64 = 50;
/// The largest answer that is expected for a keyed command, in KiB. Up to that, each step of its
/// effort after the first is taken to copy a KiB.
const ANSWER_KIB: u64 = 64;

/// The content of an entry that is to be appended.
pub(super) struct Draft {
    pub(super) kind: Kind,
    pub(super) mode: u8,
    pub(super) session: SessionId,
    pub(super) sequence: u64,
    pub(super) data: Payload,
}

impl Engine {
    /// Returns whether a submission with a number or a key repeats one that is in the log, so that
    /// it takes no room there. The same goes for a number of a session that has ended.
    fn is_repeat(&self, submit: &Submit, time: u64) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        match submit {
            Submit::Command { session, sequence, .. } if *sequence > 0 => {
                *sequence < self.expected(*session) || !self.state().sessions().is_open(*session)
            }
            Submit::Command { key: Some(key), .. } | Submit::Register { key: Some(key), .. } => {
                self.state().sessions().keys.has(key, time)
                    || leader.sequencing.key(key).is_some_and(|logged| logged.end > time)
            }
            _ => false,
        }
    }

    /// Returns whether a submission repeats a keyed command that only frees something. Its saved
    /// answer holds even after the end of its session, which it may have caused.
    fn repeats_release(&self, submit: &Submit, time: u64) -> bool {
        matches!(submit, Submit::Command { operation, sequence: 0, key: Some(key), .. }
            if self.state().sessions().keys.has(key, time) && self.frees(operation))
    }

    /// Returns the reason why this server does not accept a submission now, if there is one.
    fn refusal(
        &mut self,
        now: Now,
        submit: &Submit,
        traits: Option<Traits>,
        time: u64,
    ) -> Option<Unserved> {
        let is_repeat = self.is_repeat(submit, time);
        let lacks_room =
            !is_repeat && self.lacks_room(now, submit, traits.is_some_and(|it| it.frees));
        let RoleState::Leader(office) = &self.role else {
            return Some(Unserved::NotLeader { leader: self.leader });
        };
        if let Some(successor) = office.successor() {
            return Some(Unserved::NotLeader { leader: successor });
        }
        if lacks_room {
            return Some(Refusal::StorageFull.into());
        }
        // After a restart, all entries above the snapshot look uncommitted until one of this term
        // is committed. They are no load.
        let uncommitted = self.storage.last_index() - self.commit.max(office.initialize - 1);
        // Many keep-alives share one entry, so the limit for other entries does not apply: load
        // must not end sessions.
        let full = match submit {
            Submit::KeepAlive(_) => office.keep_alives.len() >= self.options.waiting_queries,
            _ if is_repeat => false,
            Submit::Register { .. }
                if self.state().sessions().len() as u64 >= self.settings().sessions =>
            {
                return Some(Refusal::from(Limit::Sessions).into());
            }
            _ if uncommitted < self.options.uncommitted_entries => false,
            _ if traits.is_some_and(|it| it.keeps_alive) => {
                uncommitted >= self.options.uncommitted_entries.saturating_mul(2)
            }
            _ => true,
        };
        let is_keep_alive = matches!(submit, Submit::KeepAlive(_));
        let limit = if is_keep_alive { Limit::Deferred } else { Limit::Uncommitted };
        full.then(|| Refusal::from(limit).into())
    }

    /// Checks that all members can read a submission. Returns the compaction mode of its entry.
    fn mode_of(&self, submit: &Submit, traits: Option<Traits>) -> Result<u8, Unserved> {
        match submit {
            // The server that accepted the command has checked it, too, but it may run another
            // version, or not be a server at all. The mode follows from the operation, whatever the
            // sender claims.
            Submit::Command { .. } => {
                let Traits { mode, level, .. } = traits.ok_or(Refusal::Malformed)?;
                self.require_level(level)?;
                Ok(mode as u8)
            }
            Submit::Access(change) if change.is_valid() => {
                self.require_level(crate::OLDEST_LEVEL)?;
                Ok(MODE)
            }
            Submit::Access(_) | Submit::By(..) => Err(Refusal::Malformed.into()),
            Submit::Register { .. } | Submit::KeepAlive(_) | Submit::Unregister { .. } => Ok(MODE),
        }
    }

    /// Handles a submission.
    pub(super) fn submit(
        &mut self,
        now: Now,
        id: RequestId,
        submit: Submit,
        checked: Checked,
    ) -> Result<(), Fatal> {
        if submit.lacks_session() {
            self.decline(id, Refusal::Session(SessionError::NotFound));
            return Ok(());
        }
        let Some(submit) = self.defer(id, submit) else { return Ok(()) };
        let time = self.key_time(now);
        let traits = match submit.inner() {
            Submit::Command { operation, .. } => Some(self.machine.traits(operation)),
            _ => None,
        };
        let (is_malformed, traits) = (traits == Some(None), traits.flatten());
        if let Some(refusal) = self.refusal(now, submit.inner(), traits, time) {
            self.decline(id, refusal);
            return Ok(());
        }
        // A plain command does not wait for the state. It is judged when it is applied.
        if !is_malformed
            && self.can_check_sessions()
            && self.state().access().is_enabled()
            && let Err(error) =
                self.state().authorize(&submit, self.is_repeat(submit.inner(), time), time)
        {
            match checked.leadership {
                true => self.decline(id, Refusal::Access(error)),
                false => self.after_confirming_leadership(
                    id,
                    Task::Submit(submit, Checked { leadership: true, ..checked }),
                ),
            }
            return Ok(());
        }
        let mode = match self.mode_of(submit.inner(), traits) {
            Ok(mode) => mode,
            Err(why) => {
                self.decline(id, why);
                return Ok(());
            }
        };
        let session = submit.session();
        if session != 0
            && !self.state().sessions().is_open(session)
            && !self.repeats_release(submit.inner(), time)
        {
            if checked.leadership {
                let error = self.state().sessions().missing(session, self.applied());
                self.decline(id, Refusal::Session(error));
            } else {
                self.after_confirming_leadership(
                    id,
                    Task::Submit(submit, Checked { leadership: true, ..checked }),
                );
            }
            return Ok(());
        }
        let is_new = self.can_check_sessions() && !self.is_repeat(submit.inner(), time);
        let submit = match is_new && !checked.values {
            true => self.when_warm(now, id, submit)?,
            false => Some(submit),
        };
        match submit {
            Some(submit) if !is_new || !self.declines_for_space(id, submit.inner()) => {
                self.accept(now, id, submit, mode)
            }
            _ => Ok(()),
        }
    }

    /// Appends a submission that has passed all checks, unless it is a repeat or must wait.
    fn accept(&mut self, now: Now, id: RequestId, submit: Submit, mode: u8) -> Result<(), Fatal> {
        // An entry without a session has its token in the place of the sequence number.
        let token = if submit.session() == 0 { submit.token() } else { 0 };
        match submit.into_inner() {
            Submit::Command { operation, session, sequence: 0, key: None, .. } => {
                let draft =
                    Draft { kind: Kind::Command, mode, session, sequence: token, data: operation };
                self.append_for(now, &[id], draft).map(drop)
            }
            Submit::Command { operation, session, sequence: 0, key: Some(key), .. } => {
                let hash = hash(session, &operation);
                let steps = self.effort(&operation).unwrap_or(0).saturating_sub(1);
                let (operation, window_ms) = (operation.into(), self.window_ms());
                let data = Keyed { key: key.clone(), operation, window_ms }.encode().into();
                self.keyed(
                    now,
                    id,
                    (key, hash, steps.min(ANSWER_KIB) * 1024),
                    Draft { kind: Kind::KeyedCommand, mode, session, sequence: token, data },
                )
            }
            Submit::Command { operation, session, sequence, key, .. } => {
                self.numbered(now, id, Submit::Command { operation, mode, session, sequence, key })
            }
            Submit::Access(change) => {
                let wall_ms = Some(now.wall).filter(|&wall| wall >= CLOCK_SET);
                let draft = Draft {
                    kind: Kind::Access,
                    mode,
                    session: 0,
                    sequence: token,
                    data: change.into_entry(wall_ms).into(),
                };
                self.append_for(now, &[id], draft).map(drop)
            }
            Submit::By(..) => unreachable!("`mode_of` refuses a token inside of another"),
            Submit::Register { timeout_ms, name, key, lock_delay_ms } => {
                let register = Register {
                    within: legacy::outer_sessions(&name),
                    timeout_ms,
                    name,
                    key,
                    limits: self.settings().session_limits,
                    window_ms: self.window_ms(),
                    lock_delay_ms,
                };
                let (hash, data) = (hash_of(&register), register.encode().into());
                let draft = Draft { kind: Kind::Register, mode, session: 0, sequence: token, data };
                match register.key {
                    Some(key) => self.keyed(now, id, (key, hash, 0), draft),
                    None => self.append_for(now, &[id], draft).map(drop),
                }
            }
            Submit::KeepAlive(item) => {
                if let Some(leader) = self.leading() {
                    leader.keep_alives.push((id, item));
                }
                Ok(())
            }
            Submit::Unregister { session } => {
                use crate::sessions::{EndReason, Unregister};
                let data =
                    encode(&vec![Unregister { session, reason: EndReason::Closed, judged_by: 0 }])
                        .into();
                let draft =
                    Draft { kind: Kind::Unregister, mode: MODE, session, sequence: 0, data };
                self.append_for(now, &[id], draft).map(drop)
            }
        }
    }

    /// Returns the log time by which this leader judges keys, which is the time of an entry
    /// appended now. On other servers, the value has no meaning.
    fn key_time(&mut self, now: Now) -> u64 {
        if self.leading().is_none() { 0 } else { self.leader_time(now) }
    }

    /// Returns how long the key of an entry appended now is remembered, in milliseconds.
    fn window_ms(&self) -> u64 {
        self.settings().get(Setting::IdempotencyWindow)
    }

    /// Appends a tick if the next entry's time is past something that runs against log time, so
    /// that this expires first. Otherwise, the entry would be judged by a key whose TTL is over, or
    /// would give a lock to a waiter whose wait is over, because due timers fire after an entry's
    /// own operation.
    ///
    /// Timers set by entries that are not applied here are unknown. There is also a tick if such
    /// timers may have been due for long.
    pub(super) fn end_what_is_over(&mut self, now: Now) {
        let (logged, time) = (self.clock.logged(), self.leader_time(now));
        if time <= logged {
            return;
        }
        let known = match self.executor_slot.resident() {
            Some(executor) => executor.is_due(logged, time),
            None => self.seen().next_due.is_some_and(|due| due <= time),
        };
        let unseen = self.storage.last_index() > self.applied() && time - logged >= UNSEEN_MS;
        if known || unseen {
            // If the tick does not fit, neither does the entry after it.
            let _ = self.append_own(now, Kind::Tick, CompactionMode::Release, Vec::new());
        }
    }

    /// Appends an entry that these requests wait for. Returns whether it is in the log. If not, the
    /// requests have been declined.
    pub(super) fn append_for(
        &mut self,
        now: Now,
        requests: &[RequestId],
        draft: Draft,
    ) -> Result<bool, Fatal> {
        let Draft { kind, mode, session, sequence, data } = draft;
        self.end_what_is_over(now);
        let (index, term) = (self.storage.last_index() + 1, self.term());
        let time = self.leader_time(now);
        // A value that was logged under a higher limit must still be moved. Members enlarge their
        // files for it.
        let most = if requests.is_empty() { u32::MAX.into() } else { self.largest_entry() };
        let (bytes, most) = (data.len(), usize::try_from(most).unwrap_or(usize::MAX));
        let entry =
            WireEntry { index, term, time, session, sequence, kind: kind as u8, mode, data };
        let appended = if bytes > most {
            Err(AppendError::TooLarge { bytes, most })
        } else {
            self.append_entry(&entry)
        };
        let refusal = match appended {
            Ok(()) => {
                self.clock.note_own(time);
                self.pending.extend(requests.iter().map(|&id| (index, term, 0, id)));
                return Ok(true);
            }
            Err(AppendError::TooLarge { .. }) => Refusal::TooLarge,
            Err(AppendError::Full(_)) => Refusal::StorageFull,
            Err(e) => return Err(e.into()),
        };
        for &id in requests {
            self.decline(id, refusal.clone());
        }
        Ok(false)
    }

    /// Lets a repeated request wait for the entry of the first one.
    fn join(&mut self, id: RequestId, index: Index) {
        let term = self.storage.term(index).unwrap_or(0);
        self.pending.insert((index, term, 0, id));
    }

    /// Answers a request with the result of its entry. A command that was refused when it was
    /// applied, for example because its session had ended, is declined.
    pub(super) fn tell(&mut self, id: RequestId, answer: Answer) {
        let Answer { index, term, event_index, outcome } = answer;
        match outcome {
            Outcome::Refused(error) => self.decline(id, Refusal::Session(error)),
            Outcome::Denied(error) => self.decline(id, Refusal::Access(error)),
            Outcome::ValueLost { key, .. } => {
                self.decline(id, Refusal::ValueLost { key: key.into(), maybe_applied: true });
            }
            Outcome::Overloaded => {
                let entry = self.storage.get(index).ok().flatten();
                let is_numbered = entry.is_some_and(|entry| entry.kind == Kind::Command as u8);
                let limit = if is_numbered { Limit::SessionAnswerBytes } else { Limit::KeyBytes };
                self.decline(id, Refusal::Overloaded(Some(limit)));
            }
            output => self.reply(id, Reply { term, event_index, ..self.answer_of(index, output) }),
        }
    }

    /// Appends the keep-alives that arrived since the last ones were committed, in one entry. This
    /// avoids one entry per poll.
    pub(super) fn append_keep_alives(&mut self, now: Now) -> Result<(), Fatal> {
        let (commit, handed_over) = (self.commit, self.has_handed_over());
        let Some(leader) = self.leading() else { return Ok(()) };
        if leader.keep_alives.is_empty() || leader.keep_alive_at > commit || handed_over {
            return Ok(());
        }
        let some = leader.keep_alives.len().min(KEEP_ALIVES);
        let (requests, items): (Vec<RequestId>, Vec<KeepAlive>) =
            leader.keep_alives.drain(..some).unzip();
        match self.append_own(now, Kind::KeepAlive, CompactionMode::Release, encode(&items)) {
            Ok(index) => {
                let term = self.term();
                let items = requests.into_iter().zip(0..);
                self.pending.extend(items.map(|(id, item)| (index, term, item, id)));
                if let Some(leader) = self.leading() {
                    leader.keep_alive_at = index;
                }
            }
            Err(AppendError::Full(_)) => {
                for id in requests {
                    self.decline(id, Refusal::StorageFull);
                }
            }
            Err(e) => return Err(e.into()),
        }
        Ok(())
    }
}

/// Compaction mode of entries about sessions. Once they are applied, they contain nothing that the
/// session table does not.
const MODE: u8 = CompactionMode::Release as u8;

#[cfg(test)]
mod tests;
