//! The changes after an index turn every state from that index on into the present one.

use super::*;
use crate::shipping::{Delta, Effect, changed};
use crate::{Command, Condition};
use copycat_engine::machine::SnapshotReader;
use copycat_testkit::cases;

/// A lasting key: its value, its version, and its TTL with the time at which that runs out.
type HistoryEntry = (Vec<u8>, u64, Option<(u64, u64)>);
type State = BTreeMap<Vec<u8>, HistoryEntry>;

fn lasting(world: &World) -> State {
    let (state, store) = (&world.executor, world.executor.machine());
    let kept = |record: &crate::keys::record::Record| {
        let life = record.meta().expiry.map(|it| (it.ttl_ms, state.due(it.timer).unwrap()));
        (record.key().to_vec(), (record.resident().unwrap().to_vec(), record.version(), life))
    };
    store.keys.iter().filter(|it| it.meta().session == 0).map(kept).collect()
}

fn amended(mut state: State, mut delta: Delta) -> State {
    let mut named = Vec::new();
    while let page @ [_, ..] = &delta.page()[..] {
        let mut reader = SnapshotReader::new(page, &|_| None);
        while !reader.rest().is_empty() {
            let (key, effect): (&[u8], Effect<'_>) = reader.read().unwrap();
            match effect {
                Effect::Lost(_) => unreachable!("no value is damaged"),
                Effect::Delete => drop(state.remove(key)),
                Effect::Keep(life) => state.get_mut(key).expect("it is there already").2 = life,
                Effect::Put(put) => {
                    state.insert(key.into(), (put.value.into(), put.version, put.life));
                }
            }
            named.push(key.to_vec());
        }
    }
    assert!(named.is_sorted_by(|a, b| a < b));
    state.retain(|key, _| !delta.names_all() || named.contains(key));
    state
}

#[test]
fn changes_lead_from_any_later_state_to_the_present() {
    let mut inventories = 0;
    for seed in 0..cases(25) {
        let (dice, level) = (&mut Dice::new(seed), if seed % 3 == 0 { 7 } else { LEVEL });
        let (mut world, mut states) = (World::new(level), vec![State::new()]);
        for step in 1..250 {
            dice.look_at(&world);
            let entry = dice.entry(&world, level);
            world.time += dice.below(40);
            world.apply(&entry);
            let (now, at) = (lasting(&world), format!("seed {seed}, step {step}"));
            assert!(states.last() == Some(&now) || changed(&world.executor) == step, "{at}");
            states.push(now.clone());
            if dice.one_in(20) {
                let before = std::mem::replace(&mut world, World::of_log());
                world.load(&before);
            }
            let (one, other) = (dice.index(), dice.index());
            let delta = Delta::of(&world.executor, one.min(other));
            inventories += u32::from(delta.names_all());
            let base = states[usize::try_from(one.max(other)).unwrap()].clone();
            assert_eq!(amended(base, delta), now, "{at}");
        }
    }
    assert!((1..cases(2500)).contains(&inventories), "{inventories}");
}

#[test]
fn large_delete_names_all_keys_only_if_the_history_lacks_it() {
    for has_history in [true, false] {
        let mut world = World::new(LEVEL);
        let mut run = |command| drop(world.apply(&Entry::command(0, encode_operation(&command))));
        let add = |key: String| Command::Add {
            key: key.into(),
            by: 1,
            ttl_ms: 0,
            condition: Condition::Always,
        };
        let budget = if has_history { 1 << 30 } else { 0 };
        run(Command::History(copycat_protocol::store::history::Command::SetBudget(Some(budget))));
        (0..20_000).for_each(|n| run(add(format!("{}/{n}", if n < 5 { "stays" } else { "goes" }))));
        let (before, after) = (lasting(&world), world.executor.applied());
        let delete = Command::DeletePrefix { prefix: "goes".into(), limit: 10_000 };
        for names_all in [false, !has_history] {
            world.apply(&Entry::command(0, encode_operation(&delete)));
            let delta = Delta::of(&world.executor, after);
            assert_eq!(delta.names_all(), names_all);
            assert!(amended(before.clone(), delta) == lasting(&world));
        }
        assert_eq!(lasting(&world).len(), 5);
    }
}
