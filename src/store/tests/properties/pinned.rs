//! Random logs of each feature level, with what the release of that time made of them. A failure
//! here means that a server would stop while it replays an existing log, or disagree with a member
//! of the last release.
//!
//! Never record a committed file again. `COPYCAT_UPDATE=1` records those that are missing.

use super::*;
use copycat_engine::machine::MachineType;
use copycat_engine::machine::decode_operation;
use copycat_protocol::audit::Subjects;
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::io::{Read, Write};

const STEPS: u64 = 240;
/// The number of entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 80;

#[derive(Serialize, Deserialize)]
struct Step {
    time: u64,
    kind: u8,
    session: SessionId,
    sequence: u64,
    data: ByteBuf,
    /// The digest after the entry.
    digest: u32,
    /// The snapshot after it.
    snapshot: Option<ByteBuf>,
    /// Commands, each with the checksum of a leader's verdict, or `None` if it refuses them.
    verdicts: Vec<(ByteBuf, Option<u32>)>,
    /// Queries after the entry, each with its token and the checksum of its outcome.
    queries: Vec<(ByteBuf, u64, u32)>,
}

/// Returns the checksum of a command's compaction mode, its effect on full disks, and its subjects.
fn verdict(command: &[u8], level: u32) -> Option<u32> {
    let (store, mut subjects) = (MachineType::new(Store::default), Subjects::default());
    let traits = store.traits(command).filter(|it| it.level <= level)?;
    store.add_subjects(command, &mut subjects);
    Some(crc32c::crc32c(&encode(&(traits.mode as u8, traits.frees, subjects.named))))
}

fn outcome(world: &World, query: &[u8], token: u64) -> u32 {
    crc32c::crc32c(&encode(&world.executor.ask(&Ask::Machine(query.into()).by(token))))
}

impl World {
    fn replay(&mut self, step: &Step) -> u32 {
        let Step { time, kind, session, sequence, .. } = *step;
        self.time = time;
        let kind = Kind::from_byte(kind).unwrap();
        self.apply(&Entry { kind, session, sequence, data: step.data.to_vec() });
        self.executor.digest()
    }
}

/// Replays a log from its start and from each snapshot. Its halves have these levels.
fn replay(name: &str, log: &[Step], levels: [u32; 2]) {
    let mut worlds = vec![World::of_log()];
    for (index, step) in (1..).zip(log) {
        let (at, level) =
            (format!("{name}, entry {index}"), levels[usize::from(index > STEPS / 2)]);
        for world in &mut worlds {
            assert_eq!(world.replay(step), step.digest, "{at}");
        }
        // No leader validates commands at a level that it cannot run.
        for (command, recorded) in step.verdicts.iter().filter(|_| level >= OLDEST_LEVEL) {
            assert_eq!(verdict(command, level), *recorded, "{at}: {command:?}");
        }
        for (query, token, recorded) in &step.queries {
            assert_eq!(outcome(&worlds[0], query, *token), *recorded, "{at}: {query:?}");
        }
        if let Some(snapshot) = &step.snapshot {
            let mut loaded = World { held: worlds[0].held.clone(), ..World::of_log() };
            loaded.executor.install(snapshot, &|index| loaded.held.get(&index).cloned()).unwrap();
            assert_eq!(loaded.executor.machine(), worlds[0].executor.machine(), "{at}");
            // Only the levels that a cluster can run have queries, and write snapshots.
            if !step.queries.is_empty() {
                assert!(worlds[0].executor.freeze().write().0 == **snapshot, "{at}");
            }
            worlds.push(loaded);
        }
    }
}

impl Dice {
    /// Returns a command that is changed in a byte, cut, or put into another one.
    fn distorted(&mut self, command: &[u8]) -> Vec<u8> {
        let at = usize::try_from(self.below(command.len().min(24) as u64)).unwrap();
        let nested = encode(&command);
        match self.below(8) {
            0 => command[..at].to_vec(),
            1 => [&[4, 1], command].concat(),
            2 => [&[5, 1, b'a', 1], command].concat(),
            3 => [self.pick(&[&[0xf0, 10][..], &[0xf0, 2, 1, 1, 1]]), &nested].concat(),
            4 => [&[4, 1].repeat(self.pick(&[92, 93, 94, 95, 96])), command].concat(),
            5 => [&[251, command[0], 0], &command[1..]].concat(),
            _ => {
                [&command[..at], &[self.pick(&[0, 1, 2, 5, 11, 240])], &command[at + 1..]].concat()
            }
        }
    }

    /// Returns an entry that a leader could log at a level.
    fn entry_at(&mut self, world: &World, level: u32, is_first: bool) -> Entry {
        if is_first { self.configuration(level) } else { self.entry(world, level) }
    }
}

/// Returns a log whose halves have these levels.
fn record(seed: u64, levels: [u32; 2]) -> Vec<Step> {
    let (dice, mut world) = (&mut Dice::new(seed), World::of_log());
    let step = |number: u64| {
        let level = levels[usize::from(number >= STEPS / 2)];
        dice.look_at(&world);
        let entry = dice.entry_at(&world, level, number.is_multiple_of(STEPS / 2));
        world.time += dice.below(40);
        world.apply(&entry);
        let Entry { kind, session, sequence, data } = entry;
        let command = dice.client_command(session, level);
        let with_verdict = |command: Vec<u8>| (command.clone().into(), verdict(&command, level));
        let verdicts = [dice.distorted(&command), command].map(with_verdict).into();
        let asked = [dice.extended_query(), dice.query()].map(|it| encode_operation(&it));
        let answered = |query: Vec<u8>| {
            let token = dice.token(&world);
            (query.clone().into(), token, outcome(&world, &query, token))
        };
        let queries = asked.map(answered).into();
        let has_snapshot = (number + 1).is_multiple_of(SNAPSHOT_EVERY);
        let snapshot = has_snapshot.then(|| world.executor.freeze().write().0.into());
        let (time, kind, digest) = (world.time, kind as u8, world.executor.digest());
        let data = data.into();
        Step { time, kind, session, sequence, data, digest, snapshot, verdicts, queries }
    };
    (0..STEPS).map(step).collect()
}

fn check(levels: [u32; 2], logs: u64) {
    let name = format!("{}-{}", levels[0], levels[1]);
    let path = format!("{}/tests/properties/pinned/{name}.gz", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("COPYCAT_UPDATE").is_some()
        && let Ok(file) = std::fs::File::create_new(&path)
    {
        let first = u64::from(levels[0] * 10 + levels[1]) * 100;
        let all = Vec::from_iter((first..first + logs).map(|seed| record(seed, levels)));
        GzEncoder::new(file, Compression::best()).write_all(&encode_operation(&all)).unwrap();
    }
    let mut bytes = Vec::new();
    GzDecoder::new(std::fs::File::open(path).unwrap()).read_to_end(&mut bytes).unwrap();
    let all: Vec<Vec<Step>> = decode_operation(&bytes).unwrap();
    assert_eq!(all.len() as u64, logs);
    for (number, log) in all.iter().enumerate() {
        replay(&format!("{name}, log {number}"), log, levels);
    }
}

#[test]
fn logs_of_each_level_keep_their_digests() {
    (1..7).for_each(|level| check([level; 2], 4));
}

#[test]
fn logs_that_rise_to_level_7_keep_their_digests() {
    (1..7).for_each(|level| check([level, 7], 4));
}

#[test]
fn logs_of_level_7_keep_their_digests_snapshots_and_answers() {
    check([7; 2], 16);
}

#[test]
fn logs_of_level_8_and_those_that_rise_to_it_keep_their_verdicts_too() {
    check([7, 8], 8);
    check([8; 2], 16);
}
