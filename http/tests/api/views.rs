//! The cluster, the server, the settings, the probes and the home page.

use crate::fake::server;
use copycat_http::{ConfigurationError, Refusal, Setting};
use serde_json::json;
use std::time::Duration;

#[test]
fn the_cluster_as_this_server_knows_it() {
    let server = server();
    let answer = server.get("/v1/cluster");
    let expected = json!({
        "cluster_id": null, "term": 3, "leader": null, "configuration_index": 17, "level": 2,
        "level_held": false,
        "members": [{
            "id": 1, "type": "active", "becoming": null, "status": "available", "priority": 5,
            "identity": null, "http": null,
            "peer": "127.0.0.1:9700",
            "match_index": 7, "lag": 0, "lag_ms": 0, "heard_ms": 3, "disk_full": false,
        }],
    });
    assert_eq!((answer.status, answer.json()), (200, expected));
    assert_eq!(answer.header("copycat-term"), Some("3"));
    assert_eq!(answer.header("copycat-served-by"), Some("1"), "itself");
}

#[test]
fn the_server() {
    let answer = server().get("/v1/server");
    let view = answer.json();
    assert_eq!(
        (answer.status, &view["role"], &view["log"]["durable_index"]),
        (200, &json!("follower"), &json!(9))
    );
    assert_eq!(
        (&view["global_index"], &view["snapshot"]),
        (&json!(6), &json!({ "index": 5, "bytes": 300 }))
    );
    assert_eq!(answer.header("copycat-index"), Some("8"));
}

#[test]
fn the_settings_are_shown_and_changed() {
    let server = server();
    let answer = server.get("/v1/cluster/settings");
    let before = json!({
        "election_timeout": "500ms", "clock_drift_permille": 100, "largest_entry": 8_388_608,
        "sessions": 1,
        "session_answers": 2, "session_answer_bytes": 3, "session_events": 4,
        "session_event_bytes": 5,
        "idempotency_keys": 6, "idempotency_key_bytes": 7, "idempotency_window": "10m",
        "configuration": 17,
    });
    assert_eq!((answer.status, answer.json()), (200, before));
    assert_eq!(answer.header("copycat-term"), Some("3"));
    let put = |body: &serde_json::Value, query: &str| {
        server.call(
            "PUT",
            &format!("/v1/cluster/settings{query}"),
            &[],
            body.to_string().as_bytes(),
        )
    };
    let change =
        json!({ "configuration": 17, "election_timeout": "1s", "idempotency_window": "90s" });
    let answer = put(&change, "?timeout=3s");
    let after = answer.json();
    assert_eq!(
        (answer.status, &after["election_timeout"], &after["configuration"]),
        (200, &json!("1s"), &json!(18))
    );
    assert_eq!(
        (&after["idempotency_window"], &after["largest_entry"]),
        (&json!("90s"), &json!(8_388_608))
    );
    assert_eq!(server.fake.state().timeouts, [Duration::from_secs(3)]);
    let problem = put(&json!({ "configuration": 16 }), "").problem(409, "configuration_conflict");
    assert_eq!(problem["configuration"], 17);
    for (body, field) in [
        (json!({}), "configuration"),
        (json!({ "configuration": -1 }), "configuration"),
        (json!({ "configuration": 17, "election_timeout": "soon" }), "election_timeout"),
        (json!({ "configuration": 17, "election_timeout": 500 }), "election_timeout"),
        (json!({ "configuration": 17, "sessions": "1" }), "sessions"),
        (json!({ "configuration": 17, "speed": 1 }), "speed"),
    ] {
        assert_eq!(put(&body, "").problem(400, "bad_request")["field"], field, "{body}");
    }
    put(&json!({ "configuration": 17 }), "?timeout=x").problem(400, "bad_duration");
    let out_of_range = ConfigurationError::OutOfRange(Setting::LargestEntry);
    for (failure, status, code) in [
        (Refusal::Configuration(out_of_range), 400, "bad_request"),
        (Refusal::NoLeader, 503, "no_leader"),
        (Refusal::Configuration(ConfigurationError::Busy), 409, "configuration_conflict"),
    ] {
        server.fake.state().failure = Some(failure);
        put(&json!({ "configuration": 17 }), "").problem(status, code);
    }
}

#[test]
fn the_priority_of_a_member_is_changed() {
    let server = server();
    let patch = |id: u64, body: &serde_json::Value| {
        let path = format!("/v1/cluster/members/{id}");
        server.call("PATCH", &path, &[], body.to_string().as_bytes())
    };
    let answer = patch(1, &json!({ "priority": 9, "configuration": 17 }));
    assert_eq!((answer.status, &answer.json()["members"][0]["priority"]), (200, &json!(9)));
    patch(2, &json!({ "priority": 9, "configuration": 17 })).problem(404, "member_not_found");
    let stale = patch(1, &json!({ "priority": 9, "configuration": 16 }));
    assert_eq!(stale.problem(409, "configuration_conflict")["configuration"], 17);
    for (body, field) in [
        (json!({ "priority": 10, "configuration": 17 }), "priority"),
        (json!({ "priority": 256, "configuration": 17 }), "priority"),
        (json!({ "configuration": 17 }), "priority"),
        (json!({ "priority": 9 }), "configuration"),
    ] {
        assert_eq!(patch(1, &body).problem(400, "bad_request")["field"], field, "{body}");
    }
    let too_low = Refusal::Configuration(ConfigurationError::LevelTooLow(2));
    server.fake.state().failure = Some(too_low);
    patch(1, &json!({ "priority": 9, "configuration": 17 })).problem(409, "level_too_low");
}

#[test]
fn the_feature_level_is_shown_and_set() {
    let server = server();
    let put = |body: &serde_json::Value| {
        server.call("PUT", "/v1/cluster/level", &[], body.to_string().as_bytes())
    };
    let answer = server.get("/v1/cluster/level");
    assert_eq!(
        (answer.status, answer.json()),
        (200, json!({ "level": 2, "held": false, "used": 8 }))
    );
    let answer = put(&json!({ "level": 1 }));
    assert_eq!(
        (answer.status, answer.json()),
        (200, json!({ "level": 1, "held": true, "used": 8 }))
    );
    put(&json!({ "level": 3 })).problem(409, "configuration_conflict");
    put(&json!({ "level": u64::MAX })).problem(409, "configuration_conflict");
    assert_eq!(put(&json!({ "level": -1 })).problem(400, "bad_request")["field"], "level");
}

#[test]
fn probes() {
    let server = server();
    assert_eq!(server.get("/readyz").body, b"ok\n");
    assert_eq!(server.get("/readyz?verbose").body, b"log: ok\nleader: ok\nok\n");
    server.fake.state().unready = true;
    assert_eq!((server.get("/livez").status, server.get("/livez").body), (200, b"ok\n".to_vec()));
    let problem = server.get("/readyz?verbose").problem(503, "not_ready");
    assert_eq!(problem["checks"], json!({"log": "ok", "leader": "no leader is known"}));
    assert_eq!(problem["notes"], json!(["cannot reach server 2"]));
    server.get("/readyz").problem(503, "not_ready");
}

#[test]
fn home_page_shows_curl_examples() {
    let server = server();
    let page = server.get("/");
    let text = String::from_utf8(page.body.clone()).expect("text");
    assert_eq!(
        (page.status, page.header("content-type")),
        (200, Some("text/plain; charset=utf-8"))
    );
    assert!(text.contains("curl http://127.0.0.1/v1/kv/hello"), "{text}");
}
