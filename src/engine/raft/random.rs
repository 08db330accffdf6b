//! The engine's random numbers, which follow from its seed: SplitMix64 (Steele, Lea, Flood 2014).

use std::time::Duration;

const INCREMENT: u64 = 0x9e37_79b9_7f4a_7c15;

/// The seed that makes every number the greatest, so that timeouts are as long as possible. The
/// explorer ends them early.
#[cfg(feature = "planted-bugs")]
pub(super) const STEADY: u64 = u64::MAX;

pub(super) fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Random(u64);

impl Random {
    pub(super) fn new(seed: u64) -> Self {
        Self(seed)
    }

    pub(super) fn next(&mut self) -> u64 {
        #[cfg(feature = "planted-bugs")]
        if self.0 == STEADY {
            return u64::MAX;
        }
        self.0 = self.0.wrapping_add(INCREMENT);
        mix(self.0)
    }

    /// Returns a duration below `whole`. 1,024 steps are enough: finer ones could not be told
    /// apart.
    pub(super) fn fraction_of(&mut self, whole: Duration) -> Duration {
        whole * u32::try_from(self.next() % 1024).unwrap_or(0) / 1024
    }
}

/// Returns a number that has no relation to the one before.
pub(super) fn successor(number: u64) -> u64 {
    mix(number.wrapping_add(INCREMENT))
}
