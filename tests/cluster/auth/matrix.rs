//! Every operation of the API by every kind of caller, and what callers see of each other.

use super::{Caller, below, closed};
use crate::chaos::LARGE;
use crate::harness::{beside, get, json, wait_for};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// An election would repeat requests, whose second answers are not those in the table.
const CALM: [&str; 2] = ["--election-timeout", "3s"];

#[test]
fn every_operation_is_allowed_as_the_table_says() {
    let _turn = beside();
    let (_cluster, admin) = closed(3, &CALM);
    let mut reads = below("app", "read");
    reads["cluster"] = "read".into();
    let other = admin.grant("other", &below("app", "write"));
    let session = other.session();
    let held = other.done(&format!("PUT /v1/locks/app-held?session={session}"));
    other.done("PUT /v1/kv/app/k 1");
    let revoked = admin.token(&json!({ "name": "revoked", "roles": ["admin"] }));
    admin.revoke(&revoked);
    let expired = admin.token(&json!({ "name": "expired", "roles": ["admin"], "ttl": "1ms" }));
    wait_for("its end", || (expired.send("GET /v1/auth/self").status == 401).then_some(()));
    let callers = [
        ('0', Caller::anonymous(admin.at)),
        ('1', Caller { secret: format!("{}0", admin.secret), ..admin.clone() }),
        ('2', revoked),
        ('3', expired),
        ('n', admin.grant("n", &json!({}))),
        ('b', admin.grant("b", &json!({ "cluster": "backup" }))),
        ('f', admin.grant("f", &below("other", "write"))),
        ('r', admin.grant("r", &reads)),
        ('w', admin.grant("w", &below("app", "write"))),
        ('a', admin.clone()),
    ]
    .map(|(t, caller)| (t, if "frwa".contains(t) { caller.session() } else { session }, caller));
    let (mut tried, mut wrong) = (BTreeSet::new(), Vec::new());
    let lines = include_str!("matrix.txt").lines();
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let mut parts = line.splitn(4, ' ');
        let [operation, allowed, status, request] = [(); 4].map(|()| parts.next().unwrap());
        tried.insert(operation);
        for (t, own, caller) in &callers {
            let request = request
                .replace("{own}", &own.to_string())
                .replace("{other}", &session.to_string())
                .replace("{token}", &held["token"].to_string())
                .replace("{id}", &other.id.to_string())
                .replace("{t}", &t.to_string());
            let answer = caller.send(&request);
            let is_right = match t {
                _ if allowed.contains(['*', *t]) => answer.status.to_string().starts_with(status),
                '0'..='9' => {
                    answer.status == 401 && answer.header("www-authenticate") == Some("Bearer")
                }
                _ => answer.status == 403 && json(&answer)["code"] == "forbidden",
            };
            if !is_right {
                wrong.push(format!("{t}: {request}: {} {:.200}", answer.status, answer.text()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let document = json(&get(admin.at, "/openapi.json"));
    let paths = document["paths"].as_object().unwrap().values();
    let operations = paths.flat_map(|path| path.as_object().unwrap().values());
    let all: BTreeSet<_> = operations.map(|one| one["operationId"].as_str().unwrap()).collect();
    assert_eq!(all.symmetric_difference(&tried).next(), None, "matrix.txt and the API differ");
    assert_eq!(get(admin.at, "/v1/kv/app/k").status, 200, "tokens are off again");
}

/// Returns the keys and prefixes of a list, which is read one item at a time.
fn listed(caller: &Caller, query: &str) -> String {
    let (mut names, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = caller.done(&format!("GET /v1/kv?limit=1{query}{cursor}"));
        let item = &page["items"][0];
        names.push(item["key"].as_str().or(item["prefix"].as_str()).unwrap().to_string());
        let Some(next) = page["next"].as_str() else { return names.join(" ") };
        cursor = format!("&cursor={next}");
    }
}

fn all(list: &Value, pointer: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item.pointer(pointer).cloned()).collect()
}

#[test]
fn lists_and_events_show_only_what_may_be_read() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let rules = json!([
        { "prefix": "b", "keys": "write", "locks": "read" },
        { "prefix": "b/s/", "keys": "none" },
        { "prefix": "d/", "keys": "read" },
    ]);
    let user = admin.grant("user", &json!({ "rules": rules, "sessions": true }));
    let (own, foreign) = (user.session(), admin.session());
    user.done(&format!(r#"POST /v1/sessions/{own}/watches {{"prefix":"b/"}}"#));
    for key in ["a/1", "b/1", "b/s/1", "b/s/2", "b/z", "c/1", "d/1", "e/1"] {
        admin.done(&format!("PUT /v1/kv/{key}?session={foreign}&ephemeral v"));
    }
    assert_eq!(listed(&user, ""), "b/1 b/z d/1");
    assert_eq!(listed(&user, "&order=desc"), "d/1 b/z b/1");
    assert_eq!(listed(&user, "&separator=/"), "b/ d/");
    assert_eq!(listed(&user, "&separator=/&prefix=b/"), "b/1 b/z");
    assert_eq!(user.done("GET /v1/kv?count")["count"], 3);
    let changes = user.done("GET /v1/changes?after=1");
    assert_eq!(all(&changes["changes"], "/key"), json!(["b/1", "b/z", "d/1"]));
    let lines = user.once("GET /v1/kv?limit=1", &[("Accept", "application/x-ndjson")]).text();
    assert_eq!(lines.matches(r#""key""#).count(), 3, "{lines}");
    assert_eq!(user.send("DELETE /v1/kv?prefix=b/").status, 403);
    for lock in ["a", "b", "c"] {
        admin.done(&format!("PUT /v1/locks/{lock}?session={foreign}"));
    }
    let locks = user.done("GET /v1/locks?limit=1");
    assert_eq!((all(&locks["locks"], "/lock"), &locks["next"]), (json!(["b"]), &Value::Null));
    assert_eq!(all(&user.done("GET /v1/sessions")["sessions"], "/session"), json!([own]));

    let mut less = below("b/z", "read");
    less["cluster"] = "read".into();
    admin.done(&format!("PUT /v1/auth/roles/user {less}"));
    admin.done("PUT /v1/kv/b/later v");
    let events = user.done(&format!("GET /v1/sessions/{own}/events?wait=0s"));
    assert_eq!(all(&events["batches"], "/events/0/key"), json!(["b/1", "b/z"]));
    let seen = user.done(&format!("GET /v1/sessions/{foreign}"));
    assert_eq!(all(&seen["ephemeral_keys"], "/key"), json!(["b/z"]), "{seen}");
    assert_eq!(seen["locks"], json!([]));
}

#[test]
fn repeats_belong_to_their_token_and_refusals_use_no_number() {
    let _turn = beside();
    let (_cluster, admin) = closed(1, &[]);
    let user = admin.grant("user", &below("app/", "write"));
    let key = [("Idempotency-Key", "same")];
    let add = |caller: &Caller| json(&caller.once("POST /v1/kv/app/n?add=1", &key))["value"].take();
    assert_eq!([add(&admin), add(&user), add(&admin), add(&user)], [1, 2, 1, 2]);
    assert_eq!(admin.done("GET /v1/kv/app/n?meta")["changed_by"], "user");
    let session = user.session();
    let first = |key: &str| {
        user.once(&format!("PUT /v1/kv/{key}?session={session} v"), &[("Copycat-Sequence", "1")])
    };
    assert!(first("other").text().contains("keys:write"));
    let answer = first("app/k");
    admin.done(r#"PUT /v1/auth/roles/user {"sessions":true}"#);
    assert_eq!((201, first("app/k").body), (answer.status, answer.body));
}

#[test]
fn large_value_is_read_only_with_the_right_to_it() {
    let _turn = beside();
    let (cluster, admin) = closed(3, &CALM);
    admin.done(&format!("PUT /v1/kv/app/k {}", "x".repeat(LARGE)));
    let callers = [("reader", "app/"), ("other", "web/"), ("revoked", "app/")]
        .map(|(name, prefix)| admin.grant(name, &below(prefix, "read")));
    admin.revoke(&callers[2]);
    for at in cluster.addresses() {
        let statuses = callers.each_ref().map(|it| it.at(at).send("GET /v1/kv/app/k").status);
        assert_eq!(statuses, [200, 403, 401], "at {at}");
    }
}

/// A lease read sends no heartbeat, by which the follower would learn of the last commit.
#[test]
fn follower_completes_the_answers_of_its_leader_from_no_older_state() {
    const PREVIEW: &str = "GET /v1/kv/app/k?preview&consistency=lease";
    let _turn = beside();
    let (cluster, admin) = closed(3, &CALM);
    let reader = admin.grant("user", &below("app", "write"));
    let leader = wait_for("a leader", || admin.done("GET /v1/cluster")["leader"].as_u64());
    let writer = reader.at(cluster.servers.iter().find(|it| it.id == leader).unwrap().http);
    writer.done("PUT /v1/kv/app/k?ttl=1h 1");
    // A busy server may leave these fields out, so they need only be there several times in a row.
    let is_complete = |_| {
        writer.done(r#"POST /v1/commands {"command":{"touch":{"key":"app/k","ttl":"2h"}}}"#);
        let end = reader.done(PREVIEW)["expires_at_ms"].take();
        let right = wait_for("the key's end", || writer.done(PREVIEW)["expires_at_ms"].as_u64());
        assert!(end.is_null() || end == right, "{end} instead of {right}");
        let session = writer.session();
        let listed = reader.done("GET /v1/sessions?consistency=lease");
        writer.send(&format!("DELETE /v1/sessions/{session}"));
        end.is_u64() && listed["sessions"][0]["principal"] == "user"
    };
    wait_for("complete answers", || (0..5).all(is_complete).then_some(()));
}
