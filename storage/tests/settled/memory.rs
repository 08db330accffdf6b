//! The pages that stay in memory, seen by the page faults of the test's own thread.

use super::helpers::{RELEASE, everything, fill_mode, major, snapshot};
use super::installs::receive;
use crate::common::{Directory, flush, open, settle};
use copycat_storage::{Bounds, FileDisk, Storage};
use std::hint::black_box;

const SEGMENT: u32 = 1 << 20;
const ENTRIES: u64 = 40_000;

fn faults() -> u64 {
    let stat = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
    let fields: Vec<_> = stat.rsplit(')').next().unwrap().split_whitespace().collect();
    [fields[7], fields[9]].iter().map(|count| count.parse::<u64>().unwrap()).sum()
}

/// Returns the page faults of some work after a release of memory. It is the least of several
/// rounds, because the first one finds nothing mapped, and the system may take a page at any time.
fn faults_of(storage: &mut Storage, work: impl Fn(&mut Storage, u64)) -> u64 {
    let round = |round| {
        storage.release_memory();
        let before = faults();
        work(storage, round);
        faults() - before
    };
    (0..8).map(round).min().unwrap()
}

/// Creates a log with a snapshot of its even entries. Only the first segments have holes.
fn half_compacted(directory: &Directory) -> Storage {
    let mut storage = open(&FileDisk::open(&directory.0).unwrap(), SEGMENT);
    fill_mode(&mut storage, &mut Vec::new(), ENTRIES, 1, |_| RELEASE);
    settle(&mut storage);
    snapshot(&mut storage, ENTRIES, &(2..=ENTRIES).step_by(2).collect::<Vec<_>>(), &[7; 1 << 17]);
    (1..ENTRIES).step_by(2).for_each(|index| _ = storage.release(index));
    assert!(major(&mut storage, Bounds { through: ENTRIES / 2, ..everything() }) > 0);
    flush(&mut storage);
    storage
}

#[test]
fn entries_leave_the_memory_and_tables_stay() {
    let directory = Directory::new();
    let mut storage = half_compacted(&directory);
    let releases = faults_of(&mut storage, |storage, round| {
        for index in (2..ENTRIES).step_by(100) {
            assert!(storage.release(index + 2 * round) > 0);
        }
    });
    assert_eq!(releases, 0);
    for segment in storage.segments() {
        let middle = segment.first.midpoint(segment.last).next_multiple_of(2);
        let read = faults_of(&mut storage, |storage, _| _ = black_box(storage.get(middle)));
        assert!(read > 0, "{segment:?}");
    }
}

#[test]
fn references_of_a_segment_are_counted_without_reading_the_snapshot() {
    let count = |storage: &mut Storage, _| {
        for segment in storage.segments() {
            let even = segment.last / 2 - (segment.first - 1) / 2;
            assert_eq!(storage.references_between(segment.first, segment.last) as u64, even);
        }
    };
    let (directory, other) = (Directory::new(), Directory::new());
    let mut written = half_compacted(&directory);
    assert_eq!(written.references_between(ENTRIES, ENTRIES), 1);
    assert_eq!(faults_of(&mut written, count), 0, "written");
    let search = |storage: &mut Storage, _| _ = black_box(storage.references_between(7, 9));
    assert!(faults_of(&mut written, search) > 0, "other indexes are searched in the file");
    drop(written);
    let mut opened = open(&FileDisk::open(&directory.0).unwrap(), SEGMENT);
    assert_eq!(faults_of(&mut opened, count), 0, "opened");
    let mut installed = open(&FileDisk::open(&other.0).unwrap(), SEGMENT);
    let (incoming, _) = receive(&mut opened, &mut installed);
    let staged = installed.received(incoming).unwrap().run().unwrap();
    installed.install(staged).unwrap();
    assert_eq!(faults_of(&mut installed, count), 0, "installed");
}
