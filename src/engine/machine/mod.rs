//! State machines: the trait that user code implements, and the executor that applies committed
//! entries to it.

mod access;
mod backup_pieces;
mod codec;
mod command_sessions;
mod commit;
mod effort;
mod executor;
mod frozen;
mod held_entries;
pub mod hooks;
mod persistence;
mod queries;
pub mod replay;
mod replica;
pub mod restored;
mod sessions;
pub mod skim;
mod snapshot;
pub mod testing;
#[cfg(test)]
mod tests;
mod timers;
mod upkeep;
pub mod values;

pub use crate::threads::Threads;
pub(crate) use access::changed_access;
pub use access::{Principal, plain};
pub use codec::{
    Bincode, Codec, Json, decode_operation, decode_output, decode_query_output, encode_operation,
    unreadable,
};
pub use commit::{Commit, Context, Held, Later, Topic};
pub use effort::total_effort;
pub(crate) use executor::DIGEST_EVERY;
pub use executor::{Applied, ApplyError, Executor};
pub use frozen::{FrozenExecutor, access_and_time, renumber_state, sessions_and_machine};
pub(crate) use held_entries::HeldEntries;
pub use hooks::{Capacity, Decoded, Hooks, Notice, QueryContext, Traits};
pub use persistence::Persistence;
pub use replica::MachineType;
pub(crate) use replica::Replica;
pub(crate) use snapshot::operation_in;
pub use snapshot::{Frozen, Resolve, SnapshotError, SnapshotReader, SnapshotWriter, operation};
pub use timers::{Timer, TimerId};
pub use upkeep::Upkeep;

pub use crate::sessions::Sessions;
pub use copycat_protocol::{Ask, CompactionMode, Outcome, SessionId};
use serde::{Serialize, de::DeserializeOwned};

/// The name of the [figure](StateMachine::figures) that says how many bytes of the log are needed
/// by held entries.
pub const HELD_BYTES: &str = "held_bytes";

/// The [effort](StateMachine::effort) from which a server applies an entry on another thread. It
/// stands for a few milliseconds.
pub const GREAT_EFFORT: u64 = 2048;

/// A call of a state machine whose [effort](StateMachine::effort) is asked for.
#[derive(Clone, Copy, Debug)]
pub enum Task<'a> {
    /// An encoded command, which may be malformed.
    Command(&'a [u8]),
    /// An encoded query, which may be malformed.
    Query(&'a [u8]),
    /// The end of a session.
    Close(SessionId),
    /// A timer that is due.
    Timer(&'a Timer),
}

/// A replicated state machine.
///
/// Every server applies the same commands in the same order. Everything that changes state or
/// answers a command must therefore be *deterministic*: a function of the state and the [`Commit`],
/// never of a clock, a random number, a hash map's order or a local setting. A failed operation
/// returns an [`Output`](Self::Output) like any other.
///
/// # The log and the state
/// The log drops entries once a snapshot is durable, except for entries that the machine *holds*
/// ([`Context::hold`]), which stay until it releases them. [`PERSISTENCE`](Self::PERSISTENCE) says
/// how the state gets into the snapshot. With [`freeze`](Self::freeze), a machine writes it itself.
/// Where the state is just the content of a held entry, it may write a reference to that instead.
///
/// With [`Persistence::HELD_ENTRIES`], a machine consists of its held entries. They are applied
/// again to a machine in its initial state, in order and each at its own log time. Their answers,
/// events and timers are discarded, since they took effect the first time. That needs more than
/// determinism: **its state must be a function of the entries that it holds, in their order**.
/// - The effect of an entry must not depend on an entry that was released or was never held. A
///   counter that holds only the latest increment breaks this rule. So does a conditional write,
///   unless it has the same effect without the condition once it was carried out.
/// - The machine may hold entries in `apply` only. Timers and ending sessions may change the state
///   only by releasing entries, and only by what is undone when those entries are gone.
/// - `apply` must not check whether a session is open, and not use [`Context::settings`],
///   [`Context::event_bytes`] or [`Context::author`]. Whether [`Context::publish_with`] creates an
///   event must not matter, nor whether [`Context::try_publish`] sends one.
///
/// [`replay`] finds machines that break these rules; [`testing`] drives a machine by hand.
///
/// # Changing a state machine
/// Commands stay in the log, and outputs and events in snapshots, for as long as they are needed.
/// During a rolling upgrade, servers and clients of both versions work together. Hence these rules:
/// - **The effect and the output of a logged command never change.** All servers must reach the
///   same state, whatever version they run and whether they apply the log or install a snapshot.
///   For new behaviour, add a new command and keep the old one as it is.
/// - **Types only grow.** With [`Bincode`], add new variants at the end of an enum, and do not
///   change structs or the fields of a variant. With [`Json`], add new variants anywhere, and new
///   fields with `#[serde(default)]`. Do not rename anything without an alias, and do not use
///   `deny_unknown_fields`, which forbids new fields.
/// - **Upgrade servers before clients.** A command that a server cannot read has no effect there.
///   If other servers apply it, the states differ and that server stops. So upgrade the servers one
///   by one, and send a new command only when all servers that keep the state know it.
/// - Return new outputs only for new commands, and send new events only to sessions that requested
///   them by a new command. Then no old client receives something that it cannot read.
/// - Queries and their answers are never stored, so they may change more freely. But servers of
///   both versions answer them during an upgrade.
/// - Write a version number at the start of a snapshot, and let [`install`](Self::install) read
///   every version that ever existed. An old server that receives the snapshot of a new one stops
///   with [`SnapshotError::Version`] until it is upgraded.
/// - Encoded values must be the same on every server. Do not use hash maps in outputs and events,
///   since their order differs.
///
/// # Panics
/// A panic in any of these methods stops the server. It leaves no half-applied state behind, since
/// the state is rebuilt from snapshot and log.
pub trait StateMachine: Sized + Send + 'static {
    /// The encoding of all the types below. It never changes. Use [`Bincode`] unless there is a
    /// reason for another one.
    type Codec: Codec;
    /// The commands, which change the state.
    type Command: Serialize + DeserializeOwned + Send;
    /// The queries, which only read the state.
    type Query: Serialize + DeserializeOwned + Send;
    /// The output of a command.
    type Output: Serialize + DeserializeOwned + Send;
    /// The answer to a query.
    type Answer: Serialize + DeserializeOwned + Send;
    /// The events that are sent to sessions.
    type Event: Serialize + DeserializeOwned + Send;

    /// The way in which the state survives a restart. A machine names [`Persistence::SERDE`] or
    /// [`Persistence::HELD_ENTRIES`] here, or it implements both [`freeze`](Self::freeze) and
    /// [`install`](Self::install). One that does neither does not compile:
    ///
    /// ```compile_fail,E0080
    /// # use copycat_engine::machine::{testing::Driven, *};
    /// struct Sum(u64);
    ///
    /// impl StateMachine for Sum {
    /// #   type Codec = Bincode;
    /// #   type Command = u64;
    /// #   type Query = ();
    /// #   type Output = ();
    /// #   type Answer = u64;
    /// #   type Event = ();
    ///     fn apply(&mut self, commit: Commit<u64>, _: &mut Context<()>) {
    ///         self.0 += commit.operation;
    ///     }
    ///
    ///     fn query(&self, (): ()) -> u64 {
    ///         self.0
    ///     }
    /// }
    /// # Driven::new(Sum(0));
    /// ```
    ///
    /// Nor does one that writes snapshots and cannot read them:
    ///
    /// ```compile_fail,E0080
    /// # use copycat_engine::machine::*;
    /// # struct Sum(u64);
    /// # impl Frozen for Sum { fn write(&self, to: &mut SnapshotWriter) { to.write(&self.0) } }
    /// impl StateMachine for Sum {
    /// #   type Codec = Bincode;
    /// #   type Command = u64;
    /// #   type Query = ();
    /// #   type Output = ();
    /// #   type Answer = u64;
    /// #   type Event = ();
    /// #   fn apply(&mut self, _: Commit<u64>, _: &mut Context<()>) {}
    /// #   fn query(&self, (): ()) -> u64 { self.0 }
    ///     fn freeze(&self) -> Option<Box<dyn Frozen>> {
    ///         Some(Box::new(Sum(self.0)))
    ///     }
    /// }
    /// # MachineType::new(|| Sum(0));
    /// ```
    const PERSISTENCE: Persistence<Self> = Persistence::OWN_SNAPSHOTS;

    /// Returns whether clients may send this command. Others are refused before they are logged.
    ///
    /// Each server applies each logged command, now and at later starts, so one that takes more
    /// memory or time than a server has ends all of them for good. Refuse such commands here, by
    /// what the command alone says. `apply` must still carry them out, since a log may have them.
    fn accepts(_command: &Self::Command) -> bool {
        true
    }

    /// Returns the compaction mode of a command's entry, which decides when the log may drop it.
    /// The leader calls this when it logs the command, and records the result in the entry.
    fn mode(_command: &Self::Command) -> CompactionMode {
        CompactionMode::Default
    }

    /// Applies a command. If the machine does not hold the entry here, the entry counts as
    /// released.
    fn apply(
        &mut self,
        commit: Commit<Self::Command>,
        context: &mut Context<Self::Event>,
    ) -> Self::Output;

    /// Estimates the effort of a task in steps of a microsecond or two, such as changed keys and
    /// events. Counting may stop at [`GREAT_EFFORT`]. A server applies such an entry on another
    /// thread, so that heartbeats continue. Costly commands and queries take turns, so that others
    /// pass them. This is called for each request and entry, and must have no effect.
    fn effort(&self, _task: Task<'_>) -> u64 {
        0
    }

    /// Answers a query from the current state.
    fn query(&self, query: Self::Query) -> Self::Answer;

    /// Called when a timer set by [`Context::schedule`] is due.
    fn timer(&mut self, _timer: Timer, _context: &mut Context<Self::Event>) {}

    /// Called when a session was registered.
    ///
    /// In this callback and the following ones, as in [`apply`](Self::apply), the set of open
    /// sessions is already as the entry leaves it. If one entry ends several sessions, none of them
    /// is open when the machine is notified of the first.
    fn register(&mut self, _session: SessionId, _context: &mut Context<Self::Event>) {}
    /// Called when a session was closed by its client, before [`close`](Self::close).
    fn unregister(&mut self, _session: SessionId, _context: &mut Context<Self::Event>) {}
    /// Called when a session was expired by the leader, before [`close`](Self::close).
    fn expire(&mut self, _session: SessionId, _context: &mut Context<Self::Event>) {}
    /// Called when a session has ended, for any reason.
    fn close(&mut self, _session: SessionId, _context: &mut Context<Self::Event>) {}

    /// Returns commands that free space, if the state takes more than it should. A leader calls
    /// this at most once per heartbeat, when the commands of the last call are applied, and logs
    /// them with all rights and without a session. [`accepts`](Self::accepts) is not asked.
    ///
    /// The choice need not be deterministic, but the commands must be. They may be applied to a
    /// later state, or never.
    fn upkeep(&self, _upkeep: &Upkeep<'_>) -> Vec<Self::Command> {
        Vec::new()
    }

    /// Returns the interface by which the engine reaches the rights, quotas and values of Copycat's
    /// own store. Other machines leave it as it is.
    #[must_use]
    fn hooks() -> &'static dyn Hooks<Self> {
        &hooks::NoHooks
    }

    /// Returns figures about the state for monitoring, each with a name like `open_orders`. A
    /// server's `/metrics` shows them, and [`HELD_BYTES`] as a part of the log's size. This is
    /// called some twenty times a second between two entries, so it must not walk the state.
    fn figures(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }

    /// Returns a frozen copy of the whole state, which is written in the background. Applying
    /// entries waits for this call, so it must be cheap, as it is with persistent maps.
    ///
    /// Returning `None`, which a machine must then always do, means that the machine is rebuilt
    /// from its held entries.
    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        const {
            assert!(
                !Self::PERSISTENCE.needs_own_code(),
                "this state machine would lose its state at a restart: add `const PERSISTENCE: \
                 Persistence<Self> = Persistence::SERDE;` if it is Clone, Serialize and \
                 Deserialize, or `= Persistence::HELD_ENTRIES;` if it is rebuilt from the entries \
                 that it holds, or implement `freeze` and `install`"
            );
        }
        Self::PERSISTENCE.freeze(self)
    }

    /// Resets the machine to its initial state. Called for a machine that is rebuilt from its held
    /// entries, when a snapshot replaces those that it has applied.
    ///
    /// # Errors
    /// With [`SnapshotError::NotSupported`], the server creates a new machine instead. With any
    /// other error, it stops.
    fn clear(&mut self) -> Result<(), SnapshotError> {
        Err(SnapshotError::NotSupported)
    }

    /// Replaces the state by that of a snapshot. A large machine should drop its old state first,
    /// so that it does not need the memory of both.
    ///
    /// # Errors
    /// If the snapshot does not belong to this machine. The state may then be anything, so the
    /// server stops.
    fn install(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        const {
            assert!(
                !Self::PERSISTENCE.needs_own_code(),
                "this state machine could not read its snapshots: implement `install` beside \
                 `freeze`, or remove `freeze` and add `const PERSISTENCE: Persistence<Self> = \
                 Persistence::SERDE;` (or `HELD_ENTRIES`)"
            );
        }
        Self::PERSISTENCE.read(reader).map(|state| *self = state)
    }
}
