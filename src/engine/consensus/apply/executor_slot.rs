//! The executor, and how it is lent out. With
//! [`Options::machine_thread`](crate::Options::machine_thread), entries are applied on another
//! thread, so that a slow state machine delays neither heartbeats nor votes (Copycat's guide, 4).
//! Without it, only the entries are lent that the machine expects to take long.
//!
//! The executor leaves with the entries to apply, and returns with their results. Invariant: while
//! it is out, nothing is applied, queried, frozen, replaced or discarded here. Work that needs the
//! executor waits. Entries count as applied only when it is back.

use super::waiting::Checked;
use crate::consensus::{Applied, Engine, Fatal, RoleState};
use crate::machine::values::{self, Unread};
use crate::machine::{Executor, Live, Replica, StateMachine, changed_access, operation_in};
use crate::message::WireEntry;
use crate::sessions::{Sessions, Submit};
use copycat_protocol::access::Access;
use copycat_protocol::limits::Limit;
use copycat_protocol::{Index, Now, Payload, RequestId};
use std::sync::Arc;

/// The size in bytes from which the machine may share an entry's buffer. An entry is a bit longer
/// than its value, for which the allocator takes a fifth more at each power of two up to 512 KiB.
pub(in crate::consensus) const SHARED: usize = 768 * 1024;

/// Returns the buffer of an entry, if the machine may share it.
pub(in crate::consensus) fn shared(entry: &WireEntry) -> Option<&Payload> {
    (entry.data.len() >= SHARED).then_some(&entry.data)
}

/// The part of the state that is also known while the executor is out.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::consensus) struct Seen {
    pub(in crate::consensus) applied: Index,
    pub(in crate::consensus) digest: u32,
    pub(in crate::consensus) last_digest: (Index, u32),
    pub(in crate::consensus) time: u64,
    pub(in crate::consensus) next_due: Option<u64>,
    pub(in crate::consensus) sessions: usize,
    pub(in crate::consensus) freezes: bool,
    has_logged_values: bool,
}

impl Seen {
    fn of(executor: &dyn Replica) -> Self {
        Self {
            applied: executor.applied(),
            digest: executor.digest(),
            last_digest: executor.last_digest(),
            time: executor.time(),
            next_due: executor.next_due(),
            sessions: executor.sessions().len(),
            freezes: executor.freezes(),
            has_logged_values: executor.has_logged_values(),
        }
    }
}

/// The executor, or a stand-in while it is lent out.
pub(in crate::consensus) enum ExecutorSlot {
    Resident(Box<dyn Replica>),
    /// The state when the executor left, and the entries that the machine held.
    Out(Seen, Live),
}

impl ExecutorSlot {
    pub(in crate::consensus) fn resident(&self) -> Option<&dyn Replica> {
        match self {
            Self::Resident(executor) => Some(&**executor),
            Self::Out(..) => None,
        }
    }

    pub(in crate::consensus) fn resident_mut(&mut self) -> Option<&mut dyn Replica> {
        match self {
            Self::Resident(executor) => Some(&mut **executor),
            Self::Out(..) => None,
        }
    }
}

/// A function that replaces a state with that of a snapshot.
type Loader = Box<dyn FnOnce(&mut dyn Replica) -> Result<(), Fatal> + Send>;

/// Committed entries to apply, in order, or a snapshot to load, on another thread.
pub struct ApplyJob {
    executor: Box<dyn Replica>,
    loader: Option<Loader>,
    entries: Vec<WireEntry>,
    /// The lowest entry that is not applied if it may need a damaged value.
    careful_from: Index,
}

/// An [`ApplyJob`] that has run.
pub struct AppliedJob {
    executor: Box<dyn Replica>,
    applied: Vec<(u64, Applied)>,
    error: Option<Fatal>,
    /// The index and the log time of the first entry.
    first: Option<(Index, u64)>,
    /// The entry that was not applied, and the damaged one that it may need.
    stalled: Option<(Index, Index)>,
}

impl std::fmt::Debug for ApplyJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ApplyJob").field("entries", &self.entries.len()).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for AppliedJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AppliedJob").field("entries", &self.applied.len()).finish_non_exhaustive()
    }
}

/// Touches the values in the log that an entry would probably read.
pub(super) fn read_ahead(executor: &dyn Replica, entry: &copycat_storage::EntryRef<'_>) {
    if executor.has_logged_values()
        && let Some(command) = operation_in(entry)
    {
        executor.read_ahead(command);
    }
}

/// Applies an entry, unless this server has too little memory for it. After an error, the state may
/// be wrong.
pub(super) fn apply(
    executor: &mut dyn Replica,
    entry: copycat_storage::EntryRef<'_>,
    shared: Option<&Payload>,
) -> Result<Applied, Fatal> {
    match executor.shortage(&entry) {
        Some(why) => Err(Fatal::Snapshot(entry.index, why)),
        None => Ok(values::applying(|| executor.apply(entry, shared))??),
    }
}

impl ApplyJob {
    /// Runs the job. Blocks for as long as the state machine takes.
    ///
    /// # Panics
    /// Panics if the state machine panics. The server must then stop.
    #[must_use]
    pub fn run(mut self) -> AppliedJob {
        let mut error = self.loader.and_then(|load| load(&mut *self.executor).err());
        let mut applied = Vec::with_capacity(self.entries.len());
        let mut stalled = None;
        for entry in &self.entries {
            let ahead = || values::waiting(|| read_ahead(&*self.executor, &entry.borrow()));
            if entry.index >= self.careful_from
                && let Err(Unread::Damaged(damage)) = ahead()
            {
                stalled = Some((entry.index, damage.index));
                break;
            }
            match apply(&mut *self.executor, entry.borrow(), shared(entry)) {
                Ok(one) => applied.push((weight(entry.data.len()), one)),
                Err(e) => {
                    error = Some(e);
                    break;
                }
            }
        }
        let first = self.entries.first().map(|entry| (entry.index, entry.time));
        AppliedJob { executor: self.executor, applied, error, first, stalled }
    }
}

/// Returns the number of bytes that an entry counts towards the next snapshot.
pub(in crate::consensus) fn weight(data: usize) -> u64 {
    64 + data as u64
}

impl Engine {
    /// Returns the state machine and the state kept beside it, or `None` while they are lent out
    /// or if the engine was created for another type of state machine.
    pub fn executor<M: StateMachine>(&self) -> Option<&Executor<M>> {
        self.executor_slot.resident()?.of()
    }

    /// Returns the state machine if it is here and of this type, for a change of what is no part of
    /// its replicated state.
    pub fn machine_mut<M: StateMachine>(&mut self) -> Option<&mut M> {
        self.executor_slot.resident_mut()?.machine_mut()
    }

    /// Returns the client sessions, or `None` while they are lent out.
    pub fn sessions(&self) -> Option<&Sessions> {
        self.executor_slot.resident().map(Replica::sessions)
    }

    /// Returns the roles and tokens, or `None` while they are lent out.
    pub fn access(&self) -> Option<&Arc<Access>> {
        self.executor_slot.resident().map(Replica::access)
    }

    /// Returns the roles and tokens at the end of the log, whether or not that is committed. A
    /// server that starts without a majority knows by them whom to show its state.
    ///
    /// # Errors
    /// Returns an error if the log cannot be read.
    ///
    /// # Panics
    /// Panics if the executor is lent out.
    pub fn logged_access(&self) -> Result<Access, Fatal> {
        let (mut access, mut time) = (Access::clone(self.state().access()), self.state().time());
        for index in self.applied() + 1..=self.storage.last_index() {
            let Some(entry) = self.storage.get(index)? else { continue };
            time = time.max(entry.time);
            if let Some(Ok(changed)) = changed_access(&access, &entry, time) {
                access = changed;
            }
        }
        Ok(access)
    }

    /// Returns the [figures](StateMachine::figures) of the state machine, or `None` while it is
    /// lent out.
    pub fn figures(&self) -> Option<Vec<(&'static str, u64)>> {
        self.executor_slot.resident().map(Replica::figures)
    }

    /// Returns the number of entries that the machine holds.
    pub fn live(&self) -> usize {
        self.held().len()
    }

    /// Returns the number of entries from `first` to `last` that the machine holds.
    pub fn live_between(&self, first: Index, last: Index) -> usize {
        self.held().between(first, last)
    }

    pub(in crate::consensus) fn held(&self) -> &Live {
        match &self.executor_slot {
            ExecutorSlot::Resident(executor) => executor.held(),
            ExecutorSlot::Out(_, live) => live,
        }
    }

    /// Estimates the effort of a command. Returns `None` while a single entry is lent. A machine on
    /// its own thread is out too often to wait for it.
    pub(crate) fn effort(&self, command: &[u8]) -> Option<u64> {
        match self.executor_slot.resident() {
            Some(state) => Some(state.command_effort(command).min(u32::MAX.into())),
            None => self.options.machine_thread.then_some(0),
        }
    }

    /// Returns [`Options::costly_effort`](crate::Options::costly_effort).
    pub(crate) fn costly_effort(&self) -> u64 {
        self.options.costly_effort
    }

    pub(in crate::consensus) fn is_resident(&self) -> bool {
        self.executor_slot.resident().is_some()
    }

    /// Returns the executor, which must be here.
    pub(in crate::consensus) fn state(&self) -> &dyn Replica {
        self.executor_slot.resident().expect("what needs the state begins when it is here")
    }

    /// Returns the executor, which must be here.
    pub(in crate::consensus) fn state_mut(&mut self) -> &mut dyn Replica {
        self.executor_slot.resident_mut().expect("what needs the state begins when it is here")
    }

    pub(in crate::consensus) fn seen(&self) -> Seen {
        match &self.executor_slot {
            ExecutorSlot::Resident(executor) => Seen::of(&**executor),
            ExecutorSlot::Out(seen, _) => *seen,
        }
    }

    /// Returns the last applied index.
    pub fn applied(&self) -> Index {
        match &self.executor_slot {
            ExecutorSlot::Resident(executor) => executor.applied(),
            ExecutorSlot::Out(seen, _) => seen.applied,
        }
    }

    /// Lends out the state machine, with committed entries to apply on another thread. After the
    /// job has run, it must be returned through [`take_back`](Self::take_back). Returns `None` if
    /// there is nothing to apply or the state machine is already out. Without
    /// [`Options::machine_thread`](crate::Options::machine_thread), only a single entry of
    /// [`lent_effort`](crate::Options::lent_effort) is lent, or the load of an installed snapshot.
    ///
    /// # Errors
    /// Returns an error if the log cannot be read.
    pub fn lend(&mut self) -> Result<Option<ApplyJob>, Fatal> {
        if let Some(job) = self.installing.load.take() {
            return Ok(Some(job));
        }
        let next = self.applied() + 1;
        let lends_all = self.options.machine_thread;
        let most = if lends_all { self.options.apply_batch } else { 1 };
        let until = self.commit.min(self.applied() + most);
        // A state that is about to be discarded or replaced is not lent out. A leader discards
        // nothing before it has transferred its leadership, and must go on applying entries until
        // then.
        let going =
            self.discard && matches!(self.role, RoleState::Follower(_)) || self.is_installing();
        if !self.is_resident() || next > until || going || self.is_stalled() {
            return Ok(None);
        }
        let mut entries = Vec::new();
        for index in next..=until {
            entries.push(match self.recent.get(index) {
                Some(entry) => entry.clone(),
                None => match self.storage.get(index) {
                    Ok(entry) => entry.ok_or(Fatal::Missing(index))?.to_owned().into(),
                    Err(_) if index > next => break,
                    Err(damage) => {
                        self.stall(damage);
                        return Ok(None);
                    }
                },
            });
        }
        let is_cheap = || self.state().effort(&entries[0].borrow()) < self.options.lent_effort;
        if !lends_all && self.cold.lent != next && is_cheap() {
            return Ok(None);
        }
        self.storage.expose(until);
        let stalled = self.repairs.stalled.filter(|&(entry, _)| entry == next);
        let has_waited = stalled.is_some_and(|(_, damaged)| self.goes_without(next, damaged));
        let careful_from =
            self.cold.elsewhere().map_or(Index::MAX, |_| next + u64::from(has_waited));
        let executor = self.take_out();
        Ok(Some(ApplyJob { executor, loader: None, entries, careful_from }))
    }

    /// Lends out the executor, which must be here, to have its state replaced.
    pub(in crate::consensus) fn lend_for_load(
        &mut self,
        load: impl FnOnce(&mut dyn Replica) -> Result<(), Fatal> + Send + 'static,
    ) -> ApplyJob {
        let executor = self.take_out();
        // The entries that it held went with the old log, and their set is freed with the job.
        self.executor_slot = ExecutorSlot::Out(self.seen(), Live::default());
        let loader: Option<Loader> = Some(Box::new(load));
        ApplyJob { executor, loader, entries: Vec::new(), careful_from: 0 }
    }

    /// Drops a state that has failed to apply an entry, so that nobody reads it before the server
    /// has stopped.
    pub(in crate::consensus) fn distrust(&mut self, error: Fatal) -> Fatal {
        drop(self.take_out());
        error
    }

    fn take_out(&mut self) -> Box<dyn Replica> {
        let out = ExecutorSlot::Out(self.seen(), self.state().held().clone());
        match std::mem::replace(&mut self.executor_slot, out) {
            ExecutorSlot::Resident(executor) => executor,
            ExecutorSlot::Out(..) => unreachable!("it was here a moment ago"),
        }
    }

    /// Takes the executor back. Call [`poll`](Self::poll) afterwards, to process the requests that
    /// clients submitted in the meantime.
    ///
    /// # Errors
    /// Returns an error if an entry could not be applied, or a snapshot not loaded. The server must
    /// then stop.
    ///
    /// # Panics
    /// Panics if the executor was not lent out.
    pub fn take_back(&mut self, job: AppliedJob) -> Result<(), Fatal> {
        assert!(!self.is_resident(), "an executor came back that was not out");
        let AppliedJob { executor, applied, error, first, stalled } = job;
        let was_loading = self.is_loading();
        if let Some((leader, first)) = self.leading().zip(first) {
            leader.expiry.note_late(first);
        }
        self.executor_slot = ExecutorSlot::Resident(executor);
        let listening = self.listening;
        self.state_mut().listen(listening);
        for (bytes, applied) in applied {
            self.note_applied(bytes, &applied);
            self.answer_commands(applied);
        }
        if let Some(error) = error {
            return if was_loading {
                self.drop_unloadable(error)
            } else {
                Err(self.distrust(error))
            };
        }
        self.repairs.stalled = stalled;
        self.note_damage();
        if was_loading {
            self.loaded();
        }
        Ok(())
    }

    /// Returns whether this leader can judge sequence numbers, idempotency keys and sessions. For
    /// that, the executor must be here and have applied everything that earlier leaders logged.
    pub(in crate::consensus) fn can_check_sessions(&self) -> bool {
        self.is_founded() && self.is_state_current()
    }

    /// Returns whether this server leads, and its state is here and has all earlier terms.
    pub(in crate::consensus) fn is_state_current(&self) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        self.executor_slot.resident().is_some_and(|it| it.applied() >= leader.initialize)
    }

    /// Keeps a submission until it can be judged. Returns it if it need not wait.
    pub(in crate::consensus) fn defer(&mut self, id: RequestId, submit: Submit) -> Option<Submit> {
        let leads = matches!(self.role, RoleState::Leader(_));
        // The values that a command reads are brought into the cache before it is logged.
        let is_plain = || {
            matches!(&submit, Submit::Command { session: 0, key: None, operation, .. }
                if !self.seen().has_logged_values || !self.machine.may_read(operation))
        };
        if !leads
            || self.can_check_sessions()
            || is_plain() && self.committed_configuration().is_founded()
        {
            return Some(submit);
        }
        if self.deferred.len() < self.options.waiting_queries {
            self.deferred.push((id, submit));
        } else {
            self.decline(id, crate::Refusal::from(Limit::Deferred));
        }
        None
    }

    /// Returns whether there are deferred submissions that can be judged now.
    pub(in crate::consensus) fn has_deferred(&self) -> bool {
        !self.deferred.is_empty() && self.can_check_sessions()
    }

    /// Processes the deferred submissions.
    pub(in crate::consensus) fn take_deferred(&mut self, now: Now) -> Result<(), Fatal> {
        if self.has_deferred() {
            for (id, submit) in std::mem::take(&mut self.deferred) {
                self.submit(now, id, submit, Checked::default())?;
            }
        }
        Ok(())
    }
}
