//! The lag of log time behind the wall clock, as a leader measures it.

use crate::engine::Term;
use copycat_protocol::Now;
use std::time::Duration;

/// The change within a term, in milliseconds, that counts as a step of the wall clock.
const STEP: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeLag {
    pub(crate) term: Term,
    /// The log time after which the lag applies.
    pub(crate) after: u64,
    pub(crate) ms: i64,
}

impl TimeLag {
    /// Returns the lag of a log clock, or the last one if that still applies.
    pub(super) fn measure(
        last: Option<Self>,
        term: Term,
        (after, at): (u64, Duration),
        now: Now,
    ) -> Option<Self> {
        let since = u64::try_from(now.monotonic.saturating_sub(at).as_millis()).ok()?;
        let ms = now.wall.checked_signed_diff(after.checked_add(since)?)?;
        last.filter(|last| last.term == term && last.ms.abs_diff(ms) < STEP)
            .or((after > 0).then_some(Self { term, after, ms }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_lasts_until_the_term_ends_or_the_wall_clock_steps() {
        let first = Some(TimeLag { term: 1, after: 10, ms: 0 });
        let measure = |term, wall| {
            let now = Now { monotonic: Duration::from_secs(3), wall };
            TimeLag::measure(first, term, (5000, Duration::from_secs(2)), now)
        };
        assert_eq!(measure(1, 6002), first);
        assert_eq!(measure(2, 6002), Some(TimeLag { term: 2, after: 5000, ms: 2 }));
        assert_eq!(measure(1, 1000), Some(TimeLag { term: 1, after: 5000, ms: -5000 }));
    }
}
