//! Requests between a request table and other servers: replies that cannot be returned, and
//! requests that their holder gives back.

use copycat_engine::machine::{Ask, MachineType, Outcome, StateMachine, encode_operation};
use copycat_engine::requests::{Refusal, Reply, Request, Return};
use copycat_engine::sessions::Submit;
use copycat_engine::{Consistency, Input, Message, Now, Options, Output, RequestId};
use copycat_sim::{Cluster, Frame, News, Nobody, Node, Outgoing, bootstrap};
use copycat_storage::MemDisk;
use copycat_store::{Command, Condition, Store};
use std::time::Duration;

/// Starts server 1 in a new cluster of so many servers.
fn start(servers: u64) -> Node {
    let mut node =
        Node::new(1, MemDisk::new(), Options::default(), MachineType::new(Store::default));
    node.segment_size = 2 << 20;
    node.start(at(0), 1, &bootstrap(1..=servers));
    node
}

/// Returns a put, with or without an idempotency key.
fn put(key: Option<&str>) -> Request {
    sized_put(key, 0)
}

fn sized_put(key: Option<&str>, bytes: usize) -> Request {
    let (value, content_type, condition) = (vec![0; bytes], String::new(), Condition::Always);
    let put = Command::Put {
        key: b"a".to_vec(),
        value,
        content_type,
        ttl_ms: 0,
        ephemeral: false,
        keep: false,
        condition,
    };
    let (operation, mode, key) =
        (encode_operation(&put), Store::mode(&put) as u8, key.map(str::to_string));
    Request::Submit(Submit::Command {
        operation: operation.into(),
        mode,
        session: 0,
        sequence: 0,
        key,
    })
}

/// A leader that is its own majority.
struct Leader {
    node: Node,
    now: Now,
}

impl Leader {
    fn start() -> Self {
        let mut leader = Self { node: start(1), now: at(0) };
        while leader.node.engine().status().commit == 0 {
            leader.pass(10);
        }
        leader
    }

    /// Advances the time and completes all pending work. Returns the replies to other servers.
    fn pass(&mut self, ms: u64) -> Vec<Return> {
        self.now.monotonic += Duration::from_millis(ms);
        for output in self.node.settle(self.now).expect("no fault") {
            if let Output::Reply { id, result, valid_until } = output {
                self.node.answered(self.now, id, (result, valid_until)).expect("no fault");
            }
        }
        let returned = |outgoing| match outgoing {
            Outgoing::Frame(_, Frame::Reply(answer)) => answer,
            other => panic!("{other:?}"),
        };
        self.node.serve(self.now).expect("no fault").into_iter().map(returned).collect()
    }

    /// Admits a put that server 2 forwards, with a timeout of one second. Returns the reply.
    fn put(&mut self, key: Option<&str>) -> Return {
        let frame = Frame::Request(7, put(key), Duration::from_secs(1));
        self.node.receive(self.now, 2, frame).expect("no fault");
        let answer = self.pass(0).pop().expect("an answer");
        assert!((answer.server, answer.id) == (2, 7) && answer.result.is_ok(), "{answer:?}");
        answer
    }
}

#[test]
fn undeliverable_reply_is_retried_until_the_request_times_out() {
    let mut leader = Leader::start();
    let answer = leader.put(None);
    let (mut tries, mut last) = (0, answer.clone());
    for _ in 0..200 {
        leader.node.request_table.unreturned(leader.now, last.clone());
        let Some(again) = leader.pass(10).pop().or_else(|| leader.pass(50).pop()) else { break };
        assert_eq!(
            (again.server, again.id, &again.result),
            (answer.server, answer.id, &answer.result)
        );
        (tries, last) = (tries + 1, again);
    }
    assert!((10..=20).contains(&tries), "for the second that server 2 waits: {tries}");
    assert!(leader.pass(2000).is_empty());
}

/// The other server repeats such a request only when it loses a connection, not when its own queue
/// is full.
#[test]
fn undeliverable_reply_to_a_repeatable_request_is_retried() {
    let mut leader = Leader::start();
    let answer = leader.put(Some("known"));
    leader.node.request_table.unreturned(leader.now, answer.clone());
    let again = leader.pass(100).pop().expect("another attempt");
    assert_eq!((again.id, again.result), (answer.id, answer.result));
}

#[test]
fn undeliverable_replies_that_take_too_much_memory_ask_to_repeat_the_request() {
    let mut leader = Leader::start();
    let answer = leader.put(Some("known"));
    let reply = answer.result.clone().expect("it is applied");
    for id in 0..9 {
        let mut large = answer.clone();
        let output = Outcome::Output(vec![0; 1 << 20]);
        (large.id, large.result) = (id, Ok(Reply { output, ..reply.clone() }));
        leader.node.request_table.unreturned(leader.now, large);
    }
    let again = leader.pass(100);
    let kept = again.iter().take_while(|answer| answer.result.is_ok()).count();
    assert_eq!((again.len(), kept), (9, 8));
    assert_eq!(again[8].result, Err(Refusal::LeaderLost));
}

fn at(ms: u64) -> Now {
    Now { monotonic: Duration::from_millis(ms), wall: 1000 + ms }
}

/// Creates server 1 of three, which follows server 2, and forwards a request to it. Returns the
/// request's id.
fn follower(request: Request) -> (Node, RequestId) {
    let mut node = start(3);
    let heartbeat = Message::Append {
        term: 1,
        previous_index: 0,
        previous_term: 0,
        entries: Vec::new(),
        commit: 0,
        round: 1,
        recover_to: None,
        digest: (0, 0),
        global: 0,
    };
    let input = Input::Message { from: 2, identity: 22, cluster: 0, message: heartbeat };
    node.step(at(10), input).expect("no fault");
    node.ask(at(20), Nobody, request, Duration::from_secs(60)).expect("no fault");
    let id = forwarded(&mut node, 20);
    (node, id)
}

/// Returns the id of the request that is forwarded to server 2 at this time.
fn forwarded(node: &mut Node, ms: u64) -> RequestId {
    match node.serve(at(ms)).expect("no fault").as_slice() {
        [Outgoing::Frame(2, Frame::Request(id, ..))] => *id,
        other => panic!("{other:?}"),
    }
}

/// Lets server 2 refuse a request.
fn refuse(node: &mut Node, ms: u64, id: RequestId, refusal: Refusal) {
    let reply = Return { server: 1, id, result: Err(refusal), keep_until: Duration::MAX };
    node.receive(at(ms), 2, Frame::Reply(reply)).expect("no fault");
}

/// The holder has had the request for longer than requests wait for a leader.
#[test]
fn request_that_its_holder_gives_back_late_is_offered_to_the_next_leader() {
    let (consistency, ask) = (Consistency::Linearizable, Ask::Session(1));
    let (mut node, id) = follower(Request::Query { consistency, index: 0, ask });
    refuse(&mut node, 10_000, id, Refusal::NoLeader);
    assert_eq!(forwarded(&mut node, 10_100), id);
}

/// The first attempt, whose reply was lost with the connection, may have been applied.
#[test]
fn refused_repeat_of_a_lost_request_has_an_unknown_outcome() {
    let (mut node, id) = follower(put(Some("known")));
    node.disconnected(at(30), 2);
    assert_eq!(forwarded(&mut node, 100), id);
    refuse(&mut node, 110, id, Refusal::Overloaded(None));
    let effects = node.serve(at(110)).expect("no fault");
    let unknown = matches!(effects[..], [Outgoing::Answer(_, Err(Refusal::LeaderLost))]);
    assert!(unknown, "{effects:?}");
}

#[test]
fn small_command_overtakes_large_ones_which_keep_their_order() {
    let mut leader = Leader::start();
    let (large, long) = (600 << 10, Duration::from_secs(9));
    let all = [
        (0, long),
        (large, long),
        (large, long),
        (large, Duration::ZERO),
        (large, long),
        (0, long),
    ];
    for (id, (bytes, timeout)) in (0..).zip(all) {
        let frame = Frame::Request(id, sized_put(None, bytes), timeout);
        leader.node.receive(leader.now, 2, frame).expect("no fault");
    }
    let returned = (0..5).flat_map(|_| leader.pass(1));
    let ends: Vec<_> = returned.map(|answer| (answer.id, answer.result.err())).collect();
    let unsent = Some(Refusal::Timeout { maybe_applied: false });
    assert_eq!(ends, [(0, None), (1, None), (5, None), (3, unsent), (2, None), (4, None)]);
}

/// Returns a cluster that has run for three seconds.
fn three_servers(options: &Options) -> Cluster<MemDisk, Nobody, ()> {
    let node = |id| Node {
        segment_size: 2 << 20,
        ..Node::new(id, MemDisk::new(), options.clone(), MachineType::new(Store::default))
    };
    let mut cluster = Cluster::new(1, (1..=3).map(node).collect());
    while cluster.next(3_000_000).is_some() {}
    cluster
}

#[test]
fn large_command_is_applied_although_all_its_preloads_are_lost() {
    let is_applied = |options: Options| {
        let mut cluster = three_servers(&options);
        let leader = cluster.leader().expect("a leader");
        cluster.ask(leader, Nobody, sized_put(None, 100_000), 2_000_000);
        (1..=3).filter(|&id| id != leader).for_each(|id| cluster.cut(leader, id));
        std::iter::from_fn(|| cluster.next(6_000_000))
            .any(|it| matches!(it, News::Answer(_, Ok(_))))
    };
    assert!(is_applied(Options::default()));
    #[cfg(feature = "planted-bugs")]
    if crate::planted::is_planted(copycat_engine::Bug::LostPreloadAwaited) {
        let bug = Some(copycat_engine::Bug::LostPreloadAwaited);
        assert!(!is_applied(Options { bug, ..Options::default() }));
    }
}

#[test]
fn read_of_a_future_index_is_refused_before_its_timeout_if_no_leader_is_left() {
    let is_refused = |options: Options| {
        let mut cluster = three_servers(&options);
        let follower = cluster.leader().expect("a leader") % 3 + 1;
        let (consistency, ask) = (Consistency::Sequential, Ask::Session(1));
        cluster.ask(follower, Nobody, Request::Query { consistency, index: 1000, ask }, 60_000_000);
        (1..=3).filter(|&id| id != follower).for_each(|id| cluster.kill(id));
        std::iter::from_fn(|| cluster.next(10_000_000))
            .any(|it| matches!(it, News::Answer(_, Err(Refusal::NoLeader))))
    };
    assert!(is_refused(Options::default()));
    #[cfg(feature = "planted-bugs")]
    if crate::planted::is_planted(copycat_engine::Bug::LeaderlessReadsHeld) {
        let bug = Some(copycat_engine::Bug::LeaderlessReadsHeld);
        assert!(!is_refused(Options { bug, ..Options::default() }));
    }
}
