//! States with less history than the cluster's: on a small server, and in a backup.

use super::*;
use copycat_engine::machine::skim::cut_payload;
use copycat_engine::machine::{StateMachine, restored};
use copycat_protocol::format::skim::{Fragment, Skimmer};
use copycat_testkit::cases;

/// Enough for the data of these runs, and for a few dozen changes.
const MEMORY: u64 = 30_000;

fn small_copy(world: &World) -> World {
    let mut small = World { executor: Executor::of_log(Store::within(MEMORY)), ..World::new(1) };
    small.load(world);
    small
}

fn has_stubs(world: &World) -> bool {
    world.executor.machine().history.memory_of_log_and_stubs(false).1 > 0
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
    let (mut with_stubs, mut stopped) = (0, 0);
    for seed in 0..cases(20) {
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
            with_stubs += u32::from(has_stubs(&small));
            if !has_stubs(&small) {
                // A small server archives changes earlier, under the budget of that time.
                let [small, large] = [&small, large].map(|world| {
                    let mut history = world.executor.machine().history.clone();
                    history.clear_archive();
                    history
                });
                assert_eq!(small, large);
            }
            if dice.one_in(8) {
                small = small_copy(if dice.flip() { large } else { &small });
            }
        });
    }
    assert!(with_stubs > 150 && (1..with_stubs / 10).contains(&stopped), "{with_stubs}, {stopped}");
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
    for (seed, level) in (0..cases(8)).zip((OLDEST_LEVEL..=LEVEL).cycle()) {
        run(seed, level, |dice, world, _, _| {
            if !dice.one_in(10) {
                return;
            }
            let small = (level > 5 && dice.flip()).then(|| small_copy(world));
            let (whole, _) = small.as_ref().unwrap_or(world).executor.freeze().write();
            let payload = [&[0; 4], &whole[..]].concat();
            let mut input = payload.chunks(7).map(Vec::from);
            let mut bytes = Skimmer::new(&mut input, dice.flip());
            cut_payload(&mut bytes, |state| crate::cut_history(state, None).map(drop)).unwrap();
            let without_history = bytes.finish().into_iter().flat_map(|piece| match piece {
                Fragment::Old(range) => {
                    range.map(|at| payload[usize::try_from(at).unwrap()]).collect()
                }
                Fragment::New(bytes) => bytes,
            });
            let (without_history, founding) =
                (Vec::from_iter(without_history.skip(4)), dice.configuration(level));
            cuts += u32::from(without_history.len() < whole.len());
            let [without_history, whole] =
                [without_history, whole].map(|state| restore(world, state, &founding));
            assert_eq!(without_history, whole, "seed {seed}");
        });
    }
    assert!(cuts > 30, "{cuts}");
}

/// Returns the state and the commands of a backup, and the number of those that were thinned.
fn back_up(world: &World) -> (Vec<u8>, BTreeMap<u64, Vec<u8>>, usize) {
    let payload = [&[0; 4], &world.executor.freeze().write().0[..]].concat();
    let (mut input, mut held) = (payload.chunks(7).map(Vec::from), world.held.clone());
    let (mut bytes, mut uses, mut count) = (Skimmer::new(&mut input, false), None, 0);
    let mut thin = |uses: &mut crate::LiveValues| {
        for index in uses.candidates() {
            let thin = uses.thin(index, &world.held[&index]);
            count += usize::from(thin.is_some());
            held.extend(thin.map(|thin| (index, thin)));
        }
    };
    let holds = cut_payload(&mut bytes, |state| {
        crate::cut_history(state, Some(&mut thin)).map(|it| uses = Some(it))
    });
    let (holds, uses, mut payload) = (holds.unwrap(), uses.unwrap(), payload.clone());
    held.retain(|&index, _| holds.has(index));
    for (index, thin) in held.iter().filter(|(index, it)| **it != world.held[index]) {
        assert_eq!(uses.thinned(*index, &world.held[index]).as_ref(), Some(thin));
    }
    (0..).step_by(3).zip(payload.chunks_mut(3)).for_each(|(at, some)| uses.relocate(at, some));
    let without_history = bytes.finish().into_iter().flat_map(|piece| match piece {
        Fragment::Old(range) => range.map(|at| payload[usize::try_from(at).unwrap()]).collect(),
        Fragment::New(bytes) => bytes,
    });
    (without_history.skip(4).collect(), held, count)
}

#[test]
fn thinned_entries_restore_to_the_same_keys_and_have_no_other_values() {
    let values = |world: &World| {
        let keys = world.executor.machine().keys.iter();
        Vec::from_iter(keys.map(|it| (it.key().to_vec(), it.resident().unwrap().to_vec())))
    };
    let mut thinned = 0;
    for (seed, level) in
        (3..cases(40)).step_by(2).zip([OLDEST_LEVEL, LEVEL, LEVEL].into_iter().cycle())
    {
        run(seed, level, |dice, world, _, _| {
            if !dice.one_in(4) {
                return;
            }
            let (state, held, count) = back_up(world);
            let mut new = World { held, ..World::new(1) };
            new.executor.install(&state, &|index| new.held.get(&index).cloned()).unwrap();
            let live = values(world);
            assert_eq!(values(&new), live, "seed {seed}");
            for (&index, command) in
                new.held.iter().filter(|_| world.executor.machine().is_extended)
            {
                let (_, puts) = crate::command::puts::decode(command, index).unwrap_or_default();
                let is_live = |value: &Vec<u8>| live.iter().any(|it| it.1 == *value);
                assert!(puts.iter().all(|it| it.1.is_empty() || is_live(&it.1)), "seed {seed}");
            }
            thinned += count;
        });
    }
    assert!(thinned > 40, "{thinned}");
}
