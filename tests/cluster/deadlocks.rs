//! Circles of waiting sessions, and downgrades.

use crate::harness::{Cluster, beside, binary, json, peek, wait_for};
use crate::program::Program;
use crate::retrying_client::RetryingClient;
use serde_json::json;

#[test]
fn a_circle_is_refused_on_request_and_shown_otherwise() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut client = RetryingClient::new(&cluster.addresses(), 0);
    let [a, b, c] = [(); 3].map(|()| client.session());
    for (session, lock, status) in [
        (a, "a?", 200),
        (b, "b?", 200),
        (c, "c?", 200),
        (a, "pool?limit=2", 200),
        (client.session(), "pool?limit=2", 200),
        (a, "b?", 202),
        (b, "c?mode=shared", 202),
        (c, "a?wait=1m", 409),
        (c, "pool?limit=2&permits=2", 409),
        // The other holder can release its permit.
        (c, "pool?limit=2", 202),
    ] {
        let request = format!("PUT /v1/locks/{lock}&session={session}&queue&deadlock=refuse");
        let answer = client.ask(&request, "");
        assert_eq!(answer.status, status, "{request}");
        assert_eq!(json(&answer)["code"] == "would_deadlock", status == 409);
    }
    assert!(client.ok("GET /v1/locks/a", "").get("deadlock").is_none());
    let queued = client.send(&format!("PUT /v1/locks/a?session={c}&queue"), &[], "");
    assert_eq!(json(&queued)["deadlock"], json!([a, b, c]));
    assert_eq!(client.ok("GET /v1/locks", "")["locks"][1]["deadlock"], json!([b, c, a]));
}

#[test]
fn a_downgrade_admits_readers_and_voids_the_token() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let [holder, reader, writer] = [(); 3].map(|()| c.session());
    let token = &c.ok(&format!("PUT /v1/locks/l?session={holder}"), "mine")["token"];
    c.ok(&format!("PUT /v1/locks/l?session={reader}&mode=shared&queue"), "");
    c.ok(&format!("PUT /v1/locks/l?session={writer}&queue"), "");
    assert_eq!(c.ask(&format!("POST /v1/locks/l/downgrade?session={writer}"), "").status, 404);
    let downgrade = format!("POST /v1/locks/l/downgrade?session={holder}&token={token}");
    assert_eq!(c.ok(&downgrade, "")["mode"], "shared");
    assert_eq!(c.ask(&downgrade, "").status, 412);
    let lock = c.ok("GET /v1/locks/l", "");
    assert_eq!(lock["holders"][0]["value"], "mine");
    assert_eq!([&lock["holders"][1]["session"], &lock["queue"][0]["session"]], [reader, writer]);
}

#[test]
fn a_circle_through_nested_sessions_is_shown_after_a_restart() {
    let _turn = beside();
    let mut cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let mut ask = |lock: &str, outer: u64| {
        let new = json!({ "timeout": "1h", "name": format!("host:1 (within {outer})") });
        let session = c.ok("POST /v1/sessions", &new.to_string())["session"].as_u64().unwrap();
        let answer = c.ok(&format!("PUT /v1/locks/{lock}?session={session}&queue"), "");
        assert!(lock == "a" || answer.get("deadlock").is_none(), "{answer}");
        session
    };
    let (a, b) = (ask("a", 0), ask("b", 0));
    let between = ask("c", a);
    // A wait for a sibling's lock is no deadlock.
    ask("c", a);
    ask("b", between);
    let last = ask("a", b);
    assert_eq!(c.send("POST /v1/snapshots", &[], "").status / 100, 2);
    cluster.servers[0].kill();
    cluster.servers[0].start();
    assert_eq!(c.ok("GET /v1/locks/a", "")["deadlock"], json!([a, b]));
    c.send(&format!("DELETE /v1/sessions/{last}"), &[], "");
    assert!(c.ok("GET /v1/locks/b", "").get("deadlock").is_none());
}

#[test]
fn lock_command_within_its_own_lock_is_a_deadlock() {
    let _turn = beside();
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let http = cluster.servers[0].http;
    let words = ["lock", "a", "--", binary(), "lock", "a", "--wait", "5m", "--", "true"];
    let mut job = Program::start(binary(), &words, &[("COPYCAT_ENDPOINT", &http.to_string())]);
    let lock =
        wait_for("a waiter", || peek(http, "/v1/locks/a").filter(|it| it["queue"][0].is_object()));
    job.kill_all();
    assert_eq!(lock["deadlock"], json!([lock["holders"][0]["session"]]));
}
