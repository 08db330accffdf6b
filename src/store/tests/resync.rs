//! Full queues of events.

use super::*;
use copycat_engine::sessions::Limits;

fn subscribe(m: &mut Machine, session: SessionId, prefix: &str) -> Event {
    let target = Target::Prefix(prefix.into());
    m.apply_of(session, &Command::Subscribe { target, values: true, limit: 9 });
    Event::Resync { watch: m.0.applied() }
}

#[test]
fn events_of_watches_give_way_and_those_of_locks_stay() {
    let mut m = Machine::new();
    let s = m.session_with(Limits { events: 3, event_bytes: 1000 });
    let [a, b, _quiet] = ["a", "b", "c"].map(|prefix| subscribe(&mut m, s, prefix));
    let (lock, mode) = (|| b"l".to_vec(), LockMode::Exclusive);
    m.apply_of(s, &Command::Acquire { lock: lock(), mode, wait_ms: 0, queue: false });
    let lost = Event::LockLost { lock: lock(), token: m.0.applied() };
    for key in ["a1", "a2", "a3"] {
        m.put(key, "", Condition::Always);
    }
    m = m.again();
    m.apply(&Command::Revoke { lock: lock(), session: s });
    let at = m.0.applied();
    assert_eq!(m.event_batches(s), [(at, vec![a.clone(), lost.clone()])]);
    m.put("b", &"x".repeat(1000), Condition::Always);
    assert_eq!(m.event_batches(s), [(at, vec![lost]), (at + 1, vec![a, b])]);
}

#[test]
fn resyncs_pass_the_bound_and_do_not_pile_up() {
    let mut m = Machine::new();
    let s = m.session_with(Limits { events: 1, event_bytes: 1000 });
    let all = ["", "a", "ab", "abc"].map(|prefix| subscribe(&mut m, s, prefix));
    for _ in 0..5 {
        m.put("abc", "", Condition::Always);
        assert_eq!(m.event_batches(s), [(m.0.applied(), all.to_vec())]);
    }
}

#[test]
fn upkeep_never_takes_the_last_event_without_sending_another() {
    let mut m = Machine::new();
    let s = m.session_with(Limits { events: 9, event_bytes: 1000 });
    let kept = subscribe(&mut m, s, "a");
    subscribe(&mut m, s, "b");
    let watch = m.0.applied();
    m.put("b", "", Condition::Always);
    m.apply_of(s, &Command::Unwatch { watch });
    let mut queued = m.event_batches(s);
    m.apply(&Command::Resync { sessions: vec![s] });
    assert_eq!((m.event_batches(s), queued.len()), (queued.clone(), 1));
    m.put("a", "", Condition::Always);
    m.apply(&Command::Resync { sessions: vec![s] });
    queued.push((m.0.applied(), vec![kept]));
    assert_eq!(m.event_batches(s), queued);
}

#[test]
fn events_beyond_the_bound_of_an_entry_give_way() {
    let mut m = Machine::new();
    let sessions = [(); 3].map(|()| m.session());
    let resyncs = sessions.map(|session| subscribe(&mut m, session, ""));
    let (lock, mode) = (|| b"l".to_vec(), LockMode::Exclusive);
    m.apply_of(sessions[0], &Command::Acquire { lock: lock(), mode, wait_ms: 0, queue: false });
    let lost = Event::LockLost { lock: lock(), token: m.0.applied() };
    m.apply(&Command::BoundEvents { bytes: 128 });
    m.put("a", "", Condition::Always);
    m = m.again();
    let delete = Command::Delete { key: b"a".to_vec(), condition: Condition::Always };
    m.apply(&Command::Batch(vec![delete, Command::Revoke { lock: lock(), session: sessions[0] }]));
    m.put("b", "", Condition::Always);
    let [first, second, third] = sessions.map(|session| m.event_batches(session));
    assert_eq!((first.len(), second.len(), &first[1].1[1]), (3, 3, &lost));
    assert_eq!(third, [(m.0.applied(), vec![resyncs[2].clone()])]);
}

#[test]
fn watch_is_notified_although_all_earlier_ones_are_covered() {
    let mut m = Machine::new();
    let (full, late) = (m.session_with(Limits { events: 1, event_bytes: 1000 }), m.session());
    subscribe(&mut m, full, "");
    let add = Command::Add { key: vec![1], by: 1, ttl_ms: 0, condition: Condition::Always };
    let mut commands = vec![add; 6];
    commands[3] = Command::Subscribe { target: Target::Prefix(vec![]), values: false, limit: 1 };
    m.apply_of(late, &Command::Batch(commands));
    assert_eq!(m.event_batches(late)[0].1.len(), 2);
}

#[test]
fn session_stays_subscribed_without_watches() {
    let mut m = Machine::new();
    let (session, target) = (m.session(), Target::Key("k".into()));
    m.apply_of(session, &Command::Subscribe { target, values: false, limit: 9 });
    let watch = m.0.machine().watches.freeze().last_watch;
    m.apply_of(session, &Command::Unwatch { watch });
    // Without watches, only a session that has subscribed is known.
    let watches = &m.0.machine().watches;
    assert!(watches.count_of(session) == 0 && watches.has_session(session));
}
