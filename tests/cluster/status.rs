//! `copycat status` and `copycat doctor` in the states of a cluster. `full.rs` has full disks.

use crate::harness::ChangingCluster;
use crate::harness::{Process, copycat, get, peek, server_arguments, turn, wait_for};

/// Waits until the status at a server has this exit code and all of these parts. Returns it.
fn says(shape: &ChangingCluster, at: u64, code: i32, parts: &[&str]) -> String {
    wait_for(&format!("server {at} to say {parts:?}"), || {
        let said = shape.cli(at, &["status"]);
        let text = said.out + &said.err;
        let fits = said.status.code() == Some(code) && parts.iter().all(|part| text.contains(part));
        fits.then_some(text)
    })
}

#[test]
fn status_is_true_at_each_member_while_voters_fail() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &["--hold-level", "8"]);
    shape.join(4, &[1], "reserve");
    shape.wait_until_ready(4);
    let healthy = "3 of 3 voters available, can lose 1\n";
    for at in 1..=4 {
        says(&shape, at, 0, &[healthy, "which leads", "reserve", "feature level 8 (held"]);
    }
    let leader = shape.leader();
    let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    shape.kill(first);
    // The leader has not missed it yet.
    assert!(!says(&shape, leader, 0, &[]).contains(healthy));
    let silent = format!("server {first} does not answer");
    for at in [leader, second, 4] {
        says(&shape, at, 0, &["2 of 3 voters available, can lose 0\n", "unavailable", &silent]);
    }
    shape.kill(second);
    for at in [leader, 4] {
        assert!(!says(&shape, at, 1, &["2 of the 3 voters must run"]).contains("can lose"));
        assert_eq!(get(shape.http(at), "/readyz").status, 503);
    }
    // One server waits to be let in, and another for a leader.
    shape.join(5, &[first], "passive");
    says(&shape, 5, 1, &["it may be starting"]);
    shape.kill(leader);
    shape.run(first, &["--bootstrap", &shape.bootstrap(3)]);
    assert!(!says(&shape, first, 1, &["knows no leader"]).contains("available"));
}

#[test]
fn doctor_finds_a_cloned_directory_before_and_after_its_start() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    let (list, copy, endpoint) = (shape.bootstrap(3), shape.data(9), shape.http(1).to_string());
    let doctor =
        |more: &[&str]| copycat(&[&["doctor", "--endpoint", &endpoint], more].concat()).out;
    // Before it knows its cluster, a server cannot move.
    for id in 1..=3 {
        wait_for("the cluster's id", || {
            peek(shape.http(id), "/v1/cluster")?["cluster_id"].as_str().map(drop)
        });
    }
    shape.stop(3);
    let copied = std::process::Command::new("cp").args(["-a", &shape.data(3), &copy]).status();
    assert!(copied.unwrap().success());
    assert!(!doctor(&["--data", &shape.data(3)]).contains("was copied"));
    assert!(doctor(&["--data", &copy]).contains("was copied"));
    let moved = list.replace(&shape.peer(3).to_string(), &shape.peer(9).to_string());
    let line = server_arguments(3, copy.as_ref(), shape.http(9), shape.peer(9), &moved);
    let _clone = Process::start(format!("{copy}.log").into(), &line);
    wait_for("the copy to be found", || doctor(&[]).find("server 3 reports: the directory"));
    shape.run(3, &["--bootstrap", &list]);
    wait_for("the twins to be found", || doctor(&[]).find("two servers run as server 3"));
}
