//! The requests that a new user writes first, with more data than a first test has.

use crate::harness::{Cluster, ask, beside, get, json, put, wait_for};
use crate::retrying_client::RetryingClient;
use serde_json::{Value, json};
use std::net::SocketAddr;

fn single() -> (Cluster, SocketAddr, RetryingClient) {
    let cluster = Cluster::start_some(1, &[], |_, _, _| {});
    let at = cluster.servers[0].http;
    (cluster, at, RetryingClient::new(&[at], 0))
}

fn length(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[test]
fn every_index_of_a_cut_page_is_a_safe_cursor() {
    let _turn = beside();
    let (_cluster, at, mut c) = single();
    let sessions = [c.session(), c.session()].map(|id| format!("sessions/{id}"));
    for session in &sessions {
        c.ok(&format!("POST /v1/{session}/watches"), r#"{"prefix":"e/","values":true}"#);
    }
    (0..30).for_each(|n| _ = put(at, &format!("e/{n}"), &"x".repeat(100_000)));
    for (path, items, field) in [
        (format!("{}/events", sessions[0]), "batches", Some("event_index")),
        (format!("{}/events", sessions[1]), "batches", None),
        ("changes".into(), "changes", None),
    ] {
        let (mut after, mut count) = ("0".to_string(), 0);
        while count < 30 {
            let answer = get(at, &format!("/v1/{path}?after={after}"));
            let page = json(&answer);
            count += length(&page[items]);
            assert!(length(&page[items]) > 0, "{path} ends after {count} events");
            assert_eq!(page["more"], count < 30, "{path}");
            let header = answer.header("copycat-index").unwrap().to_string();
            after = field.map_or(header, |field| page[field].to_string());
        }
    }
}

#[test]
fn lists_without_a_limit_are_whole() {
    let _turn = beside();
    let (_cluster, _, mut c) = single();
    let mut index = 0;
    for part in 0..3 {
        let put = |n| json!({"command": {"put": {"key": format!("k/{part}/{n}"), "value": "v"}}});
        let done = c.ok("POST /v1/commands", &Value::from_iter((0..700).map(put)).to_string());
        index = done[0]["index"].as_u64().unwrap();
    }
    let woken = c.ok(&format!("GET /v1/kv?prefix=k/&wait=5s&after={}", index - 1), "");
    assert_eq!(length(&woken["items"]), 2100);
    c.ok("DELETE /v1/kv?prefix=k/", "");
    for (path, items, count) in [
        (format!("kv?prefix=k/&at={index}"), "items", 2100),
        (format!("diff?prefix=k/&from={index}"), "differences", 2100),
        ("deleted?prefix=k/".into(), "versions", 2100),
        ("history?prefix=k/".into(), "versions", 4200),
    ] {
        let all = c.ok(&format!("GET /v1/{path}"), "");
        assert_eq!((length(&all[items]), &all["next"]), (count, &Value::Null), "{path}");
    }
    let undone = c.ok("POST /v1/undo", &json!({"to": index, "all": true}).to_string());
    assert_eq!(undone["restored"], 2100);
}

#[test]
fn retry_renews_its_lock_until_that_is_lost() {
    let _turn = beside();
    let (_cluster, at, mut c) = single();
    let lock = || ask(at, "PUT", "/v1/locks/l?ttl=5m", &[("Idempotency-Key", "k")], b"");
    let first = json(&lock());
    let session = format!("/v1/sessions/{}", first["session"]);
    let granted = json(&get(at, &session))["last_keep_alive_ms"].as_u64();
    wait_for("the retry renews the session", || {
        assert_eq!(json(&lock()), first);
        (json(&get(at, &session))["last_keep_alive_ms"].as_u64() > granted).then_some(())
    });
    assert_eq!(ask(at, "DELETE", &session, &[], b"").status, 200);
    let other = c.ok("PUT /v1/locks/l?ttl=5m", "");
    let late = json(&lock());
    assert_eq!(
        (&late["code"], &late["holders"][0]["token"]),
        (&json!("lock_held"), &other["token"])
    );
}

#[test]
fn backup_of_any_server_has_the_last_write() {
    let _turn = beside();
    let cluster = Cluster::start_some(3, &[], |_, _, _| {});
    let servers: Vec<_> = cluster.servers.iter().map(|it| it.http).collect();
    for (n, &at) in servers.iter().enumerate() {
        let stored = RetryingClient::new(&[at], 0).index("POST /v1/snapshots", "");
        let written = RetryingClient::new(&servers, (n + 1) % 3).index("PUT /v1/kv/a", "x");
        let index = |path| get(at, path).header("copycat-index").map(|it| it.parse().unwrap());
        let current = index("/v1/snapshots/latest");
        assert!(current >= Some(written) && written > stored, "{current:?} lacks {written}");
        RetryingClient::new(&servers, n).index("PUT /v1/kv/a", "y");
        assert_eq!(index("/v1/snapshots/latest?stored"), current);
    }
}
