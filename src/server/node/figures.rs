//! The measurements of a server.

use super::Node;
use crate::engine::machine::HELD_BYTES;
use crate::engine::sessions::EndReason;
use crate::memory;
use crate::monitor::END_REASONS;
use copycat_runtime::process::{Process, process};
use copycat_runtime::requests::Times;
use std::sync::atomic::{AtomicU64, Ordering};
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
    pub flushes: Times,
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

/// The use of a budget that all connections of a handle share.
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

impl Node {
    /// Returns the measurements of this server, without waiting for its driver or a leader.
    pub fn figures(&self) -> Figures {
        let (view, monitor) = (self.view(), self.monitor());
        let get = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let flushes = *monitor.flushes();
        let ended = END_REASONS.into_iter().zip(monitor.sessions_ended.iter().map(get));
        let snapshot = get(&monitor.snapshot_us);
        let (longest_event_queue, mut machine) = view
            .figures
            .map(|figures| (figures.longest_queue, figures.machine))
            .unwrap_or_default();
        let held =
            machine.extract_if(.., |(name, _)| *name == HELD_BYTES).map(|(_, bytes)| bytes).sum();
        if self.has_store && !machine.is_empty() {
            const QUOTA: &str = "memory_quota_bytes";
            let logged = machine.extract_if(.., |(name, _)| *name == QUOTA).last().map(|it| it.1);
            machine.extend(memory::quota(logged, view.least_memory).map(|most| (QUOTA, most)));
        }
        let live = view.log_bytes.min(held);
        let hole = view.log_space.saturating_sub(view.log_bytes);
        let budgets = [
            ("peer", "in", &monitor.budgets.members),
            ("stranger", "in", &monitor.budgets.strangers),
            ("client", "in", &monitor.budgets.requests),
            ("client", "out", &monitor.budgets.replies),
        ];
        let budgets = budgets.map(|(port, direction, budget)| {
            let (held, limit, full) = budget.figures();
            BudgetUse { port, direction, held, limit, full }
        });
        Figures {
            commit: crate::COMMIT,
            leader_changes: get(&monitor.leader_changes),
            round_trips: monitor.round_trips().into_iter().collect(),
            flushes,
            flushed_entries: get(&monitor.flushed_entries),
            log_bytes: [live, view.log_bytes - live, hole],
            disk_free: view.disk_free,
            compactions: [0, 1].map(|kind| get(&monitor.compactions[kind])),
            snapshot: (snapshot > 0).then(|| Duration::from_micros(snapshot)),
            sessions_ended: ended.collect(),
            longest_event_queue,
            machine,
            connections: [get(&monitor.peers), get(&monitor.clients)],
            // The HTTP server adds those that it uses.
            certificates: Vec::new(),
            expiring_tokens: self.expiring_tokens(),
            budgets: budgets.into(),
            process: process(),
        }
    }
}
