//! Values that are large enough to stay in the buffers of their frames, through power cuts,
//! snapshots and compactions. They are too costly for the general simulation.

#![allow(clippy::unwrap_used)]

use copycat_engine::machine::{MachineType, StateMachine, encode_operation};
use copycat_engine::requests::Request;
use copycat_engine::sessions::Submit;
use copycat_engine::{Index, Options, Payload};
use copycat_sim::{Cluster, News, Nobody, Node};
use copycat_storage::MemDisk;
use copycat_store::{Command, Condition, Store};
use std::collections::BTreeMap;

type Lab = Cluster<MemDisk, Nobody, ()>;

/// Sizes in bytes: of a value that is copied, one that shares its frame, and two that a store
/// without a log would share as well.
const SIZES: [usize; 4] = [1000, 64 << 10, 768 << 10, 1 << 20];
const SECOND: u64 = 1_000_000;

fn start(seed: u64) -> Lab {
    let options = Options { snapshot_bytes: 3 << 20, ..Options::default() };
    let node = |id| Node {
        segment_size: 2 << 20,
        ..Node::new(
            id,
            MemDisk::new(),
            options.clone(),
            MachineType::new(|| Store::with_changes(2 << 20)),
        )
    };
    let mut lab = Lab::new(seed, (1..=3).map(node).collect());
    pass(&mut lab, 3 * SECOND);
    lab
}

/// Lets microseconds pass. Returns the index of a put that was acknowledged meanwhile.
fn pass(lab: &mut Lab, time: u64) -> Option<Index> {
    let (end, mut acknowledged) = (lab.time + time, None);
    while let Some(news) = lab.next(end) {
        match news {
            News::Failed(id, fatal) => panic!("server {id}: {fatal}"),
            News::Answer(_, Ok(reply)) => acknowledged = Some(reply.index),
            _ => {}
        }
    }
    acknowledged
}

/// Asks the leader for a put, and returns the command's buffer.
fn put(lab: &mut Lab, key: u8, value: Vec<u8>) -> Payload {
    let (key, content_type, condition) = (vec![key], String::new(), Condition::Always);
    let put = Command::Put {
        key,
        value,
        content_type,
        ttl_ms: 0,
        ephemeral: false,
        keep: false,
        condition,
    };
    let submit = Submit::command(encode_operation(&put), Store::mode(&put));
    let Submit::Command { operation, .. } = submit.clone() else { unreachable!("a command") };
    lab.ask(lab.leader().unwrap(), Nobody, Request::Submit(submit), 2 * SECOND);
    operation
}

#[test]
fn no_buffer_is_kept_for_a_value_in_the_log() {
    let mut lab = start(1);
    let kept = SIZES.map(|size| {
        let buffer = put(&mut lab, 0, vec![7; size]);
        pass(&mut lab, SECOND).unwrap();
        // A buffer is copied for this only if somebody else has it.
        let (address, vector) = (buffer.as_ptr(), Vec::from(buffer));
        address != vector.as_ptr()
    });
    assert_eq!(kept, [false; 4]);
}

#[test]
fn acknowledged_values_survive_power_cuts_on_all_servers() {
    for seed in 0..4 {
        let (mut lab, mut known) = (start(seed), BTreeMap::new());
        let (mut rng, mut checked) = (lab.rng.fork(), 0);
        for (key, size) in (0..5).cycle().zip(SIZES.repeat(6)) {
            let value: Vec<u8> = (0..size / 8).flat_map(|_| rng.next_u64().to_le_bytes()).collect();
            put(&mut lab, key, value.clone());
            let early = pass(&mut lab, rng.below(5000));
            for id in 1..=3 {
                if rng.chance(1, 3) {
                    lab.kill(id);
                    lab.node(id).disk.crash(&mut || rng.next_u64());
                    lab.start(id);
                }
            }
            match pass(&mut lab, 5 * SECOND).or(early) {
                Some(version) => known.insert(key, (version, value)),
                None => known.remove(&key),
            };
            for id in 1..=3 {
                let store = lab.engine(id).executor::<Store>().unwrap().machine();
                for (&key, (version, value)) in &known {
                    let is_there = store.value_of(&[key], *version).as_ref() == Some(value);
                    assert!(is_there, "seed {seed}: server {id} lacks the put at {version}");
                    checked += 1;
                }
            }
        }
        let segments = lab.engine(1).storage().segments();
        assert!(checked > 150 && segments.iter().any(|it| it.holes > 0), "seed {seed}: {checked}");
    }
}
