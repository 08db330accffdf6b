//! Whole nodes, each an engine behind its request desk, on a simulated network. Connections break
//! in one direction, processes are paused, killed or asked to stop, and clients hang up. Each
//! request must end in time, and its reply must be true: a command reported as "not applied" is in
//! no log, and one reported as "applied" is there once.
//!
//! A run is a pure function of its seed. `COPYCAT_DESK_SEED=n cargo test -p copycat-sim desk::`
//! replays one, `COPYCAT_DESK_SEEDS` sets the number of runs, and `COPYCAT_DESK_TRACE` prints the
//! events.

#![allow(clippy::cast_possible_truncation)] // simulated times and sizes are small

mod clients;
mod returns;
mod tokens;
mod world;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use world::{Report, Setup, run};

const SEEDS: u64 = 500;

fn setting(name: &str) -> Option<u64> {
    std::env::var(name)
        .ok()
        .map(|text| text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// Runs seeds on all cores until one violates a promise.
fn run_seeds(
    seeds: std::ops::Range<u64>,
    setup: impl Fn(u64) -> Setup + Sync,
) -> BTreeMap<u64, Report> {
    let (next, failed) = (AtomicU64::new(seeds.start), AtomicU64::new(u64::MAX));
    let reports = Mutex::new(BTreeMap::new());
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..workers {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end || seed > failed.load(Ordering::Relaxed) {
                        return;
                    }
                    let report = run(&setup(seed));
                    if report.violation.is_some() {
                        failed.fetch_min(seed, Ordering::Relaxed);
                    }
                    reports.lock().expect("no worker panics").insert(seed, report);
                }
            });
        }
    });
    reports.into_inner().expect("no worker panics")
}

#[test]
fn every_request_ends_in_time_and_truthfully() {
    let one = setting("COPYCAT_DESK_SEED");
    let first = one.unwrap_or(0);
    let end = first + one.map_or_else(|| setting("COPYCAT_DESK_SEEDS").unwrap_or(SEEDS), |_| 1);
    let reports = run_seeds(first..end, Setup::new);
    let mut totals: BTreeMap<&'static str, u64> = BTreeMap::new();
    for (what, n) in reports.values().flat_map(|report| &report.counts) {
        *totals.entry(what).or_default() += n;
    }
    println!("{} seeds: {totals:#?}", reports.len());
    if let Some((seed, violation)) =
        reports.iter().find_map(|(seed, r)| Some((seed, r.violation.as_ref()?)))
    {
        panic!(
            "seed {seed}: {violation}\nreplay: COPYCAT_DESK_SEED={seed} cargo test -p copycat-sim \
             desk::"
        );
    }
    if one.is_none() {
        for kind in world::KINDS.into_iter().chain(tokens::KINDS) {
            assert!(totals.get(kind).copied().unwrap_or(0) > 0, "no run had: {kind}");
        }
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..3 {
        let (a, b) = (run(&Setup::new(seed)), run(&Setup::new(seed)));
        assert_eq!((a.trace, a.counts), (b.trace, b.counts), "seed {seed}");
        assert_ne!(a.trace, run(&Setup::new(seed + 1000)).trace);
    }
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_are_found() {
    use copycat_engine::Bug;
    let mut missed = Vec::new();
    // Only a leader that is overloaded or has no room refuses a repeat in this way, and there is
    // none here. The table's unit test finds this bug.
    for &bug in Bug::DESK.iter().filter(|&&bug| bug != Bug::RepeatRefusedAsNotApplied) {
        let reports = run_seeds(0..SEEDS, |seed| Setup { bug: Some(bug), ..Setup::new(seed) });
        match reports.iter().find_map(|(seed, r)| Some((seed, r.violation.as_ref()?))) {
            Some((seed, violation)) => {
                println!("{bug:?}, seed {seed}: {}", violation.lines().next().unwrap_or_default());
            }
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "not found by {SEEDS} seeds: {missed:?}");
}
