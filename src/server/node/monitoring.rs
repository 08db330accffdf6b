//! Reads of this server's own state for monitoring: its measurements, its usage of limits, and the
//! sessions in trouble. They need no leader, and check no rights.

use super::expiring_tokens::expiring_tokens;
use super::{Node, storage};
use crate::engine::machine::{
    Ask, Executor, HELD_BYTES, Outcome, StateMachine, decode_operation, encode_operation,
};
use crate::engine::sessions::{EndReason, Sessions};
use crate::engine::{Engine, MemberType};
use crate::inbox::{Event, Inspector};
use crate::monitor::END_REASONS;
use crate::monitor::events::{ClusterEvent, Feed};
use crate::store::Store;
use crate::{clock, memory};
use async_channel::Sender;
use copycat_api::server::SegmentView;
use copycat_protocol::Refusal;
use copycat_protocol::access::MEMBER;
use copycat_protocol::limits::{Limit, Usage};
use copycat_protocol::store::quotas::{disk_share_of, share_of};
use copycat_protocol::store::{Answer, Query};
use copycat_runtime as runtime;
use copycat_runtime::process::{Process, process};
use copycat_runtime::requests::Times;
use serde::Serialize;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

/// The time after which monitoring does without the answer of a busy driver.
const INSPECTION_TIMEOUT: Duration = Duration::from_millis(200);
/// The maximum number of deadlocks, of sessions in one of them, and of sessions with a resync.
const NAMED: usize = 16;
/// The time after which the last known usage stands in for that of a busy server's state.
const LIMITS_TIMEOUT: Duration = Duration::from_millis(200);
/// The number of sessions from which another thread walks over them.
const MANY_SESSIONS: usize = 1024;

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
    /// Number of times that there was no space.
    pub full: u64,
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

fn note(session: u64, name: &str) -> SessionNote {
    SessionNote { session, name: name.into(), reason: None, time_ms: None }
}

fn troubles(sessions: &Sessions, circles: &[Vec<u64>]) -> Troubles {
    let named = |&id: &u64| note(id, sessions.name(id).unwrap_or_default());
    let lost = sessions.lost().map(|lost| SessionNote {
        reason: Some(lost.reason.name()),
        time_ms: Some(lost.time),
        ..note(lost.session, &lost.name)
    });
    Troubles {
        deadlocks: circles.iter().map(|ids| ids.iter().take(NAMED).map(named).collect()).collect(),
        resyncs: sessions.condensed().take(NAMED).map(|(id, name)| note(id, name)).collect(),
        lost: lost.collect(),
    }
}

/// Returns the usage of the store's quotas and of its history.
fn store_limits(
    store: &Executor<Store>,
    least_memory: Option<u64>,
    passive: Option<u64>,
) -> Vec<Usage> {
    let figures = store.machine().figures();
    let figure = |name| figures.iter().find(|figure| figure.0 == name).map_or(0, |figure| figure.1);
    let mut all = vec![Limit::History.at(figure("history_bytes"), figure("history_budget_bytes"))];
    if let Some(Outcome::Output(bytes)) =
        store.ask(&Ask::Machine(encode_operation(&Query::Quotas)).by(MEMBER))
        && let Some(Answer::Quotas(mut quotas)) = decode_operation(&bytes)
    {
        quotas.memory.most = memory::quota(quotas.memory.most, least_memory);
        all.extend(quotas.limits());
        all.extend(passive.map(|own| Limit::PassiveMemory.at(quotas.memory.used, share_of(own))));
    }
    all
}

/// Returns the usage of the disk quota, if that is in force.
fn disk_quota(store: &Executor<Store>, engine: &Engine) -> Option<Usage> {
    let capacity = engine.capacity()?;
    let most = disk_share_of(capacity.disk?, capacity.memory);
    Some(Limit::DataDisk.at(store.machine().disk_bytes(), most))
}

impl Node {
    /// Returns the measurements of this server, without waiting for its driver or a leader.
    pub fn figures(&self) -> Figures {
        let view = self.view();
        let monitor = self.monitor();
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
            expiring_tokens: expiring_tokens(&self.access_cache),
            budgets: budgets.into(),
            process: process(),
        }
    }

    /// Lets the driver run `read` on the engine, and returns its result.
    pub(super) async fn in_engine<T: Send + 'static>(
        &self,
        kind: fn(Inspector) -> Event,
        timeout: Duration,
        read: impl FnOnce(&Engine) -> T + Send + Sync + 'static,
    ) -> Result<T, Refusal> {
        let event = |reply: async_channel::Sender<T>| {
            kind(Inspector(Box::new(move |engine| drop(reply.try_send(read(engine))))))
        };
        self.ask_driver(timeout, event).await
    }

    /// Reads the store. Returns `None` if the server has another state machine, or is busy.
    async fn in_store<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Executor<Store>) -> T + Send + Sync + 'static,
    ) -> Option<T> {
        self.in_engine(Event::InspectState, INSPECTION_TIMEOUT, |engine| {
            engine.executor().map(read)
        })
        .await
        .ok()?
    }

    async fn troubles(&self) -> Option<Troubles> {
        let circles = match self.has_store {
            true => self.in_store(|store| store.machine().deadlocks(NAMED)).await?(),
            false => Vec::new(),
        };
        let read = self.in_engine(Event::InspectState, INSPECTION_TIMEOUT, move |engine| {
            Some(troubles(engine.sessions()?, &circles))
        });
        read.await.ok()?
    }

    /// Reads the state that is recorded once a second. It waits only briefly for a busy server.
    pub async fn inspection(&self) -> Inspection {
        let segments =
            self.ask_driver(INSPECTION_TIMEOUT, |reply| Event::Segments { reply }).await.ok();
        let mut recent = self.recent_events();
        recent.events.retain(|news| !news.is_late);
        Inspection {
            segments: segments.map(|all| all.iter().map(storage::segment).collect()),
            troubles: self.troubles().await,
            events: match Feed::from(recent) {
                Feed::Events { events, .. } => events,
                Feed::Trimmed { .. } => Vec::new(),
            },
            is_compacting: self.monitor().is_compacting.load(Ordering::Relaxed),
        }
    }

    /// Returns the usage of the limits that the meter does not follow, without a check of rights.
    pub async fn limits(&self) -> Vec<Usage> {
        let view = self.view();
        let mut all = self.access_cache.limits(clock::monotonic());
        let files = view.log_space + view.snapshot.map_or(0, |snapshot| snapshot.size);
        all.extend(view.disk_free.map(|free| {
            let bound = files.saturating_add(free);
            Limit::Disk.at(if view.status.is_full { bound } else { files + view.reserve }, bound)
        }));
        all.extend([
            Limit::Members.fixed(view.configuration.members.len()),
            Limit::Inbox.fixed(self.inbox.count()),
            Limit::LockWaits.fixed(self.inbox.lock_waits.count()),
            Limit::Waiters.fixed(self.waiters.count().max(self.feeds.waiters.count())),
        ]);
        let fresh = self.state_limits(view.status.sessions).await;
        let mut known = self.monitor.state_limits.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(fresh) = fresh {
            *known = fresh;
        }
        // The state of a reserve member is out of date.
        all.extend(known.iter().filter(|_| view.status.member_type != Some(MemberType::Reserve)));
        [all, view.queues].concat()
    }

    async fn state_limits(&self, sessions: usize) -> Option<Vec<Usage>> {
        let event = |reply: Sender<_>| {
            Event::InspectState(Inspector(Box::new(move |engine| {
                let store = engine.executor::<Store>();
                let quotas = store.map(|store| {
                    store_limits(store, engine.least_memory(), engine.passive_memory())
                });
                let disk = store.and_then(|store| disk_quota(store, engine));
                let quotas = quotas.into_iter().flatten().chain(disk);
                let watches = store.map(|store| store.machine().watch_limit());
                drop(reply.try_send((engine.session_limits(), quotas, watches)));
            })))
        };
        let (of_sessions, quotas, watches) = self.ask_driver(LIMITS_TIMEOUT, event).await.ok()?;
        let walk = move || {
            let mut all = of_sessions?();
            all.extend(quotas.chain(watches.map(|walk| walk())));
            Some(all)
        };
        if sessions < MANY_SESSIONS { walk() } else { runtime::compute(walk).await }
    }
}
