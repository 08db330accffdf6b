//! An executor without its machine's type. The engine and the server work on bytes, so they are
//! compiled once, and not again for each state machine.

use super::Capacity;
use super::values::ValueReader;
use super::{
    Applied, ApplyError, Codec, CompactionMode, Executor, FrozenExecutor, HeldEntries, Resolve,
    SnapshotError, StateMachine, Threads, Topic, Traits, Upkeep,
};
use crate::sessions::Sessions;
use copycat_protocol::access::{Access, AccessError, TokenId};
use copycat_protocol::audit::Subjects;
use copycat_protocol::{Ask, Index, Outcome, Payload, Refusal, Submit};
use copycat_storage::{EntryRef, LogReader};
use std::any::Any;
use std::sync::Arc;

/// The interface of an [`Executor`] that the engine uses. Its methods are those of the executor.
pub(crate) trait Replica: Any + Send {
    fn access(&self) -> &Arc<Access>;
    fn apply(
        &mut self,
        entry: EntryRef<'_>,
        shared: Option<&Payload>,
    ) -> Result<Applied, ApplyError>;
    fn applied(&self) -> Index;
    fn ask(&self, ask: &Ask) -> Option<Outcome>;
    fn authorize(&self, submit: &Submit, is_repeat: bool, time: u64) -> Result<(), AccessError>;
    /// See [`Hooks::decline_command`](super::Hooks::decline_command).
    fn decline_command(&self, command: &[u8], capacity: Capacity) -> Option<Vec<u8>>;
    fn read_from(&mut self, reader: ValueReader);
    fn has_logged_values(&self) -> bool;
    /// See [`Hooks::read_ahead`](super::Hooks::read_ahead).
    fn read_ahead(&self, command: &[u8]);
    /// See [`Hooks::keys_in`](super::Hooks::keys_in), and the three methods after it.
    fn keys_in(&self, entry: Index) -> Vec<Vec<u8>>;
    fn forfeit(&self, entry: Index, copies: &[&[u8]]) -> Vec<Vec<u8>>;
    fn is_forfeit(&self, command: &[u8], entry: Index) -> bool;
    fn lost_keys(&self) -> (u64, Vec<Vec<u8>>);
    fn digest(&self) -> u32;
    fn digest_at(&self, index: Index) -> Option<u32>;
    fn effort(&self, entry: &EntryRef<'_>) -> u64;
    fn command_effort(&self, command: &[u8]) -> u64;
    fn query_effort(&self, tokens: &[TokenId], query: &[u8]) -> u64;
    /// See [`Hooks::erased`](super::Hooks::erased).
    fn erased(&self) -> Index;
    fn limit_memory(&mut self, bytes: u64);
    fn shortage(&self, entry: &EntryRef<'_>) -> Option<String>;
    fn disk_bytes(&self) -> [u64; 2];
    fn event_index(&self, ask: &Ask) -> Option<Index>;
    /// See [`StateMachine::figures`].
    fn figures(&self) -> Vec<(&'static str, u64)>;
    fn freeze(&self) -> FrozenExecutor;
    fn freezes(&self) -> bool;
    fn held(&self) -> &HeldEntries;
    fn install_on(
        &mut self,
        threads: Threads,
        bytes: &[u8],
        resolve: &Resolve<'_>,
    ) -> Result<(), SnapshotError>;
    fn is_due(&self, after: u64, through: u64) -> bool;
    fn last_digest(&self) -> (Index, u32);
    fn listen(&mut self, listening: bool);
    fn next_due(&self) -> Option<u64>;
    fn sessions(&self) -> &Sessions;
    /// See [`Hooks::snapshot_size`](super::Hooks::snapshot_size).
    fn snapshot_size(&self) -> u64;
    fn take_touched(&mut self) -> Vec<Topic>;
    fn time(&self) -> u64;
    /// Returns the commands of [`StateMachine::upkeep`], with their modes.
    fn upkeep(&self, upkeep: &Upkeep<'_>) -> Vec<(Vec<u8>, CompactionMode)>;
    #[cfg(feature = "planted-bugs")]
    fn plant(&mut self, bug: Option<crate::Bug>);
}

impl<M: StateMachine> Replica for Executor<M> {
    fn access(&self) -> &Arc<Access> {
        Self::access(self)
    }

    fn apply(
        &mut self,
        entry: EntryRef<'_>,
        shared: Option<&Payload>,
    ) -> Result<Applied, ApplyError> {
        match shared {
            Some(payload) => self.apply_sharing(entry, payload),
            None => Self::apply(self, entry),
        }
    }
    fn applied(&self) -> Index {
        Self::applied(self)
    }
    fn ask(&self, ask: &Ask) -> Option<Outcome> {
        Self::ask(self, ask)
    }
    fn authorize(&self, submit: &Submit, is_repeat: bool, time: u64) -> Result<(), AccessError> {
        Self::authorize(self, submit, is_repeat, time)
    }
    fn decline_command(&self, command: &[u8], capacity: Capacity) -> Option<Vec<u8>> {
        M::hooks().decline_command(self.machine(), command, capacity, self.context.level)
    }

    fn read_from(&mut self, reader: ValueReader) {
        Self::read_from(self, reader);
    }

    fn has_logged_values(&self) -> bool {
        M::hooks().has_logged_values(self.machine())
    }

    fn read_ahead(&self, command: &[u8]) {
        M::hooks().read_ahead(self.machine(), command);
    }
    fn keys_in(&self, entry: Index) -> Vec<Vec<u8>> {
        M::hooks().keys_in(self.machine(), entry)
    }
    fn forfeit(&self, entry: Index, copies: &[&[u8]]) -> Vec<Vec<u8>> {
        M::hooks().forfeit(self.machine(), entry, copies)
    }
    fn is_forfeit(&self, command: &[u8], entry: Index) -> bool {
        M::hooks().is_forfeit(command, entry)
    }
    fn lost_keys(&self) -> (u64, Vec<Vec<u8>>) {
        M::hooks().lost_keys(self.machine())
    }
    fn digest(&self) -> u32 {
        Self::digest(self)
    }
    fn digest_at(&self, index: Index) -> Option<u32> {
        Self::digest_at(self, index)
    }
    fn effort(&self, entry: &EntryRef<'_>) -> u64 {
        Self::effort(self, entry)
    }
    fn command_effort(&self, command: &[u8]) -> u64 {
        self.machine().effort(super::Task::Command(command))
    }
    fn query_effort(&self, tokens: &[TokenId], query: &[u8]) -> u64 {
        Self::query_effort(self, tokens, query)
    }
    fn disk_bytes(&self) -> [u64; 2] {
        M::hooks().disk_bytes(self.machine())
    }

    fn limit_memory(&mut self, bytes: u64) {
        M::hooks().limit_memory(&mut self.machine, bytes);
    }

    fn shortage(&self, entry: &EntryRef<'_>) -> Option<String> {
        Self::shortage(self, entry)
    }

    fn erased(&self) -> Index {
        M::hooks().erased(self.machine())
    }
    fn event_index(&self, ask: &Ask) -> Option<Index> {
        Self::event_index(self, ask)
    }
    fn figures(&self) -> Vec<(&'static str, u64)> {
        self.machine().figures()
    }
    fn freeze(&self) -> FrozenExecutor {
        Self::freeze(self)
    }
    fn freezes(&self) -> bool {
        Self::freezes(self)
    }
    fn held(&self) -> &HeldEntries {
        Self::held(self)
    }
    fn install_on(
        &mut self,
        threads: Threads,
        bytes: &[u8],
        resolve: &Resolve<'_>,
    ) -> Result<(), SnapshotError> {
        Self::install_on(self, threads, bytes, resolve)
    }
    fn is_due(&self, after: u64, through: u64) -> bool {
        Self::is_due(self, after, through)
    }
    fn last_digest(&self) -> (Index, u32) {
        Self::last_digest(self)
    }
    fn listen(&mut self, listening: bool) {
        Self::listen(self, listening);
    }
    fn next_due(&self) -> Option<u64> {
        Self::next_due(self)
    }
    fn sessions(&self) -> &Sessions {
        Self::sessions(self)
    }
    fn snapshot_size(&self) -> u64 {
        M::hooks().snapshot_size(self.machine())
    }
    fn take_touched(&mut self) -> Vec<Topic> {
        Self::take_touched(self)
    }
    fn time(&self) -> u64 {
        Self::time(self)
    }
    fn upkeep(&self, upkeep: &Upkeep<'_>) -> Vec<(Vec<u8>, CompactionMode)> {
        let commands = self.machine().upkeep(upkeep);
        commands.iter().map(|command| (M::Codec::encode(command), M::mode(command))).collect()
    }
    #[cfg(feature = "planted-bugs")]
    fn plant(&mut self, bug: Option<crate::Bug>) {
        Self::plant(self, bug);
    }
}

impl dyn Replica {
    /// Returns the executor of this state machine, or `None` if it is another's.
    pub(crate) fn of<M: StateMachine>(&self) -> Option<&Executor<M>> {
        (self as &dyn Any).downcast_ref()
    }

    /// Returns the state machine, if it is of this type.
    pub(crate) fn machine_mut<M: StateMachine>(&mut self) -> Option<&mut M> {
        Some(&mut (self as &mut dyn Any).downcast_mut::<Executor<M>>()?.machine)
    }
}

/// A type of state machine: it creates machines, and checks their operations.
#[derive(Clone)]
pub struct MachineType {
    create: Arc<dyn Fn() -> Box<dyn Replica> + Send + Sync>,
    traits: fn(&[u8]) -> Option<Traits>,
    may_read: fn(&[u8]) -> bool,
    subjects: fn(&[u8], &mut Subjects),
    query_subjects: fn(&[u8], &mut Subjects),
    is_query: fn(&[u8]) -> bool,
    refusal: fn(&[u8]) -> Option<Refusal>,
    /// See [`Hooks::checks_first_snapshot`](super::Hooks::checks_first_snapshot).
    pub(crate) checks_first_snapshot: bool,
    memory: u64,
}

impl std::fmt::Debug for MachineType {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MachineType").finish_non_exhaustive()
    }
}

impl MachineType {
    /// Returns the type of the machines that `make` creates in their initial state, which must be
    /// the same on each server and in each call.
    pub fn new<M: StateMachine>(make: impl Fn() -> M + Send + Sync + 'static) -> Self {
        let make = Arc::new(make);
        Self {
            create: Arc::new(move || {
                let mut executor = Executor::of_log(make());
                executor.make = Some(make.clone());
                Box::new(executor)
            }),
            memory: u64::MAX,
            traits: |command| M::hooks().decode_new(command)?.traits(),
            may_read: |command| M::hooks().may_read(command),
            subjects: |command, subjects| {
                let command =
                    M::hooks().decode_new(command).filter(|command| command.traits().is_some());
                command.inspect(|command| command.add_subjects(subjects));
            },
            query_subjects: |query, subjects| M::hooks().add_query_subjects(query, subjects),
            is_query: |query| M::Codec::decode::<M::Query>(query).is_some(),
            refusal: |output| M::hooks().refusal(output),
            checks_first_snapshot: M::hooks().checks_first_snapshot(),
        }
    }

    /// Creates an executor that has applied no entries of a log.
    pub(crate) fn create(&self, log: Option<LogReader>) -> Box<dyn Replica> {
        let mut executor = (self.create)();
        executor.limit_memory(self.memory);
        if let Some(log) = log {
            executor.read_from(log.into());
        }
        executor
    }

    /// Sets the memory limit of the process, in bytes, for the machines that are created.
    pub fn limit_memory(&mut self, bytes: u64) {
        self.memory = bytes;
    }

    /// Returns the traits of a command, or `None` if the machine does not accept these bytes.
    #[must_use]
    pub fn traits(&self, operation: &[u8]) -> Option<Traits> {
        (self.traits)(operation)
    }

    /// See [`Hooks::may_read`](super::Hooks::may_read).
    pub(crate) fn may_read(&self, operation: &[u8]) -> bool {
        (self.may_read)(operation)
    }

    /// Adds the keys and locks that a command is about, if the machine accepts it.
    pub fn add_subjects(&self, operation: &[u8], subjects: &mut Subjects) {
        (self.subjects)(operation, subjects);
    }

    /// Adds the keys and locks that a query of the store is about.
    pub fn add_query_subjects(&self, query: &[u8], subjects: &mut Subjects) {
        (self.query_subjects)(query, subjects);
    }

    /// Returns the refusal for a command or a registration that the machine has declined.
    #[must_use]
    pub fn refusal(&self, outcome: &Outcome) -> Option<Refusal> {
        if let Outcome::Output(output) = outcome { (self.refusal)(output) } else { None }
    }

    /// Returns whether the bytes encode a query of the machine.
    #[must_use]
    pub fn is_query(&self, operation: &[u8]) -> bool {
        (self.is_query)(operation)
    }
}
