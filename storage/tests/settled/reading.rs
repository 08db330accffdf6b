//! Reads on other threads, the files that they keep, and the repair of single entries.

use super::helpers::{RELEASE, everything, fill_mode, major, present, snapshot};
use crate::common::{Directory, Rng, entry, flush, open, settle};
use copycat_storage::{Disk, Entry, LogReader, MemDisk, ReadAhead, Storage, Unread, check};
use std::time::Duration;

super::on_both! {
    reader_sees_only_exposed_entries
    reader_follows_a_compaction_unless_it_is_pinned
    paused_compaction_frees_space_before_its_end
}

const IDLE: Duration = Duration::from_secs(30);
const MOST: Duration = Duration::from_secs(100);

/// Returns a log of 200 entries, whose snapshot refers to every ninth.
fn filled(disk: &(impl Disk + Clone)) -> (Storage, Vec<Entry>, LogReader) {
    let (mut storage, mut log) = (open(disk, 4096), Vec::new());
    fill_mode(&mut storage, &mut log, 200, 1, |_| RELEASE);
    settle(&mut storage);
    let live: Vec<u64> = (1..=170).filter(|i| i % 9 == 2).collect();
    snapshot(&mut storage, 170, &live, b"state");
    (1..=200).filter(|i| i % 9 != 2).for_each(|index| _ = storage.release(index));
    let reader = storage.reader().unwrap();
    (storage, log, reader)
}

fn part(reader: &LogReader, entry: &Entry, waits: bool) -> Result<Vec<u8>, Unread> {
    part_among(reader, entry, waits, &mut ReadAhead::default())
}

fn part_among(
    reader: &LogReader,
    entry: &Entry,
    waits: bool,
    ahead: &mut ReadAhead,
) -> Result<Vec<u8>, Unread> {
    reader.part(entry.index, 10..90, crc32c::crc32c(&entry.data[10..90]), waits, ahead)
}

/// Changes a byte of the value that [`part`] reads in entry 2.
fn damage(disk: &MemDisk) {
    let name = disk.list().unwrap().into_iter().filter(|it| it.ends_with(".log")).min().unwrap();
    let at = disk.get(&name).unwrap().windows(100).position(|it| it == [2; 100]).unwrap();
    disk.corrupt(&name, at as u64 + 50, 1).unwrap();
}

fn reader_sees_only_exposed_entries(disk: &(impl Disk + Clone), _: &(impl Disk + Clone)) {
    let (mut storage, log, reader) = filled(disk);
    assert_eq!(reader.entry(171, true), Err(Unread::Gone(171)));
    let next = entry(201, 1, b"not flushed");
    storage.append(&next).unwrap();
    storage.expose(201);
    for entry in log.iter().chain([&next]) {
        assert_eq!(reader.entry(entry.index, true).as_ref(), Ok(entry));
    }
    assert_eq!(part(&reader, &log[4], true).unwrap(), log[4].data[10..90]);
    // Another log may have another entry at an index. That is no damage.
    assert_eq!(reader.part(5, 10..90, 0, true, &mut ReadAhead::default()), Err(Unread::Gone(5)));
    assert_eq!(reader.part(5, 10..9000, 0, true, &mut ReadAhead::default()), Err(Unread::Gone(5)));
    assert_eq!(reader.take_damage(), []);
    drop(storage);
    assert_eq!(reader.entry(2, true), Err(Unread::Gone(2)));
}

fn reader_follows_a_compaction_unless_it_is_pinned(
    disk: &(impl Disk + Clone),
    _: &(impl Disk + Clone),
) {
    let (mut storage, log, reader) = filled(disk);
    let pinned = reader.pinned();
    assert!(major(&mut storage, everything()) > 0);
    flush(&mut storage);
    assert_eq!(reader.entry(2, true).as_ref(), Ok(&log[1]));
    assert_eq!(reader.entry(3, true), Err(Unread::Gone(3)));
    assert_eq!(pinned.entry(3, true).as_ref(), Ok(&log[2]));
    storage.unpin(Duration::ZERO, Duration::ZERO, Duration::ZERO);
    assert_eq!(pinned.entry(3, true), Err(Unread::Gone(3)));
    assert_eq!(pinned.entry(2, true).as_ref(), Ok(&log[1]));
}

fn paused_compaction_frees_space_before_its_end(
    disk: &(impl Disk + Clone),
    _: &(impl Disk + Clone),
) {
    let (mut storage, mut log) = (open(disk, 4096), Vec::new());
    fill_mode(&mut storage, &mut log, 400, 1, |_| RELEASE);
    settle(&mut storage);
    let live: Vec<u64> = (1..=400).filter(|i| i % 3 > 0).collect();
    snapshot(&mut storage, 400, &live, b"state");
    (3..=400).step_by(3).for_each(|index| _ = storage.release(index));
    let (mut job, mut counts) = (storage.plan_major(everything()).unwrap(), Vec::new());
    while !job.step(500).unwrap() {
        if job.can_pause() {
            job = storage.resume(job.pause()).ok().unwrap();
            flush(&mut storage);
            counts.push(present(&storage, &log).len());
        }
    }
    storage.compacted(job.finish()).unwrap();
    assert!(counts.len() > 3 && counts.is_sorted_by(|a, b| a > b), "{counts:?}");
    assert!(present(&storage, &log).is_superset(&live.into_iter().collect()));
}

#[test]
fn replaced_files_are_kept_only_for_a_while() {
    // The second at which the reader last reads, and the one at which the files are closed.
    for (last_read, closed) in [(0, 30), (50, 80), (200, 100)] {
        let disk = MemDisk::new();
        let (mut storage, _, reader) = filled(&disk);
        let pinned = reader.pinned();
        major(&mut storage, everything());
        flush(&mut storage);
        let is_closed = |&second: &u64| {
            assert!(second > last_read || pinned.entry(3, true).is_ok());
            storage.unpin(Duration::from_secs(second), IDLE, MOST);
            disk.pinned_files() == 0
        };
        assert_eq!((0..).find(is_closed), Some(closed));
    }
}

#[test]
fn cold_read_waits_only_if_it_may() {
    let disk = MemDisk::new();
    let (_storage, log, reader) = filled(&disk);
    disk.evict();
    assert_eq!(part(&reader, &log[1], false), Err(Unread::Cold));
    assert!(part(&reader, &log[1], true).is_ok() && part(&reader, &log[1], false).is_ok());
}

#[test]
fn neighbours_are_read_together_and_verified_one_by_one() {
    let disk = MemDisk::new();
    let (_storage, log, reader) = filled(&disk);
    let mut ahead = ReadAhead::default();
    for entry in log[..170].iter().chain(log[..170].iter().rev()) {
        assert_eq!(part_among(&reader, entry, false, &mut ahead).unwrap(), entry.data[10..90]);
    }
    damage(&disk);
    let read = [0, 1, 2].map(|at| part_among(&reader, &log[at], true, &mut ahead));
    assert!(matches!(read, [Ok(_), Err(Unread::Damaged(_)), Ok(_)]), "{read:?}");
    disk.evict();
    assert!(part_among(&reader, &log[3], false, &mut ahead).is_ok(), "it needs no read");
    assert_eq!(part_among(&reader, &log[0], false, &mut ahead), Err(Unread::Cold));
}

#[test]
fn damage_is_reported_and_repaired_only_by_the_same_entry() {
    let disk = MemDisk::new();
    let (mut storage, log, reader) = filled(&disk);
    damage(&disk);
    assert!(matches!(part(&reader, &log[1], true), Err(Unread::Damaged(it)) if it.index == 2));
    assert_eq!(reader.take_damage().len(), 1);
    assert!(!storage.repair(Entry { term: 2, ..log[1].clone() }.borrow()));
    assert!(!storage.repair(Entry { data: vec![2; 900], ..log[1].clone() }.borrow()));
    assert!(storage.repair(log[1].borrow()));
    assert!(part(&reader, &log[1], true).is_ok());
    flush(&mut storage);
    disk.crash(&mut || 0);
    assert!(check(&disk).is_sound(), "{}", check(&disk));
}

#[test]
fn power_cut_in_a_repair_harms_no_other_entry() {
    for seed in 0..200 {
        let (disk, mut rng) = (MemDisk::new(), Rng(seed));
        let (mut storage, log, _) = filled(&disk);
        damage(&disk);
        assert!(storage.repair(log[1].borrow()));
        disk.cut_after(rng.below(3));
        let is_durable = storage.flush_now().is_ok();
        drop(storage);
        disk.crash(&mut || rng.next());
        let mut storage = open(&disk, 4096);
        storage.expose(200);
        for entry in &log {
            match storage.reader().unwrap().entry(entry.index, true) {
                Err(Unread::Damaged(_)) if entry.index == 2 && !is_durable => {}
                read => assert_eq!(read.as_ref(), Ok(entry), "seed {seed}"),
            }
        }
    }
}
