//! Snapshots that a state encodes directly into their file.

use super::helpers::snapshot;
use crate::common::{fill, flush, open};
use copycat_storage::{
    Disk, MemDisk, Sink, SnapshotJob, SnapshotState, Storage, WorkError, YieldFn,
};
use std::io::ErrorKind;
use std::sync::Arc;

/// A payload, and the size that it announces.
struct State(Vec<u8>, usize);

impl SnapshotState for State {
    fn references(&self) -> (usize, Box<dyn Iterator<Item = u64> + Send>) {
        (2, Box::new([3, 9].into_iter()))
    }

    fn measure(&mut self, _: YieldFn) -> usize {
        self.1
    }

    fn write(self: Box<Self>, sink: Sink) {
        self.0.chunks(70_001).for_each(sink);
    }
}

fn payload(length: usize) -> Vec<u8> {
    (0..length).map(|i| (i % 251) as u8).collect()
}

fn with_snapshot(disk: &MemDisk) -> Storage {
    let mut storage = open(disk, 4096);
    fill(&mut storage, &mut Vec::new(), 20, 1, 100);
    snapshot(&mut storage, 10, &[3], b"old");
    storage
}

fn job(storage: &mut Storage, length: usize, announced: usize) -> SnapshotJob {
    storage.take_snapshot_of(15, 7_015, Box::new(State(payload(length), announced))).unwrap()
}

#[test]
fn streamed_file_equals_one_from_memory() {
    for length in [0, 1, 65_535, 65_536, 65_537, 300_000] {
        let (disk, other) = (MemDisk::new(), MemDisk::new());
        let mut storage = with_snapshot(&disk);
        let written = job(&mut storage, length, length).run();
        assert!(storage.snapshotted(written).unwrap());
        flush(&mut storage);
        snapshot(&mut with_snapshot(&other), 15, &[3, 9], &payload(length));
        assert!(disk.get("snapshot").unwrap() == other.get("snapshot").unwrap(), "{length}");
    }
}

#[test]
fn failed_stream_leaves_no_file_and_the_old_snapshot() {
    const LENGTH: usize = 3 << 20;
    type Fault = fn(&MemDisk);
    let cases: [(usize, Fault, Option<ErrorKind>); 5] = [
        (LENGTH - 1, |_| (), Some(ErrorKind::InvalidInput)),
        (LENGTH + 1, |_| (), Some(ErrorKind::InvalidInput)),
        (LENGTH, |_| (), Some(ErrorKind::Interrupted)),
        (LENGTH, |disk| disk.set_capacity(Some(LENGTH as u64)), Some(ErrorKind::StorageFull)),
        (LENGTH, |disk| disk.fail_flushes(1), None),
    ];
    for (announced, fault, kind) in cases {
        let disk = MemDisk::new();
        let mut storage = with_snapshot(&disk);
        let before = disk.list().unwrap();
        fault(&disk);
        let rest: YieldFn = Arc::new(move || kind != Some(ErrorKind::Interrupted));
        let result = job(&mut storage, LENGTH, announced).step_yielding(usize::MAX, &rest);
        let Err(WorkError::Io(error)) = result else { panic!("{kind:?}: {result:?}") };
        assert!(kind.is_none_or(|kind| error.kind() == kind), "{error}");
        assert_eq!(disk.list().unwrap(), before);
        assert_eq!(storage.snapshot_payload().unwrap(), b"old");
    }
}
