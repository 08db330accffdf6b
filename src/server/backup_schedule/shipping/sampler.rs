//! The sampling of a member's state, which its tasks share.

use super::unsaved::{Sample, Unsaved};
use crate::backup_schedule::note::now;
use crate::engine::Index;
use crate::engine::machine::Executor;
use crate::inbox::{Event, Inspector};
use crate::node::Node;
use crate::store::Store;
use async_channel::Sender;
use copycat_runtime as runtime;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The interval between two samples, and between two steps of the shipping.
pub(super) const TICK: Duration = Duration::from_millis(250);
/// The time for which a sample waits for the state.
const STATE_TIMEOUT: Duration = Duration::from_secs(60);

/// A member's unsaved changes.
#[derive(Clone, Default)]
pub(in crate::backup_schedule) struct Sampler(Arc<Mutex<Unsaved>>);

impl Sampler {
    pub(super) fn lock(&self) -> MutexGuard<'_, Unsaved> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the age in milliseconds of the first change after an index, if that is known.
    pub(in crate::backup_schedule) fn loss_ms(&self, saved: Index) -> Option<u64> {
        self.lock().loss(now(), saved)
    }

    /// Returns what that is at least.
    pub(in crate::backup_schedule) fn least_loss_ms(&self, saved: Index) -> u64 {
        self.lock().age(now(), saved).map_or(0, i64::unsigned_abs)
    }

    /// Samples the state, as soon as it is at rest. Returns the leader's time, and what `take`
    /// makes of that state.
    pub(in crate::backup_schedule) async fn sample<T: Send + 'static>(
        &self,
        node: &Node,
        take: impl FnOnce(&Executor<Store>) -> T + Send + Sync + 'static,
    ) -> Option<(u64, T)> {
        let saved = node.monitor().reports().values().filter_map(|it| it.shipped).max();
        let read =
            move |state: &Executor<Store>| (Sample::of(state, saved.unwrap_or(0)), take(state));
        let event = |reply: Sender<Option<(Sample, T)>>| {
            Event::InspectState(Inspector(Box::new(move |engine| {
                drop(reply.try_send(engine.executor::<Store>().map(read)));
            })))
        };
        let (sample, taken) = node.ask_driver(STATE_TIMEOUT, event).await.ok()??;
        let mut unsaved = self.lock();
        unsaved.note(now(), sample);
        Some((unsaved.leader_time(now())?, taken))
    }

    /// Samples the state for good.
    pub(in crate::backup_schedule) async fn watch(self, node: Arc<Node>) {
        loop {
            self.sample(&node, |_| ()).await;
            runtime::sleep(TICK).await;
        }
    }
}
