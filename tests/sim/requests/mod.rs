//! Whole nodes, each an engine behind its request table, on a simulated network. Connections break
//! in one direction, processes are paused, killed or asked to stop, and clients hang up. Each
//! request must end in time, and its reply must be true: a command reported as "not applied" is in
//! no log, and one reported as "applied" is there once.
//!
//! A run is a pure function of its seed. `COPYCAT_REQUEST_SEED=n cargo test -p copycat-sim
//! requests::` replays one, `COPYCAT_REQUEST_SEEDS` sets the number of runs, and
//! `COPYCAT_REQUEST_TRACE` prints the events.

#![allow(clippy::cast_possible_truncation)] // simulated times and sizes are small

mod clients;
mod returns;
mod tokens;
mod world;

use crate::seeds::{run_seeds, setting, totals};
use copycat_engine::Options;
use world::run;

const SEEDS: u64 = 120;

#[test]
fn every_request_ends_in_time_and_truthfully() {
    let one = setting("COPYCAT_REQUEST_SEED");
    let first = one.unwrap_or(0);
    let end = first + one.map_or_else(|| setting("COPYCAT_REQUEST_SEEDS").unwrap_or(SEEDS), |_| 1);
    let reports = run_seeds(first..end, |seed| run(seed, &Options::default()));
    let totals = totals(&reports);
    println!("{} seeds: {totals:#?}", reports.len());
    if let Some((seed, violation)) =
        reports.iter().find_map(|(seed, r)| Some((seed, r.violation.as_ref()?)))
    {
        panic!(
            "seed {seed}: {violation}\nreplay: COPYCAT_REQUEST_SEED={seed} cargo test -p \
             copycat-sim requests::"
        );
    }
    if one.is_none() {
        for kind in world::KINDS.into_iter().chain(tokens::KINDS) {
            assert!(totals.get(kind).copied().unwrap_or(0) > 0, "no run had: {kind}");
        }
    }
}

#[test]
fn stopping_leader_passes_over_a_successor_that_has_just_restarted() {
    for seed in [2575, 3576] {
        assert_eq!(run(seed, &Options::default()).violation, None, "seed {seed}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for seed in 0..3 {
        let (a, b) = (run(seed, &Options::default()), run(seed, &Options::default()));
        assert_eq!((a.trace, a.counts), (b.trace, b.counts), "seed {seed}");
        assert_ne!(a.trace, run(seed + 1000, &Options::default()).trace);
    }
}

#[cfg(feature = "planted-bugs")]
#[test]
fn planted_bugs_are_found() {
    use crate::planted::is_planted;
    use copycat_engine::Bug;
    let mut missed = Vec::new();
    // Only a leader that is overloaded or has no room refuses a repeat in this way, and there is
    // none here. The table's unit test finds this bug. The second one needs two breaks at once,
    // and the third a read of a future index. Both have a test in `returns`.
    let elsewhere =
        [Bug::RepeatRefusedAsNotApplied, Bug::LostPreloadAwaited, Bug::LeaderlessReadsHeld];
    for &bug in Bug::REQUESTS.iter().filter(|&&bug| is_planted(bug) && !elsewhere.contains(&bug)) {
        let options = Options { bug: Some(bug), ..Options::default() };
        let reports = run_seeds(0..SEEDS, |seed| run(seed, &options));
        match reports.iter().find_map(|(seed, r)| Some((seed, r.violation.as_ref()?))) {
            Some((seed, violation)) => {
                println!("{bug:?}, seed {seed}: {}", violation.lines().next().unwrap_or_default());
            }
            None => missed.push(bug),
        }
    }
    assert!(missed.is_empty(), "not found by {SEEDS} seeds: {missed:?}");
}
