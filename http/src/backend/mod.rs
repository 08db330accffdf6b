//! The port: the interface between this crate and the backend that stores the data.

mod backups;
mod cluster;
mod disks;
mod locks;
mod monitoring;
mod sessions;
mod snapshots;

pub use backups::{BackupFailure, BackupStatus, GoodBackup, ShippingFailure};
pub use cluster::{ClusterEvent, EntryView, Feed};
pub use copycat_protocol::changes::{ChangeKind, Changes, Follow, KeyChange};
pub use copycat_protocol::locks::{
    DelayState, HolderState, LockHolder, LockMode, LockState, LockValue, LockView, LockWaiter,
    Permits, WaiterState,
};
pub use copycat_protocol::ranges::{KeyRange, Scan};
pub use copycat_protocol::sessions::{Batch, Copies, EndReason, SessionError, SessionInfo};
pub use copycat_protocol::store::{
    Answer, Command, Condition, Event, Item, Listed, Listing, Operation, OperationOutput, Output,
    Predicate, Query, Target,
};
pub use copycat_protocol::{
    Caller, Change, ConfigurationError, Consistency, MemberType, NamedSettings, Poll, Read,
    Refusal, Reply, Setting,
};
pub use disks::{Damage, DamagedKey, DiskUsage};
pub use locks::{LockOutput, LockRequest, WatchedLock};
pub use monitoring::{
    BudgetUse, Distribution, Figures, FollowerStages, Inspection, Process, Report, SessionNote,
    Stages, Troubles,
};
pub use sessions::{EventPage, KeptAlive, Registered, SessionPage, SessionView};
pub use snapshots::{Backup, Compaction, SnapshotTaken};

use crate::status::{Checks, ClusterView, SegmentView, ServerView, SettingsView};
use async_trait::async_trait;
use copycat_protocol::access::{Access, AccessChange, Bearer, ClusterRight, Hash, TokenId};
use copycat_protocol::audit::Record;
use copycat_protocol::layout::Layout;
use copycat_protocol::limits::Usage;
use copycat_protocol::traffic::FolderSize;
use copycat_protocol::traffic::Traffic;
use copycat_protocol::{locks::NewSession, store::Locked};
use copycat_runtime::meter::Meter;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// A command or an event of any state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Told<T> {
    /// One of the state machine with keys and locks.
    Keys(T),
    /// One of another state machine, as JSON.
    Other(Value),
}

/// Result of waiting for a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Watched {
    /// The key, if it exists. It may lack its value if the wait timed out.
    pub item: Option<Item>,
    /// True if the awaited change happened, false if the wait timed out.
    pub changed: bool,
}

/// Error of a command or query of a state machine without keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unanswered {
    /// The state machine does not accept the operation, for this reason. Nothing was done.
    Unfit(String),
    /// The operation failed for another reason.
    Failed(Refusal),
}

/// A range of keys in one state, which outlasts the history.
#[async_trait]
pub trait KeyView: Send + Sync {
    /// Returns the index of the state.
    fn index(&self) -> u64;
    /// Returns a page with the caller's current rights, or `None` once the view has expired.
    async fn read(&self, scan: Scan) -> Option<Result<Answer, Refusal>>;
    /// Returns the largest folders, by the keys that the caller may read. This reads all keys.
    fn largest(&self, limit: usize) -> Option<Result<Vec<FolderSize>, Refusal>>;
}

/// The interface to keys and locks. The rules of [`Backend`] apply here too.
#[async_trait]
pub trait Keys: Send + Sync {
    /// Carries out a command.
    async fn command(
        &self,
        command: Command,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Output>, Refusal>;
    /// Requests a lock, and waits for it as long as the request allows. `timeout` applies to each
    /// step. The caller must have a session.
    async fn lock(
        &self,
        request: LockRequest,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<LockOutput>, Refusal>;
    /// Answers a query.
    async fn query(&self, query: Query, read: Read) -> Result<Reply<Answer>, Refusal>;
    /// Waits until a key changes at an index above `after` or, without `after`, until it exists,
    /// but no longer than `wait`. `read` sets the consistency of the first read; its timeout
    /// applies to that read only.
    async fn watch(
        &self,
        key: Vec<u8>,
        after: Option<u64>,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal>;
    /// Returns changes of keys as soon as there are any, or an empty page after `wait`. `read` sets
    /// the consistency of the first read.
    async fn changes(
        &self,
        follow: Follow,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Changes>, Refusal>;
    /// Estimates the bytes of the keys and values that a command would return now.
    fn reply_bytes(&self, command: &Command) -> Option<u64>;
    /// Works like [`changes`](Self::changes) for a stream that has got all up to `follow.after`.
    /// While that keeps up, it needs no history.
    async fn further_changes(
        &self,
        follow: Follow,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Changes>, Refusal>;
    /// Waits until a lock gets or loses a holder, or a holder changes its value, at an index above
    /// `after`. Without `after`, waits until a session holds the lock. `wait` and `read` are those
    /// of [`watch`](Self::watch).
    async fn watch_lock(
        &self,
        lock: Vec<u8>,
        after: Option<u64>,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<WatchedLock>, Refusal>;

    /// Works like [`watch`](Self::watch) for a caller that has seen the key exist at this version.
    /// Any other state is a change, even if the same entry has caused it.
    async fn watch_version(
        &self,
        key: Vec<u8>,
        version: u64,
        wait: Duration,
        read: Read,
    ) -> Result<Reply<Watched>, Refusal>;

    /// Waits until the server has been unready for longer than an election takes.
    async fn outage(&self);

    /// Requests a lock for a new session, which ends when it leaves that lock.
    async fn lock_in_new_session(
        &self,
        request: (LockRequest, NewSession),
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Locked<LockOutput>>, Refusal>;

    /// Returns a view at the index `at`, or else at or after that of a sequential read. Returns
    /// `None` if this server lacks that state, or has too many views.
    async fn view(&self, range: KeyRange, at: Option<u64>, read: Read) -> Option<Box<dyn KeyView>>;
}

/// The interface to tokens, roles and the audit log. The rules of [`Backend`] apply here too.
#[async_trait]
pub trait Auth: Send + Sync {
    /// Returns whether a caller without a token is certain to be let in.
    fn is_open(&self) -> bool;

    /// Recognises a caller by its secret or JWT, and checks its rate and its right to the cluster.
    /// Returns its token, if that is known, and the verdict.
    async fn admit(
        &self,
        secret: Option<&str>,
        need: ClusterRight,
    ) -> (Option<Bearer>, Result<(), Refusal>);

    /// Works like [`admit`](Self::admit) for a request that takes or downloads a backup.
    async fn admit_to_backup(&self, secret: Option<&str>) -> (Option<Bearer>, Result<(), Refusal>);

    /// Returns a backend whose requests are those of a token. It counts as a connection of that
    /// token until it is dropped.
    ///
    /// # Errors
    /// If the token has too many connections.
    fn acting(&self, token: &Bearer) -> Result<Arc<dyn Backend>, Refusal>;

    /// Works like [`acting`](Self::acting) for one request, beyond the token's connections.
    fn acting_once(&self, token: &Bearer) -> Result<Arc<dyn Backend>, Refusal>;

    /// Returns the roles and tokens as this server knows them, and the log time.
    fn table(&self) -> (Arc<Access>, u64);

    /// Changes roles or tokens.
    async fn change(&self, change: AccessChange, timeout: Duration) -> Result<Reply<()>, Refusal>;

    /// Waits until every member has applied all that this server knows to be committed, and
    /// `index`. Returns a member that has not done so in time, and why.
    async fn straggler(&self, index: u64, timeout: Duration) -> Option<(u64, String)>;

    /// Returns a new secret and its hash.
    ///
    /// # Errors
    /// If the system has no random numbers.
    fn new_secret(&self) -> Result<(String, Hash), Refusal>;

    /// Returns the public keys in a JWK Set, as the table keeps them.
    ///
    /// # Errors
    /// Returns the reason why it has none that can be used.
    fn public_keys(&self, set: &serde_json::Value) -> Result<Vec<String>, String>;

    /// Fetches the keys of an issuer, and waits a short time for that.
    async fn fetch_keys(&self, issuer: &str);

    /// Returns the reason why this server's last fetch of an issuer's keys has failed, if it has.
    fn failure_of_issuer(&self, issuer: &str) -> Option<String>;

    /// Returns the Unix times in milliseconds at which tokens were last used at this server.
    fn own_uses(&self) -> Vec<(TokenId, u64)>;

    /// Returns the same for all members that answer soon.
    async fn uses(&self) -> std::collections::BTreeMap<TokenId, u64>;

    /// Returns whether there is an audit log.
    fn is_audited(&self) -> bool;

    /// Adds a record to the audit log, without blocking.
    fn audit(&self, record: &Record);
}

/// The interface to the backend that stores the data.
///
/// Every future that is given a timeout completes within it by itself: this crate adds no second
/// timer. A future may be dropped early, when the client disconnects. That ends the wait, but never
/// cancels a submitted command.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Returns the interface to keys and locks, or `None` if the state machine has none. Without
    /// it, the API has no endpoints for them.
    fn keys(&self) -> Option<&dyn Keys>;
    /// Returns the interface to tokens, roles and the audit log.
    fn auth(&self) -> &dyn Auth;

    /// Carries out a command of any state machine.
    async fn command(
        &self,
        command: Value,
        caller: Caller,
        timeout: Duration,
    ) -> Result<Reply<Value>, Unanswered>;
    /// Answers a query of any state machine.
    async fn query(&self, query: Value, read: Read) -> Result<Reply<Value>, Unanswered>;
    /// Registers a session that ends after `session_timeout` without a keep-alive. If it expires,
    /// its locks are given to nobody for `lock_delay`.
    async fn register(
        &self,
        session_timeout: Duration,
        lock_delay: Duration,
        name: String,
        idempotency_key: Option<String>,
        timeout: Duration,
    ) -> Result<Reply<Registered>, Refusal>;
    /// Keeps a session alive. Acknowledges replies up to `sequence`, and events up to
    /// `event_index`.
    async fn keep_alive(
        &self,
        session: u64,
        sequence: Option<u64>,
        event_index: Option<u64>,
        timeout: Duration,
    ) -> Result<Reply<KeptAlive>, Refusal>;
    /// Ends a session.
    async fn unregister(&self, session: u64, timeout: Duration) -> Result<Reply<()>, Refusal>;
    /// Returns a session.
    async fn session(&self, session: u64, read: Read) -> Result<Reply<SessionView>, Refusal>;
    /// Returns up to `limit` sessions with ids above `after`.
    async fn sessions(
        &self,
        after: u64,
        limit: u64,
        read: Read,
    ) -> Result<Reply<SessionPage>, Refusal>;
    /// Returns a session's events, as soon as there are any. `timeout` applies to each step.
    async fn events(&self, poll: Poll, timeout: Duration) -> Result<Reply<EventPage>, Refusal>;
    /// Returns the events that this server saw after a number, as soon as there are any. `None`
    /// asks for all events that are still kept.
    async fn feed(&self, after: Option<u64>, wait: Duration) -> Result<Feed, Refusal>;
    /// Returns up to `limit` entries of this server's own log, from index `from` on, including
    /// uncommitted ones. The first entry is always returned, further ones only up to `max_bytes` in
    /// total. The future is dropped when the request's time is over.
    async fn entries(
        &self,
        from: u64,
        limit: u64,
        max_bytes: u64,
    ) -> Result<Vec<EntryView>, Refusal>;
    /// Returns some entries of this server's own log from index `from` downwards, and the index to
    /// continue at, if there may be more.
    async fn entries_down(&self, from: u64) -> Result<(Vec<EntryView>, Option<u64>), Refusal>;
    /// Returns the files of this server's log. The future is dropped when the request's time is
    /// over.
    async fn segments(&self) -> Result<Vec<SegmentView>, Refusal>;
    /// Compacts this server's log; with `major`, all of it. Fails with [`Refusal::Overloaded`]
    /// while other work of this kind is running.
    async fn compact(&self, major: bool, timeout: Duration) -> Result<Compaction, Refusal>;
    /// Takes a snapshot of this server's state, unless there is an equally recent one. Fails with
    /// [`Refusal::Stateless`] if the server keeps no state.
    async fn take_snapshot(&self, timeout: Duration) -> Result<SnapshotTaken, Refusal>;
    /// Returns a backup of this server's latest snapshot, or `None` if there is no snapshot yet.
    async fn backup(&self, timeout: Duration) -> Result<Option<Backup>, Refusal>;
    /// Changes a member's type or priority, removes a member, or sets the feature level. Returns
    /// the resulting cluster.
    async fn change_member(
        &self,
        change: Change,
        timeout: Duration,
    ) -> Result<Reply<ClusterView>, Refusal>;
    /// Changes settings of the cluster, based on the configuration with the given index. Returns
    /// all resulting settings.
    async fn change_settings(
        &self,
        named: NamedSettings,
        configuration: u64,
        timeout: Duration,
    ) -> Result<Reply<SettingsView>, Refusal>;
    /// Transfers leadership to a member. Returns the new leader.
    async fn transfer(&self, member: u64, timeout: Duration) -> Result<Reply<u64>, Refusal>;
    /// Asks members for their own reports. Returns one result for each: the report, or the reason
    /// why there is none.
    async fn reports(&self, members: &[u64], timeout: Duration) -> Vec<Result<Report, String>>;
    /// Asks members for their recent traffic, like [`reports`](Self::reports). It lacks the keys
    /// that the caller may not read.
    async fn traffic(
        &self,
        members: &[u64],
        timeout: Duration,
    ) -> Vec<Result<Vec<Traffic>, String>>;
    /// Returns the times of an entry at each follower, as its leader saw them. `server` has
    /// answered the command. Waits a little for followers that are about to have the entry.
    async fn followers(&self, index: u64, server: u64) -> Vec<FollowerStages>;
    /// Returns the times of the stages of a command that was handed to the backend `elapsed` ago,
    /// by the index of its entry. `None` if they are not known, or if the entry is older: the
    /// command was then a repeat.
    fn stages(&self, index: u64, elapsed: Duration) -> Option<Stages>;
    /// Notifies the member that has served a request of the trace that the request belongs to, for
    /// its log. `is_asked` means that the request had `?trace`.
    fn traced(&self, server: u64, trace: u128, index: u64, is_asked: bool);
    /// Returns the measurements of this server.
    fn figures(&self) -> Figures;
    /// Returns this server's id.
    fn id(&self) -> u64;
    /// Returns the cluster as this server knows it.
    fn cluster(&self) -> ClusterView;
    /// Returns the settings of the cluster as this server knows them.
    fn settings(&self) -> SettingsView;
    /// Returns the state of this server.
    fn server(&self) -> ServerView;
    /// Returns the readiness checks of this server with their results.
    fn checks(&self) -> Checks;

    /// Returns whether the server has begun to stop. Its waits then end early, and so do streams.
    fn is_stopping(&self) -> bool;

    /// Returns the index that a caller's number stands for. It may be the id of a session, which
    /// means its registration.
    fn index_of(&self, number: u64) -> u64;

    /// Returns a backend whose sequential reads accept any committed state, if those of this one
    /// need a leader first. They do until the server has caught up after its start.
    fn accepting_stale(&self) -> Option<Arc<dyn Backend>>;

    /// Reads the state that is recorded once a second. It waits only briefly for a busy server.
    async fn inspect(&self) -> Inspection;

    /// Returns the last lag of log time that this server measured as the leader: the term, the log
    /// time after which it applies, and the lag in milliseconds.
    fn time_lag(&self) -> Option<(u64, u64, i64)>;

    /// Sets the JSON that this server's reports have as their `sample`.
    fn publish(&self, sample: String);

    /// Returns the id of the token that registered each session, from this server's own state.
    /// Returns nothing if the server keeps no such state.
    async fn owners(&self, sessions: Vec<u64>, read: Read) -> Result<Vec<u64>, Refusal>;

    /// Returns the log time at which this version of a key expires, from this server's own state.
    /// A touch changes the time, and not the version.
    async fn expiry(&self, key: Vec<u8>, version: u64, read: Read) -> Result<Option<u64>, Refusal>;

    /// Returns the saved responses and queued events with a value that a key had before an index,
    /// from this server's own state. Returns `None` if it has none.
    async fn copies(
        &self,
        key: Vec<u8>,
        before: u64,
        read: Read,
    ) -> Result<Option<Copies>, Refusal>;

    /// Returns the feature level in use, below which the cluster cannot go back.
    fn used_level(&self) -> u32;
    /// Returns the wall time in milliseconds at which a higher level will be finalized, if any.
    fn finalizes_at(&self) -> Option<u64>;

    /// Returns the zones of the members.
    fn layout(&self) -> Arc<Layout>;

    /// Returns the status of automatic backups, if any member has a target.
    fn backups(&self) -> Option<BackupStatus>;

    /// Returns the use of each member's disk, as far as it is known.
    fn disks(&self) -> Vec<DiskUsage>;

    /// Returns the URL of this server's etcd port, if it has one.
    fn etcd_url(&self) -> Option<String>;

    /// Returns the meter that this server's ports share. It is asked for once.
    fn meter(&self) -> Meter;

    /// Returns the usage of the limits that the meter does not follow. It waits only briefly for a
    /// busy server.
    async fn limits(&self) -> Vec<Usage>;

    /// Returns notes that do not affect readiness, such as members that this server cannot reach,
    /// and why.
    fn notes(&self) -> Vec<String>;
}
