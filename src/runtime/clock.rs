//! The system clocks.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Returns the wall clock time in milliseconds since the Unix epoch.
#[must_use]
pub fn wall_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the time of the monotonic clock, which is `CLOCK_BOOTTIME` where available. That clock
/// also runs during suspend, so that a machine that slept does not trust its old lease.
#[must_use]
pub fn monotonic() -> Duration {
    let t = rustix::time::clock_gettime(crate::platform::CLOCK);
    Duration::new(u64::try_from(t.tv_sec).unwrap_or(0), u32::try_from(t.tv_nsec).unwrap_or(0))
}
