//! A leader ends no session whose keep-alive has arrived, whether it was read or not. Log time
//! advances by one entry at a time.

use copycat_engine::machine::{Ask, MachineType, Outcome, StateMachine, encode_operation};
use copycat_engine::sessions::{EndReason, KeepAlive, SessionError, Submit};
use copycat_engine::{
    Change, Consistency, Input, Now, Options, Output, Query, Refusal, Reply, Unserved,
};
use copycat_protocol::access::{AccessChange, MEMBER, NewToken};
use copycat_sim::{Node, bootstrap};
use copycat_storage::MemDisk;
use copycat_store::{Command, Condition, Query as StoreQuery, Store, Target};
use std::time::Duration;

/// A cluster of one server, whose driver reports when it has read all input.
struct Server {
    node: Node,
    now: Duration,
    requests: u64,
}

type Answer = Result<Reply, Unserved>;

impl Server {
    fn start() -> Self {
        Self::with(Options::default())
    }

    fn with(options: Options) -> Self {
        let node = Node::new(1, MemDisk::new(), options, MachineType::new(Store::default));
        let mut server = Self { node, now: Duration::ZERO, requests: 0 };
        server.node.start(server.at(), 1, &bootstrap([1]));
        server.turn(true);
        server
    }

    fn at(&self) -> Now {
        Now { monotonic: self.now, wall: 1000 }
    }

    /// Runs the engine with an empty inbox. Nothing becomes durable.
    fn poll(&mut self) {
        self.node.step(self.at(), Input::Drained).expect("it goes on");
        let now = self.at();
        while self.node.engine_mut().poll(now).expect("it goes on") {}
    }

    /// Runs one batch of the driver. `drained` means that its inbox is empty. Returns the replies.
    fn turn(&mut self, drained: bool) -> Vec<Answer> {
        let mut answers = Vec::new();
        for _ in 0..10 {
            if drained {
                self.poll();
            }
            let now = self.at();
            while self.node.engine_mut().poll(now).expect("it goes on") {}
            self.node.flush_now(self.at()).expect("it goes on");
            let replies =
                self.node.engine_mut().take_outputs().into_iter().filter_map(
                    |output| match output {
                        Output::Reply { result, .. } => Some(result),
                        _ => None,
                    },
                );
            answers.extend(replies);
        }
        answers
    }

    fn submit(&mut self, submit: Submit) {
        self.requests += 1;
        self.node.step(self.at(), Input::Submit { id: self.requests, submit }).expect("it goes on");
    }

    /// Advances the time, in steps that are short enough for a leader to count as awake.
    fn wait(&mut self, ms: u64, drained: bool) -> Vec<Answer> {
        let steps = (0..ms / 100).flat_map(|_| {
            self.now += Duration::from_millis(100);
            self.turn(drained)
        });
        steps.collect()
    }

    fn session(&mut self) -> u64 {
        self.submit(Submit::Register {
            timeout_ms: 1000,
            name: String::new(),
            key: None,
            lock_delay_ms: 0,
        });
        match self.turn(true).as_slice() {
            [Ok(Reply { output: Outcome::Registered { session, .. }, .. })] => *session,
            other => panic!("{other:?}"),
        }
    }

    fn is_open(&self, session: u64) -> bool {
        self.node.engine().executor::<Store>().expect("it is here").sessions().is_open(session)
    }
}

/// A server that restarts knows no later time than that of its last entry.
#[test]
fn idle_log_keeps_the_time_until_the_last_token_has_ended() {
    let mut server = Server::start();
    let brief = NewToken { ttl_ms: 100_000, ..NewToken::admin([2; 32]) };
    for change in [AccessChange::Enable([1; 32]), AccessChange::CreateToken(brief)] {
        server.submit(Submit::Access(Box::new(change)).by(MEMBER));
        server.turn(true);
    }
    let start = server.node.engine().status().time;
    for logged in [0, 60, 100, 100, 100] {
        server.wait(40_000, true);
        assert_eq!((server.node.engine().status().time - start) / 1000, logged);
    }
}

#[test]
fn unread_keep_alive_keeps_the_session_open() {
    let mut server = Server::start();
    let session = server.session();
    server.wait(2000, false);
    assert!(server.is_open(session), "nobody knows yet what is in the inbox");
    server.submit(Submit::KeepAlive(KeepAlive { session, alive: true, ..KeepAlive::default() }));
    assert!(matches!(server.turn(true).as_slice(), [Ok(_)]), "it was in time");
    server.wait(900, true);
    assert!(server.is_open(session));
}

#[test]
fn session_without_keep_alive_ends_once_all_input_is_read() {
    let mut server = Server::start();
    let session = server.session();
    server.wait(2000, false);
    assert!(server.is_open(session));
    server.turn(true);
    assert!(!server.is_open(session));
    server.submit(Submit::KeepAlive(KeepAlive { session, alive: true, ..KeepAlive::default() }));
    let ended = Err(Unserved::Refused(Refusal::Session(SessionError::Ended(EndReason::TimedOut))));
    assert_eq!(server.turn(true), [ended]);
}

#[test]
fn keep_alive_that_waits_for_the_log_keeps_the_session_open() {
    let mut server = Server::start();
    let (session, other) = (server.session(), server.session());
    server.wait(900, true);
    let alive =
        |session| Submit::KeepAlive(KeepAlive { session, alive: true, ..KeepAlive::default() });
    server.submit(alive(other));
    server.poll();
    // The disk is slow: one entry with keep-alives is being written, so this one waits.
    server.submit(alive(session));
    for _ in 0..3 {
        server.now += Duration::from_millis(100);
        server.poll();
    }
    assert_eq!(server.turn(true).len(), 2);
    assert!(server.is_open(session) && server.is_open(other));
}

#[test]
fn a_timer_that_is_due_moves_time_by_one_entry() {
    let mut server = Server::start();
    let put = Command::Put {
        key: b"a".to_vec(),
        value: Vec::new(),
        content_type: String::new(),
        ttl_ms: 100,
        ephemeral: false,
        keep: false,
        condition: Condition::Always,
    };
    server.submit(Submit::command(encode_operation(&put), Store::mode(&put)));
    assert_eq!(server.turn(true).len(), 1);
    let last = server.node.engine().storage().last_index();
    for _ in 0..3 {
        server.now += Duration::from_millis(100);
        server.poll();
    }
    assert_eq!(
        server.node.engine().storage().last_index(),
        last + 1,
        "not one more for each look, while the disk is slow"
    );
    server.turn(true);
    assert_eq!(
        (
            server.node.engine().storage().last_index(),
            server.node.engine().executor::<Store>().expect("it is here").machine().len()
        ),
        (last + 1, 0)
    );
}

#[test]
fn query_of_a_session_returns_its_last_event_index() {
    let mut server = Server::start();
    let session = server.session();
    let put = Command::Put {
        key: b"a".to_vec(),
        value: Vec::new(),
        content_type: String::new(),
        ttl_ms: 0,
        ephemeral: false,
        keep: false,
        condition: Condition::Always,
    };
    let watch = Command::Watch { target: Target::Key(b"a".to_vec()), values: true, limit: 1 };
    for (sequence, command) in (1..).zip([watch, put]) {
        let (operation, mode) = (encode_operation(&command), Store::mode(&command) as u8);
        server.submit(Submit::Command {
            operation: operation.into(),
            mode,
            session,
            sequence,
            key: None,
        });
        assert!(matches!(server.turn(true).as_slice(), [Ok(_)]));
    }
    let operation = encode_operation(&StoreQuery::Get { key: b"a".to_vec() });
    let told = |response: &Reply| response.event_index == Some(response.index);
    for consistency in [Consistency::Linearizable, Consistency::Lease, Consistency::Sequential] {
        server.requests += 1;
        let ask = Ask::OfSession { session, operation: operation.clone() };
        let query = Query { consistency, index: 0, ask };
        server
            .node
            .step(server.at(), Input::Query { id: server.requests, query })
            .expect("it goes on");
        assert!(
            matches!(server.turn(true).as_slice(), [Ok(response)] if told(response)),
            "{consistency:?}"
        );
    }
    let now = server
        .node
        .engine()
        .query_now(0, &Ask::OfSession { session, operation: operation.clone() });
    assert!(now.is_some_and(|response| told(&response)));
    let nobodys = server.node.engine().query_now(0, &Ask::Machine(operation));
    assert_eq!(nobodys.expect("it is there").event_index, None);
}

#[test]
fn idle_leader_drops_idempotency_keys_as_they_expire() {
    for (keys, ticks) in [(100, 1), (8000, 3)] {
        let mut server = Server::start();
        let delete = Command::Delete { key: b"a".to_vec(), condition: Condition::Always };
        for n in 1..=keys {
            let (operation, key) = (encode_operation(&delete), Some(n.to_string()));
            server.submit(Submit::Command {
                operation: operation.into(),
                mode: 0,
                session: 0,
                sequence: 0,
                key,
            });
            if n % (keys / 4) == 0 {
                assert!(server.wait(1000, true).iter().all(Result::is_ok));
            }
        }
        let last = server.node.engine().storage().last_index();
        server.wait(610_000, true);
        assert_eq!(server.node.engine().storage().last_index() - last, ticks);
    }
}

#[test]
fn key_ends_in_time_while_an_entry_of_great_effort_is_lent() {
    let mut server = Server::with(Options { lent_effort: 3, ..Options::default() });
    let submit = |it: Command| Submit::command(encode_operation(&it), Store::mode(&it));
    let delete = |key, condition| Command::Delete { key: vec![key], condition };
    server.submit(submit(Command::Put {
        key: vec![1],
        value: Vec::new(),
        content_type: String::new(),
        ephemeral: false,
        ttl_ms: 5,
        keep: false,
        condition: Condition::Always,
    }));
    server.submit(submit(Command::Batch(vec![delete(2, Condition::Always); 3])));
    server.submit(submit(Command::Batch(vec![delete(2, Condition::Always); 2])));
    assert!(matches!(server.turn(true).as_slice(), [Ok(_)]));
    let job = server.node.engine_mut().lend().expect("it goes on").expect("the first batch");
    server.now += Duration::from_millis(5);
    server.submit(submit(delete(1, Condition::Exists)));
    assert_eq!(server.turn(true), []);
    let engine = server.node.engine_mut();
    let before = engine.applied();
    engine.take_back(job.run()).expect("it goes on");
    assert!(engine.applied() == before + 1 && engine.lend().expect("it goes on").is_none());
    let last = server.turn(true).remove(2).expect("it is applied").output;
    let gone = copycat_store::Output::ConditionFailed { version: None };
    assert_eq!(last, Outcome::Output(encode_operation(&gone)));
}

#[test]
fn session_whose_keep_alive_was_answered_late_is_spared_for_a_while() {
    for (delay, spared) in [(800, 800), (3000, 1000)] {
        let mut server = Server::with(Options { lent_effort: 1, ..Options::default() });
        let (session, dead) = (server.session(), server.session());
        let delete = Command::Delete { key: vec![1], condition: Condition::Always };
        server.submit(Submit::command(encode_operation(&delete), Store::mode(&delete)));
        server.submit(Submit::KeepAlive(KeepAlive {
            session,
            alive: true,
            ..KeepAlive::default()
        }));
        server.turn(true);
        let job = server.node.engine_mut().lend().expect("it goes on").expect("the delete");
        assert_eq!(server.wait(delay, true), []);
        server.node.engine_mut().take_back(job.run()).expect("it goes on");
        assert_eq!(server.turn(true).len(), 2);
        server.wait(spared - 100, true);
        assert!(server.is_open(session) && !server.is_open(dead), "{delay}");
        server.wait(300, true);
        assert!(!server.is_open(session), "{delay}");
    }
}

#[test]
fn lease_whose_keep_alive_waited_for_the_disk_is_spared_for_a_while() {
    use copycat_protocol::store::etcd::Command::{Grant, KeepAlive};
    let mut server = Server::start();
    server.wait(1000, true);
    let [renewed, dead] = [1, 2].map(|id| {
        server.submit(crate::etcd::submit(Grant { id, ttl: 2 }));
        server.turn(true).remove(0).expect("a lease").index
    });
    server.submit(crate::etcd::submit(KeepAlive(1)));
    for _ in 0..15 {
        server.now += Duration::from_millis(100);
        server.poll();
    }
    assert!(matches!(server.wait(1200, true)[..], [Ok(_)]));
    assert!(server.is_open(renewed) && !server.is_open(dead));
    server.wait(1000, true);
    assert!(!server.is_open(renewed));
}

#[test]
fn requested_snapshot_waits_until_a_committed_configuration_is_applied() {
    let mut server = Server::with(Options { lent_effort: 1, ..Options::default() });
    let delete = Command::Delete { key: vec![1], condition: Condition::Always };
    server.submit(Submit::command(encode_operation(&delete), Store::mode(&delete)));
    let configuration = server.node.engine().configuration().index;
    let change = Change::Priority { id: 1, priority: 9, configuration };
    server.node.step(server.at(), Input::Change { id: 99, change }).expect("it goes on");
    server.turn(true);
    let engine = server.node.engine_mut();
    assert!(engine.request_snapshot() && engine.work().is_none());
    let job = engine.lend().expect("it goes on").expect("the delete");
    engine.take_back(job.run()).expect("it goes on");
    server.turn(true);
    assert!(server.node.engine_mut().work().is_some());
}
