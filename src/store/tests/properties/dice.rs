//! Random choices among so few names and values that operations often meet.

use super::World;
use crate::KeyRange;
use copycat_engine::SessionId;

/// The names of both keys and locks.
pub(super) const NAMES: [&str; 4] = ["a", "b", "b/1", "c"];
/// The start of the name of the sessions that are not leases.
pub(super) const CLIENT: &str = "client";

/// A seeded generator, with the facts that an operation must name to have an effect.
#[derive(Default)]
pub(super) struct Dice {
    state: u64,
    applied: u64,
    /// True if half of the values are large enough to stay only in the log.
    pub(super) has_large: bool,
    pub(super) sessions: Vec<SessionId>,
    /// The held locks with their fencing tokens.
    grants: Vec<(Vec<u8>, u64)>,
}

impl Dice {
    pub(super) fn new(seed: u64) -> Self {
        Self { state: seed, has_large: seed % 4 == 3, ..Self::default() }
    }

    /// Learns the current facts.
    pub(super) fn look_at(&mut self, world: &World) {
        self.applied = world.executor.applied();
        let open = world.executor.sessions().list(0, usize::MAX);
        self.sessions =
            open.iter().filter(|it| it.name.starts_with(CLIENT)).map(|it| it.session).collect();
        self.grants.clear();
        for state in world.locks() {
            self.grants.extend(state.holders.iter().map(|it| (state.lock.clone(), it.token)));
        }
    }

    /// Returns a number below `end`, by Knuth's linear congruential generator for MMIX.
    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.state = self.state.wrapping_mul(6_364_136_223_846_793_005);
        self.state = self.state.wrapping_add(1_442_695_040_888_963_407);
        ((self.state >> 32) * end) >> 32
    }

    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    pub(super) fn flip(&mut self) -> bool {
        self.one_in(2)
    }

    pub(super) fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from[usize::try_from(self.below(from.len() as u64)).unwrap()].clone()
    }

    pub(super) fn maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.flip().then(|| make(self))
    }

    pub(super) fn few<T>(&mut self, make: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.pick(&[0, 1, 1, 2])).map(|_| make(self)).collect()
    }

    pub(super) fn name(&mut self) -> Vec<u8> {
        self.pick(&NAMES).into()
    }

    pub(super) fn prefix(&mut self) -> Vec<u8> {
        self.pick(&["", "a", "b", "b/", "c"]).into()
    }

    pub(super) fn range(&mut self) -> KeyRange {
        if self.flip() {
            return KeyRange::of_prefix(self.prefix());
        }
        KeyRange { prefix: Vec::new(), start: self.prefix(), end: self.maybe(Self::name) }
    }

    pub(super) fn value(&mut self) -> Vec<u8> {
        if self.has_large && self.flip() {
            return self.pick(&["p", "q", "pq"]).repeat(1100).into();
        }
        self.pick(&["1", "2", crate::tests::LARGE[0]]).into()
    }

    /// Returns a lifetime or a timeout in milliseconds; 0 for none.
    pub(super) fn duration(&mut self) -> u64 {
        self.pick(&[0, 0, 100, 900])
    }

    /// Returns a recent index.
    pub(super) fn index(&mut self) -> u64 {
        let reach = self.pick(&[4, 24]);
        self.applied.saturating_sub(self.below(reach))
    }

    pub(super) fn session(&mut self) -> SessionId {
        if self.sessions.is_empty() { 0 } else { self.pick(&self.sessions.clone()) }
    }

    /// Returns a lock and a fencing token, which mostly holds it.
    pub(super) fn grant(&mut self) -> (Vec<u8>, u64) {
        if self.grants.is_empty() || self.one_in(5) {
            return (self.name(), self.index());
        }
        self.pick(&self.grants.clone())
    }
}
