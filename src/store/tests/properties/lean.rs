//! States with less history than the cluster's: on a small server, and in a backup.

use super::*;
use copycat_engine::internal::cut_payload;
use copycat_engine::machine::{StateMachine, restored};
use copycat_protocol::internal::skim::{Piece, Skimmer};

/// Enough for the data of these runs, and for a few dozen changes.
const MEMORY: u64 = 30_000;

fn small_copy(world: &World) -> World {
    let mut small = World { executor: Executor::new(Store::within(MEMORY)), ..World::new(1) };
    small.load(world);
    small
}

fn has_shed(world: &World) -> bool {
    world.executor.machine().history.memory_kept_and_shed(false).1 > 0
}

/// Calls `check` after each random entry.
fn run(seed: u64, level: u32, mut check: impl FnMut(&mut Dice, &World, &Entry, &Applied)) {
    let (dice, mut world) = (&mut Dice::new(seed), World::new(level));
    for step in 0..300 {
        dice.look_at(&world);
        let entry = if step == 0 { dice.configuration(level) } else { dice.entry(&world, level) };
        world.time += dice.below(40);
        let applied = world.apply(&entry);
        check(dice, &world, &entry, &applied);
    }
}

#[test]
fn small_server_applies_like_the_others_or_stops() {
    let (mut shed, mut stopped) = (0, 0);
    for seed in 0..60 {
        let level = LEVEL - u32::from(seed % 2 == 0);
        let mut small = small_copy(&World::new(level));
        run(seed, level, |dice, large, entry, applied| {
            let (kind, data) = (entry.kind as u8, &*entry.data);
            let logged = EntryRef {
                index: 0,
                term: 0,
                time: 0,
                session: 0,
                sequence: 0,
                kind,
                mode: 0,
                data,
            };
            if small.executor.shortage(&logged).is_some() {
                (small, stopped) = (small_copy(large), stopped + 1);
                return;
            }
            small.time = large.time;
            // Old versions keep large values in the log, and the two have different ones.
            let [own, other] = [&small.apply(entry), applied].map(|it| {
                format!("{:?}", (it.index, &it.answers, it.held, &it.overflowed, &it.unheld))
            });
            assert_eq!(own, other, "seed {seed}");
            assert_eq!(small.executor.digest(), large.executor.digest(), "seed {seed}");
            shed += u32::from(has_shed(&small));
            if !has_shed(&small) {
                // A small server archives changes earlier, under the budget of that time.
                let [small, large] = [&small, large].map(|world| {
                    let mut history = world.executor.machine().history.clone();
                    history.archive = Default::default();
                    history
                });
                assert_eq!(small, large);
            }
            if dice.one_in(8) {
                small = small_copy(if dice.flip() { large } else { &small });
            }
        });
    }
    assert!(shed > 500 && (1..shed / 10).contains(&stopped), "{shed}, {stopped}");
}

/// Returns what a restore makes of an encoded state.
fn restore(world: &World, mut state: Vec<u8>, founding: &Entry) -> (Vec<u8>, Vec<u64>) {
    let mut new = World { time: world.time, ..World::new(1) };
    copycat_engine::machine::renumber_state(&mut state, 0, 1000).unwrap();
    restored::mark(&mut state, 0).unwrap();
    new.executor.install(&state, &|index| world.held.get(&index).cloned()).unwrap();
    assert!(new.apply(founding).unheld.is_empty());
    let mut writer = copycat_engine::machine::SnapshotWriter::new();
    new.executor.machine().freeze().unwrap().write(&mut writer);
    (writer.finish().0, new.executor.live_indexes().collect())
}

#[test]
fn state_without_its_history_restores_to_the_same() {
    let mut cuts = 0;
    for (seed, level) in (0..24).zip((4..=LEVEL).cycle()) {
        run(seed, level, |dice, world, _, _| {
            if !dice.one_in(10) {
                return;
            }
            let small = (level > 5 && dice.flip()).then(|| small_copy(world));
            let (whole, _) = small.as_ref().unwrap_or(world).executor.freeze().write();
            let payload = [&[0; 4], &whole[..]].concat();
            let mut input = payload.chunks(7).map(Vec::from);
            let mut bytes = Skimmer::new(&mut input, dice.flip());
            cut_payload(&mut bytes, crate::cut_history).unwrap();
            let lean = bytes.finish().into_iter().flat_map(|piece| match piece {
                Piece::Old(range) => {
                    range.map(|at| payload[usize::try_from(at).unwrap()]).collect()
                }
                Piece::New(bytes) => bytes,
            });
            let (lean, founding) = (Vec::from_iter(lean.skip(4)), dice.configuration(level));
            cuts += u32::from(lean.len() < whole.len());
            let [lean, whole] = [lean, whole].map(|state| restore(world, state, &founding));
            assert_eq!(lean, whole, "seed {seed}");
        });
    }
    assert!(cuts > 100, "{cuts}");
}
