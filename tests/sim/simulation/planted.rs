//! Known bugs that are switched on, and must be found. `planted.txt` has a table of them,
//! with the seed that found each one and the invariant that it breaks. The test replays these
//! seeds. Any change to the engine or to the simulator may invalidate them. `make seeds` searches
//! the first 1,000 seeds for each bug that its seed no longer finds, and rewrites the table.

use crate::planted::{is_planted, named};
use crate::seeds::{Report, brief, run_seeds};
use crate::simulation::world::{Setup, run};
use copycat_engine::Bug;

/// Number of steps in a run.
const STEPS: u64 = 15_000;
const TABLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/simulation/planted.txt");

/// Parses a row of the table, `Bug | origin | seed | VIOLATION`. Returns its bug and its
/// cells, or `None` for any other line and for a bug that this build lacks.
fn row(line: &str) -> Option<(Bug, Vec<&str>)> {
    let cells: Vec<&str> = line.split('|').map(str::trim).collect();
    Some((named(cells.first()?)?, cells))
}

fn table() -> Vec<(Bug, u64, String)> {
    let text = std::fs::read_to_string(TABLE).expect(TABLE);
    let rows = text.lines().filter_map(row).map(|(bug, cells)| {
        let seed = cells[2].parse().unwrap_or_else(|_| panic!("{bug:?}: seed {}", cells[2]));
        (bug, seed, cells[3].to_string())
    });
    rows.collect()
}

fn run_with(bug: Bug, seed: u64) -> Report {
    run(&Setup::planted(bug, seed, STEPS))
}

/// Makes the same run without the bug.
fn run_without(bug: Bug, seed: u64) -> Report {
    run(&Setup { bug: None, ..Setup::planted(bug, seed, STEPS) })
}

#[test]
fn each_planted_bug_is_found_again() {
    let table = table();
    for bug in Bug::ALL.iter().filter(|&&bug| is_planted(bug)) {
        assert!(
            table.iter().any(|(listed, ..)| listed == bug),
            "{bug:?} is not in the table: make seeds"
        );
    }
    for (bug, seed, expected) in table {
        let violation = run_with(bug, seed).violation.unwrap_or_else(|| {
            panic!("{bug:?} is no longer found by seed {seed}: run `make seeds`")
        });
        println!("{bug:?}, seed {seed}: {}", brief(&violation));
        assert!(violation.starts_with(&expected), "{bug:?}, seed {seed}: {violation}");
        assert!(
            run_without(bug, seed).violation.is_none(),
            "seed {seed} fails without {bug:?} too"
        );
    }
}

/// Returns the seed of the table if it still finds the bug, or else the first one that does.
fn find(bug: Bug) -> Option<(u64, String)> {
    let known = table().into_iter().find(|(of, ..)| *of == bug).map(|(_, seed, _)| seed)?;
    let sound = || known < SEARCHED && run_without(bug, known).violation.is_none();
    match run_with(bug, known).violation.filter(|_| sound()) {
        Some(violation) => Some((known, violation)),
        None => search(bug),
    }
}

/// Number of seeds that are searched.
const SEARCHED: u64 = 1000;

/// Returns the first seed that finds the bug.
///
/// # Panics
///
/// If that seed fails without the bug, too. It would find any.
fn search(bug: Bug) -> Option<(u64, String)> {
    let reports = run_seeds(0..SEARCHED, |seed| run_with(bug, seed));
    let found = reports.into_iter().find_map(|(seed, report)| Some((seed, report.violation?)))?;
    assert_eq!(run_without(bug, found.0).violation, None, "seed {} without {bug:?}", found.0);
    Some(found)
}

#[test]
#[ignore = "a search: make seeds, make campaign"]
fn search_for_planted_bugs() {
    let mut missed = Vec::new();
    let mut text = std::fs::read_to_string(TABLE).expect(TABLE);
    for &bug in Bug::ALL.iter().filter(|&&bug| is_planted(bug)) {
        let Some((seed, violation)) = find(bug) else {
            missed.push(bug);
            continue;
        };
        println!("{bug:?}: seed {seed}: {}", brief(&violation));
        let broken = violation.split(':').next().unwrap_or_default();
        let lines = text.lines().map(|line| match row(line) {
            Some((of, cells)) if of == bug => {
                format!("{bug:?} | {} | {seed} | {broken}\n", cells[1])
            }
            _ => format!("{line}\n"),
        });
        text = lines.collect();
    }
    if std::env::var_os("COPYCAT_UPDATE").is_some() {
        std::fs::write(TABLE, text).expect(TABLE);
    }
    assert!(missed.is_empty(), "not found by {SEARCHED} seeds: {missed:?}");
}
