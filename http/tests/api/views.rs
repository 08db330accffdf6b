//! The cluster, the server, the settings, the probes and the home page.

use crate::client::until;
use crate::server::{HISTORY_BYTES, Server, alone, founder, server};
use copycat_listener::HttpConfig;
use copycat_protocol::{ConfigurationError, LEVEL, Refusal};
use copycat_server::Settings;
use copycat_transport::LocalNetwork;
use serde_json::{Value, json};

#[test]
fn the_cluster_as_this_server_knows_it() {
    let server = server();
    let status = server.node.status();
    let matched = || server.node.cluster().members[0].match_index;
    until("the view is current", || matched() == Some(status.last_index));
    let answer = server.get("/v1/cluster");
    let expected = json!({
        "cluster_id": format!("{:032x}", status.cluster), "term": status.term, "leader": 1,
        "configuration_index": server.node.configuration().index, "level": LEVEL,
        "level_held": false,
        "members": [{
            "id": 1, "type": "active", "becoming": null, "status": "available", "priority": 5,
            "identity": format!("{:016x}", status.identity), "http": server.address, "peer": "s1",
            "match_index": status.last_index, "lag": 0, "lag_ms": 0, "heard_ms": 0,
            "disk_full": false,
        }],
    });
    assert_eq!((answer.status, answer.json()), (200, expected));
    assert_eq!(answer.header("copycat-term"), Some(&*server.term()));
    assert_eq!(answer.header("copycat-served-by"), Some("1"), "itself");
}

#[test]
fn the_server() {
    let server = server();
    let index = server.put("/v1/kv/a", b"x").index();
    let bytes = server.call("POST", "/v1/snapshots", &[], b"").json()["bytes"].clone();
    until("the view is current", || {
        let view = server.node.server();
        view.snapshot.is_some() && view.global_index == index
    });
    let answer = server.get("/v1/server");
    let view = answer.json();
    assert_eq!(
        (answer.status, &view["role"], &view["log"]["durable_index"]),
        (200, &json!("leader"), &json!(index))
    );
    assert_eq!(
        (&view["global_index"], &view["snapshot"]),
        (&json!(index), &json!({ "index": index, "bytes": bytes }))
    );
    assert_eq!(answer.index(), index);
}

#[test]
fn the_settings_are_shown_and_changed() {
    let server = server();
    let mut before = json!({
        "election_timeout": "600ms", "clock_drift_permille": 99, "largest_entry": 1_000_000,
        "sessions": 1, "session_answers": 2, "session_answer_bytes": 300_000, "session_events": 4,
        "session_event_bytes": 500_000, "idempotency_keys": 6, "idempotency_key_bytes": 700_000,
        "idempotency_window": "10m",
    });
    server.configure(before.clone());
    until("the view is current", || server.node.settings().sessions == 1);
    let current = server.node.configuration().index;
    before["configuration"] = current.into();
    before["history_bytes"] = HISTORY_BYTES.into();
    let answer = server.get("/v1/cluster/settings");
    assert_eq!((answer.status, answer.json()), (200, before));
    assert_eq!(answer.header("copycat-term"), Some(&*server.term()));
    let put = |body: &serde_json::Value, query: &str| {
        server.call(
            "PUT",
            &format!("/v1/cluster/settings{query}"),
            &[],
            body.to_string().as_bytes(),
        )
    };
    let change =
        json!({ "configuration": current, "election_timeout": "1s", "idempotency_window": "90s" });
    server.record();
    let answer = put(&change, "?timeout=3s");
    let after = answer.json();
    assert_eq!(
        (answer.status, &after["election_timeout"], &after["configuration"]),
        (200, &json!("1s"), &json!(answer.index()))
    );
    assert_eq!(
        (&after["idempotency_window"], &after["largest_entry"]),
        (&json!("90s"), &json!(1_000_000))
    );
    assert!(matches!(server.timeouts_ms()[..], [2000..=3000]));
    let problem = put(&json!({ "configuration": current }), "");
    assert_eq!(problem.problem(409, "configuration_conflict")["configuration"], answer.index());
    let budget = json!({ "configuration": answer.index(), "history_bytes": 1 << 20 });
    assert_eq!(put(&budget, "").json()["history_bytes"], 1 << 20);
    assert_eq!(server.get("/v1/cluster/settings").json()["history_bytes"], 1 << 20);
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
    put(&json!({ "configuration": 17, "largest_entry": 1 }), "").problem(400, "bad_request");
    for (failure, status, code) in [
        (Refusal::NoLeader, 503, "no_leader"),
        (Refusal::Configuration(ConfigurationError::Busy), 409, "configuration_conflict"),
    ] {
        server.fail(failure);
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
    let first = json!({ "priority": 9, "configuration": server.node.configuration().index });
    patch(2, &first).problem(404, "member_not_found");
    let answer = patch(1, &first);
    assert_eq!((answer.status, &answer.json()["members"][0]["priority"]), (200, &json!(9)));
    let stale = patch(1, &first).problem(409, "configuration_conflict");
    assert_eq!(stale["configuration"], answer.json()["configuration_index"]);
    for (body, field) in [
        (json!({ "priority": 10, "configuration": 17 }), "priority"),
        (json!({ "priority": 256, "configuration": 17 }), "priority"),
        (json!({ "configuration": 17 }), "priority"),
        (json!({ "priority": 9 }), "configuration"),
    ] {
        assert_eq!(patch(1, &body).problem(400, "bad_request")["field"], field, "{body}");
    }
    let too_low = Refusal::Configuration(ConfigurationError::LevelTooLow(2));
    server.fail(too_low);
    patch(1, &json!({ "priority": 9, "configuration": 17 })).problem(409, "level_too_low");
}

#[test]
fn the_feature_level_is_shown_and_set() {
    let old = LEVEL - 1;
    let server = Server::with(Settings { hold_level: old, ..alone() }, HttpConfig::default());
    let put = |body: &Value| server.put("/v1/cluster/level", body.to_string().as_bytes());
    let answer = server.get("/v1/cluster/level");
    assert_eq!(
        (answer.status, answer.json()),
        (200, json!({ "level": old, "held": false, "used": old }))
    );
    let answer = put(&json!({ "level": old }));
    assert_eq!(
        (answer.status, answer.json()),
        (200, json!({ "level": old, "held": true, "used": old }))
    );
    put(&json!({ "level": LEVEL + 1 })).problem(409, "configuration_conflict");
    put(&json!({ "level": u64::MAX })).problem(409, "configuration_conflict");
    assert_eq!(put(&json!({ "level": -1 })).problem(400, "bad_request")["field"], "level");
}

#[test]
fn probes() {
    let server = server();
    assert_eq!(server.get("/readyz").body, b"ok\n");
    assert_eq!(server.get("/readyz?verbose").body, b"leader: ok\nlog: ok\ncaught_up: ok\nok\n");
    assert_eq!(server.get("/readyz").header("copycat-notes"), None);
    let server = Server::unready(founder(1, &LocalNetwork::new()), HttpConfig::default());
    until("it has dialed the other founder", || !server.node.notes().is_empty());
    assert_eq!((server.get("/livez").status, server.get("/livez").body), (200, b"ok\n".to_vec()));
    let answer = server.get("/readyz?verbose");
    let problem = answer.problem(503, "not_ready");
    let begins = |text: &Value, start| text.as_str().is_some_and(|text| text.starts_with(start));
    assert_eq!(problem["checks"]["log"], "ok");
    assert!(begins(&problem["checks"]["leader"], "no leader is known"), "{problem}");
    assert!(begins(&problem["notes"][0], "cannot reach server 2"), "{problem}");
    assert_eq!(answer.header("copycat-notes"), Some(r#"[{"unreached":2}]"#));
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
