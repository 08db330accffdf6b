//! One caller that takes all it can get, and the requests of others beside it.

#![allow(clippy::unwrap_used)]

use copycat_engine::machine::{Ask, MachineType, encode_operation};
use copycat_engine::requests::{Refusal, Request};
use copycat_engine::sessions::{KeepAlive, Submit};
use copycat_engine::{Consistency, Index, Options};
use copycat_sim::{Cluster, News, Nobody, Node};
use copycat_storage::MemDisk;
use copycat_store::{Command, Operation, Predicate, Query, Store};
use std::iter::repeat_n;

type Lab = Cluster<MemDisk, Nobody, ()>;

fn start(options: Options) -> Lab {
    let node = Node::new(1, MemDisk::new(), options, MachineType::new(Store::default));
    let mut lab = Lab::new(1, vec![node]);
    while lab.next(2_000_000).is_some() {}
    lab
}

/// Sends requests that arrive within one turn. Returns how many are served within 100 ms, and how
/// many are refused.
fn send(lab: &mut Lab, requests: impl IntoIterator<Item = Request>) -> (usize, usize) {
    let (now, end, mut counts) = (lab.now(), lab.time + 100_000, (0, 0));
    let mut requests: Vec<_> = requests.into_iter().collect();
    let last = requests.pop().unwrap();
    for request in requests {
        lab.node_mut(1).ask(now, Nobody, request, std::time::Duration::from_secs(60)).unwrap();
    }
    lab.ask(1, Nobody, last, 60_000_000);
    while let Some(news) = lab.next(end) {
        match news {
            News::Answer(_, Ok(_)) => counts.0 += 1,
            News::Answer(_, Err(Refusal::Overloaded(_))) => counts.1 += 1,
            News::Answer(_, Err(other)) => panic!("{other:?}"),
            _ => {}
        }
    }
    counts
}

fn read(index: Index, key_bytes: usize) -> Request {
    let ask = Ask::Machine(encode_operation(&Query::Get { key: vec![1; key_bytes] }));
    Request::Query { consistency: Consistency::Sequential, index, ask }
}

fn command(key: Option<String>) -> Request {
    let operation = encode_operation(&Command::Batch(Vec::new())).into();
    Request::Submit(Submit::Command { operation, mode: 0, session: 0, sequence: 0, key })
}

fn register(key: Option<String>) -> Request {
    Request::Submit(Submit::Register {
        timeout_ms: 60_000,
        name: String::new(),
        key,
        lock_delay_ms: 0,
    })
}

#[test]
fn reads_of_an_index_that_never_comes_give_way_to_all_others() {
    let lab = &mut start(Options::default());
    assert_eq!(send(lab, repeat_n(read(9000, 1), 17_000)), (0, 17_000 - 8192));
    // The engine forgets those that gave way, or it would refuse reads by now.
    assert_eq!(send(lab, repeat_n(read(8000, 1), 8192)), (0, 8192));
    let next = lab.engine(1).commit_index() + 1;
    assert_eq!(send(lab, [read(next - 1, 1), read(next, 1), command(None)]), (3, 1));
    assert_eq!(send(lab, [read(9000, 1)]), (0, 0), "the place is free again");
}

#[test]
fn waiting_reads_are_bounded_in_bytes() {
    let lab = &mut start(Options::default());
    assert_eq!(send(lab, repeat_n(read(9000, 1 << 20), 40)), (0, 9));
}

#[test]
fn keep_alive_passes_a_full_request_table() {
    let lab = &mut start(Options::default());
    send(lab, [register(None)]);
    let session = lab.engine(1).commit_index();
    let item =
        KeepAlive { session, sequence: 0, event_index: 0, alive: true, server: 1, poll: false };
    let late = [command(None), Request::Submit(Submit::KeepAlive(item))];
    assert_eq!(send(lab, repeat_n(read(0, 1), 16_384).chain(late)), (16_385, 1));
}

#[test]
fn registrations_of_one_caller_leave_idempotency_keys_to_others() {
    let mut options = Options::default();
    (options.settings.keys, options.settings.sessions) = (16, 20);
    let lab = &mut start(options);
    let opened = (0..99).take_while(|n| {
        send(lab, [register(Some(format!("a:{n}")))]) == (1, 0) && {
            let session = lab.engine(1).commit_index();
            send(lab, [Request::Submit(Submit::Unregister { session })]) == (1, 0)
        }
    });
    assert_eq!(opened.count(), 36);
    assert_eq!(send(lab, [register(Some("b:1".into())), command(Some("a:x".into()))]), (2, 0));
}

#[test]
fn large_answers_under_way_count_towards_their_callers_share() {
    let mut options = Options::default();
    options.settings.key_bytes = 1 << 16;
    let lab = &mut start(options);
    let of = |operation, key| {
        let (condition, then) = (Predicate::All(vec![]), vec![operation]);
        let command =
            Command::Transaction { condition, then, otherwise: vec![], max_bytes: 65_536 };
        let operation = encode_operation(&command).into();
        Request::Submit(Submit::Command { operation, mode: 0, session: 0, sequence: 0, key })
    };
    let (value, content_type) = (vec![0; 3100], String::new());
    send(lab, [of(Operation::Put { key: vec![1], value, content_type, ttl_ms: 0 }, None)]);
    let get = |n| of(Operation::Get { key: vec![1] }, Some(format!("a:{n}")));
    assert_eq!(send(lab, (0..8).map(get)), (8, 0));
    // These make the average of its answers small.
    assert!((0..99).all(|n| send(lab, [command(Some(format!("a:s{n}")))]) == (1, 0)));
    assert_eq!(send(lab, (8..40).map(get)), (11, 21));
    assert_eq!(send(lab, [command(Some("b:1".into()))]), (1, 0));
}
