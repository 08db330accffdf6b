//! Callers whose JWT matches several tokens, and the names of people.

use super::audit::line;
use super::issuer::Issuer;
use super::{Caller, below, closed, native};
use crate::harness::{Directory, Server, beside, json};
use async_std::task::block_on;
use serde_json::{Value, json};

/// An issuer with the name claim `email`, and a token for each of the teams `a` and `b`.
struct Company {
    issuer: Issuer,
    admin: Caller,
    tokens: [Caller; 2],
}

impl Company {
    fn new(admin: Caller) -> Self {
        let issuer = Issuer::start();
        let new = json!({ "url": issuer.url, "audience": "copycat", "name_claim": "email" });
        admin.done(&format!("PUT /v1/auth/issuers/id {new}"));
        let tokens =
            ["a", "b"].map(|team| bind(&admin, team, &below(&format!("{team}/"), "write")));
        Self { issuer, admin, tokens }
    }

    fn person(&self, name: &str, teams: &[&str]) -> Caller {
        let mut claims = self.issuer.claims(600.0);
        claims["sub"] = format!("id-of-{name}").into();
        claims["email"] = name.into();
        claims["groups"] = teams.into();
        let jwt = self.issuer.state().keys[0].sign(&claims);
        self.admin.with(jwt)
    }
}

/// Binds the token `team-NAME` to a group.
fn bind(admin: &Caller, team: &str, role: &Value) -> Caller {
    admin.done(&format!("PUT /v1/auth/roles/{team} {role}"));
    let claims = json!({ "groups": team });
    let name = format!("team-{team}");
    let new = json!({ "name": name, "roles": [team], "issuer": "id", "claims": claims });
    let id = admin.done(&format!("POST /v1/auth/tokens {new}"))["id"].as_u64().unwrap();
    Caller { id, ..admin.clone() }
}

#[test]
fn person_has_the_rights_of_all_teams_and_loses_each_with_its_token() {
    let _turn = beside();
    let (cluster, admin) = closed(3, &[]);
    let company = Company::new(admin.clone());
    let ann = company.person("ann@example.com", &["a", "b", "c"]);
    ann.done("PUT /v1/kv/a/k 1");
    ann.done("PUT /v1/kv/b/k 2");
    assert_eq!(ann.done("GET /v1/kv?prefix=&count")["count"], 2);
    assert_eq!(ann.done("GET /v1/auth/self")["tokens"], json!(["team-a", "team-b"]));
    let keys = native::connect(&cluster, &ann).unwrap();
    let add = |key: &'static str| block_on(keys.add(key, 1).into_future());
    assert_eq!([add("a/n").unwrap(), add("b/n").unwrap()], [1, 1]);
    assert!(add("c/n").is_err());

    let session = ann.session();
    ann.done(&format!("PUT /v1/locks/b%2Fl?session={session}"));
    bind(
        &admin,
        "c",
        &json!({ "rules": [{ "prefix": "c/", "keys": "write" }], "cluster": "admin" }),
    );
    ann.done("PUT /v1/kv/c/k 3");
    crate::harness::wait_for("a new binding on an old connection", || add("c/n").ok());
    ann.revoke(&company.tokens[0]);
    assert_eq!(ann.send("PUT /v1/kv/a/k 4").status, 403);
    assert!(add("a/n").is_err() && add("b/n").is_ok());
    ann.done(&format!("POST /v1/sessions/{session}/keep-alive"));
    assert_eq!(ann.done("GET /v1/locks/b%2Fl")["holders"][0]["session"], session);
}

#[test]
fn sessions_and_idempotency_keys_belong_to_the_subject() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let company = Company::new(admin);
    let [ann, bob] = ["ann", "bob"].map(|name| company.person(name, &["a"]));
    let promoted = company.person("ann", &["a", "b"]);
    let session = ann.session();
    let keep_alive = format!("POST /v1/sessions/{session}/keep-alive");
    assert_eq!([&bob, &promoted].map(|caller| caller.send(&keep_alive).status), [403, 200]);

    let once = [("Idempotency-Key", "same")];
    let answers = [&ann, &promoted, &bob].map(|it| it.once("PUT /v1/kv/a/k v", &once));
    let [first, retry, other] = answers.each_ref().map(|answer| json(answer)["index"].take());
    assert!(first == retry && first != other, "{first} {retry} {other}");
    let owner = [("Copycat-Token-Id", answers[0].header("copycat-token-id").unwrap())];
    assert_eq!([&promoted, &bob].map(|it| it.once("GET /v1/kv/a/k", &owner).status), [200, 401]);

    promoted.done(&format!(r#"POST /v1/sessions/{session}/watches {{"prefix":"","all":true}}"#));
    promoted.done("PUT /v1/kv/b/secret v");
    promoted.done("PUT /v1/kv/a/public v");
    let events =
        |caller: &Caller| caller.send(&format!("GET /v1/sessions/{session}/events")).text();
    assert!(events(&ann).contains("a/public") && !events(&ann).contains("b/secret"));
    assert!(events(&promoted).contains("b/secret"));
}

#[test]
fn history_locks_and_the_audit_log_name_the_person_through_a_restart() {
    let (_turn, files) = (beside(), Directory::new());
    let audit = files.join("audit");
    let (mut cluster, admin) = closed(1, &["--audit", audit.to_str().unwrap()]);
    let company = Company::new(admin.clone());
    let ann = company.person("ann@example.com", &["a", "b"]);
    let large = "x".repeat(100_000);
    ann.done(&format!("PUT /v1/kv/b/k {large}"));
    company.person("admin", &["a"]).done("PUT /v1/kv/a/k v");
    let session = ann.session();
    ann.done(&format!("PUT /v1/locks/a%2Fl?session={session}"));
    let ids = company.tokens.each_ref().map(|token| token.id);
    line(&audit, &json!({ "principal": "ann@example.com", "token_ids": ids, "key": "b/k" }));

    crate::harness::wait_for("the person in top", || {
        ann.send("GET /v1/kv/a/k");
        admin.send("GET /v1/top").text().contains("ann@example.com via team-a").then_some(())
    });

    for takes_snapshot in [false, true] {
        if takes_snapshot {
            admin.done("POST /v1/snapshots");
        }
        cluster.servers.iter_mut().for_each(Server::kill);
        cluster.servers.iter_mut().for_each(Server::start);
        cluster.wait_until_ready();
        let key = admin.done("GET /v1/kv/b/k?meta");
        assert_eq!([&key["changed_by"], &key["changed_by_token"]], ["ann@example.com", "team-b"]);
        assert!(key["value"] == *large);
        assert_eq!(admin.done("GET /v1/kv/a/k?meta")["changed_by"], "admin (id)");
        for (author, count) in [("ann@example.com", 1), ("team-b", 1), ("team-a", 1), ("admin", 0)]
        {
            let found = admin.done(&format!("GET /v1/history?prefix=&author={author}"));
            assert_eq!(found["versions"].as_array().unwrap().len(), count, "{author}");
        }
        let holder = &admin.done("GET /v1/locks")["locks"][0]["holders"][0];
        let listed = &admin.done("GET /v1/sessions")["sessions"][0];
        assert_eq!([&holder["person"], &listed["person"]], ["ann@example.com"; 2]);
        ann.done(&format!("POST /v1/sessions/{session}/keep-alive"));
    }
}

#[test]
fn refusal_names_the_subject_and_anybody_learns_the_ways_to_sign_in() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let company = Company::new(admin.clone());
    let refused = company.person("eve", &[]).send("GET /v1/auth/self");
    assert!(refused.status == 401 && refused.text().contains("id-of-eve"), "{}", refused.text());

    let url = &company.issuer.url;
    let anybody = Caller::anonymous(admin.at);
    let policy = || {
        let page = anybody.once("GET /", &[("Accept", "text/html")]);
        page.header("content-security-policy").unwrap().to_owned()
    };
    assert_eq!(anybody.done("GET /v1/auth/sign-in"), json!({ "issuers": [] }));
    assert!(!policy().contains(url));
    let new = json!({ "url": url, "audience": "copycat", "sign_in": true });
    admin.done(&format!("PUT /v1/auth/issuers/id {new}"));
    let offered = json!({ "name": "id", "url": url, "client_id": "copycat", "name_claim": null });
    assert_eq!(anybody.done("GET /v1/auth/sign-in"), json!({ "issuers": [offered] }));
    assert!(policy().contains(&format!(" {url};")), "{}", policy());
}

#[test]
fn at_level_8_a_jwt_acts_as_one_token_which_owns_its_sessions() {
    let (_turn, issuer) = (beside(), Issuer::start());
    let (_cluster, admin) = closed(1, &["--hold-level", "8"]);
    let new = json!({ "url": issuer.url, "audience": "copycat" });
    admin.done(&format!("PUT /v1/auth/issuers/id {new}"));
    let tokens = ["a", "b"].map(|team| bind(&admin, team, &below(&format!("{team}/"), "write")));
    let company = Company { issuer, admin, tokens };
    let session = company.person("ann", &["a"]).session();
    company.person("bob", &["a"]).done(&format!("PUT /v1/locks/a%2Fl?session={session}"));
    assert_eq!(company.person("ann", &["a", "b"]).send("GET /v1/auth/self").status, 401);
}
