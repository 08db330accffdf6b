//! The memory that the connections of all ports take, apart from their long messages.
//!
//! They get what the replicated state leaves, so the bound moves. A *seat* is the right to wait
//! or to stream. The last part of the memory has no seats, so that short requests are still served
//! when all are taken.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Returns the bytes of a bound that have no seats.
fn reserve(bound: usize) -> usize {
    (bound / 16).max((bound / 2).min(3 << 20))
}

/// The bytes that connections take, and their bound.
#[derive(Debug)]
pub struct Crowd {
    held: AtomicUsize,
    bound: AtomicUsize,
}

impl Default for Crowd {
    fn default() -> Self {
        Self { held: 0.into(), bound: (usize::MAX >> 16).max(1 << 30).into() }
    }
}

impl Crowd {
    /// Returns the bytes that are held, and the bound.
    pub fn usage(&self) -> (usize, usize) {
        (self.held.load(Relaxed), self.bound.load(Relaxed))
    }

    /// Changes the bound.
    pub fn set_bound(&self, bytes: usize) {
        self.bound.store(bytes, Relaxed);
    }

    /// Returns whether so many more bytes fit.
    pub fn fits(&self, bytes: usize) -> bool {
        let (held, bound) = self.usage();
        held + bytes <= bound
    }

    /// Returns whether so many more bytes may stay.
    pub fn has_seat(&self, bytes: usize) -> bool {
        self.fits(bytes + reserve(self.usage().1))
    }

    /// Returns whether half of the reserve is taken.
    pub fn is_tight(&self) -> bool {
        !self.fits(reserve(self.usage().1) / 2)
    }

    /// Returns the bytes that a port has to shed if it holds `own`. Once the memory is tight, all
    /// ports shed the same fraction, until the reserve is free.
    pub fn excess(&self, own: usize) -> usize {
        let (held, bound) = self.usage();
        let all = held.saturating_sub(bound - reserve(bound));
        if all == 0 || !self.is_tight() {
            return 0;
        }
        usize::try_from(all as u128 * own as u128 / held as u128).unwrap_or(own)
    }

    /// Counts a connection, even beyond the bound.
    pub fn weigh(self: &Arc<Self>, bytes: usize) -> Weight {
        self.held.fetch_add(bytes, Relaxed);
        Weight { crowd: self.clone(), bytes: bytes.into() }
    }
}

/// The bytes of one connection, which count until this is dropped.
#[derive(Debug)]
pub struct Weight {
    crowd: Arc<Crowd>,
    bytes: AtomicUsize,
}

impl Weight {
    /// Returns the memory that it is a part of.
    pub fn crowd(&self) -> &Crowd {
        &self.crowd
    }

    /// Returns the bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Adds bytes. Returns false if the connections grow faster than they are shed.
    pub fn add(&self, bytes: usize) -> bool {
        self.bytes.fetch_add(bytes, Relaxed);
        let bound = self.crowd.usage().1;
        self.crowd.held.fetch_add(bytes, Relaxed) <= bound.saturating_add(reserve(bound))
    }

    /// Removes bytes that were added.
    pub fn remove(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Relaxed);
        self.crowd.held.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Weight {
    fn drop(&mut self) {
        self.remove(self.bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seats_end_before_the_bound_and_ports_shed_in_proportion() {
        let crowd = Arc::new(Crowd::default());
        crowd.set_bound(1600 << 20);
        let weight = crowd.weigh(1500 << 20);
        assert_eq!(
            [crowd.has_seat(0), crowd.has_seat(1), crowd.fits(100 << 20)],
            [true, false, true]
        );
        assert_eq!(crowd.excess(1500 << 20), 0);
        crowd.set_bound(1520 << 20);
        assert_eq!(crowd.excess(1500 << 20), 75 << 20);
        crowd.set_bound(800 << 20);
        assert_eq!([1000 << 20, 500 << 20].map(|own| crowd.excess(own)), [500 << 20, 250 << 20]);
        assert!(!weight.add(1));
        drop(weight);
        assert_eq!(crowd.usage(), (0, 800 << 20));
    }
}
