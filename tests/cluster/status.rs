//! `copycat status` in each state of a cluster. `full.rs` has that of full disks.

use crate::harness::{turn, wait_for};
use crate::members::Shape;

/// Waits until the status at a server has this exit code and all of these parts. Returns it.
fn says(shape: &Shape, at: u64, code: i32, parts: &[&str]) -> String {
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
    let mut shape = Shape::start(3, &["--hold-level", "2"]);
    shape.join(4, &[1], "reserve");
    shape.wait_until_ready(4);
    let healthy = "3 of 3 voters available, can lose 1\n";
    for at in 1..=4 {
        says(&shape, at, 0, &[healthy, "which leads", "reserve", "feature level 2 (held"]);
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
    }
    // One server waits to be let in, and another for a leader.
    shape.join(5, &[first], "passive");
    says(&shape, 5, 1, &["it may be starting"]);
    shape.kill(leader);
    shape.run(first, &["--bootstrap", &shape.bootstrap(3)]);
    assert!(!says(&shape, first, 1, &["knows no leader"]).contains("available"));
}
