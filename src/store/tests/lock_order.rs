//! Positions in the queues of locks, and cycles of waiters, at feature levels 4 and 5.

use super::*;
use LockMode::{Exclusive, Shared};

fn at_both_levels(test: impl Fn(&mut Machine, [SessionId; 4])) {
    for level in [4, copycat_engine::LEVEL] {
        let mut m = Machine::at_level(level);
        let sessions = [(); 4].map(|()| m.session());
        test(&mut m, sessions);
    }
}

fn acquire(lock: &str, mode: LockMode, wait_ms: u64, queue: bool) -> Command {
    Command::Acquire { lock: lock.into(), mode, wait_ms, queue }
}

/// Returns a request that queues unless that is a deadlock. `count` is out of five permits.
fn careful(lock: &str, mode: LockMode, count: Option<u64>) -> Command {
    let (lock, permits) = (lock.into(), count.map(|count| Permits { limit: 5, count }));
    let refuse_deadlock = true;
    Command::Claim { lock, mode, wait_ms: 0, queue: true, permits, value: None, refuse_deadlock }
}

#[test]
fn only_the_request_that_closes_a_cycle_is_refused() {
    at_both_levels(|m, [a, b, c, d]| {
        for (session, lock) in [(a, "a"), (b, "b"), (c, "c"), (a, "z")] {
            m.apply_of(session, &careful(lock, Exclusive, None));
        }
        for (session, lock) in [(a, "b"), (b, "c"), (d, "z")] {
            let output = m.apply_of(session, &careful(lock, Exclusive, None));
            assert!(matches!(output, Output::Queued { .. }), "{output:?}");
        }
        let closing = careful("a", Exclusive, None);
        assert!(matches!(m.apply_of(c, &closing), Output::WouldDeadlock { .. }));
        assert!(m.0.machine().deadlocks(9)().is_empty());

        m.apply_of(c, &acquire("a", Exclusive, 0, true));
        assert!(matches!(m.apply_of(c, &closing), Output::Queued { .. }), "it has its place");
        assert_eq!(m.0.machine().deadlocks(9)(), [[a, b, c]]);
        let circle = |name: &str| match m.ask(&Query::LockState { lock: name.into(), most: 9 }) {
            Answer::LockState { lock: Some(state), .. } => state.deadlock,
            other => panic!("{other:?}"),
        };
        assert_eq!(["b", "z"].map(circle), [vec![b, c, a], vec![]]);
    });
}

#[test]
fn holder_of_permits_is_in_a_cycle_only_if_it_alone_leaves_too_few() {
    for (wanted, is_cycle) in [(2, false), (3, true)] {
        at_both_levels(|m, [a, b, c, _]| {
            m.apply_of(c, &careful("l", Exclusive, None));
            for (session, count) in [(a, 3), (b, 2), (c, wanted)] {
                m.apply_of(session, &careful("s", Shared, Some(count)));
            }
            let output = m.apply_of(a, &careful("l", Exclusive, None));
            assert_eq!(matches!(output, Output::WouldDeadlock { .. }), is_cycle, "{wanted}");
        });
    }
}

#[test]
fn positions_count_from_one_and_only_a_queued_request_stays() {
    at_both_levels(|m, [a, b, c, d]| {
        m.apply_of(a, &acquire("l", Exclusive, 0, false));
        let outputs = [(b, 100, false), (c, 0, true), (d, 0, false)]
            .map(|(session, ms, queue)| m.apply_of(session, &acquire("l", Shared, ms, queue)));
        assert!(matches!(outputs[0], Output::Queued { position: 1, .. }));
        assert!(matches!(outputs[1], Output::Queued { position: 2, .. }));
        assert!(matches!(outputs[2], Output::Held { position: 3, .. }));
        let stays = [a, b, c, d].map(|session| m.ask(&Query::Stays { lock: "l".into(), session }));
        assert_eq!(stays, [false, false, true, false].map(Answer::Stays));
    });
}

#[test]
fn retry_of_a_wait_that_ended_has_its_last_position() {
    at_both_levels(|m, [a, b, c, d]| {
        for session in [a, b, c] {
            m.apply_of(session, &acquire("l", Exclusive, 0, true));
        }
        let wait = acquire("l", Exclusive, 100, false);
        m.numbered(c, 1, &wait);
        m.numbered(d, 1, &wait);
        m.pass(200);
        assert!(matches!(m.numbered(c, 1, &wait).1, Output::Stays { position: 2, .. }));
        assert!(matches!(m.numbered(d, 1, &wait).1, Output::Held { position: 3, .. }));
    });
}

#[test]
fn downgrade_and_timeout_each_admit_the_sharers_whose_turn_it_is() {
    at_both_levels(|m, [a, b, c, d]| {
        for (session, mode, ms) in
            [(a, Exclusive, 0), (b, Shared, 900), (c, Exclusive, 100), (d, Shared, 900)]
        {
            m.apply_of(session, &acquire("l", mode, ms, false));
        }
        m.apply_of(a, &Command::Downgrade { lock: "l".into(), token: None });
        assert_eq!((m.holding(), m.waiting()), (vec![a, b], vec![c, d]));
        m.pass(200);
        assert_eq!((m.holding(), m.waiting()), (vec![a, b, d], vec![]));
    });
}

#[test]
fn release_grants_no_more_permits_than_it_frees() {
    at_both_levels(|m, [a, b, c, d]| {
        for (session, count) in [(a, 5), (b, 1), (c, 1), (d, 4)] {
            m.apply_of(session, &careful("l", Exclusive, Some(count)));
        }
        m.apply_of(a, &Command::Unlock { lock: "l".into(), token: None });
        assert_eq!((m.holding(), m.waiting()), (vec![b, c], vec![d]));
    });
}

#[test]
fn page_of_lock_states_ends_at_its_limit() {
    at_both_levels(|m, [a, ..]| {
        for name in ["a", "b", "c"] {
            m.apply_of(a, &acquire(name, Shared, 0, false));
        }
        let page = m.ask(&Query::LockStates { after: None, limit: 2 });
        let Answer::LockStates { locks, next } = page else { panic!("{page:?}") };
        assert_eq!((locks.len(), next), (2, Some("b".into())));
    });
}

#[test]
fn try_of_a_waiter_does_not_end_its_wait() {
    at_both_levels(|m, [a, b, ..]| {
        for (session, ms) in [(a, 0), (b, 900), (b, 0)] {
            m.apply_of(session, &acquire("l", Exclusive, ms, false));
        }
        m.pass(200);
        assert_eq!(m.waiting(), [b]);
    });
}

#[test]
fn waiter_that_queues_afterwards_outlasts_its_wait() {
    at_both_levels(|m, [a, b, ..]| {
        for (session, ms, queue) in [(a, 0, false), (b, 100, false), (b, 0, true)] {
            m.apply_of(session, &acquire("l", Exclusive, ms, queue));
        }
        m.pass(200);
        assert_eq!(m.waiting(), [b]);
    });
}

#[test]
fn release_with_a_stale_token_names_the_holder() {
    at_both_levels(|m, [a, b, ..]| {
        m.apply_of(a, &acquire("l", Exclusive, 0, false));
        let output = m.apply_of(b, &Command::Unlock { lock: "l".into(), token: Some(1) });
        assert_eq!(output, Output::TokenStale { holders: m.view().holders });
        assert_eq!(m.holding(), [a]);
    });
}
