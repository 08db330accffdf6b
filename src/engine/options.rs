//! Options of a single engine, and the bugs that can be planted in it.

#[cfg(feature = "planted-bugs")]
use crate::Bug;
use crate::threads::{ONE_THREAD, Threads};
use copycat_protocol::{LEVEL, Settings};
use std::time::Duration;

/// Options of a single engine. They may differ between the members of a cluster, except for
/// `settings`.
#[derive(Clone, Debug)]
pub struct Options {
    /// The cluster settings proposed by this member. It uses them until the cluster has settings of
    /// its own, which are those of its first leader.
    pub settings: Settings,
    /// Maximum number of entries in an append message.
    pub append_entries: usize,
    /// Maximum total size of the entries in an append message, in bytes. At least one entry is
    /// sent, however large.
    pub append_bytes: usize,
    /// Maximum number of append messages with entries in flight to one member. At the limit, the
    /// leader waits for replies.
    pub append_inflight: usize,
    /// The size in bytes of those messages from which the leader waits, too. It must not be 0.
    pub inflight_bytes: u64,
    /// The minimum interval between two messages with entries to a voter that no commit and no
    /// request waits for. Such a voter then flushes less often. It is also the time for which a
    /// query waits for a majority before the other voters are asked. With zero, nothing waits.
    pub append_pace: Duration,
    /// The same for a passive member. No commit ever waits for one, so this may be longer.
    pub feed_pace: Duration,
    /// Size in bytes of the chunks in which a snapshot is sent, at least 128. Members that differ
    /// in this exchange snapshots slowly.
    pub chunk_bytes: usize,
    /// Size in bytes from which a command may wait at a leader while smaller ones overtake it.
    pub large_command: usize,
    /// Maximum number of uncommitted entries of the leader's term. Further commands are refused as
    /// [`Overloaded`](super::Refusal::Overloaded).
    pub uncommitted_entries: u64,
    /// Maximum number of queries that wait for a round of heartbeats or for an index. Further
    /// queries are refused as overloaded.
    pub waiting_queries: usize,
    /// Maximum number of entries applied in one call of `poll`, or lent at once.
    pub apply_batch: u64,
    /// Apply entries outside of the engine. [`Engine::lend`](super::Engine::lend) hands them out
    /// together with the state machine.
    pub machine_thread: bool,
    /// The [effort](crate::machine::StateMachine::effort) from which an entry is lent even without
    /// `machine_thread`. By default, none is. With either, installed snapshots are lent, too.
    pub lent_effort: u64,
    /// The effort from which commands and queries take turns, and other requests overtake them.
    pub costly_effort: u64,
    /// The threads on which the state machine may read a snapshot: the calling one by default.
    pub install_threads: Threads,
    /// Maximum number of entries that a member may lack to become a voter. Commits then do not have
    /// to wait for it.
    pub promotion_lag: u64,
    /// Maximum number of entries that a follower may knowingly be behind the leader and still
    /// answer sequential queries.
    pub sequential_lag: u64,
    /// Take a snapshot once this many bytes of entries were applied, or released, since the last
    /// one. Large snapshots wait for more, and those of a log that grows fast for up to a second.
    pub snapshot_bytes: u64,
    /// The size in bytes of the unacknowledged events of all sessions above which this leader asks
    /// its state machine to make room ([`Upkeep`](crate::machine::Upkeep)). An eighth of the
    /// smallest voter's memory applies if that is less.
    pub event_bytes: u64,
    /// Replace unreachable members by standby members, see [`Configuration`](super::Configuration).
    pub auto_replace: bool,
    /// The feature level above which this leader does not raise that of the cluster by itself.
    pub hold_level: u32,
    /// A bug to run with, which the simulator must find.
    #[cfg(feature = "planted-bugs")]
    pub bug: Option<Bug>,
}

impl Default for Options {
    fn default() -> Self {
        Self::with_settings(Settings::default())
    }
}

impl Options {
    /// Returns the defaults with this election timeout.
    #[must_use]
    pub fn with_election_timeout(election_timeout: Duration) -> Self {
        Self::with_settings(Settings { election_timeout, ..Settings::default() })
    }

    /// Returns the defaults with these settings.
    #[must_use]
    pub fn with_settings(settings: Settings) -> Self {
        Self {
            settings,
            append_entries: 1024,
            append_bytes: 256 * 1024,
            append_inflight: 256,
            inflight_bytes: 8 * 1024 * 1024,
            append_pace: Duration::ZERO,
            feed_pace: Duration::ZERO,
            chunk_bytes: 256 * 1024,
            large_command: copycat_protocol::payload::LARGE,
            uncommitted_entries: 16 * 1024,
            waiting_queries: 16 * 1024,
            apply_batch: 1024,
            machine_thread: false,
            lent_effort: u64::MAX,
            costly_effort: 32,
            install_threads: ONE_THREAD,
            promotion_lag: 128,
            sequential_lag: 16 * 1024,
            snapshot_bytes: u64::from(copycat_storage::DEFAULT_SEGMENT) / 2,
            event_bytes: 256 * 1024 * 1024,
            auto_replace: false,
            hold_level: LEVEL,
            #[cfg(feature = "planted-bugs")]
            bug: None,
        }
    }
}

impl Options {
    /// Returns whether this bug is switched on. Without the feature, `planted!` is `false` at
    /// compile time.
    #[cfg(feature = "planted-bugs")]
    pub(crate) fn planted(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

/// `planted!(options, Name)` evaluates to whether the bug is switched on. It is the constant
/// `false` in a build without the feature.
macro_rules! planted {
    ($options:expr, $bug:ident) => {{
        #[cfg(feature = "planted-bugs")]
        {
            $options.planted($crate::Bug::$bug)
        }
        #[cfg(not(feature = "planted-bugs"))]
        {
            false
        }
    }};
}
pub(crate) use planted;

/// `planted_here!(context, Name)` is like `planted!`, for code that has a state machine's context.
#[macro_export]
macro_rules! planted_here {
    ($context:expr, $bug:ident) => {{
        #[cfg(feature = "planted-bugs")]
        {
            $context.planted($crate::Bug::$bug)
        }
        #[cfg(not(feature = "planted-bugs"))]
        {
            false
        }
    }};
}
