//! Tests of the client's core against a model of a hostile cluster, from the program's point of
//! view.

mod world;

use super::*;
use crate::engine::machine::Outcome;
use crate::engine::sessions::{EndReason, SessionError};
use copycat_protocol::{Refusal, Reply};
use copycat_testkit::cases;
use proptest::prelude::*;
use std::collections::BTreeMap;
use world::{GAP, LARGE, MALFORMED, Notification, PLAIN, Program, Step, World, at, step};

/// Checks that the program's observations are consistent with each other and with the model's
/// history.
fn check(world: &World, program: &Program, session: u64) {
    let mut applied = BTreeMap::new();
    for (command, index) in &world.applied {
        assert!(applied.insert(command.clone(), *index).is_none(), "a command was applied twice");
    }
    let done = |notified: &Notification| {
        if let Notification::Done(ordinal, result) = notified {
            Some((*ordinal, result.clone()))
        } else {
            None
        }
    };
    let results: Vec<_> = program.notified.iter().filter_map(done).collect();
    let ordinals: Vec<u64> = results.iter().map(|(ordinal, _)| *ordinal).collect();
    assert_eq!(
        ordinals,
        (0..program.submitted.len() as u64).collect::<Vec<_>>(),
        "in order, once each, all"
    );
    // The index of each applied command, by ordinal.
    let index_of = |operation: &Operation| match operation {
        Operation::Command { bytes, .. } => applied.get(bytes).copied(),
        Operation::Query { .. } => None,
    };
    let indexes: Vec<Option<u64>> = program.submitted.iter().map(index_of).collect();
    for (ordinal, result) in &results {
        let index = indexes[at(*ordinal)];
        match result {
            Ok(answered)
                if matches!(program.submitted[at(*ordinal)], Operation::Command { .. }) =>
            {
                assert_eq!(index, Some(answered.index), "what is said to be done is done");
            }
            Err(error) if error.outcome() == crate::Outcome::NotApplied => {
                assert_eq!(index, None, "{error}");
            }
            _ => {}
        }
    }
    // Commands with an unknown outcome have no guaranteed order.
    let notified = |(ordinal, result): &(Ordinal, Result<Answered, Error>)| {
        indexes[at(*ordinal)].filter(|_| result.is_ok())
    };
    check_order(world, program, session, &results.iter().map(notified).collect::<Vec<_>>());
    let delivered: Vec<u64> = program
        .notified
        .iter()
        .filter_map(|notified| {
            if let Notification::Events(batch) = notified { Some(batch.index) } else { None }
        })
        .collect();
    let all: Vec<u64> = world.sessions[&session].events.iter().map(|batch| batch.index).collect();
    let of_last: Vec<u64> = delivered.into_iter().filter(|&index| index > session).collect();
    assert_eq!(of_last, all, "all events of the session, in order, once each");
}

/// Checks the order of answers and events. `last` is the session open at the end; events of lost
/// sessions may be lost with them.
fn check_order(world: &World, program: &Program, last: u64, indexes: &[Option<u64>]) {
    let (mut highest, mut next) = (0, 0);
    let mut delivered: Vec<u64> = Vec::new();
    let owner =
        |index: u64| world.sessions.range(..=index).next_back().map_or(0, |(&session, _)| session);
    for notified in &program.notified {
        match notified {
            Notification::Events(batch) => {
                let before =
                    delivered.last().copied().filter(|&last| owner(last) == owner(batch.index));
                assert!(
                    batch.previous == 0 || before == Some(batch.previous),
                    "nothing is left out"
                );
                for index in indexes[next..].iter().flatten() {
                    assert!(
                        *index > batch.index,
                        "the answer of a command comes before its events"
                    );
                }
                delivered.push(batch.index);
                highest = highest.max(batch.index);
            }
            Notification::Done(ordinal, Ok(answered)) => {
                let query = matches!(program.submitted[at(*ordinal)], Operation::Query { .. });
                assert!(!query || answered.index >= highest, "a query sees what came before");
                let own =
                    indexes[at(*ordinal) + 1..].iter().flatten().min().copied().unwrap_or(u64::MAX);
                let all = &world.sessions[&last].events;
                let due = if query { answered.index.min(own - 1) } else { answered.index - 1 };
                for batch in all.iter().filter(|batch| batch.index <= due) {
                    assert!(
                        delivered.contains(&batch.index),
                        "events at {} come before {notified:?}",
                        batch.index
                    );
                }
                highest = highest.max(answered.index);
                next = at(*ordinal) + 1;
            }
            Notification::Done(ordinal, Err(_)) => next = at(*ordinal) + 1,
        }
    }
}

fn settings(recover: bool) -> Settings {
    let (timeout, lock_delay) = (Duration::from_secs(20), Duration::ZERO);
    Settings { timeout, name: "test".into(), lock_delay, recover, nonce: 7 }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: cases(150), failure_persistence: None,
        ..ProptestConfig::default() })]
    #[test]
    fn answers_and_events_stay_ordered_under_random_faults(
        steps in prop::collection::vec(step(), 0..250)
    ) {
        let (mut world, mut core, mut program) = (World::default(), Core::new(settings(true)),
            Program::default());
        for step in steps {
            world.step(step, &mut core, &mut program);
        }
        world.heal(&mut core, &mut program);
        // Reveals events that were skipped.
        world.publish();
        world.heal(&mut core, &mut program);
        prop_assert_eq!(core.outstanding(), 0);
        prop_assert_eq!(core.state(), State::Connected);
        let session = core.session().expect("a session");
        check(&world, &program, session);
        let served = &world.sessions[&session];
        prop_assert!(served.acknowledged == served.done.len() as u64);
    }
}

fn connected() -> (World, Core, Program) {
    let (mut world, mut core, mut program) =
        (World::default(), Core::new(settings(true)), Program::default());
    world.heal(&mut core, &mut program);
    assert_eq!(core.state(), State::Connected);
    (world, core, program)
}

const COMMAND: Step = Step::Command(PLAIN);

fn commands(frames: &[ToServer]) -> usize {
    let is_command = |frame: &&ToServer| {
        matches!(frame, ToServer::Request { request: Request::Command { .. }, .. })
    };
    frames.iter().filter(is_command).count()
}

#[test]
fn unacknowledged_commands_are_limited_to_window() {
    let (mut world, mut core, mut program) = connected();
    (0..WINDOW + 100).for_each(|_| world.step(COMMAND, &mut core, &mut program));
    assert_eq!(commands(&world.on_the_way), at(WINDOW));
    world.heal(&mut core, &mut program);
    assert_eq!(world.applied.len(), at(WINDOW) + 100);
    assert_eq!(program.notified.len(), at(WINDOW) + 100);
}

#[test]
fn new_commands_wait_if_session_may_have_expired() {
    let (mut world, mut core, mut program) = connected();
    let first = core.session().expect("a session");
    world.step(Step::Disconnect, &mut core, &mut program);
    world.step(Step::Wait(18_001), &mut core, &mut program);
    world.step(Step::Expire, &mut core, &mut program);
    world.step(COMMAND, &mut core, &mut program);
    world.step(Step::Connect, &mut core, &mut program);
    assert_eq!(commands(&world.on_the_way), 0, "only a sign of life");
    world.heal(&mut core, &mut program);
    assert!(core.session().expect("a session") > first);
    assert!(
        matches!(program.notified.as_slice(), [Notification::Done(0, Ok(_))]),
        "{:?}",
        program.notified
    );
}

#[test]
fn session_validity_counts_from_sending_of_keep_alive() {
    let (mut world, mut core, mut program) = connected();
    let sign = |frame: &ToServer| match frame {
        ToServer::Request { id, request: Request::KeepAlive { .. } } => Some(*id),
        _ => None,
    };
    let id = loop {
        if let Some(id) = world.on_the_way.iter().find_map(sign) {
            break id;
        }
        world.now = core.deadline().expect("a sign of life is due");
        world.turn(&mut core, &mut program);
    };
    let (sent, timeout) = (world.now, settings(true).timeout);
    let output = Outcome::KeptAlive { timeout_ms: 20_000, event_index: 0 };
    let response =
        Reply { index: 9, term: 1, event_index: None, output, consistency: None, served_by: 1 };
    core.receive(sent + Duration::from_secs(3), ToClient::Reply { id, result: Ok(response) });
    assert_eq!(core.valid_until(), Some(sent + timeout - timeout / DRIFT));
}

#[test]
fn client_without_recovery_fails_operations_with_their_outcome() {
    let (mut world, mut core, mut program) =
        (World::default(), Core::new(settings(false)), Program::default());
    world.heal(&mut core, &mut program);
    world.step(COMMAND, &mut core, &mut program);
    world.step(Step::Disconnect, &mut core, &mut program);
    world.step(Step::Wait(18_001), &mut core, &mut program);
    world.step(Step::Expire, &mut core, &mut program);
    world.step(COMMAND, &mut core, &mut program);
    world.step(Step::Query, &mut core, &mut program);
    world.heal(&mut core, &mut program);
    let lost = Lost::Ended(EndReason::TimedOut);
    let errors: Vec<_> = program
        .notified
        .iter()
        .filter_map(|t| if let Notification::Done(_, Err(e)) = t { Some(e) } else { None })
        .collect();
    assert_eq!(errors, [&Error::Unknown, &Error::SessionLost(lost), &Error::SessionLost(lost)]);
    assert_eq!(core.state(), State::Closed);
    core.recover();
    world.step(COMMAND, &mut core, &mut program);
    world.heal(&mut core, &mut program);
    assert!(matches!(program.notified.last(), Some(Notification::Done(3, Ok(_)))));
}

#[test]
fn session_counts_as_lost_before_its_end_is_requested() {
    let mut core = Core::new(settings(true));
    World::default().heal(&mut core, &mut Program::default());
    core.close();
    assert!(matches!(core.turn(core.turned)[..], [Effect::Lost(..), Effect::Send(_)]));
    assert_eq!(core.valid_until(), None);
}

#[test]
fn client_leaves_server_that_answers_no_keep_alive() {
    let (mut world, mut core, mut program) = connected();
    let begun = world.now;
    // The connection is up, but the server answers nothing.
    while world.is_connected {
        world.now = core.deadline().expect("something to do");
        world.turn(&mut core, &mut program);
        assert!(world.now - begun < Duration::from_secs(20), "the session would be over");
    }
    assert_eq!(core.state(), State::Suspended);
}

#[test]
fn a_query_is_sent_when_the_commands_before_it_are_answered() {
    let (mut world, mut core, mut program) = connected();
    let is_query = |frame: &ToServer| {
        matches!(frame, ToServer::Request { request: Request::Query { .. }, .. })
    };
    world.step(COMMAND, &mut core, &mut program);
    world.step(Step::Query, &mut core, &mut program);
    assert!(!world.on_the_way.iter().any(is_query));
    while !world.on_the_way.is_empty() {
        world.step(Step::Arrive, &mut core, &mut program);
    }
    world.step(Step::Carry(0), &mut core, &mut program);
    world.step(Step::Answer(0), &mut core, &mut program);
    assert!(world.on_the_way.iter().any(is_query));
}

/// A refused command used to be sent again for ever once its connection had broken, with everything
/// behind it.
#[test]
fn command_unknown_to_the_servers_fails_alone_after_a_broken_connection() {
    let (mut world, mut core, mut program) = connected();
    let first = core.session();
    world.step(Step::Command(MALFORMED), &mut core, &mut program);
    world.step(Step::Disconnect, &mut core, &mut program);
    world.step(COMMAND, &mut core, &mut program);
    world.heal(&mut core, &mut program);
    assert!(
        matches!(
            program.notified.as_slice(),
            [Notification::Done(0, Err(Error::Malformed)), Notification::Done(1, Ok(_))]
        ),
        "{:?}",
        program.notified
    );
    assert_eq!((core.outstanding(), core.session()), (0, first));
}

#[test]
fn sequence_number_is_not_reused_while_a_server_may_hold_it() {
    for (kind, error) in [(LARGE, Error::TooLarge), (MALFORMED, Error::Malformed)] {
        for held in [true, false] {
            refuse_before_another(kind, &error, held);
        }
    }
}

/// Has a command refused for good while the servers hold the next one, or do not.
fn refuse_before_another(kind: u8, error: &Error, held: bool) {
    let (mut world, mut core, mut program) = connected();
    let first = core.session();
    world.step(Step::Command(kind), &mut core, &mut program);
    world.step(COMMAND, &mut core, &mut program);
    world.step(Step::Arrive, &mut core, &mut program);
    world.step(Step::Arrive, &mut core, &mut program);
    // The last command that a server has is the second one.
    let last = world.parked.len() - 1;
    world.step(Step::Refuse(last, if held { 5 } else { GAP }), &mut core, &mut program);
    world.heal(&mut core, &mut program);
    let notified: Vec<_> = program
        .notified
        .iter()
        .filter_map(|t| if let Notification::Done(_, r) = t { Some(r) } else { None })
        .collect();
    assert_eq!(notified[0].as_ref().err(), Some(error));
    assert!(
        matches!((notified[1], held), (Err(Error::Unknown), true) | (Ok(_), false)),
        "{notified:?}"
    );
    assert_eq!(
        (world.applied.len(), core.session() == first),
        if held { (0, false) } else { (1, true) }
    );
}
