//! Operations that a state machine gained after its `Command` and `Query` types were released.
//! Only the store has any, so this interface is internal.

use super::principals::Principals;
use super::{Commit, Context, Sessions, StateMachine, Upkeep};
use copycat_protocol::access::{Access, AccessError, Rights};
use copycat_protocol::audit::Subjects;
use copycat_protocol::{Index, SessionId};

/// The further operations of the machine `M`, and its right to decline any command.
///
/// [`StateMachine::accept_encoded`] and [`StateMachine::effort`] work on bytes, and cover these
/// operations too. All bytes may be malformed.
pub trait Extension<M: StateMachine>: Sync {
    /// Returns whether an encoded command or query is meant for this extension.
    fn claims(&self, operation: &[u8]) -> bool;

    /// Returns whether a command can be decoded.
    fn is_command(&self, command: &[u8]) -> bool;

    /// Returns whether a query can be decoded.
    fn is_query(&self, query: &[u8]) -> bool;

    /// See [`StateMachine::frees`].
    fn frees(&self, command: &[u8]) -> bool;

    /// Returns whether a command only renews a session. A leader reserves places for these.
    fn keeps_alive(&self, _command: &[u8]) -> bool {
        false
    }

    /// Adds the keys and locks of a command to an audit record.
    fn add_subjects(&self, command: &[u8], subjects: &mut Subjects);

    /// Adds the keys and locks of a query of any kind to an audit record.
    fn add_query_subjects(&self, query: &[u8], subjects: &mut Subjects);

    /// Returns whether a command of any kind may have an answer of many kilobytes if it is applied
    /// next. The result must be deterministic.
    fn returns_much(
        &self,
        machine: &M,
        command: &[u8],
        session: SessionId,
        context: &Context<M::Event>,
    ) -> bool;

    /// Checks the rights that a command needs, before it is logged and when it is applied.
    ///
    /// # Errors
    /// Returns the missing right.
    fn authorize(&self, machine: &M, command: &[u8], rights: Rights<'_>)
    -> Result<(), AccessError>;

    /// Applies a command. Returns its encoded output, or `None` if it is malformed.
    fn apply(
        &self,
        machine: &mut M,
        commit: Commit<&[u8]>,
        context: &mut Context<M::Event>,
    ) -> Option<Vec<u8>>;

    /// Returns the encoded answer to a query, or `None` if it is malformed.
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

    /// Is called when [`Context::level`] has risen.
    fn upgrade(&self, machine: &mut M, context: &mut Context<M::Event>);

    /// Is called for each configuration, with its members. Those that are available have `true`.
    fn configure(&self, machine: &mut M, members: &[(u64, bool)], context: &mut Context<M::Event>);

    /// Is called when roles or tokens have changed, with the tables before and after.
    fn change_access(&self, machine: &mut M, tables: [&Access; 2], context: &mut Context<M::Event>);

    /// Returns the reason why a leader should not log a command of any kind, if there is one.
    /// `memory` is that of the smallest member in bytes. The result need not be deterministic.
    fn decline_command(&self, machine: &M, command: &[u8], memory: u64) -> Option<Vec<u8>>;

    /// Returns the reason why the token with this name may not have another session beside `open`
    /// ones, if there is one.
    fn decline_session(&self, machine: &M, token: Option<&str>, open: u64) -> Option<Vec<u8>>;

    /// Returns whether an output is such a reason, or one of [`Context::decline`].
    fn is_declined(&self, output: &[u8]) -> bool;
}

/// The state beside the machine that a query of an [`Extension`] may read.
#[derive(Debug)]
#[non_exhaustive]
pub struct QueryContext<'a> {
    /// The last applied index.
    pub index: Index,
    /// The log time of that entry in milliseconds.
    pub time: u64,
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
