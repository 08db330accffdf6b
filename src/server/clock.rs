//! The system clocks, as the engine takes them.

use crate::engine::Now;

pub(crate) use copycat_runtime::clock::{monotonic, wall_ms};

/// Returns the current time.
#[must_use]
pub(crate) fn now() -> Now {
    Now { monotonic: monotonic(), wall: wall_ms() }
}
