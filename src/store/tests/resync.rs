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
    assert_eq!(m.told(s), [(at, vec![a.clone(), lost.clone()])]);
    m.put("b", &"x".repeat(1000), Condition::Always);
    assert_eq!(m.told(s), [(at, vec![lost]), (at + 1, vec![a, b])]);
}

#[test]
fn resyncs_pass_the_bound_and_do_not_pile_up() {
    let mut m = Machine::new();
    let s = m.session_with(Limits { events: 1, event_bytes: 1000 });
    let all = ["", "a", "ab", "abc"].map(|prefix| subscribe(&mut m, s, prefix));
    for _ in 0..5 {
        m.put("abc", "", Condition::Always);
        assert_eq!(m.told(s), [(m.0.applied(), all.to_vec())]);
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
    let mut queued = m.told(s);
    m.apply(&Command::Resync { sessions: vec![s] });
    assert_eq!((m.told(s), queued.len()), (queued.clone(), 1));
    m.put("a", "", Condition::Always);
    m.apply(&Command::Resync { sessions: vec![s] });
    queued.push((m.0.applied(), vec![kept]));
    assert_eq!(m.told(s), queued);
}
