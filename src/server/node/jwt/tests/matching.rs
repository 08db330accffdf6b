//! Which JWTs act as a token, and which are refused.

use crate::node::jwt::verify::{Refused, verify};
use copycat_protocol::access::{
    Access, AccessChange, BEARER_BYTES, Bearer, Binding, JwtFault, MEMBER, NewIssuer, NewToken,
    Proof, TokenId,
};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, encode};
use serde_json::{Value, json};

const URL: &str = "https://issuer.example";
const AUDIENCE: &str = "copycat";
/// The Unix time of each verification, in seconds.
const NOW: u64 = 1_800_000_000;
/// The bytes before the seed in a private key of Ed25519 (RFC 8410).
const PKCS8: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];

/// A pair of keys, by its seed.
#[derive(Clone, Copy)]
struct Key(u8);

const KEY: Key = Key(1);
const STRANGER: Key = Key(2);

impl Key {
    fn private(self) -> EncodingKey {
        EncodingKey::from_ed_der(&[&PKCS8[..], &[self.0; 32]].concat())
    }

    fn public(self) -> Value {
        json!(Jwk::from_encoding_key(&self.private(), Algorithm::EdDSA).unwrap())
    }

    fn sign(self, claims: &Value) -> String {
        self.sign_as(None, claims)
    }

    fn sign_as(self, key_id: Option<&str>, claims: &Value) -> String {
        let header = Header { kid: key_id.map(String::from), ..Header::new(Algorithm::EdDSA) };
        encode(&header, claims, &self.private()).unwrap()
    }
}

/// Returns an object with some members replaced. Null removes a member.
fn with(mut object: Value, changes: &Value) -> Value {
    let members = object.as_object_mut().unwrap();
    members.extend(changes.as_object().unwrap().clone());
    members.retain(|_, value| !value.is_null());
    object
}

/// Returns the claims of a valid JWT of the subject `deploy`, with some changes.
fn claims(changes: &Value) -> Value {
    with(json!({ "iss": URL, "aud": AUDIENCE, "exp": NOW + 60, "sub": "deploy" }), changes)
}

struct Table(Access);

impl Table {
    fn new() -> Self {
        let mut table = Self(Access::default());
        table.change(AccessChange::Enable([1; 32]));
        table
    }

    /// Returns a table with the issuer `ci`, and the id of a token for its subject `deploy`.
    fn of_deploy(keys: &[Value]) -> (Self, TokenId) {
        let mut table = Self::new();
        table.add_issuer("ci", URL, AUDIENCE, keys);
        let token = table.bind("ci", &[("sub", "deploy")]);
        (table, token)
    }

    /// Applies a change at log time 0, and returns its index.
    fn change(&mut self, change: AccessChange) -> u64 {
        self.0 = self.0.changed(change, MEMBER, (self.0.index() + 1, 0)).unwrap();
        self.0.index()
    }

    fn add_issuer(&mut self, name: &str, url: &str, audience: &str, keys: &[Value]) {
        let keys = Some(keys.iter().map(Value::to_string).collect());
        let issuer = NewIssuer { url: url.into(), audience: audience.into(), keys };
        self.change(AccessChange::PutIssuer(name.into(), issuer));
    }

    /// Creates a token that ends at log time 1,000.
    fn bind(&mut self, issuer: &str, claims: &[(&str, &str)]) -> TokenId {
        let claims = claims.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let token = NewToken { ttl_ms: 1000, ..NewToken::admin([0; 32]) };
        self.change(AccessChange::CreateBound(token, Binding { issuer: issuer.into(), claims }))
    }

    fn verify(&self, jwt: &str) -> Result<Bearer, Refused> {
        verify(jwt, &self.0, 0, NOW * 1000)
    }

    fn token_of(&self, jwt: &str) -> Result<TokenId, JwtFault> {
        self.verify(jwt).map(|bearer| bearer.id).map_err(|refused| refused.fault)
    }
}

#[test]
fn jwt_needs_every_claim_of_a_binding() {
    let mut table = Table::new();
    table.add_issuer("ci", URL, AUDIENCE, &[KEY.public()]);
    let token = table.bind("ci", &[("repository", "ours"), ("ref", "main")]);
    for (given, expected) in [
        (json!({ "repository": "ours", "ref": "main" }), Ok(token)),
        (json!({ "repository": "theirs", "ref": "main" }), Err(JwtFault::Unbound)),
        (json!({ "repository": "ours", "ref": "branch" }), Err(JwtFault::Unbound)),
        (json!({ "repository": "ours" }), Err(JwtFault::Unbound)),
        (json!({}), Err(JwtFault::Unbound)),
    ] {
        assert_eq!(table.token_of(&KEY.sign(&claims(&given))), expected, "{given}");
    }
}

#[test]
fn claim_matches_only_as_a_whole() {
    for (wanted, claim, matches) in [
        ("ops", json!("ops"), true),
        ("ops", json!("ops-intern"), false),
        ("ops", json!("devops"), false),
        ("ops", json!("op"), false),
        ("ops", json!("OPS"), false),
        ("ops", json!(["dev", "ops"]), true),
        ("ops", json!(["dev", "ops-intern"]), false),
        ("ops", json!([]), false),
        ("ops", json!({ "ops": "ops" }), false),
        ("42", json!(42), true),
        ("42", json!(421), false),
        ("true", json!(true), true),
        ("true", json!(false), false),
    ] {
        let mut table = Table::new();
        table.add_issuer("ci", URL, AUDIENCE, &[KEY.public()]);
        let token = table.bind("ci", &[("group", wanted)]);
        let expected = if matches { Ok(token) } else { Err(JwtFault::Unbound) };
        let jwt = KEY.sign(&claims(&json!({ "group": claim })));
        assert_eq!(table.token_of(&jwt), expected, "{wanted} and {claim}");
    }
}

#[test]
fn jwt_of_one_issuer_never_acts_as_a_token_of_another() {
    const OTHER_URL: &str = "https://other.example";
    let (mut table, _) = Table::of_deploy(&[KEY.public()]);
    table.add_issuer("other", OTHER_URL, AUDIENCE, &[STRANGER.public()]);
    table.add_issuer("staging", URL, "staging", &[KEY.public()]);
    for (key, changes, fault) in [
        (STRANGER, json!({ "iss": OTHER_URL }), JwtFault::Unbound),
        (KEY, json!({ "aud": "staging" }), JwtFault::Unbound),
        (STRANGER, json!({}), JwtFault::Signature),
        (KEY, json!({ "iss": OTHER_URL }), JwtFault::Signature),
        (KEY, json!({ "iss": format!("{URL}.evil.example") }), JwtFault::Issuer),
        (KEY, json!({ "aud": "another cluster" }), JwtFault::Audience),
    ] {
        assert_eq!(table.token_of(&key.sign(&claims(&changes))), Err(fault), "{changes}");
    }
}

#[test]
fn refusal_names_the_fault_at_the_issuer_that_has_signed() {
    let (mut table, _) = Table::of_deploy(&[KEY.public()]);
    table.add_issuer("staging", URL, "staging", &[KEY.public()]);
    let jwt = KEY.sign(&claims(&json!({ "sub": "stranger" })));
    assert_eq!(table.token_of(&jwt), Err(JwtFault::Unbound));
}

#[test]
fn jwt_acts_as_no_token_that_has_expired_and_as_several_only_with_a_subject() {
    let (mut table, first) = Table::of_deploy(&[KEY.public()]);
    let jwt = KEY.sign(&claims(&json!({ "group": "ops" })));
    let at_log_time = |time| verify(&jwt, &table.0, time, NOW * 1000).map(|bearer| bearer.id);
    assert_eq!(at_log_time(999), Ok(first));
    assert_eq!(at_log_time(1000), Err(JwtFault::Unbound.into()));

    let second = table.bind("ci", &[("group", "ops")]);
    assert_eq!(table.verify(&jwt).unwrap().tokens(), [first, second]);
    let third = table.bind("ci", &[("team", "a")]);
    let nameless = KEY.sign(&claims(&json!({ "group": "ops", "team": "a", "sub": null })));
    assert_eq!(table.token_of(&nameless), Err(JwtFault::Ambiguous(second, third)));
}

#[test]
fn jwt_is_valid_from_ten_seconds_before_its_start_until_its_end() {
    let (table, token) = Table::of_deploy(&[KEY.public()]);
    for (changes, expected) in [
        (json!({ "exp": NOW + 1 }), Ok(token)),
        (json!({ "exp": NOW }), Err(JwtFault::Expired)),
        (json!({ "nbf": NOW + 10, "iat": NOW + 10 }), Ok(token)),
        (json!({ "nbf": NOW + 11, "iat": NOW }), Err(JwtFault::Early)),
        (json!({ "nbf": NOW, "iat": NOW + 11 }), Err(JwtFault::Early)),
        (json!({ "exp": "tomorrow" }), Err(JwtFault::Malformed)),
        (json!({ "exp": null }), Err(JwtFault::Malformed)),
        (json!({ "aud": null }), Err(JwtFault::Malformed)),
        (json!({ "iss": null }), Err(JwtFault::Malformed)),
        (json!({ "padding": "x".repeat(BEARER_BYTES) }), Err(JwtFault::Malformed)),
    ] {
        assert_eq!(table.token_of(&KEY.sign(&claims(&changes))), expected, "{changes}");
    }
}

#[test]
fn proof_names_the_subject_the_end_and_the_key_that_has_signed() {
    let (table, _) = Table::of_deploy(&[STRANGER.public(), KEY.public()]);
    let bearer = table.verify(&KEY.sign(&claims(&json!({})))).unwrap();
    let Proof::Jwt(jwt) = &bearer.proof else { panic!("{bearer:?}") };
    assert_eq!(bearer.subject(), Some("deploy"));
    assert_eq!(jwt.end_ms, (NOW + 60) * 1000);
    assert_eq!(jwt.signers[0].key, 1);
}

#[test]
fn only_a_key_with_the_id_and_the_algorithm_of_a_jwt_verifies_it() {
    let named = |id: &str| with(KEY.public(), &json!({ "kid": id }));
    let for_ecdsa = with(KEY.public(), &json!({ "alg": "ES256" }));
    let rsa = json!({ "kty": "RSA", "n": "w".repeat(342), "e": "AQAB" });
    for (keys, fault) in [
        (vec![named("1")], None),
        (vec![KEY.public()], None),
        (vec![named("2")], Some(JwtFault::Key)),
        (vec![for_ecdsa], Some(JwtFault::Algorithm)),
        (vec![rsa.clone()], Some(JwtFault::Algorithm)),
        (vec![STRANGER.public(), rsa], Some(JwtFault::Signature)),
    ] {
        let (table, _) = Table::of_deploy(&keys);
        let jwt = KEY.sign_as(Some("1"), &claims(&json!({})));
        assert_eq!(table.token_of(&jwt).err(), fault, "{keys:?}");
    }
}

#[test]
fn shared_secret_signs_no_jwt() {
    let (table, _) = Table::of_deploy(&[json!({ "kty": "oct", "k": "c2VjcmV0" })]);
    let secret = EncodingKey::from_secret(b"secret").unwrap();
    let jwt = encode(&Header::new(Algorithm::HS256), &claims(&json!({})), &secret).unwrap();
    assert_eq!(table.token_of(&jwt), Err(JwtFault::Algorithm));
}

#[test]
fn only_fetched_keys_may_be_out_of_date() {
    let (mut table, _) = Table::of_deploy(&[KEY.public()]);
    let outdated = |table: &Table, jwt: &str| table.verify(jwt).unwrap_err().outdated;
    let by_new_key = STRANGER.sign(&claims(&json!({})));
    assert_eq!(outdated(&table, &by_new_key), None);

    let fetched = NewIssuer { url: URL.into(), audience: AUDIENCE.into(), keys: None };
    let index = table.change(AccessChange::PutIssuer("ci".into(), fetched));
    let keys = vec![KEY.public().to_string()];
    table.change(AccessChange::SetKeys { issuer: "ci".into(), index, keys });
    assert_eq!(outdated(&table, &by_new_key).as_deref(), Some("ci"));
    assert_eq!(outdated(&table, &KEY.sign(&claims(&json!({ "aud": "other" })))), None);
}
