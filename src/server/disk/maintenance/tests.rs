//! The times at which a single server takes snapshots and compacts, and what it reports.

use super::*;
use crate::engine::machine::{MachineType, encode_operation};
use crate::engine::sessions::Submit;
use crate::engine::{Configuration, Input, Now, Options, Work};
use crate::store::{Command, Condition, Store};
use copycat_protocol::CompactionMode;
use copycat_storage::{MemDisk, Seed, Storage};
use std::sync::Arc;
use std::time::Duration;

/// The engine of a single server, and its clock.
struct Alone {
    engine: Engine,
    now: Now,
}

fn put(key: Vec<u8>, value: Vec<u8>) -> Command {
    let (content_type, condition) = (String::new(), Condition::Always);
    Command::Put { key, value, content_type, ttl_ms: 0, ephemeral: false, keep: false, condition }
}

impl Alone {
    fn start(disk: &MemDisk, segment_size: u32, options: Options) -> Self {
        let seed = Seed { identity: 1, salt: 1, now_ms: 1 };
        let storage =
            Storage::open(Arc::new(disk.clone()), copycat_storage::Options { segment_size }, seed);
        let storage = storage.expect("it opens");
        let machine = MachineType::new(|| Store::with_changes(0));
        let members = Configuration::bootstrap([(1, "s1:1".into())]);
        let now = Now { monotonic: Duration::ZERO, wall: 1000 };
        let engine = Engine::new(1, options, 1, now, storage, machine, members).expect("it starts");
        let mut alone = Self { engine, now };
        alone.wait(10);
        // The leader turns the history off, which would hold the overwritten values.
        (0..2).for_each(|_| alone.wait(1));
        alone
    }

    /// Returns a server that has something to compact, and has just taken a snapshot.
    fn with_snapshot(disk: &MemDisk) -> Self {
        let mut alone = Self::start(disk, 4096, Options::default());
        alone.fill();
        assert!(alone.engine.storage().segments().len() > 2, "there is something to compact");
        assert!(alone.engine.request_snapshot());
        alone.work();
        alone
    }

    /// Returns a server whose last major compaction has copied 180 values to drop 20.
    fn after_costly_compaction(disk: &MemDisk) -> Self {
        let mut alone = Self::with_snapshot(disk);
        assert_eq!(alone.majors(16), 2, "they have next to nothing to copy");
        alone.put(1..=200);
        alone.put((1..=200).step_by(10));
        assert_eq!(alone.majors(8), 1);
        alone
    }

    /// Runs the engine until everything but background work is done.
    fn settle(&mut self) {
        let Self { engine, now } = self;
        for _ in 0..5 {
            engine.poll(*now).expect("it goes on");
            engine.take_outputs();
            while let Some(job) = engine.flush(*now) {
                let persisted = job.run().expect("a flush");
                engine.step(*now, Input::Persisted(persisted)).expect("it goes on");
            }
        }
    }

    fn wait(&mut self, seconds: u64) {
        self.now.monotonic += Duration::from_secs(seconds);
        self.settle();
    }

    fn finish(&mut self, work: Work) {
        let worked = work.run(usize::MAX, || true).expect("it ends");
        self.engine.step(self.now, Input::Worked(worked)).expect("it goes on");
        self.settle();
    }

    fn work(&mut self) {
        let work = self.engine.work().expect("something to do");
        self.finish(work);
    }

    /// Does all work that is due. Returns the number of major compactions.
    fn work_all(&mut self) -> usize {
        let (mut majors, mut was_major) = (0, false);
        for _ in 0..100 {
            let Some(work) = self.engine.work() else { return majors };
            // It comes back after each file that it has written.
            let is_major = matches!(&work, Work::Compact(job) if job.is_major());
            majors += usize::from(is_major && !was_major);
            was_major = is_major;
            self.finish(work);
        }
        panic!("it never has enough");
    }

    /// Does all work that is due. Returns whether a snapshot then covers all entries.
    fn is_snapshotted(&mut self) -> bool {
        self.work_all();
        self.engine.storage().snapshot().is_some_and(|it| it.index == self.engine.applied())
    }

    fn submit(&mut self, commands: impl IntoIterator<Item = Command>) {
        for (id, command) in (0..).zip(commands) {
            let submit = Submit::command(encode_operation(&command), CompactionMode::Default);
            self.engine.step(self.now, Input::Submit { id, submit }).expect("it goes on");
        }
        self.settle();
    }

    fn put(&mut self, keys: impl IntoIterator<Item = u8>) {
        self.submit(keys.into_iter().map(|key| put(vec![key], vec![7; 300])));
    }

    fn delete(&mut self, keys: impl IntoIterator<Item = u8>) {
        let delete = |key| Command::Delete { key: vec![key], condition: Condition::Always };
        self.submit(keys.into_iter().map(delete));
    }

    /// Overwrites a key until the log has several more segments.
    fn fill(&mut self) {
        self.put([0; 40]);
    }

    /// Takes some snapshots, each after a short entry. Returns the number of major compactions.
    fn majors(&mut self, snapshots: usize) -> usize {
        let one = |_| {
            self.delete([0]);
            assert!(self.engine.request_snapshot());
            self.work_all()
        };
        (0..snapshots).map(one).sum()
    }
}

#[test]
fn failed_compaction_is_reported_as_failure() {
    let disk = MemDisk::new();
    let mut alone = Alone::with_snapshot(&disk);
    for is_full in [true, false] {
        disk.set_capacity(is_full.then_some(0));
        let (mut maintenance, (reply, answer)) =
            (Maintenance::default(), async_channel::bounded(1));
        maintenance.compact(&mut alone.engine, true, reply);
        alone.work();
        while !is_full && alone.engine.is_working() && alone.engine.work().is_some() {}
        maintenance.update(&alone.engine);
        let answer = answer.try_recv().expect("an answer");
        match is_full {
            true => assert_eq!(answer.expect_err("there is no room"), MaintenanceRefusal::Full),
            false => assert!(answer.expect("there is room").compacted),
        }
    }
}

#[test]
fn major_compaction_waits_until_as_much_was_written_as_the_last_one_copied() {
    let mut alone = Alone::after_costly_compaction(&MemDisk::new());
    alone.put([0; 120]);
    assert_eq!(alone.majors(24), 0);
    alone.put([0; 120]);
    assert_eq!(alone.majors(1), 1);
}

#[test]
fn deleted_values_count_like_written_ones_towards_a_major_compaction() {
    let mut alone = Alone::after_costly_compaction(&MemDisk::new());
    alone.put([0; 40]);
    assert_eq!(alone.majors(8), 0);
    alone.delete(1..=200);
    assert_eq!(alone.majors(1), 1);
}

#[test]
fn major_compaction_does_not_wait_on_a_full_disk() {
    let disk = MemDisk::new();
    let mut alone = Alone::after_costly_compaction(&disk);
    // The server learns of the new space only when time passes again.
    disk.set_capacity(Some(0));
    alone.wait(1);
    disk.set_capacity(None);
    assert_eq!(alone.work_all(), 1, "a disk that has become full is compacted at once");
    assert_eq!(alone.majors(8), 1);
}

#[test]
fn large_snapshot_is_due_sooner_once_the_server_is_quiet() {
    let options = Options { snapshot_bytes: 1 << 20, ..Options::default() };
    let mut alone = Alone::start(&MemDisk::new(), 1 << 20, options);
    // Keys are in the snapshot. These have 4,000 bytes each.
    let keys = |count: u32| (0..count).map(|n| put(n.to_be_bytes().repeat(1000), Vec::new()));
    let mut snapshot_after = |count, seconds| {
        alone.submit(keys(count));
        (0..seconds).for_each(|_| alone.wait(1));
        alone.is_snapshotted()
    };
    assert!(snapshot_after(4400, 0), "the first one");
    assert!(!snapshot_after(400, 9), "less than an eighth of it");
    assert!(!snapshot_after(400, 0) && !snapshot_after(0, 4), "the load has only just ended");
    assert!(snapshot_after(0, 1));
}

#[test]
fn snapshots_of_a_fast_log_are_a_second_apart_unless_requested_or_capacity_is_short() {
    let disk = MemDisk::new();
    let mut alone = Alone::start(&disk, 4 << 20, Options::default());
    let flood = |alone: &mut Alone| {
        (0..17).for_each(|_| alone.submit([put(vec![0], vec![7; 1_000_000])]));
        alone.is_snapshotted()
    };
    assert!(flood(&mut alone) && !flood(&mut alone));
    alone.wait(1);
    assert!(alone.is_snapshotted() && !flood(&mut alone));
    assert!(alone.engine.request_snapshot() && alone.is_snapshotted());
    disk.set_capacity(Some(100 << 20));
    alone.wait(1);
    assert!(flood(&mut alone) && flood(&mut alone));
}

#[test]
fn major_compactions_are_not_put_off_with_the_snapshots() {
    let mut alone = Alone::start(&MemDisk::new(), 8 << 20, Options::default());
    alone.put([0]);
    assert_eq!(alone.majors(1), 0);
    let majors = [(); 4].map(|()| {
        (0..34).for_each(|_| alone.submit([put(vec![0], vec![7; 1_000_000])]));
        alone.wait(1);
        alone.work_all()
    });
    assert_eq!(majors, [0, 0, 0, 1], "each snapshot takes the place of two");
}

#[test]
fn entries_of_a_streamed_snapshot_are_dropped_when_the_stream_ends() {
    let mut alone = Alone::with_snapshot(&MemDisk::new());
    let stream = alone.engine.storage_mut().stream().expect("a snapshot");
    let pinned = stream.reference(0).expect("the value").index;
    alone.fill();
    assert!(alone.engine.request_snapshot());
    alone.work_all();
    assert!(alone.engine.storage().get(pinned).expect("it is whole").is_some());
    drop(stream);
    alone.work_all();
    assert_eq!(alone.engine.storage().get(pinned), Ok(None));
}
