//! Servers that have lost their directories, and clusters that are founded on purpose.

use crate::harness::{ChangingCluster, Directory, beside, binary, get, put, turn, wait_for};
use crate::program::Program;

fn start(shape: &mut ChangingCluster, id: u64, voters: u64) {
    shape.run(id, &["--bootstrap", &shape.bootstrap(voters)]);
}

#[track_caller]
fn assert_refuses(shape: &mut ChangingCluster, id: u64, why: &str) {
    let (is_success, said) = shape.ended(id);
    let last = said.lines().last().unwrap_or_default();
    assert!(!is_success && last.contains(why) && last.contains("--new-cluster"), "{said}");
}

/// Takes the deliberate step. Returns whether it is accepted.
fn allow(shape: &mut ChangingCluster, id: u64, voters: u64) -> bool {
    shape.run(id, &["--bootstrap", &shape.bootstrap(voters), "--new-cluster"]);
    shape.ended(id).0
}

#[test]
fn wiped_majority_founds_a_cluster_only_on_purpose() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, &[]);
    put(shape.http(1), "key", "precious");
    (1..=3).for_each(|id| shape.wait_until_caught_up(id));
    [2, 3].into_iter().for_each(|id| shape.kill(id));
    for id in [2, 3] {
        shape.wipe(id);
        start(&mut shape, id, 3);
        assert_refuses(&mut shape, id, "knows another data directory");
    }
    shape.kill(1);
    for id in [2, 3] {
        start(&mut shape, id, 3);
        assert_refuses(&mut shape, id, "has met the signs of an earlier cluster");
        assert!(allow(&mut shape, id, 3));
        start(&mut shape, id, 3);
    }
    shape.wait_until_ready(2);
    start(&mut shape, 1, 3);
    assert!(shape.ended(1).1.contains("belongs to another cluster"));
    assert_eq!(get(shape.http(2), "/v1/kv/key").status, 404);
    shape.stop(3);
    assert!(!allow(&mut shape, 3, 3), "the step must not work as a part of every start");
}

#[test]
fn wiped_founder_stops_when_a_member_of_its_cluster_returns() {
    let _turn = beside();
    let mut shape = ChangingCluster::start(1, &[]);
    shape.join(2, &[1], "active");
    shape.wait_for_member(1, 2, Some("active available"));
    [1, 2].into_iter().for_each(|id| shape.kill(id));
    shape.wipe(1);
    start(&mut shape, 1, 1);
    shape.wait_until_ready(1);
    shape.join(2, &[1], "active");
    assert_refuses(&mut shape, 1, "dials this server as a member of cluster");
    start(&mut shape, 1, 1);
    assert_refuses(&mut shape, 1, "has met the signs of an earlier cluster");
}

#[test]
fn server_does_not_start_empty_beside_its_backups() {
    let (_turn, backups) = (beside(), Directory::new());
    let target = backups.join("").display().to_string();
    let mut shape = ChangingCluster::start(1, &["--backup-to", &target]);
    let is_backup = |it: std::fs::DirEntry| it.path().extension().is_some_and(|it| it == "backup");
    wait_for("a backup", || {
        std::fs::read_dir(&target).ok()?.flatten().any(is_backup).then_some(())
    });
    shape.kill(1);
    shape.wipe(1);
    start(&mut shape, 1, 1);
    assert_refuses(&mut shape, 1, "restore the newest with copycat snapshot restore");
    assert!(allow(&mut shape, 1, 1));
    start(&mut shape, 1, 1);
    shape.wait_until_ready(1);
}

#[test]
fn server_that_would_be_open_by_mistake_does_not_start() {
    let (_turn, files, certs) = (beside(), Directory::new(), crate::certs::Certs::new());
    let data = files.join("data");
    let line = format!(
        "server --id 1 --data {} --http 0.0.0.0:0 --advertise-http localhost:1 --peer {peer} \
         --bootstrap 1={peer} --tls {}",
        data.display(),
        certs.path(""),
        peer = copycat_testkit::ports::free_address(),
    );
    let words: Vec<&str> = line.split(' ').collect();
    for (variable, why) in
        [(("A", "a"), "--auth"), (("COPYCAT_ADMIN_TOKEN", "ct_1"), "COPYCAT_ADMIN_TOKEN_FILE")]
    {
        let said = Program::start(binary(), &words, &[variable]).said();
        assert!(said.status.code() == Some(2) && said.err.contains(why), "{}", said.err);
        assert!(!data.exists());
    }
}
