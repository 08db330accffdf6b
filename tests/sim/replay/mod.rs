//! Random histories of the store and of two small state machines, with whole and compacted logs.

#![allow(clippy::print_stdout, clippy::unwrap_used, missing_docs)]

mod cells;
mod keys;
mod tags;

use copycat_engine::machine::replay::{Coverage, Difference, Rule, Subject, Trial};
use proptest::prelude::*;

/// Number of histories of each machine.
const HISTORIES: u64 = 2500;

fn check<S: Subject>(subject: &S) -> Coverage {
    let mut total = Coverage::default();
    for seed in 0..HISTORIES {
        total += Trial::new(seed).run(subject).unwrap_or_else(|difference| panic!("{difference}"));
    }
    println!("{total:?}");
    let Coverage { snapshots, dropped, starts, installs, referred, events, repeats, fired } = total;
    let counts = [snapshots, dropped, starts, installs, referred, events, repeats, fired];
    assert!(
        counts.iter().all(|&count| count > HISTORIES / 10),
        "too few events of some kind: the campaign proves nothing"
    );
    total
}

/// Returns the first difference that a history shows.
fn find<S: Subject>(subject: &S, trial: impl Fn(Trial) -> Trial) -> Box<Difference> {
    find_in(subject, trial, |_| true)
}

fn find_in<S: Subject>(
    subject: &S,
    trial: impl Fn(Trial) -> Trial,
    wanted: impl Fn(&Difference) -> bool,
) -> Box<Difference> {
    let mut differences = (0..1000).filter_map(|seed| trial(Trial::new(seed)).run(subject).err());
    let found = differences.find(|found| wanted(found)).expect("it is found within 1000 histories");
    println!("{found}");
    found
}

#[test]
fn store_recovers_from_a_compacted_log() {
    check(&keys::Keys);
}

#[test]
fn machine_of_held_entries_recovers_from_a_compacted_log() {
    check(&tags::Subject);
}

#[test]
fn machine_that_depends_on_released_entries_is_detected() {
    let found = find(&cells::Subject, |trial| trial);
    assert!(found.entries.len() <= 3, "cut down to what matters: {found}");
    assert!(
        found.entries.iter().any(|entry| entry.contains("if_version: Some")),
        "a conditional write: {found}"
    );
}

#[test]
fn dropping_released_entries_at_once_is_detected() {
    let found = find(&tags::Subject, |trial| Trial { rule: Rule::Holes, ..trial });
    assert!(found.entries.len() <= 6, "cut down: {found}");
    find(&keys::Keys, |trial| Trial { rule: Rule::Holes, ..trial });
    find(&cells::Subject, |trial| Trial { rule: Rule::Holes, ..trial });
}

#[test]
fn conditional_commands_replayed_over_a_hole_are_detected_at_the_end() {
    let conditional = |found: &Difference| {
        let depends = found.entries.iter().any(|entry| entry.contains("if_version: Some"));
        found.what == "state" && depends
    };
    let found =
        find_in(&cells::Subject, |trial| Trial { rule: Rule::HolesUnseen, ..trial }, conditional);
    assert_eq!(found.entries.len(), 2, "a write, and one that depends on it: {found}");
    find(&keys::Keys, |trial| Trial { rule: Rule::HolesUnseen, ..trial });
}

proptest! {
    #[test]
    fn history_of_any_length_is_recovered(seed: u64, entries in 1usize..400) {
        let trial = Trial { entries, ..Trial::new(seed) };
        prop_assert!(trial.run(&keys::Keys).is_ok(), "{}", trial.run(&keys::Keys).unwrap_err());
        prop_assert!(trial.run(&tags::Subject).is_ok(), "{}",
            trial.run(&tags::Subject).unwrap_err());
    }
}

#[cfg(feature = "planted-bugs")]
mod planted {
    use super::*;
    use crate::planted::is_planted;
    use copycat_engine::Bug;

    #[test]
    fn incomplete_snapshots_are_detected() {
        let bugs = [
            Bug::SnapshotWithoutAnswers,
            Bug::SnapshotWithoutKeys,
            Bug::SnapshotWithoutEvents,
            Bug::SnapshotForgetsBackPointer,
            Bug::SnapshotWithoutTimers,
            Bug::SnapshotForgetsNextTimer,
            Bug::SnapshotForgetsTime,
        ];
        for bug in bugs.into_iter().filter(|&bug| is_planted(bug)) {
            println!("{bug:?}:");
            find(&keys::Keys, |trial| Trial { bug: Some(bug), ..trial });
        }
    }
}
