//! The first elections of servers that were restored at different indexes.
//! `COPYCAT_RESTORE_SEEDS` sets the number of random runs.

#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, Number, SECOND, alone, call, command, node, pass, put, session};
use copycat_engine::encode;
use copycat_engine::machine::{Outcome, encode_operation, renumber_state, restored};
use copycat_engine::requests::Request;
use copycat_sim::{Node, bootstrap};
use copycat_storage::{MemDisk, Meta, renumber_snapshot};
use copycat_store::{Command, Condition, Output, Store};
use copycat_testkit::Rng;

/// Restores one of `size` servers from the snapshot of another cluster.
fn restore(old: &Lab, id: u64, size: u64, index: u64) -> Node<MemDisk, Number> {
    let (source, node) = (old.node(1), node(id));
    let (mut from, mut to) = (source.open(), node.open());
    let stream = from.stream().unwrap();
    let file = stream.chunk(0, 1 << 20).unwrap().to_vec();
    let file = renumber_snapshot(file, index, |payload| {
        let start = 4 + u32::from_le_bytes(*payload.first_chunk()?) as usize;
        renumber_state(payload, start, index)?;
        restored::mark(payload, start)
    });
    let mut incoming = to.receive(&file.unwrap()).unwrap();
    for reference in from.snapshot_references() {
        to.stage(&mut incoming, from.get(reference.index).unwrap().unwrap()).unwrap();
    }
    let staged = to.received(incoming).unwrap().run().unwrap();
    assert!(to.install(staged).is_ok());
    to.set_meta(Meta { server: id, term: stream.info().term, origin: 1, ..to.meta().clone() });
    let mut configuration = bootstrap(1..=size);
    let level = &mut configuration.feature_level;
    (level.allowed, level.used) = (copycat_engine::LEVEL, copycat_engine::LEVEL);
    to.set_configuration(encode(&(stream.info().index, configuration)));
    to.flush_now().unwrap();
    node
}

/// Disturbs each leader in its first milliseconds. Returns the keys of the acknowledged writes.
fn disturb(lab: &mut Lab, size: u64, rng: &mut Rng) -> Vec<u64> {
    let mut answers = Vec::new();
    for key in 1..=8 {
        let end = lab.time + 3 * SECOND;
        while lab.leader().is_none() && lab.time < end {
            answers.extend(pass(lab, 500));
        }
        let leader = lab.leader();
        (1..=size).for_each(|id| lab.start(id));
        lab.ask(leader.unwrap_or(1), Number(key), Request::Submit(put(key)), SECOND);
        lab.cut(leader.unwrap_or(1), 1 + rng.below(size));
        let span = 1000 << rng.below(9);
        answers.extend(pass(lab, rng.below(span)));
        for id in (1..=size).filter(|&id| Some(id) != leader).chain(leader) {
            match rng.below(if Some(id) == leader { 3 } else { 12 }) {
                0 => lab.pause(id, rng.below(2 * SECOND)),
                fault @ (1 | 2) => {
                    lab.kill(id);
                    lab.node(id).disk.crash(&mut || rng.next_u64());
                    if fault == 1 {
                        lab.start(id);
                    }
                }
                _ => {}
            }
        }
    }
    (1..=size).for_each(|id| lab.start(id));
    answers.extend(pass(lab, 10 * SECOND));
    answers.into_iter().filter(|(_, answer)| answer.is_ok()).map(|(key, _)| key).collect()
}

fn run(old: &Lab, session: u64, seed: u64) {
    let (mut rng, size) = (Rng::new(seed), [3, 3, 5][usize::try_from(seed % 3).unwrap()]);
    let step = [1, 1000][usize::from(seed.is_multiple_of(2))];
    let nodes = (1..=size).map(|id| restore(old, id, size, 100 + step * rng.below(8)));
    let mut lab = Lab::new(seed, nodes.collect());
    let written = disturb(&mut lab, size, &mut rng);
    let all: Vec<_> = (1..=size).map(|id| lab.engine(id).status()).collect();
    let state = |id| lab.engine(id).executor::<Store>().unwrap();
    assert!(all.iter().all(|it| it.ready && !it.lost_log), "seed {seed}: {all:?}");
    for id in 1..=size {
        let [own, first] = [id, 1].map(|id| (state(id).applied(), state(id).digest()));
        assert_eq!(own, first, "seed {seed}");
        assert!(!state(id).sessions().is_open(session), "seed {seed}");
    }
    for key in written.into_iter().chain([0]) {
        assert!(delete(&mut lab, key), "seed {seed}");
    }
}

/// Deletes a key, and returns whether it existed.
fn delete(lab: &mut Lab, key: u64) -> bool {
    let absent = Outcome::Output(encode_operation(&Output::ConditionFailed { version: None }));
    let delete = Command::Delete { key: key.to_be_bytes().into(), condition: Condition::Exists };
    call(lab, command(&delete)).unwrap().output != absent
}

/// Returns a stopped cluster whose snapshot has key 0 and this session.
fn backed_up() -> (Lab, u64) {
    let mut old = alone();
    let session = session(&mut old);
    call(&mut old, put(0)).unwrap();
    assert!(old.engine(1).executor::<Store>().unwrap().sessions().is_open(session));
    assert!(old.node_mut(1).engine_mut().request_snapshot());
    pass(&mut old, SECOND);
    old.kill(1);
    (old, session)
}

#[test]
fn restored_servers_converge_through_crashes_and_cuts() {
    let (old, session) = backed_up();
    let seeds = crate::seeds::setting("COPYCAT_RESTORE_SEEDS").unwrap_or(100);
    (0..seeds).for_each(|seed| run(&old, session, seed));
}

/// Restores three servers, at indexes that rise with their ids.
fn three(old: &Lab, seed: u64) -> Lab {
    Lab::new(seed, (1..=3).map(|id| restore(old, id, 3, 100 * id)).collect())
}

#[test]
fn restored_cluster_serves_only_after_its_founding() {
    let (old, _) = backed_up();
    (0..8).for_each(|seed| crate::founding::check(three(&old, seed)));
}

#[test]
fn majority_elects_a_leader_after_the_first_one_made_a_voter_discard_its_snapshot() {
    let (old, _) = backed_up();
    for seed in 0..60 {
        let mut lab = three(&old, seed);
        lab.kill(3);
        while lab.leader() != Some(2) {
            lab.next(10 * SECOND).unwrap();
        }
        lab.kill(1);
        lab.start(3);
        while lab.engine(3).storage().last_index() > 0 {
            lab.next(10 * SECOND).unwrap();
        }
        pass(&mut lab, seed * seed * 50);
        lab.kill(2);
        if seed % 2 == 1 {
            pass(&mut lab, SECOND);
            lab.kill(3);
            lab.start(3);
        }
        lab.start(1);
        pass(&mut lab, 10 * SECOND);
        assert!([1, 3].iter().all(|&id| lab.engine(id).status().ready), "seed {seed}");
        assert!(delete(&mut lab, 0), "seed {seed}");
    }
}

#[test]
fn servers_that_discarded_their_snapshots_do_not_elect_each_other() {
    let (old, _) = backed_up();
    let nodes: Vec<_> = (1..=3).map(|id| restore(&old, id, 3, 100)).collect();
    for node in &nodes[1..] {
        let mut storage = node.open();
        storage.give_up().unwrap();
        storage.set_meta(Meta { lost: false, ..storage.meta().clone() });
        storage.flush_now().unwrap();
    }
    let mut lab = Lab::new(1, nodes);
    lab.kill(1);
    pass(&mut lab, 5 * SECOND);
    assert_eq!(lab.leader(), None);
    lab.start(1);
    pass(&mut lab, 5 * SECOND);
    assert!(delete(&mut lab, 0));
}
