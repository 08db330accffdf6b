//! Zones as an operator sees them, and a standby at a distant site.

use crate::disks::{assert_many, put_many, recover};
use crate::harness::{ChangingCluster, copycat, get, put, turn, wait_for};
use serde_json::{Value, json};

/// Restarts three voters in these zones.
fn spread(shape: &mut ChangingCluster, zones: [&str; 3]) {
    for (id, zone) in (1..).zip(zones) {
        shape.stop(id);
        shape.run(id, &["--bootstrap", &shape.bootstrap(3), "--zone", zone]);
        shape.wait_until_ready(id);
    }
    wait_for("the zones", || {
        let cluster = shape.cluster(1);
        let is_known = |(m, zone): (&Value, _)| m["zone"] == zone && m["status"] == "available";
        cluster["members"].as_array()?.iter().zip(zones).all(is_known).then_some(())
    });
}

/// Returns the output of `status`, that of `doctor`, and the metrics.
fn reports(shape: &ChangingCluster) -> [String; 3] {
    let run = |command| copycat(&[command, "--endpoint", &shape.http(1).to_string()]).out;
    [run("status"), run("doctor"), get(shape.http(1), "/metrics").text()]
}

#[test]
fn zone_with_the_majority_is_named_everywhere() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    let [status, doctor, metrics] = reports(&shape);
    for text in [status, doctor, shape.cluster(1).to_string()] {
        assert!(!text.to_lowercase().contains("zone"), "{text}");
    }
    assert!(!metrics.contains("copycat_zone_critical{"));

    spread(&mut shape, ["east", "west", "east"]);
    assert_eq!(shape.cluster(1)["critical_zones"], json!(["east"]));
    let [status, doctor, metrics] = reports(&shape);
    assert!(status.contains("ZONE") && status.contains("west"), "{status}");
    assert!(doctor.contains("the loss of zone east would stop the cluster"), "{doctor}");
    assert!(metrics.contains("copycat_zone_critical{zone=\"east\"} 1"), "{metrics}");

    spread(&mut shape, ["east", "west", "north"]);
    let [_, doctor, metrics] = reports(&shape);
    assert!(doctor.contains("survives the loss of any one zone"), "{doctor}");
    assert!(!metrics.contains("copycat_zone_critical{"));
    shape.kill(2);
    let critical = || shape.cluster(1)["critical_zones"].clone();
    wait_for("two critical zones", || (critical() == json!(["east", "north"])).then_some(()));
    assert_eq!(shape.cluster(1)["members"][1]["zone"], "west");
}

#[test]
fn bad_name_of_a_zone_is_refused() {
    for line in [&["server", "--zone", "a\u{1b}b"][..], &["init", "unused", "--zone", "a,b"]] {
        let said = copycat(line);
        assert!(!said.status.success() && said.err.contains("zone"), "{}", said.err);
    }
}

#[test]
fn standby_recovers_a_lost_site_with_all_that_had_reached_it() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &["--auto-replace"]);
    let (site, standby) = (shape.peer(1).to_string(), shape.http(4));
    shape.run(4, &["--join", &site, "--type", "passive", "--zone", "far", "--no-auto-promote"]);
    shape.wait_until_ready(4);
    let is_barred = || shape.cluster(1)["members"][3]["auto_promote"] == false;
    wait_for("the standby's report", || is_barred().then_some(()));
    assert_eq!(shape.cluster(1)["critical_zones"], Value::Null);
    put_many(shape.http(1), 0..30);
    shape.wait_until_caught_up(4);
    shape.stop(4);
    put(shape.http(1), "late", "acknowledged, but not at the standby");
    (1..=3).for_each(|id| shape.kill(id));

    let (old, list) = (shape.data(4), format!("4={}", shape.peer(4)));
    assert_eq!(recover(&[&old])["may_lack"], true);
    shape.wipe(4);
    recover(&[&old, "--to", &shape.data(4), "--bootstrap", &list]);
    shape.run(4, &["--bootstrap", &list]);
    shape.wait_until_ready(4);
    assert_many(standby, 0..30);
    assert_eq!(get(standby, "/v1/kv/late").status, 404);
    shape.join(5, &[4], "active");
    shape.wait_for_member(4, 5, Some("active available"));
    put(standby, "new", "1");
}
