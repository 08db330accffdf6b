//! The speed of a connection, as its writes show it.

use std::time::Duration;

/// The least and the greatest size of a chunk in bytes.
const LEAST: usize = 16 * 1024;
const MOST: usize = 256 * 1024;
/// The time that other frames should wait for a chunk. Shorter ones cost more system calls.
const WAIT: Duration = Duration::from_millis(2);
/// The number of bytes that a fast connection takes in that time: 3 Gbit/s.
const FAST: usize = 768 * 1024;
/// The time for which it then counts as fast. Most writes of a busy server take longer.
const LASTS: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Speed {
    chunk: usize,
    /// The start of the latest writes, and their size in bytes.
    burst: (Duration, usize),
    fast_until: Duration,
}

impl Speed {
    /// Returns the size of the next chunk in bytes. Chunks get as much of a write as its `others`.
    pub(super) fn chunk(&self, others: usize) -> usize {
        self.chunk.max(others).clamp(LEAST, MOST)
    }

    /// Returns whether whole frames hold nobody up. Chunks would only cost CPU then.
    pub(super) fn is_fast(&self, now: Duration) -> bool {
        now < self.fast_until
    }

    /// Records a write.
    pub(super) fn wrote(&mut self, bytes: usize, start: Duration, end: Duration) {
        if end > self.burst.0 + WAIT {
            self.burst = (start, 0);
        }
        self.burst.1 += bytes;
        let in_time = |bytes: usize, time: Duration| {
            let bytes = bytes as u128 * WAIT.as_nanos() / time.as_nanos().max(1);
            usize::try_from(bytes).unwrap_or(usize::MAX)
        };
        if self.burst.1 >= FAST && in_time(self.burst.1, end.saturating_sub(self.burst.0)) >= FAST {
            self.fast_until = end + LASTS;
        }
        if bytes >= self.chunk(0) {
            // It grows slowly, because the kernel takes the first bytes at once on any link.
            self.chunk = in_time(bytes, end.saturating_sub(start)).min(self.chunk(0) * 3 / 2);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes chunks for a while, at so many bytes a microsecond.
    fn send(speed: &mut Speed, now: &mut Duration, rate: usize) -> (usize, bool) {
        for _ in 0..40 {
            let (start, bytes) = (*now, speed.chunk(0));
            *now += Duration::from_nanos((bytes * 1000 / rate) as u64);
            speed.wrote(bytes, start, *now);
        }
        (speed.chunk(0), speed.is_fast(*now))
    }

    #[test]
    fn chunks_follow_the_link_and_a_fast_one_needs_none() {
        let (mut speed, mut now) = (Speed::default(), Duration::ZERO);
        let seen = [1, 25, 250, 1000].map(|rate| send(&mut speed, &mut now, rate));
        assert_eq!(seen, [(LEAST, false), (50_000, false), (MOST, false), (MOST, true)]);
        now += LASTS;
        assert_eq!(send(&mut speed, &mut now, 1), (LEAST, false));
        assert_eq!([speed.chunk(70_000), speed.chunk(1 << 20)], [70_000, MOST]);
        speed.wrote(8 * FAST, now, now + 9 * WAIT);
        assert!(!speed.is_fast(now + 9 * WAIT), "a long write is no fast one");
    }

    #[test]
    fn writes_that_the_kernel_takes_at_once_say_little() {
        let mut speed = Speed::default();
        for now in (0..5000).map(Duration::from_millis) {
            speed.wrote(LEAST - 1, now, now);
            assert_eq!((speed.chunk(0), speed.is_fast(now)), (LEAST, false));
        }
        speed.wrote(LEAST, 9 * LASTS, 9 * LASTS);
        assert_eq!(speed.chunk(0), LEAST * 3 / 2);
    }
}
