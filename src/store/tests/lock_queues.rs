//! The queues of locks from feature level 5 on, and their differences from level 4.

use super::*;
use LockMode::{Exclusive, Shared};
use copycat_engine::LEVEL;
use copycat_engine::sessions::{EndReason, Limits, Unregister};
use copycat_engine::{Configuration, MemberStatus, encode};
use copycat_protocol::Settings;
use copycat_protocol::store::waits::{Host, Ticket};
use std::time::Duration;

fn lock() -> Vec<u8> {
    b"l".to_vec()
}

fn text(value: &str) -> LockValue {
    LockValue { bytes: value.into(), content_type: String::new() }
}

fn claim(mode: LockMode, wait_ms: u64, queue: bool, value: Option<&str>) -> Command {
    let (lock, permits, value) = (lock(), None, value.map(text));
    Command::Claim { lock, mode, wait_ms, queue, permits, value, refuse_deadlock: false }
}

pub(super) fn wait(mode: LockMode, wait_ms: u64) -> Command {
    claim(mode, wait_ms, false, None)
}

fn stay(mode: LockMode) -> Command {
    claim(mode, 0, true, None)
}

fn release() -> Command {
    Command::Unlock { lock: lock(), token: None }
}

fn ticket(server: u64, run: u64, number: u64) -> Ticket {
    Ticket { host: Host { server, run }, number }
}

fn members(ids: &[u64]) -> Configuration {
    let mut members = Configuration::bootstrap(ids.iter().map(|&id| (id, format!("s{id}:1"))));
    members.settings = Some(Settings::default());
    members
}

/// Returns a machine at a feature level with sessions, of which the first holds the lock.
fn held<const N: usize>(level: u32, mode: LockMode) -> (Machine, [SessionId; N]) {
    let mut m = Machine::at_level(level);
    let sessions = [(); N].map(|()| m.session_delaying(500));
    m.step(sessions[0], &wait(mode, 0));
    (m, sessions)
}

impl Machine {
    /// Applies a command and goes on from a snapshot, which must have the whole state.
    fn step(&mut self, session: SessionId, command: &Command) -> Output {
        let output = self.apply_of(session, command);
        // Levels that are only replayed have no snapshots.
        if self.0.machine().values.is_enabled() {
            *self = self.again();
        }
        output
    }

    fn extend(&mut self, session: SessionId, command: &Command) -> Option<Outcome> {
        let outcome = self.entry_of(session, Kind::Command, 0, &encode_operation(command));
        *self = self.again();
        outcome
    }

    fn wait_at(&mut self, session: SessionId, mode: LockMode, ticket: Ticket) -> u64 {
        let request = wait(mode, 9000).into();
        self.extend(session, &Command::Wait { ticket, request });
        self.0.applied()
    }

    fn inquire(&self, query: &Query) -> Answer {
        match self.0.ask(&copycat_protocol::Ask::Machine(encode_operation(query))) {
            Some(Outcome::Output(bytes)) => decode_operation(&bytes).expect("an answer"),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the state of a wait for the exclusive lock as server 2 sees it.
    fn wait_state(&self, session: SessionId, index: u64, is_due: bool) -> &'static str {
        let (lock, mode, server) = (lock(), Exclusive, 2);
        let query = Query::Wait { lock, session, mode, index, server, is_due };
        let Answer::Wait { place, was_absent } = self.inquire(&query) else {
            panic!("another answer")
        };
        match place {
            LockPosition::Removed => panic!("nobody is removed"),
            LockPosition::Holds { .. } => "holds",
            LockPosition::Waits { view: None, .. } => "waits",
            LockPosition::Waits { .. } => "stays",
            LockPosition::Neither { .. } if was_absent => "dropped",
            LockPosition::Neither { .. } => "over",
        }
    }

    fn terms_of(&self, session: SessionId) -> Option<(LockMode, Option<LockValue>)> {
        let Answer::LockState { lock, .. } = self.ask(&Query::LockState { lock: lock(), most: 9 })
        else {
            panic!("another answer")
        };
        lock?.holders.into_iter().find(|it| it.session == session).map(|it| (it.mode, it.value))
    }

    fn evict(&mut self, session: SessionId) {
        self.1 += 1_000_000;
        let end = Unregister { session, reason: EndReason::TimedOut, last_keep_alive: session };
        self.entry(Kind::Unregister, 0, &encode(&vec![end]));
    }
}

#[test]
fn waits_of_a_session_end_one_by_one() {
    for lengths in [[1000, 200], [200, 1000]] {
        let (mut m, [_, b, c]) = held(LEVEL, Exclusive);
        let ask = |m: &mut Machine, ms: u64| m.keyed(b, &ms.to_string(), &wait(Exclusive, ms));
        let first = ask(&mut m, lengths[0]).0.index;
        m.step(c, &stay(Exclusive));
        let second = ask(&mut m, lengths[1]).0.index;
        m.pass(199);
        assert!(matches!(ask(&mut m, 200).1, Output::Queued { position: 1, .. }));
        m.0.listen(true);
        m.pass(1);
        assert_eq!(m.0.take_touched(), [Topic::Machine(wait_topic(b"l", b))]);
        assert!(matches!(ask(&mut m, 200).1, Output::Held { position: 1, .. }));
        let expected = lengths.map(|ms| if ms == 200 { "over" } else { "waits" });
        assert_eq!([first, second].map(|index| m.wait_state(b, index, true)), expected);
        m.pass(799);
        assert_eq!(m.waiting(), [b, c]);
        m.pass(1);
        assert!(matches!(ask(&mut m, 1000).1, Output::Held { position: 1, .. }));
        assert_eq!((m.again().waiting(), m.0.next_due()), (vec![c], None));
    }
}

#[test]
fn grant_answers_all_waits_and_has_one_event() {
    for (level, events) in [(4, 0), (LEVEL, 1)] {
        let (mut m, [a, b]) = held(level, Exclusive);
        let ask = |m: &mut Machine| {
            [(1, Shared), (2, Exclusive)].map(|(n, mode)| m.numbered(b, n, &wait(mode, 500)).1)
        };
        ask(&mut m);
        m.step(a, &release());
        let (token, mode) = (m.0.applied(), Exclusive);
        assert_eq!(ask(&mut m).to_vec(), vec![Output::Granted { token, mode }; 2]);
        let event = Event::LockAcquired { lock: lock(), token, mode };
        assert_eq!(
            (m.event_batches(b), m.0.next_due()),
            (vec![(token, vec![event]); events], None)
        );
    }
}

#[test]
fn wait_that_is_over_is_not_granted_before_its_timer_fires() {
    for (level, gap, is_granted) in [(4, 600, true), (LEVEL, 599, true), (LEVEL, 600, false)] {
        for by_delay in [false, true] {
            let (mut m, [a, b, c]) = held(level, Exclusive);
            if by_delay {
                m.evict(a);
            }
            m.step(b, &wait(Exclusive, 600));
            m.step(c, &stay(Exclusive));
            m.1 += gap;
            m.step(if by_delay { 0 } else { a }, &release());
            assert_eq!(m.holding(), [if is_granted { b } else { c }], "{level} {gap} {by_delay}");
        }
    }
}

#[test]
fn mode_and_value_end_with_their_request() {
    let (mut m, [a, b]) = held(LEVEL, Exclusive);
    m.step(b, &claim(Shared, 0, true, Some("stays")));
    let brief = claim(Exclusive, 100, false, Some("brief"));
    m.numbered(b, 1, &brief);
    let mut early = m.again();
    early.step(a, &release());
    assert_eq!(early.terms_of(b), Some((Exclusive, Some(text("brief")))));
    m.pass(100);
    assert!(matches!(m.numbered(b, 1, &brief).1, Output::Held { .. }));
    assert!(matches!(m.step(b, &claim(Exclusive, 0, false, Some("try"))), Output::Held { .. }));
    assert!(matches!(m.step(b, &wait(Shared, 0)), Output::Queued { .. }));
    m.step(a, &release());
    assert_eq!(m.terms_of(b), Some((Shared, Some(text("stays")))));
}

#[test]
fn wait_that_queues_leaves_its_place_and_the_latest_value() {
    let (mut m, [a, b]) = held(LEVEL, Exclusive);
    let both = claim(Exclusive, 100, true, Some("first"));
    let index = m.numbered(b, 1, &both).0.index;
    assert_eq!([false, true].map(|is_due| m.wait_state(b, index, is_due)), ["waits", "stays"]);
    m.pass(100);
    assert_eq!(m.wait_state(b, index, false), "stays");
    assert!(matches!(m.numbered(b, 1, &both).1, Output::Stays { position: 1, .. }));
    m.step(b, &claim(Exclusive, 100, false, Some("second")));
    m.step(b, &claim(Exclusive, 0, true, Some("third")));
    m.step(a, &release());
    assert_eq!(m.terms_of(b), Some((Exclusive, Some(text("third")))));
    assert_eq!(m.wait_state(b, index, false), "holds");
}

#[test]
fn queued_upgrade_keeps_a_later_value() {
    let set = |value| Command::SetLockValue { lock: lock(), token: None, value: text(value) };
    let again = claim(Shared, 0, false, Some("new"));
    for (level, later, expected) in [
        (4, set("new"), "queued"),
        (LEVEL, set("new"), "new"),
        (LEVEL, set("old"), "old"),
        (LEVEL, again, "new"),
    ] {
        for (setter, expected) in [(1, expected), (0, "queued")] {
            let (mut m, sessions @ [a, b]) = held(level, Shared);
            m.step(b, &claim(Shared, 0, false, Some("old")));
            m.step(b, &claim(Exclusive, 0, true, Some("queued")));
            m.step(sessions[setter], &later);
            m.step(a, &release());
            assert_eq!(m.terms_of(b), Some((Exclusive, Some(text(expected)))));
        }
    }
}

#[test]
fn later_request_for_the_exclusive_lock_does_not_hold_up_a_shared_one() {
    let (mut m, [a, b, c]) = held(LEVEL, Exclusive);
    m.step(b, &claim(Shared, 500, false, Some("shared")));
    m.step(c, &stay(Shared));
    m.step(b, &claim(Exclusive, 900, false, Some("alone")));
    let upgrade = m.0.applied();
    m.step(a, &Command::Downgrade { lock: lock(), token: None });
    assert_eq!((m.terms_of(b), m.waiting()), (Some((Shared, Some(text("shared")))), vec![b, c]));
    assert_eq!(m.wait_state(b, upgrade, false), "waits");
    let mut late = m.again();
    late.pass(900);
    assert_eq!(late.holding(), [a, b, c]);
    m.step(a, &release());
    assert_eq!(m.terms_of(b), Some((Exclusive, Some(text("alone")))));
}

#[test]
fn withdrawal_ends_only_its_own_wait_and_lets_others_pass() {
    for order in [[0, 1], [1, 0]] {
        let (mut m, [a, session, c]) = held(LEVEL, Shared);
        let first = m.wait_at(session, Exclusive, ticket(1, 1, 1));
        m.wait_at(session, Exclusive, ticket(1, 1, 2));
        m.step(c, &stay(Shared));
        let dismiss = Command::Dismiss { lock: lock(), session, wait: Some(first) };
        for which in order {
            assert_eq!(m.waiting(), [session, c]);
            if which == 0 {
                let outputs = [m.step(0, &dismiss), m.step(0, &dismiss)];
                assert_eq!(outputs, [Output::Dismissed, Output::LockNotFound]);
            } else {
                m.extend(0, &Command::EndWait { lock: lock(), session, ticket: ticket(1, 1, 2) });
            }
        }
        assert_eq!((m.holding(), m.event_batches(session)), (vec![a, c], vec![]));
    }
}

#[test]
fn restart_of_a_server_ends_the_waits_of_its_earlier_runs() {
    let (mut m, [a, b, c, d, e]) = held(LEVEL, Shared);
    m.wait_at(b, Exclusive, ticket(2, 7, 0));
    for (session, server, run) in [(c, 2, 7), (d, 2, 8), (e, 1, 7)] {
        m.wait_at(session, Shared, ticket(server, run, 1));
    }
    let host = Host { server: 2, run: 8 };
    for has in [true, false] {
        let found = m.inquire(&Query::HasOrphans(host));
        assert_eq!(found, Answer::HasOrphans(has));
        m.extend(0, &Command::EndOrphans(host));
        assert_eq!(m.holding(), [a, d, e]);
    }
}

#[test]
fn waits_end_when_their_server_is_unavailable_or_removed() {
    let (mut m, [_, b, c, d, e]) = held(LEVEL, Exclusive);
    let waits = [(b, 1), (c, 2), (d, 3)].map(|(it, at)| m.wait_at(it, Exclusive, ticket(at, 0, 0)));
    m.step(e, &wait(Exclusive, 500));
    let mut rest = members(&[1, 2]);
    rest.members.get_mut(&2).expect("a member").status = MemberStatus::Unavailable;
    for configuration in [rest, members(&[1, 2])] {
        m.entry(Kind::Configuration, 0, &encode(&configuration));
        assert_eq!(m.waiting(), [b, e]);
        assert_eq!(m.again().wait_state(c, waits[1], false), "dropped");
    }
    assert_eq!(m.wait_state(c, m.0.applied(), false), "over");
}

#[test]
fn hosted_wait_is_a_request_for_a_lock_within_the_quota() {
    let (mut m, [_, b]) = held(LEVEL, Exclusive);
    let hosted = |it| Command::Wait { ticket: ticket(1, 1, 1), request: Box::new(it) };
    let (good, bad) = (hosted(wait(Shared, 5)), hosted(release()));
    let accepts = |it| traits(&encode_operation(it)).is_some();
    assert_eq!([&good, &bad].map(accepts), [true, false]);
    assert_eq!(m.extend(b, &bad), Some(Outcome::Malformed));
    m.extend(0, &Command::SetMemory { bytes: 100 });
    let Some(Outcome::Output(output)) = m.extend(b, &good) else { panic!("no output") };
    assert!(exceeded(&output).is_some() && m.waiting().is_empty());
}

#[test]
fn only_a_keyed_wait_ends_within_half_of_the_idempotency_window() {
    let (mut m, [_, b, c]) = held(LEVEL, Exclusive);
    let mut configuration = members(&[1]);
    configuration.settings.as_mut().expect("settings").idempotency_window = Duration::from_secs(2);
    m.entry(Kind::Configuration, 0, &encode(&configuration));
    m.keyed(b, "k", &wait(Exclusive, 5000));
    m.numbered(c, 1, &wait(Exclusive, 5000));
    m.pass(999);
    assert_eq!(m.waiting(), [b, c]);
    m.pass(1);
    assert_eq!(m.waiting(), [c]);
}

#[test]
fn waits_at_one_place_are_bounded() {
    let (mut m, [_, b]) = held(LEVEL, Exclusive);
    let mut queues = || matches!(m.apply_of(b, &wait(Shared, 9)), Output::Queued { .. });
    assert_eq!((0..1030).filter(|_| queues()).count(), 1024);
    assert!(matches!(m.step(b, &claim(Shared, 9, true, None)), Output::Stays { .. }));
}

#[test]
fn waits_do_not_fill_the_queue_of_a_session_that_reads_no_events() {
    for (events, kept) in [(8, 4), (1000, 256)] {
        let (mut m, [a]) = held(LEVEL, Exclusive);
        let b = m.session_with(Limits { events, event_bytes: 1 << 20 });
        let round = |m: &mut Machine, request: Command| {
            let steps = [(b, request), (a, release()), (b, release()), (a, wait(Exclusive, 0))];
            for (session, command) in steps {
                m.apply_of(session, &command);
            }
            m.event_batches(b).len()
        };
        assert_eq!((0..260).map(|_| round(&mut m, wait(Shared, 9))).max(), Some(kept));
        assert_eq!(round(&mut m, stay(Shared)), kept + 1);
        m.step(b, &Command::Subscribe { target: Target::Key(lock()), values: false, limit: 1 });
        assert_eq!(round(&mut m, wait(Shared, 9)), kept + 2);
    }
}

#[test]
fn waiters_of_level_4_keep_their_terms() {
    let (mut m, [a, b, c, d]) = held(4, Exclusive);
    let long = claim(Shared, 900, false, Some("c"));
    m.step(b, &wait(Exclusive, 100));
    m.numbered(c, 1, &long);
    m.step(d, &claim(Shared, 100, true, Some("d")));
    m.0.raise_level(LEVEL);
    m.pass(100);
    m.step(a, &release());
    assert_eq!(
        [c, d].map(|it| m.terms_of(it)),
        ["c", "d"].map(|it| Some((Shared, Some(text(it)))))
    );
    assert!(matches!(m.numbered(c, 1, &long).1, Output::Granted { .. }));
}

#[test]
fn memory_counts_each_part_until_it_is_gone() {
    let (mut m, [a, b]) = held(LEVEL, Exclusive);
    let bytes = |m: &Machine| m.again().0.machine().coordination_bytes();
    assert_eq!(bytes(&m), 1024 + 258);
    let watch = Command::Watch { target: Target::Prefix(vec![0; 10]), values: true, limit: 9 };
    for (key, session, command, growth) in [
        ("value", a, claim(Exclusive, 0, false, Some("12345")), 5),
        ("waiter", b, claim(Exclusive, 0, true, Some("123")), 258 + 258 + 3),
        ("same stay", b, stay(Exclusive), 0),
        ("wait", b, wait(Shared, 9), 258 + 320),
        ("watch", b, watch.clone(), 512 + 20),
        ("same watch", b, watch, 0),
    ] {
        let before = bytes(&m);
        m.keyed(session, key, &command);
        assert_eq!(bytes(&m) - before, growth, "{key}");
    }
    m.evict(a);
    m.close(&[b]);
    assert_eq!(bytes(&m), 1024 + 258);
    m.step(0, &Command::Revoke { lock: lock(), session: a });
    assert_eq!(bytes(&m), 0);
}
