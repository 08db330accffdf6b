//! The etcd API in a cluster: against a model through power cuts, installs and compactions, and its
//! leases through elections and full disks.

#![allow(clippy::unwrap_used)]

mod model;

use crate::history::{extended, heads, insist, value};
use crate::lab::{Lab, SECOND, call, node, pass};
use copycat_engine::machine::{Ask, CompactionMode, MachineType, Outcome as Answered};
use copycat_engine::machine::{decode_operation, encode_operation};
use copycat_engine::sessions::Submit;
use copycat_engine::{Options, Refusal};
use copycat_protocol::store::etcd::*;
use copycat_protocol::store::history;
use copycat_sim::Node;
use copycat_storage::MemDisk;
use copycat_store::Store;
use copycat_testkit::Rng;
use model::Model;
use std::collections::BTreeSet;

/// A TTL in seconds that outlasts a test.
const TTL: i64 = 100_000;

pub(crate) fn submit(command: Command) -> Submit {
    Submit::command(
        encode_operation(&copycat_store::Command::Etcd(command)),
        CompactionMode::Default,
    )
}

/// Retries a command until it is applied once. Returns its index and its reply.
fn execute(lab: &mut Lab, command: Command) -> (i64, Reply) {
    let mut submit = submit(command);
    if let Submit::Command { key, .. } = &mut submit {
        *key = Some(lab.time.to_string());
    }
    let answer = (0..20).find_map(|_| call(lab, submit.clone()).ok()).expect("an answer");
    let Answered::Output(bytes) = answer.output else { panic!("{answer:?}") };
    let Some(copycat_store::Output::Etcd(reply)) = decode_operation(&bytes) else {
        panic!("no reply")
    };
    (answer.index.cast_signed(), reply)
}

fn read(lab: &Lab, id: u64, query: Query) -> Reply {
    let ask = Ask::Machine(encode_operation(&copycat_store::Query::Etcd(query)));
    let answer = lab.engine(id).executor::<Store>().unwrap().ask(&ask);
    let Some(Answered::Output(bytes)) = answer else { panic!("{answer:?}") };
    let Some(copycat_store::Answer::Etcd(reply)) = decode_operation(&bytes) else {
        panic!("no reply")
    };
    reply
}

fn all() -> Keys {
    Keys { key: vec![0], range_end: vec![0] }
}

fn keys(rng: &mut Rng) -> Keys {
    let key = rng.below(9).to_string().into();
    match rng.below(6) {
        0 => Keys { key, range_end: vec![0] },
        1 | 2 => Keys { key, range_end: rng.below(10).to_string().into() },
        _ => Keys { key, range_end: Vec::new() },
    }
}

fn operation(rng: &mut Rng, depth: u64) -> Operation {
    match rng.below(11 - depth * 2) {
        0 => Operation::Range(Range { keys: keys(rng), limit: 3, ..Range::default() }),
        1 => Operation::Delete { keys: keys(rng), prev_kv: true },
        2..7 => {
            let ignore_value = depth == 0 && rng.chance(1, 4);
            let value = value(rng.below(100_000_000), if rng.chance(1, 3) { 0 } else { 200 });
            Operation::Put(Put {
                key: keys(rng).key,
                value: if ignore_value { Vec::new() } else { value },
                lease: rng.below(6).saturating_sub(3).cast_signed(),
                prev_kv: rng.chance(1, 2),
                ignore_value,
                ignore_lease: false,
            })
        }
        _ => {
            let (result, target) = (Relation::Greater, Target::Version(0));
            let compare = vec![Compare { keys: keys(rng), result, target }];
            let mut branch = || (0..=rng.below(3)).map(|_| operation(rng, depth + 1)).collect();
            Operation::Txn { compare, success: branch(), failure: branch() }
        }
    }
}

fn command(rng: &mut Rng, revision: i64) -> Command {
    let id = 1 + rng.below(2).cast_signed();
    match rng.below(16) {
        0 => Command::Compact(1 + rng.below(revision.cast_unsigned() + 1).cast_signed()),
        1 | 2 => Command::Grant { id, ttl: TTL },
        3 => Command::Revoke(id),
        4 if revision % 2 == 0 => Command::KeepAlive(id),
        4 => Command::KeepAlives(vec![id, 3, 1]),
        _ => {
            let mut drawn = std::iter::repeat_with(|| operation(rng, 0));
            Command::Kv(drawn.find(|it| it.validate().is_ok()).unwrap())
        }
    }
}

/// Compares a server's keys at each index, its events and its leases with the model.
fn compare(lab: &Lab, id: u64, model: &mut Model, seed: u64) {
    for revision in 0..=model.revision() + 1 {
        let limit = 1 + revision % 12;
        let range = Operation::Range(Range { keys: all(), revision, limit, ..Range::default() });
        let found = read(lab, id, Query::Kv(range.clone()));
        assert_eq!(found, model.apply(&Command::Kv(range), 0), "seed {seed} at {revision}");
    }
    let (mut start, mut found) = (model.compacted.max(1), Vec::new());
    while start <= model.revision() {
        let page = read(lab, id, Query::Events { keys: all(), start, prev_kv: true, bytes: 700 });
        let Ok(Response::Events { events, through }) = page.result else { panic!("{page:?}") };
        assert!(through >= start);
        found.extend(events);
        start = through + 1;
    }
    assert!(found.is_sorted_by_key(|event| event.kv.mod_revision));
    found.sort_by_key(|event| (event.kv.mod_revision, event.kv.key.clone()));
    assert_eq!(found, model.events(), "seed {seed}");
    let Ok(Response::Leases(ids)) = read(lab, id, Query::Leases).result else { panic!("no list") };
    assert_eq!(BTreeSet::from_iter(ids), model.leases, "seed {seed}");
}

fn run(seed: u64) {
    let snapshot_bytes = if seed.is_multiple_of(4) { 1 << 30 } else { 2000 };
    let mut options = Options { snapshot_bytes, ..Options::default() };
    // Kept answers have values in them, which must be gone before the disks are searched.
    options.settings.idempotency_window = std::time::Duration::from_secs(20);
    let node = |id| Node {
        segment_size: 16 * 1024,
        ..Node::new(id, MemDisk::new(), options.clone(), MachineType::new(Store::default))
    };
    let mut lab = Lab::new(seed, (1..=3).map(node).collect());
    pass(&mut lab, 3 * SECOND);
    let (mut rng, mut model) = (lab.rng.fork(), Model::new());
    for _ in 0..100 {
        let command = command(&mut rng, model.revision());
        let (index, reply) = execute(&mut lab, command.clone());
        assert_eq!(reply, model.apply(&command, index), "seed {seed}: {command:?}");
        pass(&mut lab, rng.below(SECOND / 2));
        // The server stays down until the next fault, so that it may need a snapshot.
        if rng.chance(1, 12) {
            (1..=3).for_each(|id| lab.start(id));
            let id = 1 + rng.below(3);
            lab.kill(id);
            lab.node(id).disk.crash(&mut || rng.next_u64());
            lab.start(1);
        }
    }
    (1..=3).for_each(|id| lab.start(id));
    pass(&mut lab, 25 * SECOND);
    (1..=3).for_each(|id| compare(&lab, id, &mut model, seed));
    insist(&mut lab, extended(history::Command::Compact(model.revision().cast_unsigned())));
    pass(&mut lab, 15 * SECOND);
    let live = model.at(model.revision()).values().map(|kv| kv.value.trim_ascii().to_vec());
    let live: BTreeSet<_> = live.collect();
    (1..=3).for_each(|id| assert_eq!(heads(&lab.node(id).disk), live, "seed {seed}"));
}

#[test]
fn replies_events_and_disks_match_the_model() {
    (0..40).for_each(run);
}

fn leased_put(key: u64, lease: i64) -> Command {
    let (key, value) = (key.to_string().into(), vec![1; 10_000]);
    Command::Kv(Operation::Put(Put { key, value, lease, ..Put::default() }))
}

#[test]
fn lease_survives_elections_and_expires_without_keep_alives() {
    let mut lab = Lab::new(1, (1..=3).map(node).collect());
    pass(&mut lab, 3 * SECOND);
    execute(&mut lab, Command::Grant { id: 7, ttl: 4 });
    let (written, _) = execute(&mut lab, leased_put(1, 7));
    for round in 0..12 {
        if round % 6 == 0 {
            (1..=3).for_each(|id| lab.kill(id));
            pass(&mut lab, 10 * SECOND);
            (1..=3).for_each(|id| lab.start(id));
        }
        let renewal =
            if round < 4 { Command::KeepAlive(7) } else { Command::KeepAlives(vec![8, 7]) };
        let response = execute(&mut lab, renewal).1.result.unwrap();
        assert!(round < 4 || response == Response::Renewed(vec![None, Some(4)]));
        pass(&mut lab, 2 * SECOND);
    }
    pass(&mut lab, 3 * SECOND);
    assert_eq!(execute(&mut lab, Command::KeepAlive(7)).1.result, Err(Error::LeaseNotFound));
    let query = Query::Events { keys: all(), start: written + 1, prev_kv: true, bytes: 1 };
    let Ok(Response::Events { events, .. }) = read(&lab, 2, query).result else { panic!("lost") };
    assert!(
        matches!(&events[..], [Event { is_delete: true, prev_kv: Some(kv), .. }] if kv.lease == 7)
    );
}

#[test]
fn keep_alives_and_deletes_pass_a_full_disk_and_free_it() {
    let mut lab = Lab::new(1, vec![node(1)]);
    lab.node(1).disk.set_capacity(Some(1 << 20));
    pass(&mut lab, SECOND);
    execute(&mut lab, Command::Grant { id: 7, ttl: TTL });
    let delete = Command::Kv(Operation::Delete { keys: all(), prev_kv: false });
    for freeing in [delete, Command::Revoke(7)] {
        let refusal = (0..200).find_map(|key| call(&mut lab, submit(leased_put(key, 7))).err());
        assert_eq!(refusal, Some(Refusal::StorageFull));
        call(&mut lab, submit(Command::KeepAlive(7))).unwrap();
        call(&mut lab, submit(freeing)).unwrap();
        pass(&mut lab, 20 * SECOND);
        call(&mut lab, submit(leased_put(0, 0))).unwrap();
    }
}
