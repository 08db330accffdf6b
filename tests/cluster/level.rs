//! The feature level, whole ranges, and the priorities of members.

use crate::harness::ChangingCluster;
use crate::harness::{ask, copycat, get, json, turn, wait_for};
use copycat_engine::LEVEL;
use serde_json::{Value, json};
use std::net::SocketAddr;

fn send(at: SocketAddr, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let answer = ask(at, method, path, &[], body.to_string().as_bytes());
    (answer.status, json(&answer))
}

/// Writes so many keys below `a/`, in thousands.
fn fill(at: SocketAddr, thousands: usize) {
    for batch in 0..thousands {
        let put =
            |n| json!({ "command": { "put": { "key": format!("a/{batch}/{n}"), "value": "" } } });
        assert_eq!(send(at, "POST", "/v1/commands", &Value::from_iter((0..1000).map(put))).0, 200);
    }
}

fn transact(at: SocketAddr, operations: &Value) -> (u16, Value) {
    send(at, "POST", "/v1/transactions", &json!({ "then": operations }))
}

#[test]
fn upgraded_cluster_keeps_the_way_back_until_it_is_finalized() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(1, &["--hold-level", "8"]);
    let (at, list) = (shape.http(1), shape.bootstrap(1));
    let level = || json(&get(at, "/v1/cluster/level"));
    assert_eq!(level(), json!({ "level": 8, "held": false, "used": 8 }));
    shape.change(1, &["level", "9"]);
    assert_eq!(level(), json!({ "level": 9, "held": false, "used": 8 }), "the flag holds it");
    shape.stop(1);
    shape.extra.clear();
    shape.run(1, &["--bootstrap", &list]);
    shape.wait_until_ready(1);
    let time = wait_for("a time", || level()["finalizes_at"].as_str().map(String::from));
    let doctor = || copycat(&["doctor", "--endpoint", &at.to_string()]).out;
    for said in [shape.change(1, &["level"]), shape.change(1, &["status"]), doctor()] {
        assert!(said.contains("not finalized") && said.contains(&time), "{said}");
    }

    // All that 0.6.0 accepted works as it did there.
    let json_type = [("Content-Type", "application/json")];
    let mistyped_put = || {
        assert!(ask(at, "PUT", "/v1/kv/flag", &json_type, b"true").status < 300);
        ask(at, "PUT", "/v1/kv/flag", &[], b"off").status
    };
    assert_eq!(mistyped_put(), 200);

    assert_eq!(shape.change(1, &["level", "8"]).trim(), "feature level 8 (held)");
    assert_eq!(shape.change(1, &["level", "--finalize"]).trim(), format!("feature level {LEVEL}"));
    assert!(!doctor().contains("finalize"));
    assert!(shape.cli(1, &["level", "8"]).err.contains("are in use"));
    assert_eq!(mistyped_put(), 422);
}

#[test]
fn ranges_without_a_limit_are_whole() {
    let (_turn, shape) = (turn(), ChangingCluster::start(1, &[]));
    let at = shape.http(1);
    fill(at, 12);
    let both = json!([{ "list": { "prefix": "a/1" } }, { "delete": { "prefix": "a/1" } }]);
    let (status, done) = transact(at, &both);
    assert_eq!(status, 200, "{done}");
    let text = done.to_string();
    assert!(
        text.matches("a/1").count() == 3000 && text.contains(r#""deleted":3000"#),
        "{text:.999}"
    );
    fill(at, 12);
    let deleted = json(&ask(at, "DELETE", "/v1/kv?prefix=a/", &[], b""));
    assert_eq!((&deleted["deleted"], &deleted["more"]), (&json!(12_000), &json!(false)));
    assert_eq!(send(at, "POST", "/v1/undo", &json!({ "index": deleted["index"] })).0, 200);

    // Together, these lists have more than 100,000 items.
    let mut many = vec![json!({ "list": { "prefix": "a/", "values": "none" } }); 9];
    many.insert(0, json!({ "put": { "key": "new", "value": "" } }));
    let (status, problem) = transact(at, &many.into());
    assert_eq!((status, &problem["outcome"]), (413, &json!("not_applied")), "{problem}");
    assert_eq!(get(at, "/v1/kv/new").status, 404);
}

#[test]
fn keep_works_with_return_and_in_a_batch() {
    let (_turn, shape) = (turn(), ChangingCluster::start(1, &[]));
    let at = shape.http(1);
    assert_eq!(ask(at, "PUT", "/v1/kv/k?ttl=1h", &[], b"1").status, 201);
    let returned = ask(at, "PUT", "/v1/kv/k?keep&return", &[], b"2");
    assert!(
        returned.status == 200 && returned.text().contains(r#""value":"1""#),
        "{}",
        returned.text()
    );
    let batch = json!([{ "command": { "put": { "key": "k", "value": "3", "keep": true } } }]);
    assert_eq!(send(at, "POST", "/v1/commands", &batch).0, 200);
    let item = json(&get(at, "/v1/kv/k?meta"));
    assert_eq!((&item["value"], &item["ttl_ms"]), (&json!("3"), &json!(3_600_000)));
}

#[test]
fn leadership_returns_to_the_member_with_the_highest_priority() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    let list = shape.bootstrap(3);
    let preferred = shape.leader() % 3 + 1;
    let said = shape.change(1, &["priority", &preferred.to_string(), "9"]);
    assert!(said.contains(&format!("server {preferred} has priority 9")), "{said}");
    let leads = |shape: &ChangingCluster| (shape.leader() == preferred).then_some(());
    wait_for("the preferred server to lead", || leads(&shape));
    shape.stop(preferred);
    assert_ne!(shape.leader(), preferred);
    shape.run(preferred, &["--bootstrap", &list]);
    wait_for("it to lead again", || leads(&shape));
}
