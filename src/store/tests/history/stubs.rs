//! A server that has only stubs of the older changes.

use super::*;
use crate::{local::Local, memory_limit::MemoryLimit};

fn with_memory(bytes: u64) -> Store {
    Store { memory_limit: Local(MemoryLimit::new(bytes)), ..Store::default() }
}

/// Returns a server with enough memory, and one that keeps two of the same eight changes.
fn pair() -> [Logged; 2] {
    [u64::MAX, 13_000].map(|memory| {
        let mut m = Logged::of(with_memory(memory), 7);
        for _ in 0..10 {
            m.time += 7;
            m.overwrite(1);
        }
        m.run(Command::Forget(5));
        m
    })
}

#[test]
fn it_knows_exactly_what_it_cannot_read() {
    let [_, m] = pair();
    let history = &m.executor.machine().history;
    assert_eq!(history.memory_of_log_and_stubs(false), (2 * 1257, 6 * 1257));
    assert_eq!(
        (m.get("other", 10), history.revisions().lost),
        (Err(Error::Trimmed { oldest: 11 }), 11)
    );
    assert!(m.get("k", 10).is_ok(), "the archive has this version");
    assert_eq!(m.summary().oldest_time, 1056);
    for index in 0..14 {
        let lacks = (5..11).contains(&index);
        assert_eq!(history.lacks_for_undo(&Scope::To { index, unchanged_since: None }), lacks);
        assert_eq!(history.lacks_for_undo(&Scope::Index(index + 1)), lacks);
        assert_eq!(history.lacks_revision(index.cast_signed()), lacks);
    }
}

#[test]
fn it_trims_like_the_others() {
    let [mut full, mut small] = pair();
    for budget in [7000, 3000, 1300] {
        for m in [&mut full, &mut small] {
            m.run(Command::SetBudget(Some(budget)));
        }
        assert_eq!((&small.held, small.summary().bytes), (&full.held, full.summary().bytes));
    }
    assert_eq!(small.executor.machine(), full.executor.machine());
}

#[test]
fn snapshot_of_either_server_loads_into_the_same_stubs() {
    let both = pair();
    for from in &both {
        let mut loaded = Executor::new(with_memory(13_000));
        loaded
            .install(&from.executor.freeze().write().0, &|at| from.held.get(&at).cloned())
            .unwrap();
        let [found, wanted] = [&loaded, &both[1].executor].map(|it| &it.machine().history);
        assert_eq!((found, found.summary()), (wanted, wanted.summary()));
    }
    assert_ne!(both[0].executor.machine(), both[1].executor.machine());
}

#[test]
fn it_keeps_the_newest_change_and_a_large_index_like_the_others() {
    for budget in [514, 513] {
        let mut m = Logged::of(with_memory(1), 7);
        m.run(Command::SetBudget(Some(9000)));
        m.write(&KeyCommand::Batch(vec![put("a", 1), put("b", 1)]));
        m.write(&put("c", 1));
        m.run(Command::SetBudget(Some(budget)));
        let of_stubs = if budget == 514 { 514 } else { 0 };
        assert_eq!(m.executor.machine().history.memory_of_log_and_stubs(false), (257, of_stubs));
    }
}
