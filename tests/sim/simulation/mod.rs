//! The simulator: the shipped engine, storage and state machine on a network, disks and clocks that
//! fail, all from one seed.
//!
//! A run is a pure function of its seed: it uses no wall clock, no hash map and no thread.
//! `COPYCAT_SIM_SEED=<seed> make simulate` replays a violation. Settings (environment):
//!
//! - `COPYCAT_SIM_SEEDS`: number of seeds (200)
//! - `COPYCAT_SIM_FIRST`: the first seed (0)
//! - `COPYCAT_SIM_STEPS`: steps per run in which a server gets input (15,000)
//! - `COPYCAT_SIM_VOTERS`: initial number of voters (random)
//! - `COPYCAT_SIM_ALL`: continues after a violation, and lists them all
//! - `COPYCAT_SIM_TRACE`: prints every message
//! - `COPYCAT_SIM_BUG`: a bug to run with (needs the feature `planted-bugs`)

#![allow(clippy::cast_possible_truncation)] // simulated times and sizes are small

mod actors;
mod changes;
mod circles;
mod clients;
mod directories;
mod driver;
mod episodes;
mod events;
mod faults;
mod invariants;
mod large;
mod links;
mod members;
mod model;
mod nodes;
mod oracles;
#[cfg(feature = "planted-bugs")]
mod planted;
mod queues;
mod resets;
mod server;
mod tallies;
mod values;
mod workload;
mod world;

use crate::seeds::{run_seeds, setting, totals};
use std::collections::BTreeMap;
use world::{FULL_RUN, Setup, run};

fn steps() -> u64 {
    setting("COPYCAT_SIM_STEPS").unwrap_or(FULL_RUN)
}

/// Returns the number of all events, and the number of wakes among them.
fn spent(totals: &BTreeMap<&'static str, u64>) -> (u64, u64) {
    let all = totals.iter().filter(|(what, _)| what.starts_with("event: ")).map(|(_, n)| n).sum();
    (all, totals.get(events::WAKE).copied().unwrap_or(0))
}

#[test]
fn random_faults_break_no_invariant() {
    let one = setting("COPYCAT_SIM_SEED");
    let first = one.or_else(|| setting("COPYCAT_SIM_FIRST")).unwrap_or(0);
    let count = if one.is_some() { 1 } else { setting("COPYCAT_SIM_SEEDS").unwrap_or(200) };
    let reports =
        run_seeds(first..first + count, |seed| run(&Setup::from_environment(seed, steps())));
    let totals = totals(&reports);
    println!("{} seeds of {} steps of work: {totals:#?}", reports.len(), steps());
    let traces: Vec<u8> = reports.values().flat_map(|report| report.trace.to_le_bytes()).collect();
    println!("checksum of all traces: {:016x}", xxhash_rust::xxh3::xxh3_64(&traces));
    if let Some((seed, violation)) =
        reports.iter().find_map(|(s, r)| Some((s, r.violation.as_ref()?)))
    {
        let set = |name| Some(format!("{name}={} ", std::env::var(name).ok()?));
        let names = ["COPYCAT_SIM_STEPS", "COPYCAT_SIM_VOTERS", "COPYCAT_SIM_BUG"];
        let others: String = names.into_iter().filter_map(set).collect();
        panic!("seed {seed}: {violation}\nreplay: {others}COPYCAT_SIM_SEED={seed} make simulate");
    }
    let (spent, wakes) = spent(&totals);
    println!("{spent} events, of which wakes {:.1} %", 100.0 * wakes as f64 / spent as f64);
    assert!(wakes * 5 < spent || one.is_some(), "more than a fifth of all events are wakes");
    if count >= 500 && steps() >= 4000 && std::env::var_os("COPYCAT_SIM_VOTERS").is_none() {
        let others = model::UPKEEP.iter().chain(&large::ENDS).chain(&values::SEEN);
        for kind in faults::KINDS.iter().chain(others) {
            assert!(totals.get(kind).copied().unwrap_or(0) > 0, "no run had: {kind}");
        }
    }
}

#[test]
fn the_shortest_run_has_a_fault_and_a_commit() {
    for (seed, report) in run_seeds(0..20, |seed| run(&Setup::new(seed, 0))) {
        assert_eq!(report.violation, None, "seed {seed}");
        assert!(report.counts["commands committed"] > 0, "seed {seed}");
        assert!(faults::KINDS.iter().any(|kind| report.counts.contains_key(kind)), "seed {seed}");
    }
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..4 {
        let setup = Setup::new(seed, steps().min(3000));
        let (a, b) = (run(&setup), run(&setup));
        assert_eq!(a.trace, b.trace, "seed {seed}");
        assert_eq!(a.counts, b.counts, "seed {seed}");
        assert_ne!(a.trace, run(&Setup::new(seed + 1000, steps().min(3000))).trace);
    }
}
