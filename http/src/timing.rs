//! The times of a request's stages, as the header `Server-Timing` has them.

use axum::http::HeaderValue;
use copycat_server::node::{FollowerStages, Stages};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The time from which [`Arrival`] counts.
static BEGINNING: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The time at which the body of a connection's latest request had arrived, in microseconds. Only
/// the connection's own task uses it.
#[derive(Debug, Default)]
pub(crate) struct Arrival(AtomicU64);

impl Arrival {
    /// Records that a body has arrived, or is not read any further.
    pub(crate) fn note(&self) {
        self.0.store(micros(BEGINNING.elapsed()), Ordering::Relaxed);
    }

    /// Returns how long after `start` the body had arrived: zero if it came with the head.
    pub(crate) fn after(&self, start: Instant) -> Duration {
        let at = *BEGINNING + Duration::from_micros(self.0.load(Ordering::Relaxed));
        at.saturating_duration_since(start)
    }
}

pub(crate) fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// The times of a request's stages. A stage that it did not have is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Timing {
    pub(crate) recv: Duration,
    pub(crate) forward: Option<Duration>,
    pub(crate) append: Option<Duration>,
    pub(crate) flush: Option<Duration>,
    pub(crate) replicate: Option<Duration>,
    pub(crate) apply: Option<Duration>,
    /// The times at each follower, if they were asked for.
    pub(crate) followers: Vec<FollowerStages>,
}

impl Timing {
    /// Adds the stages of a command.
    pub(crate) fn add(&mut self, stages: &Stages) {
        let Stages { forward, append, flush, replicate, apply } = *stages;
        self.forward = forward;
        self.append = Some(append);
        self.flush = flush;
        self.replicate = Some(replicate);
        self.apply = Some(apply);
    }

    /// Returns the value of the header `Server-Timing`, in milliseconds.
    pub(crate) fn header(&self) -> HeaderValue {
        crate::header_values::written(|text| self.write(text))
    }

    fn write(&self, text: &mut String) {
        let mut put = |name: &str, time: Option<Duration>| {
            if let Some(us) = time.map(micros) {
                let [mut whole, mut part] = [itoa::Buffer::new(); 2];
                let whole = whole.format(us / 1000);
                let part = &part.format(1000 + us % 1000)[1..];
                text.extend([
                    if text.is_empty() { "" } else { ", " },
                    name,
                    ";dur=",
                    whole,
                    ".",
                    part,
                ]);
            }
        };
        let stages = [
            ("recv", Some(self.recv)),
            ("forward", self.forward),
            ("append", self.append),
            ("flush", self.flush),
            ("replicate", self.replicate),
            ("apply", self.apply),
        ];
        for (name, time) in stages {
            put(name, time);
        }
        for one in &self.followers {
            put(&format!("append-{}", one.member), one.append);
            put(&format!("flush-{}", one.member), one.flush);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_names_the_stages_that_a_request_had() {
        let us = Duration::from_micros;
        let mut timing = Timing { recv: us(7), ..Timing::default() };
        assert_eq!(timing.header(), "recv;dur=0.007");
        let (append, replicate, apply) = (us(50), us(1_020), us(10_000_300));
        timing.add(&Stages { forward: None, append, flush: Some(us(0)), replicate, apply });
        timing.followers =
            vec![FollowerStages { member: 12, append: Some(us(3)), flush: Some(us(900)) }];
        let expected = "recv;dur=0.007, append;dur=0.050, flush;dur=0.000, replicate;dur=1.020, \
                    apply;dur=10000.300, append-12;dur=0.003, flush-12;dur=0.900";
        assert_eq!(timing.header(), expected);
    }

    #[test]
    fn body_that_came_with_the_head_takes_no_time() {
        let arrival = Arrival::default();
        arrival.note();
        std::thread::sleep(Duration::from_millis(2));
        let start = Instant::now();
        assert_eq!(arrival.after(start), Duration::ZERO, "that was the request before");
        std::thread::sleep(Duration::from_millis(2));
        arrival.note();
        assert!((Duration::from_millis(1)..=start.elapsed()).contains(&arrival.after(start)));
    }
}
