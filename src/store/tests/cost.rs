//! Estimates of costs.

use super::*;
use copycat_engine::encode;
use copycat_engine::machine::{GREAT_EFFORT, Task};
use copycat_engine::sessions::{EndReason, Keyed, Unregister};

pub(super) fn put(key: &str, value: usize) -> Command {
    let (key, value, condition) = (key.into(), vec![0; value], Condition::Always);
    Command::Put {
        key,
        value,
        content_type: String::new(),
        ttl_ms: 50,
        ephemeral: true,
        keep: false,
        condition,
    }
}

#[test]
fn each_way_to_change_keys_counts_them_and_their_watchers() {
    let mut m = Machine::new();
    let (session, watcher) = (m.session(), m.session());
    for target in [Target::Prefix("a".into()), Target::Key("a1".into())] {
        m.apply_of(watcher, &Command::Subscribe { target, values: false, limit: 9 });
    }
    let batch = Command::Batch(vec![put("a1", 0), put("a2", 0), put("b", 0)]);
    m.apply_of(session, &batch);
    let cost = |kind: Kind, after: u64, data: Vec<u8>| {
        let (kind, time) = (kind as u8, m.1 + after);
        m.0.effort(&copycat_storage::Entry { kind, time, data, ..Default::default() }.borrow())
    };
    let (range, limit) = (KeyRange::default(), 9);
    let then = vec![Operation::DeleteRange { range: range.clone(), limit }];
    let scan = Scan {
        range: range.clone(),
        from: None,
        descending: false,
        limit: 2,
        max_bytes: 9,
        separator: None,
        values: false,
    };
    let (condition, otherwise) = (
        Predicate::All(vec![]),
        vec![Operation::Delete { key: "a".into() }, Operation::List(scan)],
    );
    for (command, expected) in [
        (put("a1", 1 << 20), 3),
        (Command::Guarded { lock: vec![], token: 1, command: batch.into() }, 6),
        (Command::DeleteRange { range, limit }, 7),
        (Command::DeletePrefix { prefix: "a".into(), limit: 1 }, 4),
        (Command::Transaction { condition, then, otherwise, max_bytes: 0 }, 12),
        (Command::Batch(vec![put("a1", 0); 700]), GREAT_EFFORT),
        (Command::Batch(vec![put("b", 1 << 20)]), GREAT_EFFORT),
    ] {
        let keyed = Keyed { key: "k".into(), operation: encode_operation(&command), window_ms: 1 };
        assert_eq!(cost(Kind::KeyedCommand, 0, keyed.encode()), expected);
        assert_eq!(cost(Kind::Command, 0, keyed.operation), expected);
    }
    let end = |session| Unregister { session, reason: EndReason::TimedOut, last_keep_alive: 0 };
    assert_eq!(cost(Kind::Unregister, 0, encode(&vec![end(session), end(watcher)])), 8);
    let after = |ms| cost(Kind::Command, ms, encode_operation(&put("c", 0)));
    assert_eq!([49, 50].map(after), [1, 7]);
}

#[test]
fn reads_count_their_keys_and_bytes_and_a_release_its_grants() {
    let mut m = Machine::new();
    let session = m.session();
    let puts = (0..640).map(|n| put(&format!("a{n:03}"), 0)).chain([put("b", 99 << 10)]);
    m.apply_of(session, &Command::Batch(puts.collect()));
    let (alone, shared) = (LockMode::Exclusive, LockMode::Shared);
    let holder = [alone, shared, shared, alone, shared].map(|mode| {
        let session = m.session();
        m.apply_of(session, &Command::Lock { lock: "l".into(), mode, wait_ms: 0, queue: true });
        session
    })[0];
    for _ in 0..80 {
        let session = m.session();
        m.apply_of(
            session,
            &Command::Lock { lock: "q".into(), mode: alone, wait_ms: 0, queue: true },
        );
    }
    let store = m.0.machine();
    let state = |most| encode_operation(&Query::LockState { lock: "q".into(), most });
    assert_eq!([1, u64::MAX].map(|most| store.effort(Task::Query(&state(most)))), [1, 11]);
    assert_eq!(store.effort(Task::Close(holder)), 3);
    let list = |prefix: &str, limit| {
        let (prefix, start, separator) = (prefix.into(), None, None);
        Query::List(Listing { prefix, start, limit, max_bytes: 9, separator, values: true })
    };
    let count = |it: &str| Query::Count { range: KeyRange::of_prefix(it.into()), from: None };
    let all =
        [list("a", 500), list("a", 2), list("a00", 500), list("b", 1), count("a"), count("b")];
    let costs = all.map(|query| store.effort(Task::Query(&encode_operation(&query))));
    assert_eq!(costs, [500, 2, 10, 100, 10, 1]);
    let (condition, then) = (Predicate::All(vec![]), vec![Operation::Get { key: "b".into() }]);
    let read = Command::Transaction { condition, then, otherwise: vec![], max_bytes: 0 };
    assert_eq!(store.effort(Task::Command(&encode_operation(&read))), 100);
}

fn claim(lock: &str, mode: LockMode, refuse_deadlock: bool) -> Command {
    let (lock, permits, value) = (lock.into(), None, None);
    Command::Claim { lock, mode, wait_ms: 0, queue: true, permits, value, refuse_deadlock }
}

fn of(m: &Machine, command: &Command) -> u64 {
    m.0.machine().effort(Task::Command(&encode_operation(command)))
}

#[test]
fn commands_count_the_crowd_at_their_lock() {
    let (mut m, share) = (Machine::new(), claim("l", LockMode::Shared, false));
    for _ in 0..128 {
        let session = m.session();
        m.apply_of(session, &share);
    }
    let unlock = Command::Unlock { lock: "l".into(), token: None };
    assert_eq!([share, unlock].map(|command| of(&m, &command)), [3, 3]);
}

#[test]
fn held_locks_cost_a_search_for_deadlocks_only_in_commands() {
    let (mut m, alone) = (Machine::new(), LockMode::Exclusive);
    let (hoarder, other, closing) = (m.session(), m.session(), claim("0", alone, true));
    m.apply_of(hoarder, &closing);
    m.apply_of(other, &claim("z", alone, false));
    m.apply_of(hoarder, &claim("z", alone, false));
    assert!(matches!(m.apply_of(other, &closing), Output::WouldDeadlock { .. }));
    for n in 1..50_000 {
        m.apply_of(hoarder, &claim(&n.to_string(), alone, false));
    }
    assert!(of(&m, &closing) > GREAT_EFFORT && of(&m, &claim("z", alone, true)) == 1);
    assert!(matches!(m.apply_of(other, &closing), Output::Queued { .. }), "as in older releases");
    let found = m.ask(&Query::LockState { lock: "0".into(), most: 2 });
    assert!(matches!(found, Answer::LockState { lock: Some(it), .. } if it.deadlock.len() == 2));
    assert_eq!(m.0.machine().deadlocks(9)(), [[hoarder, other]]);
}

#[test]
fn each_length_of_watched_prefixes_counts_although_none_matches() {
    let mut m = Machine::new();
    let session = m.session();
    for length in 1..=256 {
        let target = Target::Prefix(vec![b'b'; length]);
        m.apply_of(session, &Command::Subscribe { target, values: false, limit: 999 });
    }
    let costs = [3, 255, 256].map(|length| of(&m, &put(&"a".repeat(length), 0)));
    assert_eq!(costs, [1, 64, 1 + GREAT_EFFORT]);
}

#[test]
fn parts_of_a_command_count_the_work_that_they_cause_each_other() {
    let mut m = Machine::new();
    let watch =
        |n| Command::Watch { target: Target::Prefix(vec![b'a'; n]), values: true, limit: 9 };
    let batch = (0..3).map(watch).chain(vec![put("aaa", 0); 10]).collect();
    assert_eq!(of(&m, &Command::Batch(batch)), 3 + 10 + 3 * 10);
    let list = |descending| {
        let (range, from, separator, max_bytes) = (KeyRange::default(), None, None, 1 << 20);
        let scan = Scan { range, from, descending, limit: 1, max_bytes, separator, values: true };
        let (condition, then) = (Predicate::All(vec![]), vec![Operation::List(scan)]);
        Command::Transaction { condition, then, otherwise: vec![], max_bytes }
    };
    assert_eq!(of(&m, &Command::Batch(vec![put("a", 9 << 10), list(false)])), 2 + 10);
    let session = m.session();
    m.apply_of(session, &Command::Batch(vec![put("a", 0), put("z", 50 << 10)]));
    assert_eq!([false, true].map(|descending| of(&m, &list(descending))), [2, 52]);
}
