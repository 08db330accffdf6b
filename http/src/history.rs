//! Request rates and latencies of this server: of the current second, and since its start.
//!
//! A request costs one histogram update. The figures of a second are computed once, at its end.

use crate::backend::{Consistency, Distribution};
use crate::extract::params;
use crate::json::OperationRate;
use crate::problem::Failure;
use axum::http::{Method, StatusCode, Uri};
use axum::response::Response;
use copycat_protocol::{Code, CommandOutcome};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Histogram buckets per doubling of the latency. Reported latencies are at most an eighth too
/// high.
const STEPS: usize = 8;
/// Number of doublings: from a microsecond to more than an hour.
const DOUBLINGS: usize = 32;

/// Kinds of requests that are counted separately. Requests about the server itself are not counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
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

const KINDS: [Kind; 9] = [
    Kind::Read(Consistency::Linearizable),
    Kind::Read(Consistency::Lease),
    Kind::Read(Consistency::Sequential),
    Kind::Write,
    Kind::Transaction,
    Kind::Command,
    Kind::Lock,
    Kind::Session,
    Kind::Wait,
];

impl Kind {
    /// Returns the kind of a request, from its method and URL. `None` if it is not counted.
    pub(crate) fn of(method: &Method, uri: &Uri) -> Option<Self> {
        let path = uri.path().strip_prefix("/v1/")?;
        let (first, rest) = path.split_once('/').unwrap_or((path, ""));
        let read = method.is_safe();
        Some(match first {
            "kv" | "locks" if params::waits(uri) => Self::Wait,
            "changes" => Self::Wait,
            "sessions" if rest.ends_with("/events") => Self::Wait,
            "kv" | "locks" | "sessions" if read => Self::Read(asked(uri)),
            "queries" => Self::Read(Consistency::Linearizable),
            // The extent of the history is polled for monitoring.
            "history" if rest.is_empty() => return None,
            "history" | "deleted" | "diff" => Self::Read(asked(uri)),
            "kv" | "undo" => Self::Write,
            "transactions" => Self::Transaction,
            "commands" => Self::Command,
            "locks" => Self::Lock,
            "sessions" => Self::Session,
            _ => return None,
        })
    }

    /// Returns the same kind with the consistency that the read was actually served with.
    pub(crate) fn served(self, consistency: Option<&[u8]>) -> Self {
        let named = |c: &Consistency| consistency == Some(c.name().as_bytes());
        match (self, CONSISTENCIES.into_iter().find(named)) {
            (Self::Read(_), Some(really)) => Self::Read(really),
            _ => self,
        }
    }

    /// Returns the names of the operation and of the consistency of a read.
    pub(crate) fn names(self) -> (&'static str, Option<&'static str>) {
        (
            self.name(),
            if let Self::Read(consistency) = self { Some(consistency.name()) } else { None },
        )
    }

    /// Returns true if latencies say something about the server.
    pub(crate) fn is_timed(self) -> bool {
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

const CONSISTENCIES: [Consistency; 3] =
    [Consistency::Linearizable, Consistency::Lease, Consistency::Sequential];

/// Returns the requested consistency. It is used for reads that fail: their responses do not name
/// one.
fn asked(uri: &Uri) -> Consistency {
    let given = params::pairs(uri.query())
        .find_map(|(name, value)| (name == "consistency").then_some(value));
    CONSISTENCIES.into_iter().find(|c| given == Some(c.name())).unwrap_or(Consistency::Linearizable)
}

/// The way a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ending {
    /// With a response that is no error.
    Ok,
    /// With an error of the caller. Nothing was changed.
    Refused,
    /// With an error of the server or the cluster. Nothing was changed.
    Failed,
    /// With an error, and a command that may have been carried out.
    Unknown,
}

const ENDINGS: [Ending; 4] = [Ending::Ok, Ending::Refused, Ending::Failed, Ending::Unknown];

impl Ending {
    pub(crate) fn of(response: &Response) -> Self {
        let outcome = response.extensions().get::<Failure>().map(|failure| failure.outcome);
        match response.status() {
            _ if outcome == Some(CommandOutcome::Unknown) => Self::Unknown,
            status if is_failure(status) => Self::Failed,
            status if status.is_client_error() => Self::Refused,
            _ => Self::Ok,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Refused => "refused",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }
}

/// Returns true if a response with this status says that the server or the cluster has failed.
pub(crate) fn is_failure(status: StatusCode) -> bool {
    status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS
}

/// All requests of one kind since the server's start.
#[derive(Clone, Debug)]
pub(crate) struct Total {
    pub(crate) kind: Kind,
    endings: [u64; ENDINGS.len()],
    pub(crate) times: Distribution,
}

impl Total {
    fn new(kind: Kind) -> Self {
        Self { kind, endings: [0; ENDINGS.len()], times: Distribution::default() }
    }

    /// Returns the number of requests for each way in which some ended.
    pub(crate) fn endings(&self) -> impl Iterator<Item = (Ending, u64)> + '_ {
        ENDINGS.into_iter().zip(self.endings).filter(|&(_, count)| count > 0)
    }

    /// Adds the latencies of a second.
    fn add(&mut self, counts: &Counts) {
        self.times.sum += Duration::from_micros(counts.sum);
        for (bucket, &count) in counts.buckets.iter().enumerate().filter(|(_, count)| **count > 0) {
            let doubling = (u64::BITS - top(bucket).leading_zeros()) as usize;
            let most = self.times.counts.len() - 1;
            self.times.counts[doubling.min(most)] += u64::from(count);
        }
    }
}

/// Requests of one kind in the current second.
#[derive(Debug)]
struct Counts {
    count: u64,
    failed: u64,
    sum: u64,
    longest: u64,
    buckets: Box<[u32]>,
}

impl Counts {
    fn new() -> Self {
        Self { count: 0, failed: 0, sum: 0, longest: 0, buckets: vec![0; STEPS * DOUBLINGS].into() }
    }

    fn add(&mut self, took: Duration, failed: bool) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.count += 1;
        self.failed += u64::from(failed);
        self.sum = self.sum.saturating_add(us);
        self.longest = self.longest.max(us);
        if let Some(bucket) = self.buckets.get_mut(bucket(us)) {
            *bucket += 1;
        }
    }

    /// Returns the time in microseconds within which `percent` of the requests were answered.
    fn within(&self, percent: u64) -> u64 {
        let wanted = (self.count * percent).div_ceil(100).max(1);
        let mut seen = 0;
        for (bucket, &count) in self.buckets.iter().enumerate() {
            seen += u64::from(count);
            if seen >= wanted {
                return top(bucket).min(self.longest);
            }
        }
        self.longest
    }

    fn told(&self, kind: Kind) -> OperationRate {
        let timed = |us| Some(us).filter(|_| kind != Kind::Wait);
        OperationRate {
            operation: kind.name().into(),
            consistency: kind.names().1.map(Into::into),
            count: self.count,
            failed: self.failed,
            p50_us: timed(self.within(50)),
            p99_us: timed(self.within(99)),
            max_us: timed(self.longest),
        }
    }

    fn clear(&mut self) {
        (self.count, self.failed, self.sum, self.longest) = (0, 0, 0, 0);
        self.buckets.fill(0);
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
    let (steps, bucket) = (STEPS as u64, bucket as u64);
    if bucket < 2 * steps {
        return bucket;
    }
    let doubling = bucket / steps - 1;
    ((bucket - doubling * steps + 1) << doubling) - 1
}

/// The requests of the current second, and totals since the server's start.
#[derive(Debug)]
pub(crate) struct History {
    kept: Mutex<Kept>,
    connections: AtomicU64,
}

#[derive(Debug)]
struct Kept {
    running: Vec<Counts>,
    /// Without the latencies of the current second.
    totals: Vec<Total>,
    errors: BTreeMap<Code, u64>,
}

impl Default for History {
    fn default() -> Self {
        let running = KINDS.iter().map(|_| Counts::new()).collect();
        let (totals, errors) = (KINDS.map(Total::new).into(), BTreeMap::new());
        let kept = Mutex::new(Kept { running, totals, errors });
        Self { kept, connections: AtomicU64::new(0) }
    }
}

/// An open connection. It is counted until this is dropped.
#[derive(Debug)]
pub(crate) struct Connected<'a>(&'a AtomicU64);

impl Drop for Connected<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl History {
    fn lock(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a request that was answered.
    pub(crate) fn note(&self, kind: Kind, response: &Response, took: Duration) {
        let (ending, failed) = (Ending::of(response), is_failure(response.status()));
        if let Some(at) = KINDS.iter().position(|known| *known == kind) {
            let mut kept = self.lock();
            kept.running[at].add(took, failed);
            kept.totals[at].endings[ending as usize] += 1;
        }
    }

    /// Counts an error, of any request.
    pub(crate) fn note_error(&self, code: Code) {
        *self.lock().errors.entry(code).or_default() += 1;
    }

    /// Counts a connection for as long as the returned value lives.
    pub(crate) fn connect(&self) -> Connected<'_> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        Connected(&self.connections)
    }

    /// Returns the number of open connections.
    pub(crate) fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// Returns all requests since the server's start by kind, without kinds that had none, and all
    /// errors by code.
    pub(crate) fn totals(&self) -> (Vec<Total>, Vec<(Code, u64)>) {
        let kept = self.lock();
        let mut totals = kept.totals.clone();
        totals.iter_mut().zip(&kept.running).for_each(|(total, counts)| total.add(counts));
        totals.retain(|total| total.endings().next().is_some());
        (totals, kept.errors.iter().map(|(&code, &count)| (code, count)).collect())
    }

    /// Ends the current second and returns its figures.
    pub(crate) fn end_second(&self) -> Vec<OperationRate> {
        let mut kept = self.lock();
        let mut operations = Vec::new();
        let Kept { running, totals, .. } = &mut *kept;
        for (counts, total) in running.iter_mut().zip(totals) {
            if counts.count > 0 {
                operations.push(counts.told(total.kind));
                total.add(counts);
                counts.clear();
            }
        }
        operations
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
    fn quantiles_match_counted_latencies() {
        let mut counts = Counts::new();
        (1..=100).for_each(|ms| counts.add(Duration::from_millis(ms), ms == 100));
        let told = counts.told(Kind::Write);
        assert_eq!((told.count, told.failed, told.max_us), (100, 1, Some(100_000)));
        let near = |us: Option<u64>, exact: u64| {
            us.is_some_and(|us| (exact..=exact * 9 / 8).contains(&us))
        };
        assert!(near(told.p50_us, 50_000) && near(told.p99_us, 99_000), "{told:?}");
        assert_eq!(
            counts.told(Kind::Wait).p50_us,
            None,
            "how long a wait takes is up to the caller"
        );
        counts.clear();
        counts.add(Duration::from_micros(3), false);
        assert_eq!(counts.told(Kind::Write).p99_us, Some(3));
    }

    #[test]
    fn totals_have_all_requests_whenever_they_are_read() {
        let history = History::default();
        let response = |status| {
            let mut response = Response::default();
            *response.status_mut() = status;
            response
        };
        let times = [3, 100, 100, 5000, 40_000_000];
        for (n, us) in times.into_iter().enumerate() {
            let status = if n == 0 { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
            history.note(Kind::Write, &response(status), Duration::from_micros(us));
            if n == 2 {
                let mut kept = history.lock();
                let Kept { running, totals, .. } = &mut *kept;
                totals[3].add(&running[3]);
                running[3].clear();
            }
        }
        let (totals, errors) = history.totals();
        assert_eq!((totals.len(), totals[0].kind, errors.len()), (1, Kind::Write, 0));
        assert!(totals[0].endings().eq([(Ending::Ok, 4), (Ending::Failed, 1)]));
        let Distribution { counts, sum } = totals[0].times;
        assert_eq!(sum, Duration::from_micros(times.iter().sum()));
        // 3 µs is below 4, 100 below 128, 5 ms below 8.192 ms, 40 s below 67.1 s.
        assert_eq!((counts[2], counts[7], counts[13], counts[26]), (1, 2, 1, 1));
        assert_eq!(counts.iter().sum::<u64>(), 5);
    }

    #[test]
    fn requests_are_classified_by_kind() {
        let of = |method: &str, uri: &str| {
            let method = method.parse().expect("a method");
            Kind::of(&method, &uri.parse().expect("a path"))
        };
        assert_eq!(of("GET", "/v1/kv/a"), Some(Kind::Read(Consistency::Linearizable)));
        assert_eq!(
            of("GET", "/v1/kv?prefix=&consistency=lease"),
            Some(Kind::Read(Consistency::Lease))
        );
        assert_eq!(of("GET", "/v1/kv/a?wait=1s"), Some(Kind::Wait));
        assert_eq!(of("GET", "/v1/sessions/1/events"), Some(Kind::Wait));
        assert_eq!(of("PUT", "/v1/kv/a"), Some(Kind::Write));
        assert_eq!(of("POST", "/v1/transactions"), Some(Kind::Transaction));
        assert_eq!(of("POST", "/v1/sessions/4/keep-alive"), Some(Kind::Session));
        assert_eq!(of("DELETE", "/v1/locks/a/holders/4"), Some(Kind::Lock));
        for looked in ["/v1/cluster", "/v1/server", "/v1/dashboard", "/v1/log", "/livez", "/"] {
            assert_eq!(of("GET", looked), None, "{looked}");
        }
        let read = Kind::Read(Consistency::Lease);
        assert_eq!(read.served(Some(b"linearizable")), Kind::Read(Consistency::Linearizable));
        assert_eq!((read.served(None), Kind::Write.served(Some(b"lease"))), (read, Kind::Write));
    }
}
