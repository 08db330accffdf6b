//! Snapshots and compactions that a caller has requested and waits for.

use super::inbox::{ChoreRefusal, Compacted, Taken};
use crate::engine::{Engine, Index};
use async_channel::Sender;
use copycat_storage::{Disk, SegmentInfo};
use std::collections::BTreeSet;

/// The maximum number of callers that wait for a snapshot.
const MOST: usize = 64;

type Answer<T> = Sender<Result<T, ChoreRefusal>>;

/// The callers that wait for a snapshot or a compaction.
#[derive(Debug, Default)]
pub(super) struct Maintenance {
    /// The callers that wait for a snapshot at or above an index.
    snapshots: Vec<(Index, Answer<Taken>)>,
    compaction: Option<Compaction>,
}

/// A requested compaction and its caller.
#[derive(Debug)]
struct Compaction {
    /// The log files before the compaction, by id and version.
    files: BTreeSet<(u32, u32)>,
    /// The size of these files in bytes.
    bytes: u64,
    reply: Answer<Compacted>,
}

fn bytes(segments: &[SegmentInfo]) -> u64 {
    segments.iter().map(|segment| u64::from(segment.bytes)).sum()
}

/// Returns the reason why the requested work was not done.
fn failure<D: Disk>(engine: &Engine<D>) -> ChoreRefusal {
    if engine.work_failed().is_some_and(|failed| failed.is_full) {
        ChoreRefusal::Full
    } else {
        ChoreRefusal::Failed
    }
}

impl Maintenance {
    /// Takes a snapshot, unless the latest one is current.
    pub(super) fn take_snapshot<D: Disk>(&mut self, engine: &mut Engine<D>, reply: Answer<Taken>) {
        let applied = engine.applied();
        if let Some(info) = engine.storage().snapshot().filter(|info| info.index >= applied) {
            let _ = reply.try_send(Ok(Taken { new: false, info }));
        } else if self.snapshots.len() >= MOST {
            let _ = reply.try_send(Err(ChoreRefusal::Busy));
        } else if engine.request_snapshot() {
            self.snapshots.push((applied, reply));
        } else {
            let _ = reply.try_send(Err(ChoreRefusal::Stateless));
        }
    }

    /// Compacts the log, unless a compaction or a snapshot is in progress.
    pub(super) fn compact<D: Disk>(
        &mut self,
        engine: &mut Engine<D>,
        major: bool,
        reply: Answer<Compacted>,
    ) {
        if self.compaction.is_some() || engine.is_working() {
            let _ = reply.try_send(Err(ChoreRefusal::Busy));
            return;
        }
        let segments = engine.storage().segments();
        if engine.storage().snapshot().is_some() && engine.request_compaction(major) {
            let files = segments.iter().map(|segment| (segment.id, segment.version)).collect();
            self.compaction = Some(Compaction { files, bytes: bytes(&segments), reply });
        } else {
            let (count, bytes) = (segments.len() as u64, bytes(&segments));
            let nothing = Compacted {
                compacted: false,
                segments: count,
                bytes_before: bytes,
                bytes_after: bytes,
            };
            let _ = reply.try_send(Ok(nothing));
        }
    }

    /// Replies to the callers whose request is done or has failed. Must be called after the engine
    /// was asked for its work.
    pub(super) fn look<D: Disk>(&mut self, engine: &Engine<D>) {
        if self.snapshots.is_empty() && self.compaction.is_none() {
            return;
        }
        let (working, snapshot) = (engine.is_working(), engine.storage().snapshot());
        self.snapshots.retain(|(index, reply)| {
            let answer = match snapshot.filter(|info| info.index >= *index) {
                Some(info) => Ok(Taken { new: true, info }),
                None if working => return !reply.is_closed(),
                None => Err(failure(engine)),
            };
            let _ = reply.try_send(answer);
            false
        });
        if working {
            return;
        }
        if let Some(Compaction { files, bytes: bytes_before, reply }) = self.compaction.take() {
            if engine.work_failed().is_some() {
                let _ = reply.try_send(Err(failure(engine)));
                return;
            }
            let segments = engine.storage().segments();
            let rewritten = |segment: &SegmentInfo| {
                segment.version > 1 && !files.contains(&(segment.id, segment.version))
            };
            let compacted = Compacted {
                compacted: segments.iter().any(rewritten),
                segments: segments.len() as u64,
                bytes_before,
                bytes_after: bytes(&segments),
            };
            let _ = reply.try_send(Ok(compacted));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::machine::{MachineType, encode_operation};
    use crate::engine::sessions::Submit;
    use crate::engine::{Configuration, Input, Now, Options, Work};
    use crate::store::{Command, Condition, Store};
    use copycat_protocol::CompactionMode;
    use copycat_storage::{MemDisk, Seed, Storage};
    use std::time::Duration;

    const NOW: Now = Now { monotonic: Duration::from_secs(10), wall: 1000 };

    /// Runs the engine until everything but background work is done.
    fn settle(engine: &mut Engine<MemDisk>) {
        for _ in 0..5 {
            engine.poll(NOW).expect("it goes on");
            engine.take_outputs();
            while let Some(job) = engine.flush(NOW) {
                let persisted = job.run().expect("a flush");
                engine.step(NOW, Input::Persisted(persisted)).expect("it goes on");
            }
        }
    }

    fn finish(engine: &mut Engine<MemDisk>, work: Work<MemDisk>) {
        let worked = work.run(usize::MAX, || true).expect("it ends");
        engine.step(NOW, Input::Worked(worked)).expect("it goes on");
        settle(engine);
    }

    fn work(engine: &mut Engine<MemDisk>) {
        let work = engine.work().expect("something to do");
        finish(engine, work);
    }

    /// Overwrites a key until the log has several more segments.
    fn fill(engine: &mut Engine<MemDisk>) {
        put(engine, [0; 40]);
    }

    fn put(engine: &mut Engine<MemDisk>, keys: impl IntoIterator<Item = u8>) {
        for (id, key) in (0..).zip(keys) {
            let (key, value, condition) = (vec![key], vec![7; 300], Condition::Always);
            let put = Command::Put {
                key,
                value,
                content_type: String::new(),
                ttl_ms: 0,
                ephemeral: false,
                condition,
            };
            let submit = Submit::command(encode_operation(&put), CompactionMode::Default);
            engine.step(NOW, Input::Submit { id, submit }).expect("it goes on");
        }
        settle(engine);
    }

    /// Returns the engine of a single server that has something to compact, and has just taken a
    /// snapshot.
    fn with_snapshot(disk: &MemDisk) -> Engine<MemDisk> {
        let (options, seed) = (
            copycat_storage::Options { segment_size: 4096 },
            Seed { identity: 1, salt: 1, now_ms: 1 },
        );
        let storage = Storage::open(disk.clone(), options, seed).expect("it opens");
        let (alone, start) = (
            Configuration::bootstrap([(1, "s1:1".into())]),
            Now { monotonic: Duration::ZERO, ..NOW },
        );
        let mut engine = Engine::new(
            1,
            Options::default(),
            1,
            start,
            storage,
            MachineType::new(Store::default),
            alone,
        )
        .expect("it starts");
        settle(&mut engine);
        fill(&mut engine);
        assert!(engine.storage().segments().len() > 2, "there is something to compact");
        assert!(engine.request_snapshot());
        work(&mut engine);
        work(&mut engine);
        engine
    }

    #[test]
    fn failed_compaction_is_reported_as_failure() {
        let disk = MemDisk::new();
        let mut engine = with_snapshot(&disk);
        for is_full in [true, false] {
            disk.set_capacity(is_full.then_some(0));
            let (mut maintenance, (reply, answer)) =
                (Maintenance::default(), async_channel::bounded(1));
            maintenance.compact(&mut engine, true, reply);
            work(&mut engine);
            while !is_full && engine.is_working() && engine.work().is_some() {}
            maintenance.look(&engine);
            let answer = answer.try_recv().expect("an answer");
            match is_full {
                true => assert_eq!(answer.expect_err("there is no room"), ChoreRefusal::Full),
                false => assert!(answer.expect("there is room").compacted),
            }
        }
    }

    #[test]
    fn major_compaction_waits_until_as_much_was_written_as_the_last_one_copied() {
        /// Takes some snapshots, each after a put. Returns the number of major compactions.
        fn majors(engine: &mut Engine<MemDisk>, snapshots: usize) -> usize {
            let mut count = 0;
            for _ in 0..snapshots {
                put(engine, [0]);
                assert!(engine.request_snapshot());
                while let Some(work) = engine.work() {
                    count += usize::from(matches!(&work, Work::Compact(job) if job.is_major()));
                    finish(engine, work);
                }
            }
            count
        }
        let mut engine = with_snapshot(&MemDisk::new());
        assert_eq!(majors(&mut engine, 16), 2, "they have next to nothing to copy");
        put(&mut engine, 1..=200);
        put(&mut engine, (1..=200).step_by(10));
        assert_eq!(majors(&mut engine, 8), 1, "it copies 180 values to drop 20");
        put(&mut engine, [0; 120]);
        assert_eq!(majors(&mut engine, 24), 0);
        put(&mut engine, [0; 120]);
        assert_eq!(majors(&mut engine, 1), 1);
    }

    #[test]
    fn entries_of_a_streamed_snapshot_are_dropped_when_the_stream_ends() {
        let mut engine = with_snapshot(&MemDisk::new());
        let stream = engine.storage_mut().stream().expect("a snapshot");
        let pinned = stream.reference(0).expect("the value").index;
        fill(&mut engine);
        assert!(engine.request_snapshot());
        let compact = |engine: &mut Engine<MemDisk>| {
            for _ in 0..20 {
                let Some(work) = engine.work() else { return };
                finish(engine, work);
            }
            panic!("it never has enough");
        };
        compact(&mut engine);
        assert!(engine.storage().get(pinned).expect("it is whole").is_some());
        drop(stream);
        compact(&mut engine);
        assert_eq!(engine.storage().get(pinned), Ok(None));
    }
}
