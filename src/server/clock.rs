//! The system clocks.

use crate::engine::Now;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Returns the current time. The monotonic part is `CLOCK_BOOTTIME` where available. This clock
/// also runs during suspend, so that a machine that slept does not trust its old lease.
#[must_use]
pub(crate) fn now() -> Now {
    Now { monotonic: monotonic(), wall: wall_ms() }
}

/// Returns the wall clock time in milliseconds since the Unix epoch.
#[must_use]
pub(crate) fn wall_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the time of the monotonic clock.
#[must_use]
pub(crate) fn monotonic() -> Duration {
    let t = rustix::time::clock_gettime(crate::platform::CLOCK);
    Duration::new(u64::try_from(t.tv_sec).unwrap_or(0), u32::try_from(t.tv_nsec).unwrap_or(0))
}
