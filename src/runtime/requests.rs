//! The recorder of requests for all protocols: rates and latencies of the current second, and
//! totals since the server's start.
//!
//! A request costs one histogram update. The figures of a second are computed once, at its end.

use copycat_protocol::{Code, Consistency, Refusal};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Histogram buckets per doubling of the latency. Reported latencies are at most an eighth too
/// high.
const STEPS: usize = 8;
/// Number of doublings: from a microsecond to more than an hour.
const DOUBLINGS: usize = 32;

/// The API that a request came through.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Protocol {
    Http,
    Etcd,
    Native,
}

impl Protocol {
    /// Returns the name for metrics.
    pub fn name(self) -> &'static str {
        ["http", "etcd", "native"][self as usize]
    }
}

/// Kinds of requests that are counted separately. Requests about the server itself are not counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Kind {
    Read(Consistency),
    Write,
    Transaction,
    Command,
    Lock,
    Session,
    /// A request that is held until something happens. It is counted, but its latency is up to the
    /// caller.
    Wait,
}

impl Kind {
    /// Returns the names of the operation and of the consistency of a read.
    pub fn names(self) -> (&'static str, Option<&'static str>) {
        (
            self.name(),
            if let Self::Read(consistency) = self { Some(consistency.name()) } else { None },
        )
    }

    /// Returns true if latencies say something about the server.
    pub fn is_timed(self) -> bool {
        self != Self::Wait
    }

    fn name(self) -> &'static str {
        match self {
            Self::Read(_) => "read",
            Self::Write => "write",
            Self::Transaction => "transaction",
            Self::Command => "command",
            Self::Lock => "lock",
            Self::Session => "session",
            Self::Wait => "wait",
        }
    }
}

/// The way a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// With a response that is no error.
    Ok,
    /// With an error of the caller. Nothing was changed.
    Refused,
    /// With an error of the server or the cluster. Nothing was changed.
    Failed,
    /// With an error, and a command that may have been carried out.
    Unknown,
}

impl Ending {
    /// Returns the ending of a request that was refused.
    pub fn of(refusal: &Refusal) -> Self {
        match refusal.code().status() {
            _ if refusal.is_uncertain() => Self::Unknown,
            429 | 500.. => Self::Failed,
            _ => Self::Refused,
        }
    }

    /// Returns the name for metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Refused => "refused",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }
}

/// A finished request.
#[derive(Clone, Copy, Debug)]
pub struct Finished {
    kind: Kind,
    ending: Ending,
    took: Duration,
    /// True if the server or the cluster is at fault.
    pub has_failed: bool,
}

impl Finished {
    /// Describes a request. An unknown outcome counts as a failure.
    pub fn new(kind: Kind, ending: Ending, took: Duration) -> Self {
        Self { kind, ending, took, has_failed: matches!(ending, Ending::Failed | Ending::Unknown) }
    }
}

/// The distribution of durations, by powers of two.
#[derive(Clone, Copy, Debug, Default)]
pub struct Times {
    /// The number of durations below 1, 2, 4, 8 … microseconds, and not below the bound before. The
    /// last one also counts all longer ones.
    pub counts: [u64; DOUBLINGS],
    /// The sum of all durations.
    pub sum: Duration,
}

impl Times {
    /// Counts a duration.
    pub fn add(&mut self, took: Duration) {
        let doubling = (u128::BITS - took.as_micros().leading_zeros()) as usize;
        self.counts[doubling.min(DOUBLINGS - 1)] += 1;
        self.sum = self.sum.saturating_add(took);
    }
}

/// The requests of one protocol and kind.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Series {
    pub protocol: Protocol,
    pub kind: Kind,
    /// The latencies since the server's start.
    pub times: Times,
    endings: [u64; 4],
    pub second: Second,
}

impl Series {
    /// Returns the number of requests since the start for each way in which some ended.
    pub fn endings(&self) -> impl Iterator<Item = (Ending, u64)> {
        let all = [Ending::Ok, Ending::Refused, Ending::Failed, Ending::Unknown];
        all.into_iter().zip(self.endings).filter(|&(_, count)| count > 0)
    }
}

/// The requests of a series in one second.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Second {
    pub count: u64,
    pub failed: u64,
    longest: u64,
    buckets: [u32; STEPS * DOUBLINGS],
}

impl Second {
    const EMPTY: Self = Self { count: 0, failed: 0, longest: 0, buckets: [0; STEPS * DOUBLINGS] };

    fn add(&mut self, request: Finished) {
        let us = u64::try_from(request.took.as_micros()).unwrap_or(u64::MAX);
        self.count += 1;
        self.failed += u64::from(request.has_failed);
        self.longest = self.longest.max(us);
        // Without the HTTP API, nobody ends the second.
        self.buckets[bucket(us)] = self.buckets[bucket(us)].saturating_add(1);
    }

    /// Returns the time in microseconds within which `percent` of the requests were answered.
    pub fn within(&self, percent: u64) -> u64 {
        let wanted = (self.count * percent).div_ceil(100).max(1);
        let mut seen = 0;
        let bucket = self.buckets.iter().position(|&count| {
            seen += u64::from(count);
            seen >= wanted
        });
        bucket.map_or(self.longest, |bucket| top(bucket).min(self.longest))
    }
}

/// Returns the bucket of a latency. Latencies below [`STEPS`] have a bucket each; each doubling
/// above that has [`STEPS`].
fn bucket(us: u64) -> usize {
    let steps = STEPS as u64;
    let doubling = us.max(steps).ilog2() - steps.ilog2();
    let at = u64::from(doubling) * steps + (us >> doubling);
    usize::try_from(at).unwrap_or(usize::MAX).min(STEPS * DOUBLINGS - 1)
}

/// Returns the highest latency in a bucket.
fn top(bucket: usize) -> u64 {
    let steps = STEPS as u64;
    let bucket = bucket as u64;
    if bucket < 2 * steps {
        return bucket;
    }
    let doubling = bucket / steps - 1;
    ((bucket - doubling * steps + 1) << doubling) - 1
}

/// Everything that was recorded since the server's start.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    /// The series that have had a request.
    pub series: Vec<Series>,
    /// The errors of the HTTP API, also those of requests without a [`Kind`].
    pub errors: BTreeMap<Code, u64>,
    /// All calls of the etcd API by method: their gRPC codes, and latencies unless they wait.
    pub methods: BTreeMap<&'static str, (BTreeMap<&'static str, u64>, Option<Times>)>,
}

/// The recorder.
#[derive(Debug, Default)]
pub struct Requests(Mutex<Totals>);

impl Requests {
    fn lock(&self) -> MutexGuard<'_, Totals> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts finished requests.
    pub fn record(&self, protocol: Protocol, requests: impl IntoIterator<Item = Finished>) {
        let all = &mut self.lock().series;
        for request @ Finished { kind, ending, took, .. } in requests {
            let known = all.iter().position(|it| (it.protocol, it.kind) == (protocol, kind));
            let at = known.unwrap_or_else(|| {
                all.push(Series {
                    protocol,
                    kind,
                    times: Default::default(),
                    endings: Default::default(),
                    second: Second::EMPTY,
                });
                all.len() - 1
            });
            all[at].endings[ending as usize] += 1;
            all[at].times.add(took);
            all[at].second.add(request);
        }
    }

    /// Counts one of the [`Totals::errors`].
    pub fn record_error(&self, code: Code) {
        *self.lock().errors.entry(code).or_default() += 1;
    }

    /// Counts a call of one of the [`Totals::methods`].
    pub fn record_method(&self, method: &'static str, code: &'static str, took: Option<Duration>) {
        let mut totals = self.lock();
        let (codes, times) = totals.methods.entry(method).or_default();
        *codes.entry(code).or_default() += 1;
        if let Some(took) = took {
            times.get_or_insert_default().add(took);
        }
    }

    /// Returns a copy of all counts.
    pub fn totals(&self) -> Totals {
        self.lock().clone()
    }

    /// Ends the current second. Returns the series that had requests in it.
    pub fn end_second(&self) -> Vec<Series> {
        let all = &mut self.lock().series;
        let busy = all.iter().filter(|series| series.second.count > 0).cloned().collect();
        all.iter_mut().for_each(|series| series.second = Second::EMPTY);
        busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_error_is_at_most_an_eighth() {
        let mut last = 0;
        for us in (0..5000).chain([65_535, 65_536, 1_000_000, 3_600_000_000]) {
            let at = bucket(us);
            assert!(at >= last && top(at) >= us, "{us} is in {at}, which ends at {}", top(at));
            assert!(top(at) <= us + us / 8, "{us} is told as {}", top(at));
            assert!(at == 0 || top(at - 1) < us || us == 0);
            last = at;
        }
        assert_eq!(bucket(u64::MAX), STEPS * DOUBLINGS - 1);
    }

    #[test]
    fn seconds_have_quantiles_and_totals_outlast_them() {
        let requests = Requests::default();
        let write = |ending, us| Finished::new(Kind::Write, ending, Duration::from_micros(us));
        requests.record(Protocol::Etcd, (1..100).map(|ms| write(Ending::Ok, ms * 1000)));
        requests.record(Protocol::Etcd, [write(Ending::Failed, 100_000)]);
        let second = &requests.end_second()[0].second;
        assert_eq!((second.count, second.failed, second.within(100)), (100, 1, 100_000));
        for percent in [50, 99] {
            assert!((percent * 1000..=percent * 1125).contains(&second.within(percent)));
        }
        requests.record(Protocol::Http, [3, 100, 100, 40_000_000].map(|us| write(Ending::Ok, us)));
        let series = requests.totals().series;
        assert!(series[0].endings().eq([(Ending::Ok, 99), (Ending::Failed, 1)]));
        // 3 µs is below 4, 100 below 128, 40 s below 67.1 s.
        let Times { counts, sum } = series[1].times;
        assert_eq!((counts[2], counts[7], counts[26], sum.as_micros()), (1, 2, 1, 40_000_203));
        assert_eq!(requests.end_second().len(), 1);
    }
}
