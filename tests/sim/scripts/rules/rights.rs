//! The rights that a leader checks before it logs a request, and all servers when they apply it.

use super::super::put;
use super::{Lab, assert_has, assert_lacks, started};
use copycat_engine::machine::{Ask, Executor, Outcome, encode_operation};
use copycat_engine::sessions::{KeepAlive, Submit};
use copycat_protocol::access::{
    AccessChange, AccessError, ClusterRight, ForwardedCaller, MEMBER, NewToken, Right, Role,
    Rotation, Rule,
};
use copycat_store::{Command, Condition, LockMode, Operation, Predicate, Query, Store};

/// Submits a request to server 3, and returns the trace.
pub(super) fn request(lab: &mut Lab, token: impl Into<ForwardedCaller>, submit: Submit) -> String {
    lab.trace.clear();
    lab.submit(3, submit.by(token));
    lab.run("settle");
    lab.trace.clone()
}

/// Changes the roles or tokens, and returns the index of the entry.
pub(super) fn administer(lab: &mut Lab, change: AccessChange) -> u64 {
    assert_has(&request(lab, MEMBER, Submit::Access(change.into())), "done");
    lab.running(3).applied()
}

/// Returns a role that writes below `w` and reads below `r`.
fn tenant(sessions: bool) -> AccessChange {
    let rule = |(byte, right)| Rule { prefix: vec![byte], keys: Some(right), locks: Some(right) };
    let rules = [(b'w', Right::Write), (b'r', Right::Read)].map(rule).into();
    AccessChange::PutRole("tenant".into(), Role { rules, sessions, ..Role::default() })
}

pub(super) fn register() -> Submit {
    Submit::Register { timeout_ms: 60_000, name: String::new(), key: None, lock_delay_ms: 0 }
}

/// Returns a server, and the token and the session of each of two tenants.
pub(super) fn tenants() -> (Lab, [(u64, u64); 2]) {
    let mut lab = started("cluster 3 leader=3");
    administer(&mut lab, AccessChange::Enable([1; 32]));
    administer(&mut lab, tenant(true));
    let both = [2, 3].map(|byte| {
        let new = NewToken { roles: vec!["tenant".into()], ..NewToken::admin([byte; 32]) };
        let token = administer(&mut lab, AccessChange::CreateToken(new));
        assert_has(&request(&mut lab, token, register()), "Registered");
        (token, lab.running(3).applied())
    });
    (lab, both)
}

fn command(session: u64, command: &Command) -> Submit {
    let operation = encode_operation(command).into();
    Submit::Command { operation, mode: 0, session, sequence: 0, key: None }
}

pub(super) fn write(session: u64, key: &str) -> Submit {
    command(session, &put(key, "", 0, Condition::Always))
}

fn revoke(session: u64) -> Submit {
    command(0, &Command::Revoke { lock: b"w".into(), session })
}

fn transaction(tested: &str, deleted: &str) -> Submit {
    let condition = Predicate::Exists { key: tested.into(), exists: false };
    let otherwise = vec![Operation::Delete { key: deleted.into() }];
    command(0, &Command::Transaction { condition, then: vec![], otherwise, max_bytes: 100 })
}

fn state(lab: &mut Lab) -> &Executor<Store> {
    lab.running(3).executor().expect("it is here")
}

#[test]
fn request_is_logged_only_with_all_rights_that_it_needs() {
    let (mut lab, [(token, own), (_, foreign)]) = tenants();
    let alive = |session| Submit::KeepAlive(KeepAlive { session, ..KeepAlive::default() });
    let lock = |name: &str| {
        let mode = LockMode::Exclusive;
        command(own, &Command::Lock { lock: name.into(), mode, wait_ms: 0, queue: false })
    };
    let close = |session| Submit::Unregister { session };
    for (allowed, refused, why) in [
        (write(0, "w"), write(0, "r"), "Keys(Write)"),
        (transaction("r", "w"), transaction("x", "w"), "Keys(Read)"),
        (transaction("w", "w"), transaction("r", "r"), "Keys(Write)"),
        (lock("w"), lock("r"), "Locks(Write)"),
        (write(own, "w"), write(foreign, "w"), "ForeignSession"),
        (alive(own), alive(foreign), "ForeignSession"),
        (revoke(own), revoke(foreign), "Cluster(Admin)"),
        (close(own), close(foreign), "Cluster(Admin)"),
        // The lock delay of a session that has ended protects others from its owner.
        (register(), revoke(own), "Cluster(Admin)"),
    ] {
        let before = lab.running(3).applied();
        assert_has(&request(&mut lab, token, refused), why);
        assert_eq!(lab.running(3).storage().last_index(), before, "{why}");
        assert_lacks(&request(&mut lab, token, allowed), "Access(");
        assert!(lab.running(3).applied() > before, "{why}");
    }
    assert_has(&request(&mut lab, token, write(own, "w")), "Session(");
    assert_eq!(state(&mut lab).owner(own), 0);
}

#[test]
fn request_that_is_logged_behind_the_loss_of_a_right_is_refused() {
    let (_, [(token, own), _]) = tenants();
    let nothing = || AccessChange::PutRole("tenant".into(), Role::default());
    let rotate =
        |grace_ms| AccessChange::Rotate(token, Rotation { hash: [9; 32], grace_ms, ttl_ms: 0 });
    for (change, submit, answer) in [
        (rotate(60_000), write(own, "w"), "Put { created: true }"),
        (AccessChange::Revoke(token), write(0, "w"), "BadToken"),
        (AccessChange::Revoke(token), write(own, "w"), "BadToken"),
        (nothing(), write(0, "w"), "Keys(Write)"),
        (nothing(), transaction("r", "w"), "Keys(Read)"),
        (tenant(false), write(own, "w"), "Access(Sessions)"),
        (tenant(false), register(), "Access(Sessions)"),
        (tenant(false), write(0, "w"), "Put { created: true }"),
    ] {
        let (mut lab, _) = tenants();
        let before = lab.running(3).applied();
        lab.submit(3, Submit::Access(change.into()).by(MEMBER));
        assert_has(&request(&mut lab, token, submit), answer);
        assert_eq!(lab.running(3).applied(), before + 2);
    }
}

#[test]
fn leader_refuses_an_ended_secret_that_a_follower_has_accepted() {
    let (mut lab, [(token, own), _]) = tenants();
    let rotation = Rotation { hash: [9; 32], grace_ms: 0, ttl_ms: 0 };
    let secret = administer(&mut lab, AccessChange::Rotate(token, rotation));
    assert_has(&request(&mut lab, token, write(own, "w")), "BadToken");
    assert_has(
        &request(&mut lab, ForwardedCaller { token, secret, jwt: None }, write(own, "w")),
        "created: true",
    );
}

#[test]
fn retry_gets_its_first_answer_after_the_loss_of_a_right() {
    let (mut lab, [(token, _), _]) = tenants();
    let mut keyed = write(0, "w");
    let Submit::Command { key, .. } = &mut keyed else { panic!() };
    *key = Some("once".into());
    for _ in 0..2 {
        assert_has(&request(&mut lab, token, keyed.clone()), "Put { created: true }");
        administer(&mut lab, AccessChange::PutRole("tenant".into(), Role::default()));
    }
}

#[test]
fn tenant_reads_only_its_keys_and_sessions_before_and_after_a_snapshot() {
    let (mut lab, [(token, own), (_, foreign)]) = tenants();
    let mut loaded = Executor::new(Store::default());
    loaded.install(&state(&mut lab).freeze().write().0, &|_| None).expect("a snapshot");
    let get = |key: &str| Ask::Machine(encode_operation(&Query::Get { key: key.into() }));
    let events = |session| Ask::Events { session, after: None, bytes: 100 };
    for state in [state(&mut lab), &loaded] {
        for (allowed, refused, why) in [
            (get("r"), get("x"), AccessError::Keys(Right::Read)),
            (events(own), events(foreign), AccessError::ForeignSession),
            (Ask::Session(own), Ask::Session(foreign), AccessError::Cluster(ClusterRight::Read)),
        ] {
            assert!(!matches!(state.ask(&allowed.by(token)), None | Some(Outcome::Denied(_))));
            assert_eq!(state.ask(&refused.by(token)), Some(Outcome::Denied(why)));
        }
        let listed = |token| match state.ask(&Ask::Sessions { after: 0, limit: 9 }.by(token)) {
            Some(Outcome::Sessions(all)) => all.iter().map(|it| it.session).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        };
        assert_eq!([token, MEMBER].map(listed), [vec![own], vec![own, foreign]]);
    }
}

#[test]
fn roles_are_sent_only_to_a_member_that_has_other_ones() {
    let (mut lab, [(old, _), (latest, _)]) = tenants();
    let has_roles = |known| match state(&mut lab).ask(&Ask::Access { known }) {
        Some(Outcome::Output(bytes)) => String::from_utf8_lossy(&bytes).contains("tenant"),
        other => panic!("{other:?}"),
    };
    assert_eq!([None, Some(old), Some(latest)].map(has_roles), [true, true, false]);
}

#[test]
fn server_that_starts_without_a_majority_knows_the_tokens_in_its_log() {
    let lab = &mut super::three();
    let first = administer(lab, AccessChange::Enable([1; 32]));
    lab.run("crash 3; start 3");
    assert!(lab.running(3).logged_access().expect("it is read").token(first).is_some());
}

#[test]
fn tokens_and_owners_have_no_effect_once_tokens_are_off() {
    let (mut lab, [(token, own), _]) = tenants();
    administer(&mut lab, AccessChange::Disable);
    assert_has(&request(&mut lab, 0, write(own, "x")), "Put { created: true }");
    assert!(matches!(state(&mut lab).ask(&Ask::Session(own)), Some(Outcome::Sessions(_))));
    let events = Ask::Events { session: own, after: None, bytes: 100 };
    assert!(matches!(state(&mut lab).ask(&events), Some(Outcome::Events(_))));
    assert_has(&request(&mut lab, token, register()), "Registered");
    let state = state(&mut lab);
    assert_eq!(state.owner(state.applied()), 0);
}
