//! Leaders that keep changing, and the sessions that they must end or keep.
#![allow(clippy::unwrap_used)]

use crate::lab::{Lab, Number, SECOND, call, node, pass};
use copycat_engine::Change;
use copycat_engine::requests::Request;
use copycat_engine::sessions::{KeepAlive, Submit};
use copycat_store::Store;

const TIMEOUT: u64 = 30 * SECOND;

fn three(seed: u64) -> Lab {
    let mut lab = Lab::new(seed, (1..=3).map(node).collect());
    pass(&mut lab, 3 * SECOND);
    lab
}

fn register(lab: &mut Lab) -> u64 {
    let register = Submit::Register {
        timeout_ms: TIMEOUT / 1000,
        name: String::new(),
        key: None,
        lock_delay_ms: 0,
    };
    let index = call(lab, register).unwrap().index;
    pass(lab, SECOND / 5);
    index
}

fn is_open(lab: &Lab, session: u64) -> bool {
    let has = |id| lab.engine(id).executor::<Store>().unwrap().sessions().is_open(session);
    lab.running().all(has)
}

fn keep_alive(lab: &mut Lab, session: u64) {
    let at = lab.running().find(|&id| !lab.is_paused(id)).unwrap();
    let renewal =
        KeepAlive { session, sequence: 0, event_index: 0, alive: true, server: 0, poll: false };
    lab.ask(at, Number(0), Request::Submit(Submit::KeepAlive(renewal)), 5 * SECOND);
}

#[test]
fn dead_session_expires_and_live_one_stays_while_leaders_keep_failing() {
    for seed in 0..20 {
        let mut lab = three(seed);
        let begin = lab.time;
        let (dead, live) = (register(&mut lab), register(&mut lab));
        let mut renewed = begin;
        while lab.time < begin + 4 * TIMEOUT {
            if let Some(leader) = lab.leader() {
                lab.pause(leader, 2 * SECOND);
            }
            for _ in 0..lab.rng.range(4, 12) {
                if lab.time >= renewed + TIMEOUT / 3 {
                    keep_alive(&mut lab, live);
                    renewed = lab.time;
                }
                pass(&mut lab, SECOND);
                assert!(lab.time >= begin + TIMEOUT || is_open(&lab, dead), "seed {seed}: early");
                assert!(is_open(&lab, live), "seed {seed}");
            }
        }
        assert!(lab.engine(1).status().term > 8 && !is_open(&lab, dead), "seed {seed}");
    }
}

#[test]
fn outages_do_not_count_against_a_session() {
    let mut lab = three(1);
    let session = register(&mut lab);
    for _ in 0..4 {
        (1..=3).for_each(|id| lab.kill(id));
        pass(&mut lab, 2 * TIMEOUT);
        (1..=3).for_each(|id| lab.start(id));
        pass(&mut lab, 4 * SECOND);
        assert!(is_open(&lab, session));
    }
}

#[test]
fn preferred_leader_on_a_flapping_link_leads_again_only_once_it_is_steady() {
    for seed in 0..10 {
        let mut lab = three(seed);
        let configuration = lab.engine(1).configuration().index;
        let change = Change::Priority { id: 1, priority: 9, configuration };
        lab.ask(1, Number(0), Request::Change(change), SECOND);
        pass(&mut lab, 15 * SECOND);
        assert_eq!(lab.leader(), Some(1));
        let term = lab.engine(1).status().term;
        for _ in 0..10 {
            lab.pause(1, 3 * SECOND);
            pass(&mut lab, 15 * SECOND);
        }
        let terms = lab.engine(1).status().term - term;
        assert!(terms <= 7, "seed {seed}: {terms} terms");
        pass(&mut lab, 60 * SECOND);
        assert_eq!(lab.leader(), Some(1), "seed {seed}");
    }
}
