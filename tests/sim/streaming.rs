//! Snapshots are streamed, unless a machine's size cannot be measured.

#![allow(clippy::unwrap_used)]

use copycat_engine::machine::{
    Bincode, Commit, Context, Frozen, Hooks, MachineType, SnapshotError, SnapshotReader,
    SnapshotWriter, StateMachine,
};
use copycat_engine::{Configuration, Engine, Input, Now, Options};
use copycat_storage::{MemDisk, Seed, Storage};
use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

/// A machine whose snapshot grows by `GROWTH` bytes each time that it is written.
#[derive(Default)]
struct Growing<const GROWTH: usize>(Cell<usize>);

impl<const GROWTH: usize> StateMachine for Growing<GROWTH> {
    type Command = ();
    type Output = ();
    type Query = ();
    type Answer = ();
    type Event = ();
    type Codec = Bincode;

    fn apply(&mut self, _: Commit<()>, _: &mut Context<()>) {}

    fn query(&self, (): ()) {}

    fn freeze(&self) -> Option<Box<dyn Frozen>> {
        Some(Box::new(Self::default()))
    }

    fn install(&mut self, reader: &mut SnapshotReader<'_>) -> Result<(), SnapshotError> {
        reader.read::<String>().map(drop)
    }

    fn hooks() -> &'static dyn Hooks<Self> {
        &Unchecked
    }
}

/// A first snapshot that is read back would be built in memory.
struct Unchecked;

impl<const GROWTH: usize> Hooks<Growing<GROWTH>> for Unchecked {
    fn checks_first_snapshot(&self) -> bool {
        false
    }
}

impl<const GROWTH: usize> Frozen for Growing<GROWTH> {
    fn write(&self, writer: &mut SnapshotWriter) {
        writer.write(&"x".repeat(300_000 + self.0.replace(self.0.get() + GROWTH)));
    }
}

/// Lets a single server take a snapshot. Returns its jobs and the file.
fn snapshot<const GROWTH: usize>() -> (String, Vec<u8>) {
    let (disk, seed) = (MemDisk::new(), Seed { identity: 1, salt: 1, now_ms: 1 });
    let options = copycat_storage::Options { segment_size: 4096 };
    let storage = Storage::open(Arc::new(disk.clone()), options, seed).unwrap();
    let machine = MachineType::new(Growing::<GROWTH>::default);
    let members = Configuration::bootstrap([(1, "s1:1".into())]);
    let mut now = Now { monotonic: Duration::ZERO, wall: 1000 };
    let mut engine = Engine::new(1, Options::default(), 1, now, storage, machine, members).unwrap();
    let mut jobs = Vec::new();
    for round in 0..30 {
        now.monotonic += Duration::from_millis(100);
        engine.poll(now).unwrap();
        assert!(round != 20 || engine.request_snapshot());
        if let Some(work) = engine.work() {
            jobs.push(format!("{work:?}"));
            engine.step(now, Input::Worked(work.run(512, || true).unwrap())).unwrap();
        }
        if let Some(job) = engine.flush(now) {
            engine.step(now, Input::Persisted(job.run().unwrap())).unwrap();
        }
    }
    (jobs.join(" "), disk.get("snapshot").unwrap())
}

#[test]
fn machine_of_unsteady_size_gets_the_same_file_through_memory() {
    let (steady, unsteady) = (snapshot::<0>(), snapshot::<1>());
    assert_eq!([steady.0, unsteady.0], ["Snapshot", "Snapshot Write Snapshot"]);
    assert!(steady.1 == unsteady.1);
}
