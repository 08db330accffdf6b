//! The checks of a snapshot's contents, and the things that must wait for its load.

use super::super::laggards::{behind, hop, write};
use super::super::put;
use super::rights::administer;
use super::{Lab, assert_has, started, three};
use copycat_engine::machine::{Ask, Executor, GREAT_EFFORT, SnapshotError, encode_operation};
use copycat_engine::{Message, Options};
use copycat_protocol::access::{ANONYMOUS, AccessChange, NewToken};
use copycat_store::{Command, Condition, Query, Store};

#[test]
fn loading_member_accepts_no_token_by_its_old_state() {
    let lab = &mut three();
    lab.node(1).options.lent_effort = GREAT_EFFORT;
    lab.run("crash 1; start 1; beat");
    let old = administer(lab, AccessChange::Enable([1; 32]));
    let query = encode_operation(&Query::Get { key: b"a".into() });
    let read = |lab: &mut Lab, token: u64| {
        lab.trace.clear();
        lab.ask(1, Ask::Machine(query.clone()).by(token));
        let at_once = lab.running(1).answer_now::<Store>(0, &[token], &query).is_some();
        assert_eq!(at_once, lab.trace.contains("(Sequential)"));
        lab.trace.clone()
    };
    lab.run("beat");
    assert_has(&read(lab, old), "nothing (Sequential)");

    let cut_off = lab.nodes.remove(&1).expect("a member");
    let new = administer(lab, AccessChange::CreateToken(NewToken::admin([2; 32])));
    administer(lab, AccessChange::Revoke(old));
    lab.take_snapshot(3);
    lab.nodes.insert(1, cut_off);
    let snapshot = lab.running(3).storage().snapshot().expect("a snapshot").into();
    lab.send(3, 1, Message::Offer { snapshot });
    lab.run("deliver; work 1; done 1; flush 1");
    let job = lab.running(1).lend().expect("it goes on").expect("a load");
    assert!(lab.running(1).is_loading() && lab.running(1).access().is_none());
    for token in [old, new, ANONYMOUS] {
        assert_has(&read(lab, token), "Behind");
    }

    lab.running(1).take_back(job.run()).expect("it goes on");
    lab.run("beat");
    for (token, answer) in [(old, "BadToken"), (new, "(Sequential)"), (ANONYMOUS, "NoToken")] {
        assert_has(&read(lab, token), answer);
    }
}

#[test]
fn passive_member_gets_its_vote_only_after_its_load() {
    let lab = &mut behind(4, (5, 20), Options { lent_effort: GREAT_EFFORT, ..Options::default() });
    let job = (0..600).find_map(|_| {
        hop(lab);
        lab.running(4).lend().expect("it goes on")
    });
    let configuration = lab.running(3).configuration().index;
    lab.order(&format!("turn 3 4 active {configuration}"));
    write(lab, 40);
    assert!(!lab.running(3).configuration().is_voter(4));
    lab.running(4).take_back(job.expect("it installs").run()).expect("it goes on");
    write(lab, 40);
    assert!(lab.running(3).configuration().is_voter(4));
}

#[test]
fn applying_the_first_entry_behind_a_snapshot_is_no_load() {
    let lab = &mut three();
    lab.take_snapshot(1);
    lab.node(1).options.machine_thread = true;
    lab.run("crash 1; start 1; put 3 a 1; beat; beat");
    let _job = lab.running(1).lend().expect("it goes on").expect("there are entries to apply");
    assert!(!lab.running(1).is_loading());
}

#[test]
fn value_is_not_loaded_from_the_put_of_another_key() {
    let lab = &mut started("cluster 1 leader=1; large 1 a 99; settle");
    let (bytes, _) = lab.running(1).executor::<Store>().expect("it is here").freeze().write();
    for key in ["a", "b"] {
        let put = put(key, &"x".repeat(99), 0, Condition::Always);
        for command in [put.clone(), Command::Batch(vec![put])] {
            let resolve = |_| Some(encode_operation(&command));
            let loaded = Executor::of_log(Store::default()).install(&bytes, &resolve);
            let wrong = SnapshotError::Malformed("entry 3 holds no such put".into());
            assert_eq!(loaded, if key == "a" { Ok(()) } else { Err(wrong) });
        }
    }
}

#[test]
fn feature_level_is_loaded_with_the_state() {
    let [mut first, mut second] = [(); 2].map(|()| Executor::of_log(Store::default()));
    first.raise_level(copycat_engine::LEVEL);
    let written = first.freeze().write();
    second.install(&written.0, &|_| None).expect("a snapshot");
    assert_eq!(second.freeze().write(), written);
}
