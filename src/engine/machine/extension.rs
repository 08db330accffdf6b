//! The interface of a state machine that has outgrown its released `Command` and `Query` types, and
//! so decodes its own operations. Only the store does, so this interface is internal.

use super::principals::{Principal, Principals};
use super::values::ValueReader;
use super::{Commit, Context, Sessions, StateMachine, Upkeep};
use copycat_protocol::access::{Access, AccessError, Rights};
use copycat_protocol::audit::Subjects;
use copycat_protocol::internal::SessionFields;
use copycat_protocol::{Index, SessionId};

/// The way of all commands to the machine `M`, and of the queries that its `Query` type lacks.
///
/// [`StateMachine::accept_encoded`] and [`StateMachine::effort`] work on bytes, and cover these
/// operations too. All bytes may be malformed.
pub trait Extension<M: StateMachine>: Sync {
    /// Decodes a command.
    fn decode<'a>(&self, command: &'a [u8]) -> Option<Box<dyn Decoded<M> + 'a>>;

    /// Returns whether the bytes encode one of the further queries.
    fn is_query(&self, query: &[u8]) -> bool;

    /// Adds the keys and locks of a query of any kind to an audit record.
    fn add_query_subjects(&self, query: &[u8], subjects: &mut Subjects);

    /// Returns the encoded answer to one of the further queries, or `None` for other bytes.
    ///
    /// # Errors
    /// Returns the missing right.
    fn query(
        &self,
        machine: &M,
        query: &[u8],
        context: &QueryContext<'_>,
    ) -> Result<Option<Vec<u8>>, AccessError>;

    /// Works like [`StateMachine::upkeep`], and returns encoded commands.
    fn upkeep(&self, machine: &M, upkeep: &Upkeep<'_>) -> Vec<Vec<u8>>;

    /// Returns the index up to which all that the machine has released or forgotten must leave the
    /// disks soon, or 0.
    fn erased(&self, machine: &M) -> Index;

    /// Estimates the bytes that the live data and the history take on the disk.
    fn disk_bytes(&self, machine: &M) -> [u64; 2];

    /// Tells the machine the memory limit of its process, in bytes.
    fn limit_memory(&self, machine: &mut M, bytes: u64);

    /// Gives the machine the reader of the values that it leaves in the log.
    fn read_from(&self, machine: &mut M, reader: ValueReader);

    /// Returns whether it has left any there.
    fn has_logged_values(&self, machine: &M) -> bool;

    /// Returns false if a command reads no such value in any state.
    fn may_read(&self, command: &[u8]) -> bool;

    /// [Touches](ValueReader::touch) those that a command would probably read if it came next.
    fn read_ahead(&self, machine: &M, command: &[u8]);

    /// Returns the reason why that memory is too little for the next entry, if it is.
    fn shortage(&self, machine: &M, command: &dyn Fn() -> Option<Vec<u8>>) -> Option<String>;

    /// Tells the machine of a change in the engine's replicated state.
    fn notify(&self, machine: &mut M, notice: Notice<'_>, context: &mut Context<M::Event>);

    /// Returns the reason why a leader should not log a command, if there is one. The result need
    /// not be deterministic.
    fn decline_command(&self, machine: &M, command: &[u8], room: Capacity) -> Option<Vec<u8>>;

    /// Returns the reason why the token with this name may not have another session beside `open`
    /// ones, if there is one.
    fn decline_session(&self, machine: &M, token: Option<&str>, open: u64) -> Option<Vec<u8>>;

    /// Returns whether an output is such a reason, or one of [`Context::decline`].
    fn is_declined(&self, output: &[u8]) -> bool;
}

/// The sizes of a cluster in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    /// The memory of the smallest voter.
    pub memory: u64,
    /// The disk that a majority of the voters has for the state, if that is known.
    pub disk: Option<u64>,
}

/// A command that an [`Extension`] has decoded.
pub trait Decoded<M: StateMachine> {
    /// See [`StateMachine::accepts`].
    fn is_valid(&self) -> bool;

    /// See [`StateMachine::frees`].
    fn frees(&self) -> bool;

    /// Returns whether it only renews sessions. A leader reserves slots for these.
    fn keeps_alive(&self) -> bool;

    /// Adds its keys and locks to an audit record.
    fn audit(&self, subjects: &mut Subjects);

    /// Returns whether its answer may have many kilobytes if it is applied next. The result must be
    /// deterministic.
    fn returns_much(&self, machine: &M, session: SessionId, context: &Context<M::Event>) -> bool;

    /// Checks the caller's rights, before the command is logged and when it is applied.
    ///
    /// # Errors
    /// Returns the missing right.
    fn authorize(&self, machine: &M, caller: &Principal<'_>) -> Result<(), AccessError>;

    /// Applies it, and returns its encoded output. The commit has the bytes that were decoded.
    fn apply(&self, machine: &mut M, commit: Commit<&[u8]>, to: &mut Context<M::Event>) -> Vec<u8>;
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
    /// A session was registered with these properties.
    Registered(SessionId, &'a SessionFields),
}

/// The state beside the machine that a query of an [`Extension`] may read.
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
    /// Returns the name of each token with the number of its open sessions. Callers without a token
    /// have no name.
    pub fn open_sessions(&self) -> impl Iterator<Item = (Option<&str>, u64)> {
        let named = self.principals.access.tokens().map(|it| (Some(it.name.as_str()), it.id));
        let all = named.chain([(None, copycat_protocol::access::ANONYMOUS)]);
        all.map(|(name, token)| (name, self.principals.open_sessions(token, self.sessions)))
    }
}
