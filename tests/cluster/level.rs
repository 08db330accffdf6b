//! The feature level, and the priorities of members, which need a level of their own.

use crate::harness::Shape;
use crate::harness::{ask, copycat, get, json, turn, wait_for};
use crate::upkeep::thin_out;
use copycat::engine::LEVEL;
use serde_json::{Value, json};
use std::net::SocketAddr;

fn send(at: SocketAddr, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let answer = ask(at, method, path, &[], body.to_string().as_bytes());
    (answer.status, json(&answer))
}

#[test]
fn feature_level_is_held_raised_and_lowered() {
    let _turn = turn();
    let shape = Shape::start(1, &["--hold-level", "1"]);
    let at = shape.http(1);
    let set = |level: u32| send(at, "PUT", "/v1/cluster/level", &json!({ "level": level }));
    assert_eq!(
        json(&get(at, "/v1/cluster/level")),
        json!({ "level": 1, "held": false, "used": 1 })
    );
    let server = json(&get(at, "/v1/server"));
    assert_eq!((&server["level"], &server["supported_level"]), (&json!(1), &json!(LEVEL)));
    let said = shape.cli(1, &["priority", "1", "9"]);
    assert!(!said.status.success() && said.err.contains("level_too_low"), "{}", said.err);
    assert_eq!(set(LEVEL), (200, json!({ "level": LEVEL, "held": false, "used": 1 })));
    assert_eq!(set(1), (200, json!({ "level": 1, "held": true, "used": 1 })));
    let said = shape.change(1, &["status"]);
    assert!(said.contains("feature level 1 (held)"), "{said}");
    assert_eq!(set(LEVEL + 1).1["code"], "configuration_conflict");
    assert_eq!(set(2).0, 200);
    shape.change(1, &["priority", "1", "9"]);
    assert_eq!(json(&get(at, "/v1/cluster"))["members"][0]["priority"], 9);
    let (status, problem) = set(1);
    assert_eq!((status, &problem["code"]), (409, &json!("configuration_conflict")), "{problem}");
    assert!(problem["detail"].as_str().unwrap().contains("level 2 are in use"), "{problem}");
}

#[test]
fn upgraded_cluster_keeps_the_way_back_until_it_is_finalized() {
    let _turn = turn();
    let shape = Shape::start(1, &["--hold-level", "3", "--snapshot-bytes", "65536"]);
    let at = shape.http(1);
    let doctor = || copycat(&["doctor", "--endpoint", &at.to_string()]).out;
    shape.change(1, &["level", &LEVEL.to_string()]);
    // The leader would free these batches by a command of level 4.
    thin_out(&[at], 5);
    for said in [shape.change(1, &["level"]), shape.change(1, &["status"]), doctor()] {
        assert!(said.contains("not finalized") && said.contains("level --finalize"), "{said}");
    }
    assert_eq!(shape.change(1, &["level", "3"]).trim(), "feature level 3 (held)");
    assert_eq!(shape.change(1, &["level", "--finalize"]).trim(), format!("feature level {LEVEL}"));
    assert!(!doctor().contains("finalize"));
    assert!(shape.cli(1, &["level", "3"]).err.contains("are in use"));
}

#[test]
fn leadership_returns_to_the_member_with_the_highest_priority() {
    let _turn = turn();
    let mut shape = Shape::start(3, &[]);
    let list = shape.bootstrap(3);
    let preferred = shape.leader() % 3 + 1;
    let said = shape.change(1, &["priority", &preferred.to_string(), "9"]);
    assert!(said.contains(&format!("server {preferred} has priority 9")), "{said}");
    let leads = |shape: &Shape| (shape.leader() == preferred).then_some(());
    wait_for("the preferred server to lead", || leads(&shape));
    shape.stop(preferred);
    assert_ne!(shape.leader(), preferred);
    shape.run(preferred, &["--bootstrap", &list]);
    wait_for("it to lead again", || leads(&shape));
}

#[test]
fn follower_serves_history_as_soon_as_the_level_is_finalized() {
    let _turn = turn();
    // With two voters, the follower has every entry that is acknowledged.
    let shape = Shape::start(2, &["--hold-level", "4"]);
    let (leader, finalize) = (shape.leader(), json!({ "level": LEVEL, "finalize": true }));
    wait_for("the finalization", || {
        (send(shape.http(leader), "PUT", "/v1/cluster/level", &finalize).0 == 200).then_some(())
    });
    let answer = json(&get(shape.http(3 - leader), "/v1/kv/k?at=1&consistency=sequential"));
    let codes = ["key_not_found", "no_leader", "leader_lost", "timeout"];
    assert!(codes.iter().any(|code| answer["code"] == *code), "{answer}");
}
