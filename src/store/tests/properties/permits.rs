//! Holders never have more permits than the limit, and an exclusive holder is alone. The test
//! counts what the sessions asked for, and keeps its own list of lock delays.

use super::commands::permits_of;
use super::entries::registration;
use super::*;
use crate::{HolderState, LockMode};
use copycat_engine::sessions::{EndReason, Unregister};

const LOCK_DELAY_MS: u64 = 100;

/// A grant of an expired session, which still counts.
struct Delayed {
    lock: Vec<u8>,
    holder: HolderState,
    until: u64,
}

fn has_lock_delay(session: SessionId) -> bool {
    session.is_multiple_of(2)
}

/// Checks a lock, and returns whether several sessions have used up its permits.
fn check(state: &LockState, delayed: &[Delayed], seed: u64) -> bool {
    let delayed = delayed.iter().filter(|it| it.lock == state.lock).map(|it| &it.holder);
    let all: Vec<_> = state.holders.iter().chain(delayed).collect();
    let taken: u64 = all.iter().map(|it| permits_of(it.session).count).sum();
    for holder in &all {
        let asked = permits_of(holder.session);
        let fits = match state.limit {
            0 => holder.permits == 0 && (holder.mode == LockMode::Shared || all.len() == 1),
            _ => holder.permits == asked.count && taken <= asked.limit,
        };
        assert!(fits, "seed {seed}: {all:?} in {state:?}");
    }
    all.len() > 1 && taken == state.limit
}

#[test]
fn no_lock_has_more_holders_than_it_allows() {
    let mut exhausted = 0;
    for (seed, level) in (0..24).zip((4..=LEVEL).cycle()) {
        let (dice, mut world, mut delayed) = (&mut Dice::new(seed), World::new(level), Vec::new());
        for _ in 0..400 {
            dice.look_at(&world);
            world.time += dice.below(10);
            let (session, lock) = (dice.session(), dice.pick(&["a", "b"]).into());
            let entry = if dice.sessions.len() < 6 {
                let delay = u64::from(has_lock_delay(world.executor.applied() + 1)) * LOCK_DELAY_MS;
                Entry::new(Kind::Register, registration(999, delay).encode())
            } else if dice.one_in(12) {
                let reason = dice.pick(&[EndReason::Closed, EndReason::QueueFull]);
                let is_delayed = reason != EndReason::Closed && has_lock_delay(session);
                let until = world.time + LOCK_DELAY_MS;
                for LockState { lock, holders, .. } in world.locks() {
                    let own = holders.into_iter().find(|it| is_delayed && it.session == session);
                    delayed.extend(own.map(|holder| Delayed { lock, holder, until }));
                }
                let items = vec![Unregister { session, reason, last_keep_alive: 0 }];
                Entry::new(Kind::Unregister, encode(&items))
            } else {
                Entry::command(session, encode_operation(&dice.lock_command(lock, session)))
            };
            world.apply(&entry);
            delayed.retain(|it| world.time < it.until);
            exhausted += world.locks().iter().filter(|it| check(it, &delayed, seed)).count();
        }
    }
    assert!(exhausted > 500, "semaphores were exhausted only {exhausted} times");
}
