//! A leader's bounds on the log entries and the memory that callers can cause.

#![allow(clippy::unwrap_used)]

use crate::lab::{SECOND, alone, call, command, pass, put, session};
use copycat_engine::Refusal;
use copycat_engine::sessions::Submit;
use copycat_protocol::access::{AccessChange, ClusterRight, MEMBER, NewToken, Right, Role, Rule};
use copycat_store::{Command, Predicate, Store, Target};

const MEMORY: u64 = 64 << 10;

#[test]
fn token_without_rights_logs_nothing() {
    let with = |keys, locks| Role {
        rules: vec![Rule { prefix: "a".into(), keys, locks }],
        ..Role::default()
    };
    for (role, is_logged) in [
        (Role::default(), false),
        (Role { cluster: ClusterRight::Read, ..with(Some(Right::None), None) }, false),
        (Role { sessions: true, ..Role::default() }, true),
        (with(Some(Right::Read), None), true),
        (with(None, Some(Right::Read)), true),
    ] {
        let mut lab = alone();
        let new = NewToken { roles: vec!["user".into()], ..NewToken::admin([2; 32]) };
        let [.., token] = [
            AccessChange::Enable([1; 32]),
            AccessChange::PutRole("user".into(), role),
            AccessChange::CreateToken(new),
        ]
        .map(|it| call(&mut lab, Submit::Access(Box::new(it)).by(MEMBER)).unwrap().index);
        let (condition, then, otherwise) = (Predicate::All(Vec::new()), Vec::new(), Vec::new());
        let empty = Command::Transaction { condition, then, otherwise, max_bytes: 0 };
        let answer = call(&mut lab, command(&empty).by(token));
        assert_eq!(matches!(answer, Err(Refusal::Access(_))), !is_logged, "{answer:?}");
        assert_eq!(lab.engine(1).storage().last_index() > token, is_logged);
    }
}

#[test]
fn queued_events_fit_the_smallest_member() {
    let mut lab = alone();
    let target = Target::Prefix(Vec::new());
    let mut watch = command(&Command::Subscribe { target, values: true, limit: 1 });
    if let Submit::Command { session: of, .. } = &mut watch {
        *of = session(&mut lab);
    }
    call(&mut lab, watch).unwrap();
    (0..500).for_each(|_| assert!(call(&mut lab, put(0)).is_ok()));
    for memory in [1 << 30, MEMORY] {
        lab.node_mut(1).engine_mut().set_memory(1, memory);
        pass(&mut lab, SECOND);
        let queued = lab.engine(1).executor::<Store>().unwrap().sessions().queued_weight();
        assert_eq!(queued <= MEMORY / 8, memory == MEMORY, "{queued}");
    }
}

#[test]
fn idempotency_keys_fit_the_smallest_member() {
    let keyed = |number: u64| {
        let mut submit = put(0);
        if let Submit::Command { key, .. } = &mut submit {
            *key = Some(format!("{number:0100}"));
        }
        submit
    };
    let mut lab = alone();
    lab.node_mut(1).engine_mut().set_memory(1, MEMORY);
    let refused = (0..=MEMORY / 800).find(|&it| call(&mut lab, keyed(it)).is_err()).unwrap();
    assert!(call(&mut lab, keyed(0)).is_ok(), "a retry needs no memory");
    lab.node_mut(1).engine_mut().set_memory(1, 1 << 30);
    assert!(call(&mut lab, keyed(refused)).is_ok());
}
