//! The rights, the sessions and the idempotency keys of callers with a JWT.

use super::rights::{administer, register, request, tenants, write};
use super::{Lab, assert_has};
use copycat_engine::sessions::{KeepAlive, Submit};
use copycat_protocol::access::{
    AccessChange, ForwardedCaller, JwtCaller, NewToken, Right, Role, Rule, SubjectId,
};
use std::sync::Arc;

fn person(subject: &str, tokens: &[u64]) -> ForwardedCaller {
    let person = Some(subject.into());
    let subject = Some(SubjectId::new("https://id.example", subject));
    Arc::new(JwtCaller { tokens: tokens.into(), subject, person }).into()
}

/// Creates a token that writes below `x`, and has no sessions.
fn second_team(lab: &mut Lab) -> u64 {
    let rules = vec![Rule { prefix: b"x".into(), keys: Some(Right::Write), locks: None }];
    administer(lab, AccessChange::PutRole("x".into(), Role { rules, ..Role::default() }));
    let new = NewToken { roles: vec!["x".into()], ..NewToken::admin([7; 32]) };
    administer(lab, AccessChange::CreateToken(new))
}

fn keyed(key: &str) -> Submit {
    let mut keyed = write(0, key);
    if let Submit::Command { key, .. } = &mut keyed {
        *key = Some("once".into());
    }
    keyed
}

#[test]
fn command_loses_the_rights_of_a_token_that_is_revoked_just_before_it() {
    for (key, answer) in [("w", "created: true"), ("x", "Keys(Write)")] {
        let (mut lab, [(first, _), _]) = tenants();
        let second = second_team(&mut lab);
        let before = lab.running(3).applied();
        let revocation = Submit::Access(AccessChange::Revoke(second).into());
        lab.submit(3, revocation.by(copycat_protocol::access::MEMBER));
        assert_has(&request(&mut lab, person("ann", &[first, second]), write(0, key)), answer);
        assert_eq!(lab.running(3).applied(), before + 2);
    }
}

#[test]
fn session_belongs_to_its_subject_and_an_earlier_one_to_its_token() {
    let (mut lab, [(first, earlier), _]) = tenants();
    let second = second_team(&mut lab);
    assert_has(&request(&mut lab, person("ann", &[first]), register()), "Registered");
    let own = lab.running(3).applied();
    let keep_alive =
        |session| Submit::KeepAlive(KeepAlive { session, alive: true, ..KeepAlive::default() });
    let mut numbered = write(own, "x");
    if let Submit::Command { sequence, .. } = &mut numbered {
        *sequence = 1;
    }
    for (caller, submit, answer) in [
        (person("ann", &[first, second]), numbered, "created: true"),
        (person("ann", &[first]), write(own, "x"), "Keys(Write)"),
        (person("ann", &[first]), keep_alive(own), "KeptAlive"),
        (person("bob", &[first]), keep_alive(own), "ForeignSession"),
        (first.into(), write(own, "w"), "ForeignSession"),
        (person("bob", &[first, second]), keep_alive(earlier), "KeptAlive"),
    ] {
        assert_has(&request(&mut lab, caller, submit), answer);
    }
}

#[test]
fn retry_with_a_subject_gets_the_answer_that_its_token_was_given() {
    let (mut lab, [(token, _), _]) = tenants();
    assert_has(&request(&mut lab, token, keyed("w")), "created: true");
    let applied = lab.running(3).applied();
    assert_has(&request(&mut lab, person("ann", &[token]), keyed("w")), "created: true");
    assert_eq!(lab.running(3).applied(), applied);
}
