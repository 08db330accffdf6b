//! Deadlocks, by the transitive closure of who waits for whom.

use copycat_engine::SessionId;
use copycat_store::LockState;
use std::collections::BTreeSet;

/// Pairs of a waiter and a session that it waits for.
type Waits = BTreeSet<(SessionId, SessionId)>;

fn waits(lock: &LockState) -> Waits {
    let (mut waits, mut needed) = (Waits::new(), 0);
    for waiter in &lock.queue {
        needed = waiter.permits.max(needed);
        let others = lock.holders.iter().filter(|holder| holder.session != waiter.session);
        let blocking = others.filter(|h| lock.limit == 0 || lock.limit - h.permits < needed);
        waits.extend(blocking.map(|holder| (waiter.session, holder.session)));
    }
    waits
}

fn closure(locks: &[&LockState]) -> Waits {
    let mut all: Waits = locks.iter().flat_map(|lock| waits(lock)).collect();
    loop {
        let before = all.clone();
        for &(a, b) in &before {
            all.extend(before.iter().filter(|(c, _)| *c == b).map(|&(_, d)| (a, d)));
        }
        if all == before {
            return all;
        }
    }
}

/// Checks that exactly the locks on a circle show one.
pub(crate) fn check_shown(locks: &[&LockState]) -> Result<(), String> {
    let all = closure(locks);
    let is_on_circle = |lock| waits(lock).iter().any(|&(a, b)| all.contains(&(b, a)));
    match locks.iter().find(|lock| is_on_circle(lock) == lock.deadlock.is_empty()) {
        Some(lock) => Err(format!("WRONG DEADLOCK: {lock:?} with {all:?}")),
        None => Ok(()),
    }
}

/// Checks the answer to a request for a lock without permits that refuses deadlocks and would
/// wait. `locks` are those before it.
pub(crate) fn check_refusal(
    locks: &[&LockState],
    (name, session): (&[u8], SessionId),
    refused: bool,
) -> Result<(), String> {
    let Some(lock) = locks.iter().find(|lock| lock.lock == name) else { return Ok(()) };
    let holders = || lock.holders.iter().map(|holder| holder.session);
    if holders().chain(lock.queue.iter().map(|waiter| waiter.session)).any(|s| s == session) {
        return Ok(());
    }
    let all = closure(locks);
    match holders().any(|holder| all.contains(&(holder, session))) == refused {
        true => Ok(()),
        false => Err(format!("WRONG REFUSAL: {refused} for {session} at {lock:?} with {all:?}")),
    }
}
