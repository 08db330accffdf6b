//! The slots for connections at the peer port. They prevent others from keeping the members out by
//! holding connections.
//!
//! Each member of the configuration has one slot, which its latest connection takes over. All
//! other servers share a few slots, each for a short time. So do connections that have not sent a
//! greeting yet. If all slots are taken, a new connection gets that of the oldest one. A
//! well-behaved peer has finished by then, or dials again.

use crate::clock;
use crate::engine::ServerId;
use async_channel::{Receiver, Sender};
use futures_lite::FutureExt;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The maximum number of connections that have not sent a greeting yet, normally and while
/// descriptors are scarce.
const GREETING: usize = 256;
const GREETING_SCARCE: usize = 8;
/// The maximum number of connections of servers that are not members.
const STRANGERS: usize = 8;
/// The number of times in a row that a connection of a member takes the slot of an open one, each
/// soon after the other, before two servers are taken to share its directory.
const CONTESTED: u32 = 10;
const SOON: Duration = Duration::from_secs(2);

/// All slots of a port. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Slots(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    next: u64,
    greeting: VecDeque<Held>,
    strangers: VecDeque<Held>,
    members: BTreeMap<ServerId, Held>,
    /// For each member, how often in a row its slot was taken from an open connection, and when.
    contested: BTreeMap<ServerId, (u32, Duration)>,
}

/// The holder of a slot: its number, and a channel that is closed when it has to leave.
#[derive(Debug)]
struct Held(u64, #[allow(dead_code)] Sender<()>);

#[derive(Clone, Copy, Debug)]
enum Kind {
    Greeting,
    Stranger,
    Member(ServerId),
}

/// A slot. It is held until it is dropped or another connection takes it.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Slots,
    number: u64,
    kind: Kind,
    leave: Receiver<()>,
    contested: bool,
}

impl Slots {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a slot for a new connection. `scarce` tells that there are no descriptors left for
    /// clients.
    pub(crate) fn greet(&self, scarce: bool) -> Slot {
        let slot = self.take(Kind::Greeting);
        let mut state = self.lock();
        while scarce && state.greeting.len() > GREETING_SCARCE {
            state.greeting.pop_front();
        }
        drop(state);
        slot
    }

    fn take(&self, kind: Kind) -> Slot {
        let (stay, leave) = async_channel::bounded(1);
        let mut state = self.lock();
        state.next += 1;
        let number = state.next;
        let mut contested = false;
        let held = Held(number, stay);
        match kind {
            Kind::Greeting => push(&mut state.greeting, held, GREETING),
            Kind::Stranger => push(&mut state.strangers, held, STRANGERS),
            Kind::Member(id) => {
                if state.members.insert(id, held).is_some() {
                    let now = clock::monotonic();
                    let (times, last) = state.contested.get(&id).copied().unwrap_or_default();
                    let times = if now.saturating_sub(last) < SOON { times + 1 } else { 1 };
                    state.contested.insert(id, (times, now));
                    contested = times >= CONTESTED;
                }
            }
        }
        drop(state);
        Slot { slots: self.clone(), number, kind, leave, contested }
    }
}

fn push(queue: &mut VecDeque<Held>, held: Held, most: usize) {
    if queue.len() >= most {
        queue.pop_front();
    }
    queue.push_back(held);
}

impl Slot {
    /// Exchanges the slot for that of a member. An earlier connection of the same member ends.
    pub(crate) fn of_member(self, id: ServerId) -> Self {
        self.slots.take(Kind::Member(id))
    }

    /// Returns whether connections have taken this slot from each other so often by now that two
    /// servers seem to run as the same member.
    pub(crate) fn is_contested(&self) -> bool {
        self.contested
    }

    /// Exchanges the slot for one of a server that is not a member.
    pub(crate) fn of_stranger(self) -> Self {
        self.slots.take(Kind::Stranger)
    }

    /// Runs `what` as long as the slot is held.
    pub(crate) async fn keep<T>(&self, what: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let left = async {
            let _ = self.leave.recv().await;
            Err(io::Error::other("another connection took its slot"))
        };
        what.or(left).await
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut state = self.slots.lock();
        let others = |held: &Held| held.0 != self.number;
        match self.kind {
            Kind::Greeting => state.greeting.retain(others),
            Kind::Stranger => state.strangers.retain(others),
            Kind::Member(id) => {
                if state.members.get(&id).is_some_and(|held| held.0 == self.number) {
                    state.members.remove(&id);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use async_std::task;
    use std::future::ready;

    fn is_held(slot: &Slot) -> bool {
        let later = async {
            task::yield_now().await;
            Ok(())
        };
        task::block_on(slot.keep(later)).is_ok()
    }

    #[test]
    fn strangers_cannot_take_the_slot_of_a_member() {
        let slots = Slots::default();
        let first = slots.greet(false).of_member(2);
        let strangers: Vec<Slot> = (0..300).map(|_| slots.greet(false).of_stranger()).collect();
        let waiting: Vec<Slot> = (0..300).map(|_| slots.greet(false)).collect();
        assert!(is_held(&first));
        let held = |all: &[Slot]| all.iter().filter(|slot| is_held(slot)).count();
        assert_eq!((held(&strangers), held(&waiting)), (STRANGERS, GREETING));
        assert!(is_held(&strangers[299]) && is_held(&waiting[299]), "the latest are served");
        let (second, other) = (slots.greet(false).of_member(2), slots.greet(false).of_member(3));
        assert!(!is_held(&first) && is_held(&second) && is_held(&other));
        let held_when_scarce = {
            let _latest = slots.greet(true);
            waiting.iter().filter(|slot| is_held(slot)).count()
        };
        assert_eq!(held_when_scarce, GREETING_SCARCE - 1);
        drop(first);
        assert!(is_held(&second), "it is another's by now");
        drop((second, other, strangers, waiting));
        let state = slots.lock();
        assert!(
            state.members.is_empty() && state.strangers.is_empty() && state.greeting.is_empty()
        );
    }

    #[test]
    fn two_servers_that_run_as_one_member_are_noticed_once() {
        let slots = Slots::default();
        let mut open = slots.greet(false).of_member(2);
        let mut noticed = Vec::new();
        for _ in 0..2 * CONTESTED {
            open = slots.greet(false).of_member(2);
            noticed.push(open.is_contested());
        }
        assert_eq!(noticed.iter().position(|&noticed| noticed), Some(CONTESTED as usize - 1));
        assert!(open.is_contested(), "it lasts");
        drop(open);
        for _ in 0..2 * CONTESTED {
            let again = slots.greet(false).of_member(3);
            assert!(!again.is_contested(), "the earlier connection had ended");
        }
    }

    #[test]
    fn slot_returns_the_result_of_a_ready_future() {
        let slot = Slots::default().greet(false);
        assert_eq!(task::block_on(slot.keep(async { ready(Ok(7)).await })).expect("it is held"), 7);
    }
}
