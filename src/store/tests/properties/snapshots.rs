//! A loaded snapshot behaves like its original, which has applied every entry and loaded nothing.

use super::*;
use copycat_testkit::cases;
use std::fmt::Debug;

/// Returns what a leader or a monitor reads from the state without a query.
fn gauges(World { executor, .. }: &World) -> impl PartialEq + Debug {
    let (sessions, access) = (executor.sessions(), executor.access());
    let open = sessions.list(0, usize::MAX);
    let owners: Vec<_> = open.iter().map(|it| executor.owner(it.session)).collect();
    (
        (executor.applied(), executor.time(), executor.digest(), executor.last_digest()),
        (executor.next_due(), sessions.next_deadline(), access.next_end(executor.time())),
        (open, owners, sessions.longest_queue(), sessions.queued_weight()),
        (access, executor.live_indexes().collect::<Vec<_>>(), executor.machine().snapshot_size()),
    )
}

fn question(dice: &mut Dice) -> Ask {
    match (dice.below(6), dice.query()) {
        (0, _) => Ask::Session(dice.index()),
        (1, _) => Ask::Events { session: dice.session(), after: None, bytes: 9999 },
        (2 | 3, _) => Ask::Machine(encode_operation(&dice.extended_query())),
        // Each server knows for itself when a lock last changed.
        (_, Query::LockState { .. }) => question(dice),
        (_, query) => Ask::Machine(encode_operation(&query)),
    }
}

/// Compares a history that begins at one feature level, and goes on at another.
fn compare(seed: u64, levels: [u32; 2]) {
    let (dice, mut log) = (&mut Dice::new(seed), Vec::new());
    let [mut original, mut loaded, mut stale] = [levels[0]; 3].map(World::new);
    for step in 0..300 {
        let (level, at) = (levels[step / 150], format!("seed {seed}, step {step}"));
        dice.look_at(&original);
        let entry = match step % 150 {
            0 => dice.configuration(level),
            10.. if dice.one_in(8) => dice.pick(&log[step - 10..]),
            _ => dice.entry(&original, level),
        };
        if entry.kind == Kind::Access && log.iter().any(|it: &Entry| it.data == entry.data) {
            // No two tokens have the same secret.
            log.push(Entry::new(Kind::Tick, Vec::new()));
        } else {
            log.push(entry);
        }
        original.time += dice.below(40);
        loaded.time = original.time;
        let [ours, theirs] = [&mut original, &mut loaded].map(|it| it.apply(&log[step]));
        assert_eq!(format!("{ours:?}"), format!("{theirs:?}"), "{at}");
        if level < OLDEST_LEVEL {
            continue;
        }
        if dice.one_in(8) {
            // A follower loads over its older state, and a restarted server over none.
            if dice.flip() {
                stale = World::new(1);
            }
            stale.load(&loaded);
            std::mem::swap(&mut stale, &mut loaded);
            assert_eq!(original.executor.machine(), loaded.executor.machine(), "{at}");
            assert!(original.executor.freeze().write() == loaded.executor.freeze().write(), "{at}");
        }
        assert_eq!(gauges(&original), gauges(&loaded), "{at}");
        for _ in 0..3 {
            let ask = question(dice).by(dice.token(&original));
            assert_eq!(original.executor.ask(&ask), loaded.executor.ask(&ask), "{at}: {ask:?}");
        }
    }
}

#[test]
fn loaded_state_behaves_like_its_original() {
    (0..cases(8)).for_each(|seed| compare(seed, [LEVEL; 2]));
}

#[test]
fn loaded_state_behaves_like_its_original_through_an_upgrade() {
    for level in 4..LEVEL {
        (0..cases(2)).for_each(|seed| {
            compare(u64::from(level) * 100 + seed, [level, OLDEST_LEVEL.max(level + 1)]);
        });
    }
}
