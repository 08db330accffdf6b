//! Snapshots: when they take effect, and their contents.

use super::helpers::{RELEASE, everything, fill_mode, major, present, snapshot};
use crate::common::{Directory, all, fill, flush, open, settle};
use copycat_storage::{Disk, FileDisk, MemDisk, Snapshot, WorkError, check};

super::on_both! {
    snapshot_takes_effect_after_a_flush
    a_snapshot_reads_back
    snapshot_at_or_below_the_current_one_is_refused
    snapshot_with_a_missing_reference_fails
    snapshot_of_another_server_finds_no_entries
}

fn snapshot_takes_effect_after_a_flush(disk: &(impl Disk + Clone), _: &(impl Disk + Clone)) {
    let mut storage = open(disk, 4096);
    let mut log = Vec::new();
    fill(&mut storage, &mut log, 20, 1, 100);
    assert_eq!(storage.snapshot(), None);
    let job = storage.take_snapshot(Snapshot { index: 18, ..Snapshot::default() }).unwrap();
    assert!(storage.snapshotted(job.run()).unwrap());
    assert_eq!(storage.snapshot(), None, "it does not count yet");
    assert!(
        storage.is_snapshot_pending() && disk.list().unwrap().contains(&"snapshot.tmp".to_owned())
    );
    assert!(storage.plan_major(everything()).is_none());
    let job = storage.flush_promises().unwrap();
    assert!(!job.is_instant(), "a promise is not enough");
    storage.persisted(job.run().unwrap());
    assert_eq!(storage.snapshot().unwrap().index, 18);
    assert!(storage.is_flushed(), "the log went first");
    drop(storage);
    let storage = open(disk, 4096);
    assert_eq!(storage.snapshot().unwrap().index, 18);
    assert_eq!(all(&storage), log);
    assert!(check(disk).is_sound());
}

fn a_snapshot_reads_back(disk: &(impl Disk + Clone), _: &(impl Disk + Clone)) {
    let mut storage = open(disk, 4096);
    let mut log = Vec::new();
    fill(&mut storage, &mut log, 30, 1, 100);
    fill(&mut storage, &mut log, 60, 3, 100);
    for (index, len) in [(10, 0), (20, 1), (40, 64 << 10), (50, (64 << 10) + 1), (55, 300_000)] {
        let payload: Vec<u8> = (0..len).map(|i| (i * 7 % 251) as u8).collect();
        snapshot(&mut storage, index, &[9, 3, 9], &payload);
        drop(storage);
        storage = open(disk, 4096);
        let info = storage.snapshot().unwrap();
        assert_eq!(
            (info.index, info.term, info.time),
            (index, log[index as usize - 1].term, 7_000 + index)
        );
        assert_eq!((info.payload, info.references), (len as u64, 2));
        assert_eq!(storage.snapshot_payload().unwrap(), payload);
        assert_eq!(storage.snapshot_references().map(|r| r.index).collect::<Vec<_>>(), [3, 9]);
        let stream = storage.stream().unwrap();
        let (mut raw, mut offset) = (Vec::new(), 0);
        loop {
            let chunk = stream.chunk(offset, 10_007).unwrap();
            if chunk.is_empty() {
                break;
            }
            raw.extend_from_slice(chunk);
            offset += chunk.len() as u64;
        }
        assert_eq!(raw.len() as u64, info.size);
        assert!(raw.ends_with(&payload));
    }
}

fn snapshot_at_or_below_the_current_one_is_refused(
    disk: &(impl Disk + Clone),
    _: &(impl Disk + Clone),
) {
    let mut storage = open(disk, 4096);
    let mut log = Vec::new();
    fill(&mut storage, &mut log, 20, 1, 100);
    snapshot(&mut storage, 15, &[], b"state");
    for index in [1, 14, 15] {
        assert!(storage.take_snapshot(Snapshot { index, ..Snapshot::default() }).is_none());
    }
    snapshot(&mut storage, 16, &[], b"newer");
    assert_eq!(storage.snapshot_payload().unwrap(), b"newer");
    assert_eq!(disk.list().unwrap().iter().filter(|name| name.starts_with("snapshot")).count(), 1);
}

fn snapshot_with_a_missing_reference_fails(disk: &(impl Disk + Clone), _: &(impl Disk + Clone)) {
    let mut storage = open(disk, 4096);
    let mut log = Vec::new();
    fill_mode(&mut storage, &mut log, 60, 1, |_| RELEASE);
    settle(&mut storage);
    snapshot(&mut storage, 50, &[5], b"");
    for index in 1..=50 {
        storage.release(index);
    }
    major(&mut storage, everything());
    flush(&mut storage);
    for wrong in [4, 57] {
        let spec = Snapshot { index: 55, references: vec![5, wrong], ..Snapshot::default() };
        let result = storage.take_snapshot(spec).unwrap().run();
        let error = storage.snapshotted(result).unwrap_err();
        assert!(matches!(error, WorkError::Missing(index) if index == wrong), "{error}");
    }
    assert_eq!(storage.snapshot().unwrap().index, 50);
    snapshot(&mut storage, 55, &[5], b"");
}

/// Two clusters with the same terms and indexes may hold different entries.
fn snapshot_of_another_server_finds_no_entries(
    disk: &(impl Disk + Clone),
    other: &(impl Disk + Clone),
) {
    let mut storage = open(disk, 4096);
    fill(&mut storage, &mut Vec::new(), 20, 1, 100);
    snapshot(&mut storage, 15, &[3, 9], b"state");
    assert_eq!(storage.referred(3, &mut 0).unwrap().map(|entry| entry.index), Some(3));
    let mut second = open(other, 4096);
    fill(&mut second, &mut Vec::new(), 20, 1, 90);
    settle(&mut second);
    drop(second);
    let bytes = disk.read("snapshot").unwrap().bytes().to_vec();
    let mut file = other.create("snapshot", bytes.len() as u64).unwrap();
    file.write(0, &bytes);
    file.flusher(0..bytes.len() as u64).run().unwrap();
    other.sync_dir().unwrap();
    drop(file);
    let second = open(other, 4096);
    assert_eq!(second.referred(3, &mut 0), Ok(None));
    assert!(second.get(3).unwrap().is_some());
    assert_eq!(second.referred(4, &mut 0).unwrap().map(|entry| entry.index), Some(4));
}

#[test]
#[should_panic(expected = "below the snapshot")]
fn truncating_below_the_snapshot_panics() {
    let mut storage = open(&MemDisk::new(), 4096);
    let mut log = Vec::new();
    fill(&mut storage, &mut log, 20, 1, 100);
    snapshot(&mut storage, 10, &[], b"");
    let _ = storage.truncate(9);
}

/// A large snapshot takes most references from the last one, and reads only some of their entries.
#[test]
fn damage_of_an_old_entry_is_found_by_one_of_the_next_snapshots() {
    let disk = MemDisk::new();
    let (mut storage, mut log) = (open(&disk, 4096), Vec::new());
    fill(&mut storage, &mut log, 700, 1, 100);
    settle(&mut storage);
    let mut held: Vec<u64> = (1..=500).collect();
    snapshot(&mut storage, 500, &held, b"");
    held.retain(|index| index % 7 != 3);
    held.push(501);
    snapshot(&mut storage, 501, &held, b"");
    assert!(storage.snapshot_references().map(|it| it.index).eq(held.iter().copied()));
    present(&storage, &log);
    // In the first entry, behind the header of its segment.
    disk.corrupt(&storage.segments()[0].file_name(), 64 + 8, 1).unwrap();
    let mut spared = 0;
    for index in 502..=700 {
        let spec = Snapshot { index, references: held.clone(), ..Snapshot::default() };
        let result = storage.take_snapshot(spec).unwrap().run();
        storage.snapshotted(result).unwrap();
        spared += u32::from(storage.reader().unwrap().take_damage().is_empty());
        flush(&mut storage);
    }
    assert!((150..195).contains(&spared), "{spared} of 199");
}

#[test]
fn damaged_references_stop_a_compaction_and_a_transfer() {
    let disk = MemDisk::new();
    let (mut storage, mut log) = (open(&disk, 4096), Vec::new());
    fill(&mut storage, &mut log, 100, 1, 100);
    settle(&mut storage);
    snapshot(&mut storage, 90, &[2, 8], b"");
    // Behind the header and one run of terms, entry 2 becomes entry 3.
    disk.corrupt("snapshot", 96 + 16, 1).unwrap();
    let mut job = storage.plan_major(everything()).unwrap();
    assert!(matches!(job.step(4096), Err(WorkError::Corrupt(it)) if it.is_in_snapshot()));
    assert!(storage.stream().unwrap().chunk(0, 128).is_err());
}

/// Flips a bit of a file that is in use.
fn flip(disk: &FileDisk, name: &str, offset: u64) {
    let mut file = disk.open(name).unwrap();
    file.write(offset, &[file.bytes()[offset as usize] ^ 1]);
}

#[test]
fn damage_of_a_referred_entry_is_found_and_distinguished_from_another_entry() {
    // The first entry is behind the header of its segment: its index, then its data.
    for offset in [64 + 8, 64 + 64] {
        let directory = Directory::new();
        let disk = FileDisk::open(&directory.0).unwrap();
        let mut storage = open(&disk, 4096);
        fill(&mut storage, &mut Vec::new(), 20, 1, 100);
        snapshot(&mut storage, 15, &[1], b"");
        flip(&disk, &storage.segments()[0].file_name(), offset);
        assert_eq!(storage.referred(1, &mut 0).map_err(|damage| damage.index), Err(1));
    }
}

#[test]
fn damaged_references_are_not_copied_into_the_next_snapshot() {
    let directory = Directory::new();
    let disk = FileDisk::open(&directory.0).unwrap();
    let mut storage = open(&disk, 4096);
    fill(&mut storage, &mut Vec::new(), 700, 1, 100);
    settle(&mut storage);
    let held: Vec<u64> = (1..=500).collect();
    snapshot(&mut storage, 500, &held, b"");
    let sound: Vec<_> = storage.snapshot_references().collect();
    for index in 501..=505 {
        // The digest of the last reference, behind the header and one run of terms.
        flip(&disk, "snapshot", 96 + 16 + 499 * 24 + 20);
        let spec = Snapshot { index, references: held.clone(), ..Snapshot::default() };
        let mut job = storage.take_snapshot(spec).unwrap();
        let written = std::iter::repeat_with(|| job.step(1000).unwrap()).flatten().next();
        assert!(storage.snapshotted(Ok(written.unwrap())).unwrap());
        flush(&mut storage);
        assert!(storage.snapshot_references().eq(sound.iter().copied()));
    }
}
