//! The meter of a server, below all of its ports: their requests, and their usage of limits.

use crate::connection_memory::ConnectionMemory;
use crate::requests::Requests;
use crate::samples::Samples;
use copycat_protocol::Refusal;
use copycat_protocol::limits::{Limit, Usage};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

/// The minimum interval between two lines of the log about one limit.
const LOG_AGAIN: Duration = Duration::from_secs(60);

/// Something that fills up.
pub trait Source: Send + Sync {
    /// Returns the amount in use, and its bound.
    fn usage(&self) -> (usize, usize);
}

impl Source for ConnectionMemory {
    fn usage(&self) -> (usize, usize) {
        Self::usage(self)
    }
}

#[derive(Debug, Default)]
struct Gauge {
    sources: Vec<Weak<dyn Source>>,
    hits: u64,
    logged: Option<Instant>,
}

/// The measurements of a server's clients. Clones share them.
#[derive(Clone, Debug)]
pub struct Meter {
    /// The finished requests.
    pub requests: Arc<Requests>,
    /// The keys and callers of recent requests.
    pub samples: Arc<Samples>,
    /// The memory of the connections.
    pub connection_memory: Arc<ConnectionMemory>,
    gauges: Arc<[Mutex<Gauge>]>,
}

impl Default for Meter {
    fn default() -> Self {
        let gauges = Limit::ALL.iter().map(|_| Mutex::default()).collect();
        let meter = Self {
            requests: Default::default(),
            samples: Default::default(),
            connection_memory: Default::default(),
            gauges,
        };
        meter.add(Limit::ConnectionBytes, &meter.connection_memory);
        meter
    }
}

impl Meter {
    fn gauge(&self, limit: Limit) -> MutexGuard<'_, Gauge> {
        self.gauges[limit as usize].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Measures a source for as long as it lives. A limit may have many.
    pub fn add(&self, limit: Limit, source: &Arc<impl Source + 'static>) {
        let sources = &mut self.gauge(limit).sources;
        if sources.len() == sources.capacity() {
            sources.retain(|source| source.strong_count() > 0);
            sources.reserve(sources.len());
        }
        sources.push(Arc::downgrade(source) as Weak<_>);
    }

    /// Creates so many slots, and measures them.
    pub fn slots(&self, limit: Limit, bound: usize) -> Slots {
        let pool = Arc::new(Pool { used: 0.into(), bound });
        self.add(limit, &pool);
        Slots { pool, meter: self.clone(), limit }
    }

    /// Creates the slots of a limit that has no setting.
    pub fn fixed_slots(&self, limit: Limit) -> Slots {
        self.slots(limit, limit.row().default)
    }

    /// Returns the usage of a limit's fullest source, if it has one.
    pub fn usage(&self, limit: Limit) -> Option<Usage> {
        // A source may report a hit while it is locked, so the gauge must be free by then.
        let sources = self.gauge(limit).sources.clone();
        let all = sources.iter().filter_map(Weak::upgrade).map(|source| source.usage());
        all.max().map(|(used, bound)| limit.at(used, bound))
    }

    /// Counts and logs that a limit has refused or delayed a client. Returns the limit.
    pub fn hit(&self, limit: Limit) -> Limit {
        let mut gauge = self.gauge(limit);
        gauge.hits += 1;
        if gauge.logged.is_none_or(|at| at.elapsed() >= LOG_AGAIN) {
            gauge.logged = Some(Instant::now());
            drop(gauge);
            tracing::warn!("{limit}");
        }
        limit
    }

    /// Returns how often a limit was [hit](Self::hit).
    pub fn hits(&self, limit: Limit) -> u64 {
        self.gauge(limit).hits
    }

    /// Works like [`hit`](Self::hit), and returns the refusal.
    pub fn overloaded(&self, limit: Limit) -> Refusal {
        self.hit(limit).into()
    }
}

#[derive(Debug)]
struct Pool {
    used: AtomicUsize,
    bound: usize,
}

impl Source for Pool {
    fn usage(&self) -> (usize, usize) {
        (self.used.load(Relaxed), self.bound)
    }
}

/// A bounded number of slots. Clones share them.
#[derive(Clone, Debug)]
pub struct Slots {
    pool: Arc<Pool>,
    meter: Meter,
    limit: Limit,
}

impl Slots {
    /// Takes a slot, or reports a hit if all are in use.
    pub fn take(&self) -> Result<Slot, Limit> {
        let slot = Slot(self.pool.clone());
        match self.pool.used.fetch_add(1, Relaxed) < self.pool.bound {
            true => Ok(slot),
            false => Err(self.meter.hit(self.limit)),
        }
    }
}

/// A slot, which is in use until it is dropped.
#[derive(Debug)]
pub struct Slot(Arc<Pool>);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.used.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_shows_its_fullest_live_source_and_forgets_the_others() {
        let (meter, limit) = (Meter::default(), Limit::ConnectionStreams);
        let [one, other] = [(); 2].map(|()| meter.slots(limit, 2));
        let (_first, both) = (one.take(), [other.take(), other.take()]);
        assert_eq!((other.take().err(), meter.hits(limit)), (Some(limit), 1));
        assert_eq!(meter.usage(limit), Some(limit.at(2, 2)));
        drop(both);
        (0..1000).for_each(|_| drop(meter.slots(limit, 2)));
        assert_eq!(meter.usage(limit), Some(limit.at(1, 2)));
        assert!(meter.gauge(limit).sources.len() < 10);
    }
}
