//! The memory that the connections of all ports take, apart from their long messages.
//!
//! They get what the replicated state leaves, so the bound moves. A connection needs a permit to
//! wait or to stream. None is given for the last part of the memory, so that short requests are
//! still served when the rest is taken.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Returns the memory that is reserved for short requests.
fn reserve(bound: usize) -> usize {
    (bound / 16).max((bound / 2).min(3 << 20))
}

/// The bytes that connections take, and their bound.
#[derive(Debug)]
pub struct ConnectionMemory {
    held: AtomicUsize,
    bound: AtomicUsize,
}

impl Default for ConnectionMemory {
    fn default() -> Self {
        Self { held: 0.into(), bound: (usize::MAX >> 16).max(1 << 30).into() }
    }
}

impl ConnectionMemory {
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

    /// Returns whether a connection with so many more bytes may wait or stream.
    pub fn admits_wait(&self, bytes: usize) -> bool {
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
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.held.fetch_add(bytes, Relaxed);
        Charge { memory: self.clone(), bytes: bytes.into() }
    }
}

/// The bytes of one connection, which count until this is dropped.
#[derive(Debug)]
pub struct Charge {
    memory: Arc<ConnectionMemory>,
    bytes: AtomicUsize,
}

impl Charge {
    /// Returns the memory that it is a part of.
    pub fn memory(&self) -> &ConnectionMemory {
        &self.memory
    }

    /// Returns the bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Adds bytes. Returns false if the connections grow faster than they are shed.
    pub fn add(&self, bytes: usize) -> bool {
        self.bytes.fetch_add(bytes, Relaxed);
        let bound = self.memory.usage().1;
        self.memory.held.fetch_add(bytes, Relaxed) <= bound.saturating_add(reserve(bound))
    }

    /// Removes bytes that were added.
    pub fn remove(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Relaxed);
        self.memory.held.fetch_sub(bytes, Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.remove(self.bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_end_before_the_bound_and_ports_shed_in_proportion() {
        let memory = Arc::new(ConnectionMemory::default());
        memory.set_bound(1600 << 20);
        let charge = memory.charge(1500 << 20);
        assert_eq!(
            [memory.admits_wait(0), memory.admits_wait(1), memory.fits(100 << 20)],
            [true, false, true]
        );
        assert_eq!(memory.excess(1500 << 20), 0);
        memory.set_bound(1520 << 20);
        assert_eq!(memory.excess(1500 << 20), 75 << 20);
        memory.set_bound(800 << 20);
        assert_eq!([1000 << 20, 500 << 20].map(|own| memory.excess(own)), [500 << 20, 250 << 20]);
        assert!(!charge.add(1));
        drop(charge);
        assert_eq!(memory.usage(), (0, 800 << 20));
    }
}
