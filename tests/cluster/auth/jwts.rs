//! JWTs as bearer tokens.

use super::audit::line;
use super::issuer::{Issuer, Key, Mood, now};
use super::rotation::{assert_refused_everywhere, open_everywhere};
use super::{Caller, below, closed, native};
use crate::harness::{Directory, Server, beside, binary, json, wait_for};
use crate::program::Program;
use async_std::task::block_on;
use copycat::{Client, Keys};
use jsonwebtoken::{EncodingKey, Header, encode};
use serde_json::{Value, json};
use std::time::Duration;
use std::{fs, thread};

impl Caller {
    pub(super) fn with(&self, secret: String) -> Self {
        Self { secret, ..self.clone() }
    }

    fn status(&self, jwt: String) -> u16 {
        self.with(jwt).once("GET /v1/auth/self", &[]).status
    }
}

#[test]
fn only_a_valid_jwt_with_the_claims_of_a_token_acts_as_it() {
    let (_turn, issuer, files) = (beside(), Issuer::start(), Directory::new());
    let audit = files.join("audit");
    let (cluster, admin) = closed(1, &["--audit", audit.to_str().unwrap()]);
    let id = issuer.admit(&admin, &below("app/", "write"));
    let (job, key) = (admin.with(issuer.jwt(600.0)), issuer.state().keys[0].clone());
    let own = job.done("GET /v1/auth/self");
    assert_eq!(own["id"], id);
    assert!(own["expires_in_ms"].as_u64().is_some_and(|ms| ms <= 601_000), "{own}");
    job.done("PUT /v1/kv/app/k v");
    assert_eq!(job.send("PUT /v1/kv/other v").status, 403);
    line(&audit, &json!({ "principal": "job", "subject": "job", "key": "app/k" }));
    let granted =
        line(&audit, &json!({ "operation": "PUT /v1/auth/roles/job" }))["grants"].to_string();
    assert!(granted.contains("keys:write:app/"), "{granted}");

    let changed = |name: &str, value: Value| {
        let mut claims = issuer.claims(600.0);
        claims[name] = value;
        claims.as_object_mut().unwrap().retain(|_, it| !it.is_null());
        key.sign(&claims)
    };
    let (claims, payload) = (issuer.claims(600.0), job.secret.split('.').nth(1).unwrap());
    let public = EncodingKey::from_secret(key.public().to_string().as_bytes()).unwrap();
    for (what, jwt) in [
        ("signature", Key::new("1").sign(&claims)),
        ("key", Key::new("2").sign(&claims)),
        ("no algorithm", format!("eyJhbGciOiJub25lIn0.{payload}.")),
        ("symmetric", encode(&Header::default(), &claims, &public).unwrap()),
        ("claims", job.secret.replace(payload, changed("a", 1.into()).split('.').nth(1).unwrap())),
        ("cut", job.secret[..job.secret.len() - 4].into()),
        ("issuer", changed("iss", format!("{}/", issuer.url).into())),
        ("audience", changed("aud", "other".into())),
        ("no audience", changed("aud", Value::Null)),
        ("expired", changed("exp", json!(now() - 1.0))),
        ("endless", changed("exp", Value::Null)),
        ("early", changed("nbf", json!(now() + 300.0))),
        ("subject", changed("sub", "job2".into())),
    ] {
        assert_eq!(admin.status(jwt), 401, "{what}");
    }

    let bind = |claims: Value| {
        let new = json!({ "name": "more", "roles": ["admin"], "issuer": "ci", "claims": claims });
        admin.send(&format!("POST /v1/auth/tokens {new}"))
    };
    for claims in [json!({}), json!({ "aud": "copycat", "iss": issuer.url }), json!({ "sub": "" })]
    {
        assert_eq!(bind(claims).status, 400);
    }
    assert_eq!(bind(json!({ "team": "a" })).status, 201);
    assert_eq!(admin.status(changed("team", json!(["b", "a"]))), 200, "it matches two");
    assert_eq!(admin.status(changed("team", "b".into())), 200);
    for request in [
        format!("POST /v1/auth/tokens/{id}/rotate"),
        format!("DELETE /v1/auth/tokens/{}", admin.id),
        "DELETE /v1/auth/issuers/ci".into(),
    ] {
        assert_eq!(admin.send(&request).status, 409, "{request}");
    }
    admin.revoke(&Caller { id, ..job.clone() });
    assert_eq!(job.send("GET /v1/kv/app/k").status, 401);
    let written = fs::read_to_string(audit).unwrap() + &cluster.servers[0].process().output();
    assert!(!written.contains(payload), "a JWT was logged");
}

#[test]
fn jwt_works_on_all_ports_until_it_expires() {
    let (_turn, issuer) = (beside(), Issuer::start());
    let (cluster, admin) = closed(1, &["--etcd", "{free}"]);
    issuer.admit(&admin, &below("app/", "write"));
    let mut claims = issuer.claims(6.0);
    claims["groups"] = json!(vec!["0b1c2d3e-0000-4000-8000-000000000000"; 240]);
    let job = admin.with(issuer.state().keys[0].sign(&claims));
    assert!(job.secret.len() > 12 * 1024, "it is as long as one of Entra");
    let session = job.session();
    let open = open_everywhere(&cluster, &job);
    assert_refused_everywhere(&job, open);
    let renewed = admin.with(issuer.jwt(600.0));
    renewed.done(&format!("POST /v1/sessions/{session}/keep-alive"));
    assert!(native::connect(&cluster, &job).is_err());
}

#[test]
fn keys_follow_the_issuer_and_outlast_its_outage_and_a_restart() {
    let (_turn, issuer) = (beside(), Issuer::start());
    let (mut cluster, admin) = closed(3, &[]);
    issuer.state().mood = Mood::Fails;
    issuer.admit(&admin, &json!({}));
    let refused = admin.with(issuer.jwt(600.0)).once("GET /v1/auth/self", &[]);
    assert_eq!((refused.status, json(&refused)["code"].take()), (503, "issuer_unavailable".into()));
    assert!(admin.done("GET /v1/auth/issuers/ci")["error"].as_str().unwrap().contains("500"));
    let becomes = |jwt: &str, status| {
        wait_for(&format!("{status}"), || (admin.status(jwt.into()) == status).then_some(()));
    };
    issuer.state().mood = Mood::Answers;
    let first = issuer.jwt(600.0);
    becomes(&first, 200);

    issuer.state().keys = vec![Key::new("2")];
    let second = issuer.jwt(600.0);
    becomes(&second, 200);
    assert_ne!(admin.status(first.clone()), 200, "its key is withdrawn");
    becomes(&first, 401);
    let (before, begun) = (issuer.state().requests, now());
    let stranger = Key::new("3");
    let unknown = || stranger.sign(&issuer.claims(600.0));
    (0..100).for_each(|_| assert_ne!(admin.status(unknown()), 200));
    let requests = f64::from(u32::try_from(issuer.state().requests - before).unwrap());
    assert!(requests <= 2.0 * (8.0 + (now() - begun) / 5.0), "{requests}");

    issuer.state().mood = Mood::Hangs;
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    for at in cluster.addresses() {
        admin.at(at).with(issuer.jwt(600.0)).done("GET /v1/auth/self");
    }
    becomes(&unknown(), 503);
}

#[test]
fn new_key_gets_no_401_before_it_is_looked_for_and_an_empty_set_ends_all() {
    let (_turn, issuer) = (beside(), Issuer::start());
    let (_cluster, admin) = closed(1, &[]);
    issuer.admit(&admin, &json!({}));
    let stranger = Key::new("2");
    let unknown = || admin.status(stranger.sign(&issuer.claims(600.0)));
    wait_for("the limit of fetches", || (unknown() == 503).then_some(()));
    issuer.state().keys.push(Key::new("3"));
    let fresh = issuer.jwt(600.0);
    let settled = |jwt: &String| Some(admin.status(jwt.clone())).filter(|&status| status != 503);
    assert_eq!(wait_for("a fetch", || settled(&fresh)), 200);

    issuer.state().keys.clear();
    wait_for("a fetch", || (unknown() == 401).then_some(()));
    assert_eq!(wait_for("a fetch", || settled(&fresh)), 401);
    assert!(admin.done("GET /v1/auth/issuers/ci")["error"].as_str().unwrap().contains("no key"));
}

#[test]
fn elected_worker_and_native_client_go_on_through_many_short_jwts() {
    let (_turn, issuer, files) = (beside(), Issuer::start(), Directory::new());
    let (cluster, admin) = closed(1, &[]);
    issuer.admit(&admin, &below("app/", "write"));
    let [file, next, stop] = ["token", "next", "stop"].map(|name| files.join(name));
    let renew = || {
        fs::write(&next, issuer.jwt(3.0)).and_then(|()| fs::rename(&next, &file)).unwrap();
    };
    renew();
    let job = r#"echo leading; until [ -e "$1" ]; do sleep 0.1; done; "$0" put app/done yes"#;
    let line = ["elect", "app/l", "--ttl", "8s", "--", "sh", "-c", job, binary()];
    let at = admin.at.to_string();
    let variables = [("COPYCAT_ENDPOINT", &*at), ("COPYCAT_TOKEN_FILE", file.to_str().unwrap())];
    let worker =
        Program::start(binary(), &[&line[..], &[stop.to_str().unwrap()]].concat(), &variables);
    let client = Client::builder([crate::frames::port(&cluster.servers[0]).to_string()]);
    let keys = Keys::new(block_on(client.token_file(&file).connect()).unwrap());
    let session = keys.client().session();
    for round in 1..=12 {
        assert_eq!(block_on(keys.add("app/n", 1).into_future()).unwrap(), round);
        thread::sleep(Duration::from_secs(1));
        renew();
    }
    assert_eq!(keys.client().session(), session);
    fs::write(&stop, "").unwrap();
    let said = worker.said();
    assert!(said.status.success() && said.out.matches("leading").count() == 1, "{}", said.err);
    assert_eq!(admin.send("GET /v1/kv/app/done").text(), "yes");
}
