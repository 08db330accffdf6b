//! Measurements of a server, and reports of servers about themselves.

use super::{ClusterEvent, EndReason};
use crate::status::SegmentView;
use copycat_runtime::requests::Times;
use serde::Serialize;
use serde_json::Value;
use std::time::{Duration, SystemTime};

/// The measurements of a server that no other view has.
#[derive(Clone, Debug, Default)]
pub struct Figures {
    /// The commit of the program's source, if its build named one.
    pub commit: Option<&'static str>,
    /// Number of times that the server learned of a new leader.
    pub leader_changes: u64,
    /// Round-trip time to each connected peer.
    pub round_trips: Vec<(u64, Duration)>,
    /// Durations of the log's flushes.
    pub flushes: Distribution,
    /// Number of entries that became durable.
    pub flushed_entries: u64,
    /// Size in bytes of the values in the log that the state needs, of the other entries, which go
    /// with a snapshot and a compaction, and of the space in the log's files without entries.
    pub log_bytes: [u64; 3],
    /// Free space of the disk in bytes, if the system reports it.
    pub disk_free: Option<u64>,
    /// Numbers of minor and major compactions.
    pub compactions: [u64; 2],
    /// Time that the latest snapshot took; `None` before the first.
    pub snapshot: Option<Duration>,
    /// Number of sessions that ended for each reason.
    pub sessions_ended: Vec<(EndReason, u64)>,
    /// Number of events in the longest queue of a session.
    pub longest_event_queue: u64,
    /// Figures of the state machine, by name.
    pub machine: Vec<(&'static str, u64)>,
    /// Numbers of open connections from peers and from native clients.
    pub connections: [u64; 2],
    /// Files of TLS certificates in use, and the time at which each certificate ends.
    pub certificates: Vec<(String, SystemTime)>,
    /// The tokens in use that are about to expire, each with the milliseconds that it has left.
    pub expiring_tokens: Vec<(String, u64)>,
    /// The budgets for bytes under way.
    pub budgets: Vec<BudgetUse>,
    /// The process.
    pub process: Process,
}

/// The use of a budget that all connections of a port share.
#[derive(Clone, Copy, Debug)]
pub struct BudgetUse {
    /// The kind of connections.
    pub port: &'static str,
    /// `in` or `out`.
    pub direction: &'static str,
    /// Number of bytes under way.
    pub held: usize,
    /// Size of the budget in bytes.
    pub limit: usize,
    /// Number of times that there was no room.
    pub full: u64,
}

/// The distribution of durations, by powers of two.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Distribution {
    /// Number of durations below 1, 2, 4, 8 … microseconds, and not below the bound before. The
    /// last one also counts all longer durations.
    pub counts: [u64; 32],
    /// Sum of all durations.
    pub sum: Duration,
}

impl From<Times> for Distribution {
    fn from(Times { counts, sum }: Times) -> Self {
        Self { counts, sum }
    }
}

/// Figures that the system has about a process. `None` if it does not report them.
#[derive(Clone, Debug, Default)]
pub struct Process {
    /// CPU time of all threads.
    pub cpu: Option<Duration>,
    /// Start time.
    pub started: Option<SystemTime>,
    /// Resident and virtual memory in bytes.
    pub memory: Option<[u64; 2]>,
    /// Number of threads.
    pub threads: Option<u64>,
    /// Numbers of open file descriptors, and of those that it may have.
    pub descriptors: Option<[u64; 2]>,
}

/// The times of a command's stages. The leader flushes an entry and replicates it at the same time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stages {
    /// Time on the way to the leader and back, if another server logged the command.
    pub forward: Option<Duration>,
    /// Time until the leader had appended the entry to its log.
    pub append: Duration,
    /// Time from there until the leader had flushed it. `None` if it was committed before.
    pub flush: Option<Duration>,
    /// Time from the append until a majority had it durably.
    pub replicate: Duration,
    /// Time from there until it was applied.
    pub apply: Duration,
}

/// The times of a command's entry at a follower, as the leader saw them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerStages {
    /// The follower.
    pub member: u64,
    /// Time from the leader's append until the entry was sent. `None` if it was not.
    pub append: Option<Duration>,
    /// Time from there until the follower had answered that the entry is durable. `None` if it has
    /// not.
    pub flush: Option<Duration>,
}

/// What a server says about itself and its cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    /// The response of its `GET /v1/server`.
    pub server: Value,
    /// The response of its `GET /v1/cluster`.
    pub cluster: Value,
    /// The sample that it [published](super::Backend::publish) last; `null` if there is none.
    pub sample: Value,
    /// Maximum age of the report.
    pub age: Duration,
}

/// The parts of a server's state that are recorded beside its views. A part is `None` if the server
/// was too busy to read it.
#[derive(Clone, Debug, Default)]
pub struct Inspection {
    /// The events that the server's feed keeps.
    pub events: Vec<ClusterEvent>,
    /// The files of the log.
    pub segments: Option<Vec<SegmentView>>,
    /// The sessions in trouble.
    pub troubles: Option<Troubles>,
    /// True while a compaction runs.
    pub is_compacting: bool,
}

/// Sessions in trouble, a few of each kind.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Troubles {
    /// Circles of sessions, each of which waits for the next.
    pub deadlocks: Vec<Vec<SessionNote>>,
    /// Sessions that have not acknowledged a `resync`.
    pub resyncs: Vec<SessionNote>,
    /// The latest sessions that ended although nobody closed them.
    pub lost: Vec<SessionNote>,
}

/// A session in trouble.
#[derive(Clone, Debug, Serialize)]
pub struct SessionNote {
    /// The session's id.
    pub session: u64,
    /// The name that the client gave it.
    pub name: String,
    /// The reason of its end.
    pub reason: Option<&'static str>,
    /// The log time of its end.
    pub time_ms: Option<u64>,
}
