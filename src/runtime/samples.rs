//! Samples of the last seconds' requests, from which `top` estimates who uses what.
//!
//! The first requests of each second are all taken, and later ones ever more rarely, each with the
//! weight of those that it stands for. Any other request costs an atomic addition.

use copycat_protocol::access::{Bearer, Need, Right};
use copycat_protocol::traffic::SubjectKind;
use copycat_protocol::traffic::Traffic;
use std::collections::VecDeque;
use std::fmt::Display;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The time for which a sample is kept.
const WINDOW: Duration = Duration::from_secs(10);
/// The number of samples for each doubling of a second's requests.
const STEP: u64 = 32;
/// The maximum number of keys that are taken from one request.
const KEYS: usize = 8;
/// The maximum size of all samples in bytes. Long names shorten the window.
const BYTES: usize = 512 * 1024;

/// The choice of the requests that are taken.
#[derive(Debug, Default)]
struct Sampler {
    second: AtomicU64,
    seen: AtomicU64,
}

impl Sampler {
    /// Returns the weight of the next request, if it is taken.
    fn weight(&self, now: Duration) -> Option<u64> {
        if self.second.load(Relaxed) < now.as_secs() {
            self.second.store(now.as_secs(), Relaxed);
            self.seen.store(0, Relaxed);
        }
        let seen = self.seen.fetch_add(1, Relaxed);
        let weight = 1 << (seen / STEP).max(1).ilog2();
        // A fixed step could always meet the same one of several clients that take turns.
        let mixed = (seen / weight + now.as_secs()).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        (seen % weight == mixed % weight).then_some(weight)
    }
}

#[derive(Debug)]
struct Sample {
    at: Duration,
    /// Its rate is the number of uses that it stands for.
    traffic: Traffic,
}

impl Sample {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.traffic.name.len()
    }
}

#[derive(Debug, Default)]
struct Retained {
    samples: VecDeque<Sample>,
    bytes: usize,
    /// The time of the last sample that was dropped.
    since: Duration,
}

impl Retained {
    fn add(&mut self, at: Duration, traffic: Traffic) {
        let sample = Sample { at, traffic };
        self.bytes += sample.bytes();
        self.samples.push_back(sample);
        self.trim(at);
    }

    fn trim(&mut self, now: Duration) {
        while let Some(oldest) =
            self.samples.pop_front_if(|it| self.bytes > BYTES || it.at + WINDOW <= now)
        {
            self.bytes -= oldest.bytes();
            self.since = oldest.at;
        }
    }

    fn traffic(&mut self, now: Duration) -> Vec<Traffic> {
        self.trim(now);
        let seconds = now.saturating_sub(self.since).min(WINDOW).as_secs_f64().max(0.01);
        let all = self.samples.iter().map(|it| &it.traffic);
        all.map(|it| Traffic { rate: it.rate / seconds, ..it.clone() }).collect()
    }
}

/// The samples of all ports of a server.
#[derive(Debug)]
pub struct Samples {
    begun: Instant,
    callers: Sampler,
    keys: Sampler,
    kept: Mutex<Retained>,
}

impl Default for Samples {
    fn default() -> Self {
        Self {
            begun: Instant::now(),
            callers: Default::default(),
            keys: Default::default(),
            kept: Default::default(),
        }
    }
}

impl Samples {
    fn kept(&self) -> MutexGuard<'_, Retained> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a request for its caller.
    pub fn count_caller(&self, token: Option<&Bearer>, address: &dyn Display, is_write: bool) {
        let now = self.begun.elapsed();
        let Some(weight) = self.callers.weight(now) else { return };
        let token = token.map(|token| {
            let person = token.person().map(|person| format!("{person} via "));
            (SubjectKind::Caller(token.id), person.unwrap_or_default() + &token.name)
        });
        for (used, name) in token.into_iter().chain([(SubjectKind::Address, address.to_string())]) {
            self.kept()
                .add(now, Traffic { used, name: name.into(), is_write, rate: weight as f64 });
        }
    }

    /// Counts a request for its keys and locks. `needs` names them, and is rarely called under
    /// load.
    pub fn count_keys(&self, needs: impl FnOnce(&mut dyn FnMut(Need<'_>))) {
        self.count_keys_at(self.begun.elapsed(), needs);
    }

    fn count_keys_at(&self, now: Duration, needs: impl FnOnce(&mut dyn FnMut(Need<'_>))) {
        let Some(weight) = self.keys.weight(now) else { return };
        let mut taken = Vec::new();
        let mut count = 0_u64;
        needs(&mut |need| {
            let (used, name, right) = match need {
                Need::Key(key, right) => (SubjectKind::Key, key, right),
                Need::Range(range, right) => (SubjectKind::Range, &range.prefix[..], right),
                Need::Part(range) => (SubjectKind::Range, &range.prefix[..], Right::Read),
                Need::Lock(lock, right) => (SubjectKind::Lock, lock, right),
                _ => return,
            };
            count += 1;
            let is_write = right == Right::Write;
            let traffic = || Traffic { used, name: name.into(), is_write, rate: 0.0 };
            // Each of many keys has the same chance to be among those that are taken.
            let mixed = BuildHasherDefault::<DefaultHasher>::new().hash_one((count, now));
            if taken.len() < KEYS {
                taken.push(traffic());
            } else if let Ok(at @ ..KEYS) = usize::try_from(mixed % count) {
                taken[at] = traffic();
            }
        });
        let others = weight as f64 * (count as f64 / taken.len() as f64 - 1.0);
        for it in taken {
            if others > 0.0 && it.used == SubjectKind::Key {
                self.kept()
                    .add(now, Traffic { used: SubjectKind::Picked, rate: others, ..it.clone() });
            }
            self.kept().add(now, Traffic { rate: weight as f64, ..it });
        }
    }

    /// Returns the rates of the last seconds.
    pub fn traffic(&self) -> Vec<Traffic> {
        self.kept().traffic(self.begun.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Makes so many requests in each of 20 seconds, and returns the rate of the key `hot`.
    fn rate_of_hot(requests: u32, keys: impl Fn(u32) -> Vec<String>) -> f64 {
        let samples = Samples::default();
        for n in 0..20 * requests {
            samples.count_keys_at(Duration::from_secs(1) * n / requests, |need| {
                keys(n).iter().for_each(|key| need(Need::Key(key.as_bytes(), Right::Write)));
            });
            assert!(samples.kept().bytes <= BYTES);
        }
        let all = samples.kept().traffic(Duration::from_secs(20));
        all.iter().filter(|it| it.name == b"hot").map(|it| it.rate).sum()
    }

    #[test]
    fn rates_are_estimated_in_bounded_memory() {
        for (requests, length) in [(20, 9), (20_000, 9), (20_000, 4096)] {
            let key = |n| if n % 4 == 0 { "hot".into() } else { format!("{n:length$}") };
            let share = rate_of_hot(requests, |n| vec![key(n)]) / f64::from(requests);
            assert!((0.18..0.32).contains(&share), "{requests}, {length}: {share}");
        }
    }

    #[test]
    fn any_key_of_a_large_request_counts() {
        let keys =
            |_| (0..40).map(|n| if n == 30 { "hot".into() } else { n.to_string() }).collect();
        let rate = rate_of_hot(59, keys);
        assert!((40.0..80.0).contains(&rate), "{rate}");
    }
}
