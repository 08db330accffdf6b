//! The usage of the limits behind all ports: those of the state, the engine and the waits.

use super::Node;
use crate::clock;
use crate::engine::machine::{
    Ask, Executor, Outcome, StateMachine, decode_operation, encode_operation,
};
use crate::engine::{Engine, MemberType};
use crate::inbox::{Event, Inspector};
use crate::memory;
use crate::store::Store;
use async_channel::Sender;
use copycat_protocol::access::MEMBER;
use copycat_protocol::limits::{Limit, Usage};
use copycat_protocol::store::quotas::{disk_share_of, share_of};
use copycat_protocol::store::{Answer, Query};
use copycat_runtime as runtime;
use std::sync::PoisonError;
use std::time::Duration;

/// The time after which the last known usage stands in for that of a busy server's state.
const PATIENCE: Duration = Duration::from_millis(200);
/// The number of sessions from which another thread walks over them.
const MANY: usize = 1024;

/// Returns the usage of the store's quotas and of its history.
fn of_store(
    store: &Executor<Store>,
    least_memory: Option<u64>,
    passive: Option<u64>,
) -> Vec<Usage> {
    let figures = store.machine().figures();
    let figure = |name| figures.iter().find(|it| it.0 == name).map_or(0, |it| it.1);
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
fn on_disk(store: &Executor<Store>, engine: &Engine) -> Option<Usage> {
    let room = engine.capacity()?;
    let most = disk_share_of(room.disk?, room.memory);
    Some(Limit::DataDisk.at(store.machine().disk_bytes(), most))
}

impl Node {
    /// Returns the usage of the limits that the meter does not follow, without a check of rights.
    pub async fn limits(&self) -> Vec<Usage> {
        let view = self.view();
        let mut all = self.gate.limits(clock::monotonic());
        let files = view.log_space + view.snapshot.map_or(0, |snapshot| snapshot.size);
        all.extend(view.disk_free.map(|free| {
            let bound = files.saturating_add(free);
            Limit::Disk.at(if view.status.is_full { bound } else { files + view.reserve }, bound)
        }));
        all.extend([
            Limit::Members.fixed(view.configuration.members.len()),
            Limit::Inbox.fixed(self.inbox.count()),
            Limit::LockWaits.fixed(self.inbox.attendance.count()),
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
                let quotas = store
                    .map(|store| of_store(store, engine.least_memory(), engine.passive_memory()));
                let disk = store.and_then(|store| on_disk(store, engine));
                let quotas = quotas.into_iter().flatten().chain(disk);
                let watches = store.map(|store| store.machine().watch_limit());
                drop(reply.try_send((engine.session_limits(), quotas, watches)));
            })))
        };
        let (of_sessions, quotas, watches) = self.hear(PATIENCE, event).await.ok()?;
        let walk = move || {
            let mut all = of_sessions?();
            all.extend(quotas.chain(watches.map(|walk| walk())));
            Some(all)
        };
        if sessions < MANY { walk() } else { runtime::compute(walk).await }
    }
}
