//! The requests and shapes of the history. `tests/cluster/history.rs` has its behaviour.

use crate::calls::Call;
use crate::client::until;
use crate::server::server;
use copycat_protocol::Consistency;
use copycat_protocol::store::{Query, history};
use serde_json::json;
use std::time::{Duration, SystemTime};

#[test]
fn unclear_requests_never_reach_the_history() {
    let server = server();
    server.record();
    for (path, field) in [
        ("kv/a?at=-1", "at"),
        ("kv/a?at=1&wait=1s", "wait"),
        ("kv?cursor=AmE.1&wait=1s", "wait"),
        ("kv?cursor=AmE.1&at=2", "cursor"),
        ("kv?cursor=AmE.x", "cursor"),
        ("history?time=yesterday", "time"),
        ("history?time=2026-01-01T00:00:00", "time"),
        ("history?time=2026-01-01T00:00:00Z&age=1s", "age"),
        ("history?key=a&age=1s", "age"),
        ("history?limit=1", "limit"),
        ("history/a?cursor=x", "cursor"),
        ("deleted?limit=0", "limit"),
        ("diff", "from"),
        ("diff?from=1&to=2&cursor=AmE.3", "cursor"),
    ] {
        server.get(&format!("/v1/{path}")).bad(field);
    }
    for (body, field) in [
        (json!({}), "index"),
        (json!({ "indexes": [] }), "indexes"),
        (json!({ "index": 1, "indexes": [2] }), "indexes"),
        (json!({ "to": 1 }), "prefix"),
        (json!({ "index": 1, "to": 1 }), "to"),
        (json!({ "index": 1, "unchanged_since": 1 }), "unchanged_since"),
        (json!({ "index": 1, "key": "a", "prefix": "a" }), "key"),
        (json!({ "index": 1, "dryrun": true }), "dryrun"),
    ] {
        server.call("POST", "/v1/undo", &[], body.to_string().as_bytes()).bad(field);
    }
    assert!(server.reads().is_empty());
}

#[test]
fn times_may_have_any_offset() {
    let server = server();
    let index = server.put("/v1/kv/a", b"x").index();
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(server.time_of(index));
    let path = format!("/v1/history?time={}", humantime::format_rfc3339_millis(time));
    assert_eq!(server.get(&path).json()["index"], index);
    for time in ["02:00:00.5Z", "03:30:00.5%2B01:30", "03:00:00.5+01:00", "01:00:00.5-01:00"] {
        server.record();
        server.get(&format!("/v1/history?time=1970-01-01T{time}"));
        let asked = Query::History(history::Query::IndexAt(7_200_500));
        assert_eq!(server.recorded(Call::query), [asked], "{time}");
    }
}

#[test]
fn only_the_leader_calls_an_index_future() {
    let server = server();
    let latest = server.put("/v1/kv/a", b"x").index();
    server.record();
    let answer = server.get(&format!("/v1/kv/a?at={}&consistency=sequential", latest + 1));
    assert_eq!(answer.problem(400, "bad_request")["latest"], latest);
    let asked: Vec<_> = server.reads().iter().map(|read| read.consistency).collect();
    assert_eq!(asked, [Consistency::Sequential, Consistency::Linearizable]);
}

/// The client compares each response with the OpenAPI document.
#[test]
fn answers_have_their_documented_shapes() {
    let server = server();
    let put = server.put("/v1/kv/%FF", b"v").index();
    let expiring = server.put("/v1/kv/a?ttl=1ms", b"v").index();
    until("it expires", || server.get("/v1/kv/a").status == 404);
    assert!(server.get("/v1/history").json()["age_ms"].is_u64());
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(server.time_of(expiring + 1));
    let gone = &server.get("/v1/deleted?limit=1").json()["versions"][0];
    assert_eq!(gone["time"], humantime::format_rfc3339_millis(time).to_string(), "{gone}");
    let diff = server.get(&format!("/v1/diff?from={}", put - 1)).json();
    assert_eq!(diff["differences"][0]["key"], "/w==");
    let dry = server.post("/v1/undo", &json!({"index": put, "dry_run": true})).json();
    assert_eq!((&dry["keys"][0]["key_encoding"], &dry["more"]), (&json!("base64"), &json!(false)));
}
