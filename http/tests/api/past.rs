//! The requests and shapes of the history. `tests/cluster/history.rs` has its behaviour.

use crate::fake::server;
use copycat_http::{ChangeKind, Consistency, Item};
use copycat_protocol::store::Answer::History;
use copycat_protocol::store::history::{
    Answer, Difference, Error, Query, Step, Summary, Undone, Version,
};
use serde_json::json;

#[test]
fn unclear_requests_never_reach_the_history() {
    let server = server();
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
    assert!(server.fake.state().past_queries.is_empty());
}

#[test]
fn times_may_have_any_offset() {
    let server = server();
    for time in ["02:00:00.5Z", "03:30:00.5%2B01:30", "03:00:00.5+01:00", "01:00:00.5-01:00"] {
        server.fake.state().past_answers.push_back(History(Ok(Answer::IndexAt(7))));
        assert_eq!(server.get(&format!("/v1/history?time=1970-01-01T{time}")).json()["index"], 7);
        let asked = server.fake.state().past_queries.pop().expect("a query");
        assert_eq!(asked.0, Query::IndexAt(7_200_500), "{time}");
    }
}

#[test]
fn only_the_leader_calls_an_index_future() {
    let server = server();
    server.fake.state().past_answers =
        [3, 5].map(|latest| History(Err(Error::Future { latest }))).into();
    let problem = server.get("/v1/kv/a?at=9&consistency=sequential").problem(400, "bad_request");
    assert_eq!(problem["latest"], 5);
    assert_eq!(server.fake.state().past_queries[1].1.consistency, Consistency::Linearizable);
}

/// The client compares each response with the OpenAPI document.
#[test]
fn answers_have_their_documented_shapes() {
    let server = server();
    let item = Item {
        key: vec![255],
        value: b"v".to_vec(),
        content_type: "text/plain".into(),
        version: 2,
        created_index: 2,
        ttl_ms: 0,
        session: 0,
    };
    let differences = vec![Difference { from: None, to: Some(item.clone()) }];
    let (time, kind) = (Some(1500), ChangeKind::Expired);
    let versions = vec![Version { index: 3, time, kind, author: None, item, size: 1 }];
    let answers = [
        Answer::Summary(Summary { oldest_time: u64::MAX, ..Summary::default() }),
        Answer::Versions { versions, next: Some(1), oldest: 0 },
        Answer::Diff { differences, next: None },
        Answer::Reversal(None),
        Answer::Preview(
            Undone { deleted: 1, ..Undone::default() },
            vec![(vec![255], Step::Delete)],
        ),
    ];
    server.fake.state().past_answers = answers.map(|answer| History(Ok(answer))).into();
    assert_eq!(server.get("/v1/history").json()["age_ms"], 0);
    assert_eq!(
        server.get("/v1/deleted?limit=1").json()["versions"][0]["time"],
        "1970-01-01T00:00:01.500Z"
    );
    assert_eq!(server.get("/v1/diff?from=1").json()["differences"][0]["key"], "/w==");
    let dry = server.call("POST", "/v1/undo", &[], br#"{"index":2,"dry_run":true}"#).json();
    assert_eq!((&dry["keys"][0]["key_encoding"], &dry["more"]), (&json!("base64"), &json!(false)));
}
