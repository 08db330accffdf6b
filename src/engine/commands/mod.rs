//! The submissions of clients at a leader. Each one is recognised as a repeat, held until its turn,
//! refused, or appended. [`Submitter::submit`] has the checks in their order.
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

mod keep_alives;
mod keyed;
mod numbered;

pub(crate) use keyed::key_limits;

use crate::apply::{Applier, Proposal};
use crate::fatal::Fatal;
use crate::machine::{CompactionMode, Traits, values};
use crate::output::Unserved;
use crate::queries::{Checked, Queries};
use crate::raft::{CLOCK_SET, Raft};
use crate::repair::KnownDamage;
use crate::resources::Resources;
use crate::sessions::sequencing::Sequencing;
use crate::sessions::{
    EndReason, KeepAlive, Keyed, Outcome, Pool, Register, SessionError, Sessions, Submit,
    Unregister, hash, hash_of,
};
use copycat_protocol::format::{Feature, legacy};
use copycat_protocol::limits::Limit;
use copycat_protocol::{Index, Kind, Now, Refusal, RequestId, Setting, encode};
use keyed::Key;
use std::time::Duration;

/// The largest answer that is expected for a keyed command, in KiB. Up to that, each step of its
/// effort after the first is taken to copy a KiB.
const ANSWER_KIB: u64 = 64;
/// Compaction mode of entries about sessions. Once they are applied, they contain nothing that the
/// session table does not.
const SESSION_MODE: u8 = CompactionMode::Release as u8;

/// The submissions that a leader holds. All of this ends with its term.
#[derive(Debug, Default)]
#[cfg_attr(feature = "planted-bugs", derive(Clone))]
pub(crate) struct Commands {
    /// The submissions that wait until the state is [current](Applier::is_current).
    deferred: Vec<(RequestId, Submit)>,
    /// The numbers and keys that are logged but not applied, and the commands that came too early.
    sequencing: Sequencing,
    /// Keep-alives that are not in the log yet.
    keep_alives: Vec<(RequestId, KeepAlive)>,
    /// The last entry with keep-alives.
    keep_alive_index: Index,
}

impl Commands {
    pub(crate) fn note_applied(&mut self, index: Index) {
        self.sequencing.applied(index);
    }

    /// Returns the time at which a command that came too early is declined.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.sequencing.next_end()
    }

    pub(crate) fn deferred_count(&self) -> usize {
        self.deferred.len()
    }

    pub(crate) fn keep_alive_count(&self) -> usize {
        self.keep_alives.len()
    }

    /// Returns whether there are deferred submissions that can be checked now.
    pub(crate) fn can_resume(&self, raft: &Raft, applier: &Applier) -> bool {
        !self.deferred.is_empty() && can_check_sessions(raft, applier)
    }

    /// Ends the term. Returns the requests that were checked, and those that were deferred.
    pub(crate) fn step_down(&mut self) -> (Vec<RequestId>, Vec<RequestId>) {
        let Self { deferred, mut sequencing, keep_alives, .. } = std::mem::take(self);
        let mut checked = Vec::from_iter(sequencing.step_down());
        checked.extend(keep_alives.iter().map(|&(id, _)| id));
        (checked, deferred.iter().map(|&(id, _)| id).collect())
    }
}

/// Returns whether this leader can check sequence numbers, idempotency keys and sessions. For that,
/// the executor must be here and have applied everything that earlier leaders logged.
fn can_check_sessions(raft: &Raft, applier: &Applier) -> bool {
    raft.configuration().is_founded() && applier.is_current(raft)
}

/// The [`Commands`], with the parts that a submission needs.
pub(crate) struct Submitter<'a> {
    pub(crate) commands: &'a mut Commands,
    pub(crate) raft: &'a mut Raft,
    pub(crate) applier: &'a mut Applier,
    pub(crate) queries: &'a mut Queries,
    pub(crate) damage: &'a mut KnownDamage,
    pub(crate) resources: &'a mut Resources,
    pub(crate) now: Now,
}

impl Submitter<'_> {
    /// Handles a submission.
    pub(crate) fn submit(
        &mut self,
        id: RequestId,
        mut submit: Submit,
        checked: Checked,
    ) -> Result<(), Fatal> {
        if submit.lacks_session() {
            return self.decline(id, Refusal::Session(SessionError::NotFound));
        }
        if !self.raft.is_leader() {
            self.raft.redirect(id);
            return Ok(());
        }
        let can_check = can_check_sessions(self.raft, self.applier);
        if !can_check && !self.needs_no_state(&submit) {
            return self.defer(id, submit);
        }
        let time = self.raft.clock.leader_time(self.now);
        let traits = match submit.inner() {
            Submit::Command { operation, .. } => self.applier.machine_type().traits(operation),
            _ => None,
        };
        self.keep_key_of_token(&mut submit, time);
        let is_repeat = self.is_repeat(submit.inner(), time);
        if let Err(why) = self.check_load(submit.inner(), traits, is_repeat) {
            return self.decline(id, why);
        }
        // A command that has not waited for the state is authorized when it is applied.
        let is_malformed = traits.is_none() && matches!(submit.inner(), Submit::Command { .. });
        if !is_malformed
            && can_check
            && self.applier.state().access().is_enabled()
            && let Err(error) = self.applier.state().authorize(&submit, is_repeat, time)
        {
            return self.decline_as_leader(id, submit, checked, Refusal::Access(error));
        }
        let mode = match self.check_format(&submit, traits) {
            Ok(mode) => mode,
            Err(why) => return self.decline(id, why),
        };
        let session = submit.session();
        if session != 0
            && !self.sessions().is_open(session)
            && !self.repeats_release(submit.inner(), time)
        {
            let error = self.sessions().missing(session, self.raft.applied());
            return self.decline_as_leader(id, submit, checked, Refusal::Session(error));
        }
        if can_check && !is_repeat {
            return self.submit_new(id, submit, checked, mode);
        }
        self.accept(id, submit, mode)
    }

    /// Appends a new submission once its values are cached, unless the state has no space for it.
    /// That keeps a flood of such commands out of the log.
    fn submit_new(
        &mut self,
        id: RequestId,
        mut submit: Submit,
        checked: Checked,
        mode: u8,
    ) -> Result<(), Fatal> {
        if !checked.values {
            match self.queries.warm_up(
                self.raft,
                self.applier,
                self.damage,
                self.now,
                id,
                submit,
            )? {
                Some(warm) => submit = warm,
                None => return Ok(()),
            }
        }
        if let Submit::Command { operation, .. } = submit.inner()
            && let Some(capacity) = self.resources.capacity(self.raft)
            && let Some(Some(reason)) =
                values::if_cached(|| self.applier.state().decline_command(operation, capacity))
        {
            let reply = self.raft.reply_at(self.raft.applied(), Outcome::Output(reason));
            self.raft.outbox.reply(id, reply);
            return Ok(());
        }
        self.accept(id, submit, mode)
    }

    /// Returns whether a submission can be logged whatever the state is: it has no session and no
    /// key, and reads no values that would first have to be cached.
    fn needs_no_state(&self, submit: &Submit) -> bool {
        let Submit::Command { session: 0, key: None, operation, .. } = submit else { return false };
        let reads_values = self.applier.summary().has_logged_values
            && self.applier.machine_type().may_read(operation);
        !reads_values && self.raft.committed_configuration().is_founded()
    }

    fn defer(&mut self, id: RequestId, submit: Submit) -> Result<(), Fatal> {
        if self.commands.deferred.len() >= self.raft.options().waiting_queries {
            return self.decline(id, Refusal::from(Limit::Deferred));
        }
        self.commands.deferred.push((id, submit));
        Ok(())
    }

    /// Handles the deferred submissions, if the state is current.
    pub(crate) fn resume_deferred(&mut self) -> Result<(), Fatal> {
        if self.commands.can_resume(self.raft, self.applier) {
            for (id, submit) in std::mem::take(&mut self.commands.deferred) {
                self.submit(id, submit, Checked::default())?;
            }
        }
        Ok(())
    }

    /// Returns whether a submission with a number or a key repeats one that is in the log, so that
    /// it takes no space there. The same goes for a number of a session that has ended.
    fn is_repeat(&self, submit: &Submit, time: u64) -> bool {
        match submit {
            Submit::Command { session, sequence, .. } if *sequence > 0 => {
                *sequence < self.next_sequence(*session) || !self.sessions().is_open(*session)
            }
            Submit::Command { key: Some(key), .. } | Submit::Register { key: Some(key), .. } => {
                self.knows_key(key, time)
            }
            _ => false,
        }
    }

    /// Returns whether a submission repeats a keyed command that only frees something. Its saved
    /// answer holds even after the end of its session, which it may have caused.
    fn repeats_release(&self, submit: &Submit, time: u64) -> bool {
        matches!(submit, Submit::Command { operation, sequence: 0, key: Some(key), .. }
            if self.sessions().keys.has(key, time) && self.applier.frees_space(operation))
    }

    /// Checks that this leader stays, and has the space and the time for a submission.
    fn check_load(
        &mut self,
        submit: &Submit,
        traits: Option<Traits>,
        is_repeat: bool,
    ) -> Result<(), Unserved> {
        let frees_space = traits.is_some_and(|traits| traits.frees);
        let lacks_space =
            !is_repeat && !frees_space && self.resources.lacks_space(self.raft, self.now, submit);
        if self.raft.is_transferring() {
            return Err(Unserved::NotLeader { leader: self.raft.successor() });
        }
        if lacks_space {
            return Err(Refusal::StorageFull.into());
        }
        let options = self.raft.options();
        let (is_over, limit) = match submit {
            // Many keep-alives share one entry, so the limit for other entries does not apply: load
            // must not end sessions.
            Submit::KeepAlive(_) => {
                (self.commands.keep_alives.len() >= options.waiting_queries, Limit::Deferred)
            }
            _ if is_repeat => return Ok(()),
            Submit::Register { .. }
                if self.sessions().len() as u64 >= self.raft.settings().sessions =>
            {
                (true, Limit::Sessions)
            }
            _ => {
                let factor = if traits.is_some_and(|traits| traits.keeps_alive) { 2 } else { 1 };
                let most = options.uncommitted_entries.saturating_mul(factor);
                (self.raft.uncommitted_entries() >= most, Limit::Uncommitted)
            }
        };
        if is_over { Err(Refusal::from(limit).into()) } else { Ok(()) }
    }

    /// Checks that all members can read a submission. Returns the compaction mode of its entry.
    fn check_format(&self, submit: &Submit, traits: Option<Traits>) -> Result<u8, Refusal> {
        if submit.signer().jwt.is_some() {
            self.raft.configuration().require_level(Feature::People.level())?;
        }
        match submit.inner() {
            // The server that accepted the command has checked it, too, but it may run another
            // version, or not be a server at all. The mode follows from the operation, whatever the
            // sender claims.
            Submit::Command { .. } => {
                let Traits { mode, level, .. } = traits.ok_or(Refusal::Malformed)?;
                self.raft.configuration().require_level(level)?;
                Ok(mode as u8)
            }
            Submit::Access(change) if change.is_valid() => {
                self.raft.configuration().require_level(change.level())?;
                Ok(SESSION_MODE)
            }
            Submit::Access(_) | Submit::By(..) => Err(Refusal::Malformed),
            Submit::Register { .. } | Submit::KeepAlive(_) | Submit::Unregister { .. } => {
                Ok(SESSION_MODE)
            }
        }
    }

    /// Appends a submission that has passed all checks, unless it is a repeat or must wait.
    fn accept(&mut self, id: RequestId, submit: Submit, mode: u8) -> Result<(), Fatal> {
        // An entry without a session has its token in the place of the sequence number.
        let signer = submit.signer().clone();
        let token = if submit.session() == 0 { signer.token } else { 0 };
        let proposal =
            |kind, session, data| Proposal { kind, mode, session, sequence: token, data };
        let with_caller =
            |kind, session, data| proposal(kind, session, data).by(signer.jwt.as_deref());
        match submit.into_inner() {
            Submit::Command { operation, session, sequence: 0, key: None, .. } => {
                self.propose(id, with_caller(Kind::Command, session, operation))
            }
            Submit::Command { operation, session, sequence: 0, key: Some(name), .. } => {
                let steps =
                    self.applier.effort(self.raft, &operation).unwrap_or(0).saturating_sub(1);
                let key = Key {
                    name: name.clone(),
                    hash: hash(session, &operation),
                    answer_bytes: steps.min(ANSWER_KIB) * 1024,
                    pool: Pool::Commands,
                };
                let keyed =
                    Keyed { key: name, operation: operation.into(), window_ms: self.window_ms() };
                self.submit_keyed(
                    id,
                    key,
                    with_caller(Kind::KeyedCommand, session, keyed.encode().into()),
                )
            }
            Submit::Command { operation, session, sequence, .. } => {
                let command = Submit::Command { operation, mode, session, sequence, key: None };
                self.submit_numbered(id, command.by(signer))
            }
            Submit::Access(change) => {
                let wall_ms = Some(self.now.wall).filter(|&wall| wall >= CLOCK_SET);
                self.propose(id, proposal(Kind::Access, 0, change.into_entry(wall_ms).into()))
            }
            Submit::By(..) => unreachable!("`check_format` refuses a token inside of another"),
            Submit::Register { timeout_ms, name, key, lock_delay_ms } => {
                let register = Register {
                    within: legacy::outer_sessions(&name),
                    timeout_ms,
                    name,
                    key,
                    limits: self.raft.settings().session_limits,
                    window_ms: self.window_ms(),
                    lock_delay_ms,
                };
                let hash = hash_of(&register);
                let proposal = with_caller(Kind::Register, 0, register.encode().into());
                match register.key {
                    Some(name) => {
                        let key = Key { name, hash, answer_bytes: 0, pool: Pool::Registrations };
                        self.submit_keyed(id, key, proposal)
                    }
                    None => self.propose(id, proposal),
                }
            }
            Submit::KeepAlive(item) => {
                self.commands.keep_alives.push((id, item));
                Ok(())
            }
            Submit::Unregister { session } => {
                let item = Unregister { session, reason: EndReason::Closed, last_keep_alive: 0 };
                let data = encode(&vec![item]).into();
                self.propose(
                    id,
                    Proposal { sequence: 0, ..proposal(Kind::Unregister, session, data) },
                )
            }
        }
    }

    fn propose(&mut self, id: RequestId, proposal: Proposal) -> Result<(), Fatal> {
        self.applier.propose(self.raft, self.now, &[id], proposal).map(drop)
    }

    /// Ends a request without an effect. This never fails, and ends the checks of its caller.
    fn decline(&mut self, id: RequestId, why: impl Into<Unserved>) -> Result<(), Fatal> {
        self.raft.outbox.decline(id, why);
        Ok(())
    }

    /// Declines a submission for a reason that a deposed leader could have wrong. Until leadership
    /// is confirmed, the submission waits, and is then checked again.
    fn decline_as_leader(
        &mut self,
        id: RequestId,
        submit: Submit,
        checked: Checked,
        why: Refusal,
    ) -> Result<(), Fatal> {
        if checked.leadership {
            return self.decline(id, why);
        }
        self.queries.confirm_leadership_for(self.raft, id, submit, checked);
        Ok(())
    }

    /// Returns the applied sessions. The state must be here.
    fn sessions(&self) -> &Sessions {
        self.applier.state().sessions()
    }

    /// Returns how long the key of an entry appended now is remembered, in milliseconds.
    fn window_ms(&self) -> u64 {
        self.raft.settings().get(Setting::IdempotencyWindow)
    }
}
