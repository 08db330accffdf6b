//! The interface between the engine and Copycat's own store, beyond that of any state machine. It
//! is internal, and may change in any release.

use super::access::{Principal, Principals};
use super::values::ValueReader;
use super::{Codec, Commit, CompactionMode, Context, Sessions, StateMachine, Task};
use copycat_protocol::access::{Access, AccessError, Right, Rights};
use copycat_protocol::audit::Subjects;
use copycat_protocol::ranges::KeyRange;
use copycat_protocol::{Index, Refusal, SessionId};

/// The engine's way to the commands and queries of the machine `M`. The defaults are right for a
/// machine that knows nothing of rights, quotas and feature levels. All bytes may be malformed.
pub trait Hooks<M: StateMachine>: Sync {
    /// Decodes a command that may be in a log.
    fn decode<'a>(&self, command: &'a [u8]) -> Option<Box<dyn Decoded<M> + 'a>> {
        Some(Box::new(Plain::<M>(M::Codec::decode(command)?)))
    }

    /// Decodes a client's command. It may give up on one that could never be valid.
    fn decode_new<'a>(&self, command: &'a [u8]) -> Option<Box<dyn Decoded<M> + 'a>> {
        self.decode(command)
    }

    /// Answers a query with the caller's rights. Returns `None` if the query is not valid.
    ///
    /// # Errors
    /// Returns the missing right.
    fn query(
        &self,
        machine: &M,
        query: M::Query,
        context: &QueryContext<'_>,
    ) -> Result<Option<M::Answer>, AccessError> {
        context.rights.check_range(&KeyRange::default(), Right::Read)?;
        Ok(Some(machine.query(query)))
    }

    /// Returns the [effort](StateMachine::effort) of a query by a caller with these rights.
    fn query_effort(&self, machine: &M, query: &[u8], _rights: Rights<'_>) -> u64 {
        machine.effort(Task::Query(query))
    }

    /// Returns whether a caller with these rights may get an event of its session.
    fn may_get_event(&self, _event: &[u8], rights: Rights<'_>) -> bool {
        rights.check_range(&KeyRange::default(), Right::Read).is_ok()
    }

    /// Adds the keys and locks of a query to an audit record.
    fn add_query_subjects(&self, _query: &[u8], _subjects: &mut Subjects) {}

    /// Returns whether a server proves that it can read its first snapshot, before it keeps that.
    fn checks_first_snapshot(&self) -> bool {
        true
    }

    /// Estimates the size of a snapshot in bytes. If that falls far, the next snapshot does not
    /// wait for the log to grow.
    fn snapshot_size(&self, _machine: &M) -> u64 {
        0
    }

    /// Returns the index up to which all that the machine has released or forgotten must leave the
    /// disks soon, or 0.
    fn erased(&self, _machine: &M) -> Index {
        0
    }

    /// Estimates the bytes that the live data and the history take on the disk.
    fn disk_bytes(&self, machine: &M) -> [u64; 2] {
        let held = machine.figures().into_iter().find(|&(name, _)| name == super::HELD_BYTES);
        [held.map_or(0, |(_, bytes)| bytes), 0]
    }

    /// Tells the machine the memory limit of its process, in bytes.
    fn limit_memory(&self, _machine: &mut M, _bytes: u64) {}

    /// Returns the reason why that memory is too little for the next entry, if it is.
    fn shortage(&self, _machine: &M, _command: &dyn Fn() -> Option<Vec<u8>>) -> Option<String> {
        None
    }

    /// Gives the machine the reader of the values that it leaves in the log.
    fn read_from(&self, _machine: &mut M, _reader: ValueReader) {}

    /// Returns whether it has left any there.
    fn has_logged_values(&self, _machine: &M) -> bool {
        false
    }

    /// Returns false if a command reads no such value in any state.
    fn may_read(&self, _command: &[u8]) -> bool {
        false
    }

    /// [Touches](ValueReader::touch) those that a command would probably read if it came next.
    fn read_ahead(&self, _machine: &M, _command: &[u8]) {}

    /// Returns the first keys whose values are in an entry.
    fn keys_in(&self, _machine: &M, _entry: Index) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Returns the commands after which the machine no longer holds a damaged entry, if there are
    /// any. `copies` are the members' damaged data of that entry.
    fn forfeit(&self, _machine: &M, _entry: Index, _copies: &[&[u8]]) -> Vec<Vec<u8>> {
        Vec::new()
    }

    /// Returns whether a command is the last of those for an entry.
    fn is_forfeit(&self, _command: &[u8], _entry: Index) -> bool {
        false
    }

    /// Returns the number of keys whose values are lost, and the first of them.
    fn lost_keys(&self, _machine: &M) -> (u64, Vec<Vec<u8>>) {
        (0, Vec::new())
    }

    /// Tells the machine of a change in the engine's replicated state.
    fn notify(&self, _machine: &mut M, _notice: Notice<'_>, _context: &mut Context<M::Event>) {}

    /// Returns the output with which a leader declines a command instead of logging it, if it does.
    /// The result need not be deterministic.
    fn decline_command(
        &self,
        _machine: &M,
        _command: &[u8],
        _capacity: Capacity,
        _level: u32,
    ) -> Option<Vec<u8>> {
        None
    }

    /// Does the same for another session of the token with this name, which has `open` ones.
    fn decline_session(&self, _machine: &M, _token: Option<&str>, _open: u64) -> Option<Vec<u8>> {
        None
    }

    /// Returns the refusal that an output stands for, if its request was declined. Such an output
    /// is not kept for repeats.
    fn refusal(&self, _output: &[u8]) -> Option<Refusal> {
        None
    }
}

/// The default hooks.
pub(super) struct NoHooks;

impl<M: StateMachine> Hooks<M> for NoHooks {}

/// The sizes of a cluster in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// The memory of the smallest voter.
    pub memory: u64,
    /// The disk that a majority of the voters has for the state, if that is known.
    pub disk: Option<u64>,
}

/// The facts about a valid command that do not depend on the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Traits {
    /// See [`StateMachine::mode`].
    pub mode: CompactionMode,
    /// The feature level from which it may be logged.
    pub level: u32,
    /// True if it only frees space, or ends something that a client owns. Such commands are
    /// accepted while the disk is full, as long as the reserve lasts.
    pub frees: bool,
    /// True if it only renews sessions. A leader reserves slots for these.
    pub keeps_alive: bool,
}

/// A command that [`Hooks`] have decoded.
pub trait Decoded<M: StateMachine> {
    /// Returns its traits, or `None` if clients may not send it.
    fn traits(&self) -> Option<Traits>;

    /// Adds its keys and locks to an audit record.
    fn add_subjects(&self, subjects: &mut Subjects);

    /// Returns whether its answer may have many kilobytes if it is applied next. The result must be
    /// deterministic.
    fn returns_much(&self, machine: &M, session: SessionId, context: &Context<M::Event>) -> bool;

    /// Checks the caller's rights, before the command is logged and when it is applied.
    ///
    /// # Errors
    /// Returns the missing right.
    fn authorize(&self, machine: &M, caller: &Principal<'_>) -> Result<(), AccessError>;

    /// Applies it. The commit has the bytes that were decoded.
    fn apply(
        self: Box<Self>,
        machine: &mut M,
        commit: Commit<&[u8]>,
        context: &mut Context<M::Event>,
    ) -> M::Output;
}

/// A command of a machine with the default hooks. It needs the right to write all keys.
struct Plain<M: StateMachine>(M::Command);

impl<M: StateMachine> Decoded<M> for Plain<M> {
    fn traits(&self) -> Option<Traits> {
        let mode = M::accepts(&self.0).then(|| M::mode(&self.0))?;
        let frees = mode == CompactionMode::Tombstone;
        Some(Traits { mode, level: crate::OLDEST_LEVEL, frees, keeps_alive: false })
    }

    fn add_subjects(&self, subjects: &mut Subjects) {
        subjects.add("prefix", &[]);
    }

    fn returns_much(&self, _: &M, _: SessionId, _: &Context<M::Event>) -> bool {
        false
    }

    fn authorize(&self, _: &M, caller: &Principal<'_>) -> Result<(), AccessError> {
        caller.rights.check_range(&KeyRange::default(), Right::Write)
    }

    fn apply(
        self: Box<Self>,
        machine: &mut M,
        Commit { index, time, session, .. }: Commit<&[u8]>,
        context: &mut Context<M::Event>,
    ) -> M::Output {
        machine.apply(Commit { index, time, session, operation: self.0 }, context)
    }
}

/// A change in the engine's replicated state.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// [`Context::level`] has risen.
    Upgraded,
    /// A configuration has these members. Those that are available have `true`.
    Members(&'a [(u64, bool)]),
    /// Roles or tokens have changed. These are the tables before and after.
    Access([&'a Access; 2]),
    /// A command has given a session more tokens.
    Widened {
        /// The session.
        session: SessionId,
        /// Its rights so far, unless none of its tokens was live.
        before: Option<Rights<'a>>,
        /// Its rights from now on.
        after: Rights<'a>,
    },
    /// A new leader's wall clock has this Unix time in milliseconds.
    Clock(u64),
    /// A session was registered with these properties.
    Registered(SessionId, &'a [SessionId]),
}

/// The state beside the machine that a query of [`Hooks`] may read.
#[derive(Debug)]
#[non_exhaustive]
pub struct QueryContext<'a> {
    /// The last applied index.
    pub index: Index,
    /// The log time of that entry in milliseconds.
    pub time: u64,
    /// The feature level in use.
    pub level: u32,
    /// The caller's rights.
    pub rights: Rights<'a>,
    /// The client sessions.
    pub sessions: &'a Sessions,
    pub(super) principals: &'a Principals,
}

impl QueryContext<'_> {
    /// Calls `query` without sessions, at an index and the newest feature level.
    pub fn detached<T>(
        index: Index,
        rights: Rights<'_>,
        query: impl FnOnce(&QueryContext<'_>) -> T,
    ) -> T {
        let (sessions, principals) = &Default::default();
        let time = 0;
        let level = crate::LEVEL;
        query(&QueryContext { index, time, level, rights, sessions, principals })
    }

    /// Returns the name of each token with the number of its open sessions. Callers without a token
    /// have no name.
    pub fn open_sessions(&self) -> impl Iterator<Item = (Option<&str>, u64)> {
        let named =
            self.principals.access.tokens().map(|token| (Some(token.name.as_str()), token.id));
        let all = named.chain([(None, copycat_protocol::access::ANONYMOUS)]);
        all.map(|(name, token)| (name, self.principals.open_sessions(token, self.sessions)))
    }
}
