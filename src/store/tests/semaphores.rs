//! Permits, values and delays of locks, and the index of their last change.

use super::*;
use copycat_engine::encode;
use copycat_engine::sessions::{DEFAULT_WINDOW_MS, EndReason, Limits, Register, Unregister};

const LOCK: &[u8] = b"l";
const EXCLUSIVE: LockMode = LockMode::Exclusive;
const SHARED: LockMode = LockMode::Shared;

fn value(text: &str) -> LockValue {
    LockValue { bytes: text.into(), content_type: "text/plain".into() }
}

fn claim(mode: LockMode, permits: Option<(u64, u64)>, text: Option<&str>, queue: bool) -> Command {
    let permits = permits.map(|(limit, count)| Permits { limit, count });
    let (lock, value) = (LOCK.to_vec(), text.map(value));
    Command::Claim { lock, mode, wait_ms: 0, queue, permits, value, refuse_deadlock: false }
}

impl Machine {
    fn permits(&mut self, session: SessionId, limit: u64, count: u64) -> Output {
        self.apply_of(session, &claim(EXCLUSIVE, Some((limit, count)), None, false))
    }

    fn wait_for_permits(&mut self, session: SessionId, limit: u64, count: u64) -> Output {
        self.apply_of(session, &claim(EXCLUSIVE, Some((limit, count)), None, true))
    }

    fn elect(&mut self, session: SessionId, text: &str) -> Output {
        self.apply_of(session, &claim(EXCLUSIVE, None, Some(text), true))
    }

    fn release(&mut self, session: SessionId) -> Output {
        self.apply_of(session, &Command::Unlock { lock: LOCK.to_vec(), token: None })
    }

    fn expire(&mut self, session: SessionId) {
        let items = vec![Unregister { session, reason: EndReason::QueueFull, last_keep_alive: 0 }];
        self.entry(Kind::Unregister, 0, &encode(&items));
    }

    fn state(&self) -> (Option<LockState>, u64) {
        match self.ask(&Query::LockState { lock: LOCK.to_vec(), most: 100 }) {
            Answer::LockState { lock, changed } => (lock, changed),
            other => panic!("{other:?}"),
        }
    }

    fn has(&self) -> Vec<(SessionId, u64)> {
        let holders = self.state().0.map_or_else(Vec::new, |lock| lock.holders);
        holders.iter().map(|holder| (holder.session, holder.permits)).collect()
    }

    fn value(&self) -> Option<String> {
        let value = self.state().0?.holders.first()?.value.clone()?;
        Some(String::from_utf8(value.bytes).expect("text"))
    }
}

#[test]
fn permits_are_granted_first_come_first_served_over_all_sizes() {
    let mut m = Machine::new();
    let [a, b, c, d, e] = [(); 5].map(|()| m.session());
    assert!(matches!(m.permits(a, 5, 3), Output::Granted { mode: SHARED, .. }));
    assert!(matches!(m.permits(b, 5, 2), Output::Granted { .. }));
    assert!(matches!(m.permits(c, 5, 1), Output::Held { position: 1, .. }));
    assert!(matches!(m.wait_for_permits(d, 5, 4), Output::Queued { position: 1, .. }));
    m.release(b);
    assert_eq!(m.has(), [(a, 3)], "two are left, and d waits for four");
    assert!(matches!(m.permits(c, 5, 1), Output::Held { position: 2, .. }), "not before d");
    assert!(matches!(m.wait_for_permits(e, 5, 1), Output::Queued { position: 2, .. }));
    m = m.again();
    m.release(a);
    assert_eq!(m.has(), [(d, 4), (e, 1)]);
    assert!(matches!(m.permits(c, 5, 1), Output::Held { .. }));
    m.release(d);
    assert!(matches!(m.permits(c, 5, 4), Output::Granted { .. }));
}

#[test]
fn a_lock_in_use_keeps_its_limit_and_a_session_its_permits() {
    let mut m = Machine::new();
    let [a, b] = [m.session(), m.session()];
    let Output::Granted { token, .. } = m.permits(a, 5, 2) else { panic!("it is free") };
    assert_eq!(m.permits(b, 4, 1), Output::LimitMismatch { limit: 5, permits: 0 });
    let plain = Command::Acquire { lock: LOCK.to_vec(), mode: SHARED, wait_ms: 0, queue: true };
    assert_eq!(m.apply_of(b, &plain), Output::LimitMismatch { limit: 5, permits: 0 });
    assert_eq!(m.permits(a, 5, 3), Output::LimitMismatch { limit: 5, permits: 2 });
    assert_eq!(m.permits(a, 5, 2), Output::Granted { token, mode: SHARED }, "the same again");
    assert!(matches!(m.wait_for_permits(b, 5, 4), Output::Queued { .. }));
    assert_eq!(m.permits(b, 5, 3), Output::LimitMismatch { limit: 5, permits: 4 });
    m.release(b);
    m.release(a);
    assert!(matches!(m.apply_of(b, &plain), Output::Granted { .. }), "another limit is free");
    assert_eq!(m.permits(a, 5, 1), Output::LimitMismatch { limit: 0, permits: 0 });
}

#[test]
fn a_lock_has_the_value_of_its_holder() {
    let mut m = Machine::new();
    let [a, b] = [m.session(), m.session()];
    let Output::Granted { token, mode } = m.elect(a, "one") else { panic!("it is free") };
    m.elect(b, "draft");
    m.elect(b, "two");
    assert_eq!(m.value().as_deref(), Some("one"));
    let set = |session, token, text: &str| {
        (session, Command::SetLockValue { lock: LOCK.to_vec(), token, value: value(text) })
    };
    let (of, command) = set(a, Some(token), "uno");
    assert_eq!(m.apply_of(of, &command), Output::Granted { token, mode });
    let changed = m.state().1;
    assert_eq!((m.value().as_deref(), changed), (Some("uno"), m.0.applied()));
    let (_, same) = set(a, None, "uno");
    m.apply_of(a, &same);
    assert_eq!(m.state().1, changed, "nothing new");
    let (_, stale) = set(a, Some(token + 1), "late");
    assert!(matches!(m.apply_of(a, &stale), Output::TokenStale { .. }));
    let (_, waits) = set(b, None, "early");
    assert_eq!(m.apply_of(b, &waits), Output::LockNotFound, "it only waits");
    assert_eq!(m.elect(a, "eins"), Output::Granted { token, mode }, "asked again, with another");
    assert_eq!(m.value().as_deref(), Some("eins"));
    let plain = Command::Acquire { lock: LOCK.to_vec(), mode, wait_ms: 0, queue: false };
    m.apply_of(a, &plain);
    assert_eq!(m.value().as_deref(), Some("eins"), "asked again, without one");
    m = m.again();
    m.release(a);
    assert_eq!((m.value().as_deref(), m.has()), (Some("two"), vec![(b, 0)]));
}

#[test]
fn a_session_that_gets_a_shared_lock_alone_keeps_its_value() {
    let mut m = Machine::new();
    let a = m.session();
    m.apply_of(a, &claim(SHARED, None, Some("v"), false));
    let alone = claim(EXCLUSIVE, None, None, false);
    assert!(matches!(m.apply_of(a, &alone), Output::Granted { mode: EXCLUSIVE, .. }));
    assert_eq!(m.value().as_deref(), Some("v"));
}

#[test]
fn lock_of_an_expired_session_is_given_to_nobody_for_its_delay() {
    let mut m = Machine::new();
    let [a, b] = [m.session_delaying(1000), m.session()];
    let Output::Granted { token, .. } = m.elect(a, "one") else { panic!("it is free") };
    m.expire(a);
    let at = m.0.applied();
    let (lock, changed) = m.state();
    let lock = lock.expect("the delay keeps it");
    let until = m.1 + 1000;
    let delay = DelayState { session: a, mode: EXCLUSIVE, permits: 0, until };
    assert_eq!((lock.holders, lock.delays, changed), (vec![], vec![delay], at));
    let write = Command::Guarded {
        lock: LOCK.to_vec(),
        token,
        command: Box::new(Command::Unwatch { watch: 1 }),
    };
    assert!(matches!(m.apply(&write), Output::TokenStale { .. }));
    let try_once = claim(EXCLUSIVE, None, None, false);
    let Output::Held { position: 1, view } = m.apply_of(b, &try_once) else { panic!("too early") };
    assert!(view.holders.is_empty() && view.queue.is_empty());
    m.pass(600);
    m = m.again();
    assert!(matches!(m.elect(b, "two"), Output::Queued { position: 1, .. }));
    m.pass(399);
    assert_eq!(m.has(), []);
    m.pass(1);
    assert_eq!(m.has(), [(b, 0)]);
    m.release(b);
    assert!(m.0.machine().locks.len() == 0 && m.0.machine().has_no_sessions(), "nothing is left");
}

#[test]
fn only_an_expired_holder_delays_others() {
    let mut m = Machine::new();
    let [a, b, c] = [m.session_delaying(1000), m.session_delaying(1000), m.session()];
    m.elect(a, "one");
    m.elect(b, "two");
    m.elect(c, "three");
    m.release(a);
    assert_eq!(m.has(), [(b, 0)], "released");
    m.elect(a, "one");
    let items = vec![Unregister { session: b, reason: EndReason::Closed, last_keep_alive: 0 }];
    m.entry(Kind::Unregister, 0, &encode(&items));
    assert_eq!(m.has(), [(c, 0)], "closed by its client");
    m.expire(a);
    assert_eq!(m.has(), [(c, 0)], "a has only waited");
    m.release(c);
    assert_eq!(m.state().0, None);
}

#[test]
fn delay_is_ended_by_a_revocation() {
    let mut m = Machine::new();
    let [a, b] = [m.session_delaying(1000), m.session()];
    let Output::Granted { token, .. } = m.elect(a, "one") else { panic!("it is free") };
    m.elect(b, "two");
    m.expire(a);
    let revoke = Command::Revoke { lock: LOCK.to_vec(), session: a };
    assert_eq!(m.apply(&revoke), Output::Revoked { token });
    assert_eq!(m.has(), [(b, 0)]);
    assert_eq!(m.apply(&revoke), Output::LockNotFound);
    m.pass(2000);
    assert_eq!(m.has(), [(b, 0)]);
}

#[test]
fn permits_of_an_expired_session_are_withheld_and_others_are_not() {
    let mut m = Machine::new();
    let [a, b, c, d] = [m.session_delaying(1000), m.session(), m.session(), m.session()];
    m.permits(a, 5, 2);
    m.expire(a);
    assert!(matches!(m.permits(b, 5, 3), Output::Granted { .. }));
    assert!(matches!(m.wait_for_permits(c, 5, 1), Output::Queued { .. }));
    assert_eq!(m.permits(d, 4, 1), Output::LimitMismatch { limit: 5, permits: 0 });
    m.pass(1000);
    assert_eq!(m.has(), [(b, 3), (c, 1)]);
}

#[test]
fn a_lock_changes_with_its_holders_and_values_only() {
    let mut m = Machine::new();
    let [a, b] = [m.session(), m.session()];
    assert_eq!(m.state(), (None, 0));
    let acquire = |queue| Command::Acquire { lock: LOCK.to_vec(), mode: SHARED, wait_ms: 0, queue };
    m.apply_of(a, &acquire(false));
    let first = m.0.applied();
    assert_eq!(m.state().1, first);
    m.apply_of(b, &acquire(true));
    assert_eq!(m.state().1, first + 1);
    m.release(b);
    assert_eq!(m.state().1, first + 2, "one that shares it has left");
    m.apply_of(b, &claim(EXCLUSIVE, None, None, true));
    assert_eq!(m.state().1, first + 2, "b waits");
    // The snapshot does not say when it changed, but not after it was taken.
    m.pass(1);
    let (other, taken) = (m.again(), m.0.applied());
    assert_eq!((m.state().1, other.state().1), (first + 2, taken));
    m.release(b);
    m.release(a);
    let gone = m.0.applied();
    m.pass(1);
    assert_eq!((m.state(), m.again().state()), ((None, gone), (None, gone + 1)));
    // With a value, all servers agree.
    m.elect(a, "one");
    let elected = m.0.applied();
    m.pass(1);
    assert_eq!((m.state().1, m.again().state().1), (elected, elected));
}

#[test]
fn answers_about_locks_name_the_sessions() {
    let mut m = Machine::new();
    let mut named = |name: &str| {
        let register = Register {
            timeout_ms: 1000,
            name: name.into(),
            key: None,
            limits: Limits { events: 10, event_bytes: 1000 },
            window_ms: DEFAULT_WINDOW_MS,
            lock_delay_ms: 0,
            within: Vec::new(),
        };
        m.entry(Kind::Register, 0, &register.encode());
        m.0.applied()
    };
    let [a, b] = ["first", "second"].map(&mut named);
    m.elect(a, "one");
    m.elect(b, "two");
    let names = |lock: &LockState| (lock.holders[0].name.clone(), lock.queue[0].name.clone());
    let expected = ("first".to_string(), "second".to_string());
    assert_eq!(names(&m.state().0.expect("it is held")), expected);
    match m.ask(&Query::LockStates { after: None, limit: 10 }) {
        Answer::LockStates { locks, next: None } => assert_eq!(names(&locks[0]), expected),
        other => panic!("{other:?}"),
    }
}

/// Values of 4 KiB each, of more sessions than one answer may have.
#[test]
fn values_of_a_lock_with_many_holders_are_left_out() {
    let mut m = Machine::new();
    let text = "x".repeat(4096);
    let sessions: Vec<SessionId> = (0..300).map(|_| m.session()).collect();
    for &session in &sessions {
        m.apply_of(session, &claim(SHARED, None, Some(&text), false));
    }
    let Answer::LockStates { locks, .. } = m.ask(&Query::LockStates { after: None, limit: 10 })
    else {
        panic!("no locks")
    };
    let with_value = locks[0].holders.iter().filter(|holder| holder.value.is_some()).count();
    assert_eq!((locks[0].holders.len(), with_value), (300, 255));
}

#[test]
fn observers_are_woken_only_if_the_index_of_the_last_change_moves() {
    let mut m = Machine::new();
    let [a, b, c] = [(); 3].map(|()| m.session());
    let join = claim(EXCLUSIVE, None, None, true);
    let with_value = claim(EXCLUSIVE, None, Some("v"), true);
    let leave = Command::Unlock { lock: LOCK.to_vec(), token: None };
    let share = claim(SHARED, None, None, true);
    m.0.listen(true);
    let joins = [(a, &share), (c, &share), (b, &join), (b, &leave), (b, &with_value)];
    for (session, command) in joins.into_iter().chain([a, c, b].map(|it| (it, &leave))) {
        let before = m.state().1;
        m.apply_of(session, command);
        let is_woken = m.0.take_touched().contains(&Topic::Machine([b"l", LOCK].concat()));
        assert_eq!(is_woken, m.state().1 != before, "{command:?}");
    }
}
