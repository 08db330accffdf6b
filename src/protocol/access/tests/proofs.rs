//! How long a credential acts as its token, which claims may bind one, and what a restore keeps.

use super::*;
use AccessChange::{CreateBound, NoteUses, PutIssuer, Rotate};

const BOUND: TokenId = 3;
const JWT_END: u64 = 5000;

fn put_issuer(url: &str, audience: &str, keys: &[&str]) -> AccessChange {
    let keys = Some(keys.iter().map(ToString::to_string).collect());
    PutIssuer("ci".into(), NewIssuer { url: url.into(), audience: audience.into(), keys })
}

fn binding(claims: &[(&str, &str)]) -> Binding {
    let claims = claims.iter().map(|&(name, value)| (name.into(), value.into())).collect();
    Binding { issuer: "ci".into(), claims }
}

/// Returns a table with an issuer and the token [`BOUND`], after more changes.
fn with_issuer(more: impl IntoIterator<Item = AccessChange>) -> Access {
    let bound = CreateBound(NewToken::admin([9; 32]), binding(&[("sub", "job")]));
    table([put_issuer("url", "us", &["old", "signer"]), bound].into_iter().chain(more)).unwrap()
}

fn jwt_of_signer() -> Proof {
    let table = with_issuer([]);
    let issuer = table.issuer("ci").unwrap().clone();
    let signers = vec![Signer { name: "ci".into(), issuer, key: 1 }];
    let caller = JwtCaller { tokens: vec![BOUND], subject: None, person: None }.into();
    let subject = Some("job".into());
    Proof::Jwt(Jwt { subject, end_ms: JWT_END, caller, signers, table: table.index() }.into())
}

#[test]
fn only_a_caller_with_a_jwt_has_a_subject() {
    let table = with_issuer([]);
    let token = table.find(&[1; 32]).unwrap();
    let bearer = |proof| Bearer { token: token.clone(), proof };
    assert_eq!(bearer(jwt_of_signer()).subject(), Some("job"));
    assert_eq!(bearer(Proof::Secret(0)).subject(), None);
}

#[test]
fn jwt_ends_at_its_time() {
    let table = with_issuer([]);
    let left = |wall_ms| jwt_of_signer().left_ms(&table, BOUND, 0, || wall_ms);
    assert_eq!(left(JWT_END - 7), Ok(Some(7)));
    assert_eq!(left(JWT_END), Err(AccessError::BadJwt(JwtFault::Expired)));
}

#[test]
fn jwt_ends_when_its_issuer_would_no_longer_accept_it() {
    let ended = Err(AccessError::BadJwt(JwtFault::Signature));
    for (change, expected) in [
        (put_issuer("url", "us", &["signer", "new"]), Ok(Some(JWT_END))),
        (put_issuer("url", "us", &["old", "new"]), ended),
        (put_issuer("another", "us", &["old", "signer"]), ended),
        (put_issuer("url", "them", &["old", "signer"]), ended),
    ] {
        let table = with_issuer([change.clone()]);
        assert_eq!(jwt_of_signer().left_ms(&table, BOUND, 0, || 0), expected, "{change:?}");
    }
}

#[test]
fn replaced_secret_ends_with_its_grace_period() {
    let table = table([Rotate(1, Rotation { hash: [2; 32], grace_ms: 50, ttl_ms: 0 })]).unwrap();
    let left = |proof: Proof, time| proof.left_ms(&table, 1, time, || 0);
    assert_eq!(left(Proof::Secret(0), 140), Ok(Some(10)));
    assert_eq!(left(Proof::Secret(0), 150), Err(AccessError::BadToken));
    assert_eq!(left(Proof::Secret(2), 150), Ok(None));
    assert_eq!(left(Proof::Lasting, 150), Ok(None));
}

#[test]
fn binding_needs_a_claim_that_tells_callers_apart_and_can_match() {
    let longest = "x".repeat(CLAIM_BYTES);
    let too_long = "x".repeat(CLAIM_BYTES + 1);
    let names: Vec<String> = (0..=CLAIMS).map(|number| format!("claim{number}")).collect();
    let too_many: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "x")).collect();
    let cases: [(&[(&str, &str)], bool); 14] = [
        (&[("sub", "job")], true),
        (&[("aud", "us"), ("sub", "job")], true),
        (&[("sub", &longest)], true),
        (&too_many[1..], true),
        (&[], false),
        (&[("aud", "us")], false),
        (&[("iss", "url"), ("typ", "JWT")], false),
        (&[("sub", "")], false),
        (&[("sub", "repo:*")], false),
        (&[("sub", "job ")], false),
        (&[("sub", "j\nb")], false),
        (&[(" sub", "job")], false),
        (&[("sub", &too_long)], false),
        (&too_many, false),
    ];
    for (claims, is_valid) in cases {
        assert_eq!(binding(claims).is_valid(), is_valid, "{claims:?}");
    }
    assert!(!Binding { issuer: String::new(), ..binding(&[("sub", "job")]) }.is_valid());
}

#[test]
fn issuer_needs_a_url_an_audience_and_few_keys() {
    let most = "k".repeat(ISSUER_KEY_BYTES);
    for (url, audience, keys, is_valid) in [
        ("url", "us", None, true),
        ("url", "us", Some(vec![most.clone()]), true),
        ("url", "us", Some(vec![most, "k".into()]), false),
        ("url", "us", Some(vec![]), false),
        ("url", "", None, false),
        ("", "us", None, false),
    ] {
        let issuer = NewIssuer { url: url.into(), audience: audience.into(), keys };
        assert_eq!(issuer.is_valid(), is_valid, "{url:?} {audience:?}");
    }
}

#[test]
fn copy_with_new_tokens_keeps_the_roles_and_no_way_in() {
    let rotation = Rotation { hash: [3; 32], grace_ms: 1000, ttl_ms: 0 };
    let role = PutRole("team".into(), Role::default());
    let original = with_issuer([role, token(&["team"], 0), Rotate(1, rotation)]);
    let copy = original.with_only([7; 32], (20, 100));

    assert_eq!(Vec::from_iter(copy.tokens().map(|token| token.id)), [20]);
    assert_eq!(copy.find(&[7; 32]).unwrap().roles, [ADMIN]);
    for byte in [1, 2, 3] {
        assert!(original.find(&[byte; 32]).is_some() && copy.find(&[byte; 32]).is_none());
    }
    assert_eq!(copy.issuers().len(), 0);
    assert!(copy.roles().eq(original.roles()));
}

#[test]
fn table_for_an_earlier_state_revives_nothing() {
    let rotation = Rotation { hash: [3; 32], grace_ms: 20, ttl_ms: 0 };
    let earlier = table([token(&["admin"], 50), Rotate(1, rotation)]).unwrap().earlier_by(100);
    assert!(earlier.rights(2, 49).is_ok());
    assert_eq!(earlier.rights(2, 50).err(), Some(AccessError::BadToken));
    assert_eq!(earlier.check_secret(&ForwardedCaller::from(1), 19), Ok(()));
    assert_eq!(earlier.check_secret(&ForwardedCaller::from(1), 20), Err(AccessError::BadToken));
}

#[test]
fn tables_have_the_same_rules_only_if_nothing_but_uses_differ() {
    for (change, is_same) in [
        (NoteUses(vec![(1, 7)]), true),
        (Revoke(BOUND), false),
        (PutRole("team".into(), Role::default()), false),
        (put_issuer("url", "us", &["new"]), false),
    ] {
        let changed = with_issuer([change.clone()]);
        assert_eq!(changed.has_same_rules(&with_issuer([])), is_same, "{change:?}");
    }
}
