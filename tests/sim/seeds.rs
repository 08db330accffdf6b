//! Runs of many seeds, and their reports.

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};

/// The result of one run.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub counts: BTreeMap<&'static str, u64>,
    /// A checksum of everything that happened.
    pub trace: u64,
    pub violation: Option<String>,
}

/// Returns the number in a variable of the environment.
pub(crate) fn setting(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Returns the violation that a run reports, or its panic.
pub(crate) fn caught(run: impl FnOnce() -> Result<(), String>) -> Option<String> {
    catch_unwind(AssertUnwindSafe(run)).map(Result::err).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("?");
        Some(format!("PANIC: {text}"))
    })
}

/// Returns the beginning of a violation, which is enough to identify it.
pub(crate) fn brief(violation: &str) -> String {
    violation.lines().next().unwrap_or_default().chars().take(160).collect()
}

/// Runs seeds on all cores, and returns the reports by seed. Stops at the first violation, unless
/// `COPYCAT_SIM_ALL` is set.
#[allow(clippy::print_stdout)] // a campaign reports violations as they happen
pub(crate) fn run_seeds(
    seeds: Range<u64>,
    run: impl Fn(u64) -> Report + Sync,
) -> BTreeMap<u64, Report> {
    let next = AtomicU64::new(seeds.start);
    let goes_on = std::env::var_os("COPYCAT_SIM_ALL").is_some();
    let one = || {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        let report = seeds.contains(&seed).then(|| run(seed))?;
        match &report.violation {
            Some(violation) if goes_on => println!("seed {seed}: {}", brief(violation)),
            Some(_) => next.store(seeds.end, Ordering::Relaxed),
            None => {}
        }
        Some((seed, report))
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        let work = || std::iter::from_fn(one).collect::<Vec<_>>();
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("runs catch panics")).collect()
    })
}

/// Returns the sums of the counts.
pub(crate) fn totals(reports: &BTreeMap<u64, Report>) -> BTreeMap<&'static str, u64> {
    let mut totals = BTreeMap::new();
    for (&what, n) in reports.values().flat_map(|report| &report.counts) {
        *totals.entry(what).or_default() += n;
    }
    totals
}
