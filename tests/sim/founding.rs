//! A cluster serves nobody before the configuration that gives it its id and its feature level.

#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, Number, SECOND, node, put};
use copycat_engine::machine::{Ask, encode_operation};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_engine::{Change, Consistency, Kind, LEVEL};
use copycat_sim::News;

fn requests() -> Vec<Request> {
    let get = encode_operation(&copycat_store::Query::Get { key: vec![1] });
    let read =
        |consistency| Request::Query { consistency, index: 0, ask: Ask::Machine(get.clone()) };
    vec![
        Request::Submit(put(1)),
        Request::Submit(Submit::Register {
            timeout_ms: 9000,
            name: String::new(),
            key: None,
            lock_delay_ms: 0,
        }),
        read(Consistency::Linearizable),
        read(Consistency::Lease),
        read(Consistency::Sequential),
        Request::Change(Change::Level(copycat_protocol::LevelChange {
            level: LEVEL,
            finalize: false,
        })),
    ]
}

/// Sends requests to each server as soon as it knows a leader. Checks the index of each answer, and
/// of each state that counts as ready.
pub(crate) fn check(mut lab: Lab) {
    let mut unasked: Vec<_> = lab.running().collect();
    let (mut open, mut lowest) = (unasked.len() * requests().len(), u64::MAX);
    while let Some(news) = lab.next(5 * SECOND) {
        if let News::Answer(_, answer) = news {
            (open, lowest) = (open - 1, lowest.min(answer.unwrap().index));
        }
        let ready = lab.running().map(|id| lab.engine(id).status()).filter(|it| it.ready);
        lowest = ready.map(|it| it.applied).fold(lowest, u64::min);
        if let Some(at) = unasked.iter().position(|&id| lab.engine(id).leader().is_some()) {
            let id = unasked.remove(at);
            requests().into_iter().for_each(|it| lab.ask(id, Number(0), it, 3 * SECOND));
        }
    }
    assert_eq!(open, 0);
    assert!(lab.running().all(|id| lab.engine(id).status().ready));
    let log = lab.engine(1).storage();
    let entries = (log.contiguous_from()..=lowest).filter_map(|index| log.get(index).unwrap());
    let last = entries.rev().find(|entry| entry.kind == Kind::Configuration as u8);
    let last = last.unwrap_or_else(|| panic!("served at {lowest}, before any configuration"));
    let founding: copycat_engine::Configuration = copycat_engine::decode(last.data).unwrap();
    assert_eq!((founding.cluster, founding.feature_level.used), (lab.node(1).cluster(), LEVEL));
}

#[test]
fn new_cluster_serves_only_after_its_founding() {
    for seed in 0..12 {
        check(Lab::new(seed, (1..=1 + seed % 3).map(node).collect()));
    }
}
