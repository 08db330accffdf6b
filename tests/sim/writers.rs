//! Numbered idempotency keys: writes apply once, and leave the table when they are acknowledged.

#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, Number, SECOND, call, command, node, pass};
use copycat_engine::Refusal;
use copycat_engine::machine::encode_operation;
use copycat_engine::machine::{CompactionMode, StateMachine};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_store::{Answer, Command, Condition, Query, Store};

/// The size of the idempotency table.
const KEYS: u64 = 16;

fn start(seed: u64) -> Lab {
    let small = |id| {
        let mut node = node(id);
        node.options.settings.keys = KEYS;
        node.options.snapshot_bytes = 2000;
        node
    };
    let mut lab = Lab::new(seed, (1..=3).map(small).collect());
    pass(&mut lab, 3 * SECOND);
    lab
}

fn key(writer: u64, number: u64) -> String {
    format!("test:{writer};copycat-seq={number}")
}

fn add(writer: u64, number: u64) -> Submit {
    let add = Command::Add { key: b"sum".into(), by: 1, ttl_ms: 0, condition: Condition::Always };
    let mut submit = command(&add);
    if let Submit::Command { key: name, .. } = &mut submit {
        *name = Some(key(writer, number));
    }
    submit
}

fn acknowledge(writer: u64, number: u64) -> Submit {
    let command = Command::Acknowledge { keys: vec![key(writer, number)] };
    Submit::command(encode_operation(&command), CompactionMode::Default)
}

fn sum(lab: &Lab, id: u64) -> usize {
    let store = lab.engine(id).executor::<Store>().unwrap().machine();
    let Answer::Value { item, .. } = store.query(Query::Get { key: b"sum".into() }) else {
        panic!("no value")
    };
    String::from_utf8(item.unwrap().value).unwrap().parse().unwrap()
}

/// Retries a request until it succeeds, and ignores the answers to others.
fn insist(lab: &mut Lab, submit: &Submit) {
    let is_done = (0..20).any(|_| {
        lab.ask(1, Number(0), Request::Submit(submit.clone()), SECOND);
        let own = |_| pass(lab, SECOND / 100).into_iter().find(|(number, _)| *number == 0);
        (0..200).find_map(own).unwrap().1.is_ok()
    });
    assert!(is_done, "{submit:?} is refused");
}

#[test]
fn late_copies_and_power_cuts_repeat_no_write() {
    for seed in 0..8 {
        let mut lab = start(seed);
        let (mut rng, mut sent, mut writer) = (lab.rng.fork(), Vec::new(), 0);
        for number in 1..=20 * KEYS {
            sent.push(add(writer, number));
            let old = usize::try_from(rng.below(number)).unwrap();
            for copy in [&sent[old], sent.last().unwrap()] {
                lab.ask(1 + rng.below(3), Number(1), Request::Submit(copy.clone()), SECOND);
            }
            if rng.below(20) == 0 {
                pass(&mut lab, rng.below(9000));
                let id = 1 + rng.below(3);
                lab.kill(id);
                lab.node(id).disk.crash(&mut || rng.next_u64());
                lab.start(id);
            }
            insist(&mut lab, sent.last().unwrap());
            if rng.below(3) == 0 {
                insist(&mut lab, &acknowledge(writer, number));
                writer += rng.below(2);
            }
        }
        pass(&mut lab, 5 * SECOND);
        assert_eq!([1, 2, 3].map(|id| sum(&lab, id)), [sent.len(); 3], "seed {seed}");
    }
}

#[test]
fn full_table_admits_the_writers_that_it_has() {
    let mut lab = start(1);
    let refused = (0..=KEYS).find(|&writer| call(&mut lab, add(writer, 1)).is_err()).unwrap();
    let second = call(&mut lab, add(0, 2)).unwrap().index;
    call(&mut lab, acknowledge(0, 1)).unwrap();
    assert_eq!(call(&mut lab, add(0, 2)).unwrap().index, second, "it was not acknowledged");
    assert_eq!(
        call(&mut lab, add(refused, 1)),
        Err(Refusal::Overloaded(Some(copycat_protocol::limits::Limit::Keys)))
    );
    call(&mut lab, acknowledge(0, 2)).unwrap();
    call(&mut lab, add(refused, 1)).unwrap();
}
