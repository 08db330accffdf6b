//! The directories of each released format open, and give the answers that the release gave.
//! `tests/upgrade/formats.rs` also takes them through restarts, and restores their backups.

#[path = "../upgrade/fixture.rs"]
mod fixture;

use copycat_testkit::cpu_share::turn;
use copycat_testkit::servers::Cluster;
use std::fs;

fn directories_open(release: &str) {
    let _turn = turn();
    let (files, recorded) = fixture::unpack(release);
    let cluster = Cluster::start_on(|id, data, _| {
        fs::rename(files.join(&format!("server-{id}")), data).unwrap();
    });
    // This one was killed, so it has a snapshot to load and a log to replay.
    fixture::assert_answers(&cluster.servers[2], &recorded);
}

#[test]
fn data_of_version_0_1_0_opens() {
    directories_open("2868008");
}

#[test]
fn data_of_level_3_opens() {
    directories_open("4f97801");
}

#[test]
fn data_of_level_4_opens() {
    directories_open("6d7125e");
}

#[test]
fn data_of_level_5_opens() {
    directories_open("3d017a3");
}

#[test]
fn data_of_level_6_opens() {
    directories_open("a062f6e");
}

#[test]
fn data_of_level_7_opens() {
    directories_open("c180bbf");
}

#[test]
fn data_of_level_8_opens() {
    directories_open("0.6.0");
}
