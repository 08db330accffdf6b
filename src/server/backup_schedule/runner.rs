//! The task that connects a member's schedule to its clock, its peers and its target.

use super::job::{Plan, Shared, Target};
use super::note::{Attempt, Millis, now};
use super::schedule::{Raft, Schedule};
use super::shipping::{Sampler, ship};
use crate::engine::{Index, MemberType, Role, ServerId, decode, encode};
use crate::inbox::{Event, Inbox};
use crate::node::Node;
use async_channel::Receiver;
use copycat_api::backups::{BackupFailure, BackupStatus, GoodBackup, ShippingFailure};
use copycat_backup::archive::Source;
use copycat_backup::source_of;
use copycat_protocol::report::Report;
use copycat_runtime::{self as runtime, JoinHandle};
use futures_lite::future::or;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The interval between two steps, in a cluster that takes backups.
const TICK: Duration = Duration::from_millis(200);
/// The time for which the view's figures may be those from before a member caught up.
const STALE: Millis = 2000;
/// The age of an unsaved change from which it needs an operator.
const BEHIND_MS: u64 = 30_000;

fn status(
    schedule: &Schedule,
    unsaved: &Sampler,
    reports: BTreeMap<ServerId, Report>,
    now: Millis,
) -> Option<BackupStatus> {
    let saved = reports.values().filter_map(|it| it.shipped).max();
    // A member that is cut off knows nothing of the others' last changes.
    let unsaved_ms = saved.filter(|_| schedule.is_able()).and_then(|it| unsaved.loss_ms(it));
    // Without any claim, a member may still be verifying a target that lacks nothing.
    let is_failing = reports.values().any(|it| it.shipping_error.is_some());
    let least_ms = saved.or(is_failing.then_some(0)).map(|it| unsaved.least_loss_ms(it));
    let source = reports.values().find_map(|it| Source::parse(it.restored_from.as_ref()?));
    let failure = |(server, report): (u64, Report)| {
        let error = report.shipping_error?;
        let lacks_recipient = report.lacks_recipient;
        Some(ShippingFailure { server, error, lacks_recipient })
    };
    Some(BackupStatus {
        unsaved_ms,
        behind: unsaved_ms.max(least_ms) > Some(BEHIND_MS),
        versioned: reports.values().any(|it| it.is_versioned),
        restored_from: source.map(|source| format!("{:032x}", source.cluster)),
        shipping_failures: reports.into_iter().filter_map(failure).collect(),
        every_ms: schedule.every(now)?.unsigned_abs(),
        overdue: schedule.is_overdue(now),
        running_on: schedule.running_on(now),
        last: schedule.last().map(|last| GoodBackup {
            age_ms: now.abs_diff(last.at),
            server: last.server,
            index: last.result.index,
            bytes: last.result.bytes,
            location: last.result.location.clone(),
            lacks_keys: schedule.lacks_keys(),
        }),
        failure: schedule.failure().map(|failure| BackupFailure {
            age_ms: now.abs_diff(failure.at),
            server: failure.server,
            count: failure.result.count,
            error: failure.result.error.clone(),
        }),
    })
}

struct Runner {
    node: Arc<Node>,
    inbox: Inbox,
    schedule: Shared,
    target: Option<Arc<Target>>,
    /// The task of the latest attempt.
    task: Option<JoinHandle<()>>,
    inspection: Option<Inspection>,
    /// The time since which this member has the current state.
    current_since: Option<Millis>,
    unsaved: Sampler,
    /// The last index of the log at the server's start.
    at_start: Index,
    /// The tasks that watch the changes and ship them, once the cluster takes backups.
    shipping: Vec<JoinHandle<()>>,
}

/// The latest inspection of the target.
struct Inspection {
    began: Millis,
    in_care: Option<Attempt>,
    task: JoinHandle<()>,
    /// Closed when the task has ended.
    ended: Receiver<()>,
}

impl Runner {
    async fn cancel(&mut self) {
        if let Some(task) = self.task.take() {
            task.cancel().await;
        }
    }

    /// Inspects the target at the start, and then regularly while the last backup is in this
    /// member's care, or none is known.
    fn inspect(&mut self, target: Arc<Target>, cluster: u128, raft: &Raft) {
        let schedule = self.schedule.lock();
        let began = now();
        let in_care = schedule.in_care(began, raft);
        let is_wanted = in_care.is_some() || schedule.last().is_none();
        drop(schedule);
        if self.inspection.as_ref().is_none_or(|it| {
            let is_due = in_care > it.in_care || began - it.began >= target.pace();
            is_wanted && is_due && it.ended.is_closed()
        }) {
            let (running, ended) = async_channel::bounded(1);
            let task = runtime::spawn(async move {
                target.inspect(cluster, in_care).await;
                drop(running);
            });
            self.inspection = Some(Inspection { began, in_care, task, ended });
        }
    }

    async fn step(&mut self) {
        let view = self.node.view();
        let status = &view.status;
        let cluster = view.status.cluster;
        let has_state = status.member_type.is_some_and(|it| it != MemberType::Reserve);
        self.current_since =
            (status.ready && has_state).then(|| self.current_since.unwrap_or_else(now));
        let is_settled = self.current_since.is_some_and(|since| now() - since > STALE);
        let figures = view.figures.as_ref().filter(|_| is_settled);
        let has_keys = figures.map(|it| !it.machine.contains(&("keys", 0)));
        let raft = Raft {
            term: status.term,
            leads: status.role == Role::Leader,
            // The backup of a cluster that requires tokens must not restore to an open one.
            is_able: status.ready
                && has_state
                && cluster != 0
                && !self.node.access_cache.awaits_tokens(),
            has_keys: if cluster == 0 { Some(false) } else { has_keys },
            empty_backup: self
                .node
                .monitor()
                .reports()
                .values()
                .filter_map(|it| it.empty_backup)
                .max(),
            members: view.configuration.members.into_keys().collect(),
        };
        let actions = self.schedule.lock().step(now(), &raft);
        if let Some(note) = actions.send {
            self.inbox.offer(Event::BackupNote(encode(&note)));
        }
        if self.shipping.is_empty() && raft.is_able && self.schedule.lock().every(now()).is_some() {
            let ship = |target| ship(target, cluster, self.at_start);
            self.shipping.extend(self.target.clone().map(ship).map(runtime::spawn));
            self.shipping.push(runtime::spawn(self.unsaved.clone().watch(self.node.clone())));
        }
        let Some(target) = self.target.clone().filter(|_| cluster != 0) else { return };
        if actions.abandon {
            target.warn("a backup made no progress for minutes, and was given up");
            self.cancel().await;
        }
        if let Some(attempt) = actions.begin {
            self.cancel().await;
            self.task = Some(runtime::spawn(target.clone().back_up(cluster, attempt)));
        }
        self.inspect(target, cluster, &raft);
    }

    /// Waits for the next tick or note. Without backups in the cluster, there are no ticks.
    async fn wait(&self) {
        let notes = &self.node.monitor().backups.notes;
        let is_on = self.schedule.lock().every(now()).is_some();
        let first = match is_on {
            true => runtime::timeout(TICK, notes.recv()).await.ok(),
            false => Some(notes.recv().await),
        };
        let queued = (0..notes.len()).map_while(|_| notes.try_recv().ok());
        for (from, bytes) in first.into_iter().flatten().chain(queued) {
            if let Ok(note) = decode(&bytes) {
                self.schedule.lock().receive(now(), from, note);
            }
        }
    }
}

/// Returns the task that takes part in the schedule until `ended` is closed. A member without a
/// plan does so too, because it may lead, and is asked for the status.
pub(crate) fn run(
    node: Arc<Node>,
    inbox: Inbox,
    plan: Option<Plan>,
    data: Option<std::path::PathBuf>,
    at_start: Index,
    ended: Receiver<()>,
) -> impl Future<Output = ()> {
    let every = plan.as_ref().map(|it| it.every.as_millis().try_into().unwrap_or(Millis::MAX));
    let schedule = Shared::new(Schedule::new(node.id(), every, now()));
    let unsaved = Sampler::default();
    let restored_from = data.as_deref().and_then(source_of).map(|source| source.to_string());
    node.monitor().backups.update(|own| own.restored_from = restored_from);
    let shown_schedule = schedule.clone();
    let shown_unsaved = unsaved.clone();
    node.monitor().show_backups(move |reports| {
        status(&shown_schedule.lock(), &shown_unsaved, reports, now())
    });

    let target = plan.map(|plan| {
        Arc::new(Target::new(plan, node.clone(), schedule.clone(), unsaved.clone(), data))
    });
    let mut runner = Runner {
        node,
        inbox,
        schedule,
        target,
        task: None,
        inspection: None,
        current_since: None,
        unsaved,
        at_start,
        shipping: Vec::new(),
    };
    async move {
        let guard = runner.target.clone().map(|target| runtime::spawn(target.guard_log()));
        let steps = async {
            loop {
                runner.step().await;
                runner.wait().await;
            }
        };
        let _ = or(ended.recv(), steps).await;
        runner.cancel().await;
        let inspection = runner.inspection.map(|it| it.task);
        for task in guard.into_iter().chain(inspection).chain(runner.shipping) {
            task.cancel().await;
        }
    }
}
