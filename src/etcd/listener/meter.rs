//! The resources that the port's clients use, and the counts of their calls.

use crate::services::Shared;
use copycat_http::{BudgetUse, Distribution, EtcdFigures, HttpConfig};
use copycat_runtime::budget::Budget;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tonic::Code;

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A number of slots in use.
#[derive(Default)]
pub(super) struct Slots(Arc<AtomicUsize>);

/// A slot, which is in use until it is dropped.
pub(super) struct Slot(Arc<AtomicUsize>);

impl Slots {
    /// Takes a slot, unless `most` are in use.
    pub(super) fn take(&self, most: usize) -> Option<Slot> {
        let slot = Slot(self.0.clone());
        (self.0.fetch_add(1, Relaxed) < most).then_some(slot)
    }

    fn used(&self) -> u64 {
        self.0.load(Relaxed) as u64
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[derive(Default)]
struct Finished {
    codes: BTreeMap<i32, u64>,
    times: Option<Distribution>,
}

/// The budgets and counters of a port.
pub struct Meter {
    pub(super) services: Arc<Shared>,
    pub(super) requests: Budget,
    pub(super) replies: Budget,
    pub(super) connections: Slots,
    pub(super) calls: Slots,
    /// Streams and calls that wait have their own slots, so that they cannot crowd out the others.
    pub(super) streams: Slots,
    /// So have the calls that need no token.
    pub(super) public: Slots,
    finished: Mutex<BTreeMap<&'static str, Finished>>,
}

impl Meter {
    /// Creates budgets of the same size as those of the HTTP port.
    pub fn new(config: &HttpConfig) -> Self {
        let [requests, replies] = [config.bytes_in, config.bytes_out].map(Budget::new);
        let (services, connections, calls, streams, public, finished) = Default::default();
        Self { services, requests, replies, connections, calls, streams, public, finished }
    }

    /// Counts a finished call.
    pub(super) fn count(&self, method: &'static str, code: Code, took: Option<Duration>) {
        let mut finished = lock(&self.finished);
        let Finished { codes, times } = finished.entry(method).or_default();
        *codes.entry(code.into()).or_default() += 1;
        if let Some(took) = took {
            let Distribution { counts, sum } = times.get_or_insert_default();
            let doubling = (u128::BITS - took.as_micros().leading_zeros()) as usize;
            counts[doubling.min(counts.len() - 1)] += 1;
            *sum += took;
        }
    }

    /// Returns the current measurements.
    pub fn figures(&self) -> EtcdFigures {
        // etcd's metrics have Go's spelling.
        let name = |code| match Code::from_i32(code) {
            Code::Ok => "OK".into(),
            Code::Cancelled => "Canceled".into(),
            other => format!("{other:?}"),
        };
        let budgets =
            [("in", &self.requests), ("out", &self.replies)].map(|(direction, budget)| {
                let (held, limit, full) = budget.figures();
                BudgetUse { port: "etcd", direction, held, limit, full }
            });
        let finished = lock(&self.finished);
        let calls = finished.iter().flat_map(|(&method, its)| {
            its.codes.iter().map(move |(&code, &count)| (method, name(code), count))
        });
        EtcdFigures {
            calls: calls.collect(),
            times: finished.iter().filter_map(|(&name, its)| Some((name, its.times?))).collect(),
            connections: self.connections.used(),
            streams: self.streams.used(),
            watches: self.services.watches() as u64,
            budgets: budgets.into(),
        }
    }
}
