//! The directories and backups of each released format open, and give the answers that the release
//! gave when `record` wrote them.

use super::fixture::{Exchange, assert_answers, send, unpack};
use crate::harness::{Cluster, Server, beside, copycat, wait_for};
use copycat_engine::LEVEL;
use std::fs;

fn assert_all_answer(cluster: &Cluster, recorded: &[Exchange]) {
    cluster.servers.iter().for_each(|server| assert_answers(server, recorded));
}

/// Checks the answers at each step: as the cluster opens, when it has replayed a tail that crosses
/// the migration and the finalization, and from its own snapshots.
fn assert_whole(mut cluster: Cluster, recorded: &[Exchange]) {
    assert_all_answer(&cluster, recorded);
    let administrator = &recorded[0].headers;
    let (first, finalize) =
        (&cluster.servers[0], format!(r#"{{"level":{LEVEL},"finalize":true}}"#));
    wait_for("the finalization", || {
        let answer = send(first, "PUT /v1/cluster/level", administrator, &finalize);
        (answer.status == 200).then_some(())
    });
    // Members compare their digests every 64 entries.
    for _ in 0..128 {
        assert!(send(first, "DELETE /v1/kv/new", administrator, "").status < 500);
    }
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    assert_all_answer(&cluster, recorded);
    for server in &cluster.servers {
        for request in ["PUT /v1/kv/new", "DELETE /v1/kv/new", "POST /v1/snapshots"] {
            let answer = send(server, request, administrator, "");
            assert!(answer.status < 300, "{request}: {}", answer.text());
        }
    }
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    assert_all_answer(&cluster, recorded);
}

fn directories_and_backups_open(release: &str, has_pieces: bool) {
    let _turn = beside();
    let (files, mut recorded) = unpack(release);
    let opened = Cluster::start_on(|id, data, _| {
        fs::rename(files.join(&format!("server-{id}")), data).unwrap();
        let checked = copycat(&["check", data.to_str().unwrap()]);
        assert!(checked.status.success(), "{}{}", checked.out, checked.err);
    });
    assert_whole(opened, &recorded);

    // A restored cluster has members of its own and no history. Its sessions end with all that
    // they had.
    let is_gone = |request: &str| {
        let parts = ["/v1/locks", "session", "/v1/history", "/v1/diff", "&at="];
        request.ends_with("/v1/cluster") || parts.iter().any(|part| request.contains(part))
    };
    let mut sessions = recorded.remove(0);
    (sessions.request, sessions.answer) =
        ("GET /v1/sessions".into(), serde_json::json!({ "sessions": [] }));
    recorded.retain(|exchange| !is_gone(&exchange.request));
    for items in recorded.iter_mut().filter_map(|it| it.answer.get_mut("items")?.as_array_mut()) {
        items.retain(|item| item["session"].is_null());
    }
    let quotas = recorded.iter_mut().filter(|it| it.request.contains("/v1/quotas"));
    for quota in quotas.flat_map(|it| it.answer["prefixes"].as_array_mut().unwrap()) {
        // Each prefix had an ephemeral key and a leased one.
        quota["keys"]["used"] = (quota["keys"]["used"].as_u64().unwrap() - 2).into();
        quota["bytes"].as_object_mut().unwrap().remove("used");
    }
    recorded.insert(0, sessions);
    let path = |file| files.join(file).display().to_string();
    backup_opens(&[&path("backup")], &recorded);
    if has_pieces {
        backup_opens(&[&path("continuous"), "--identity", &path("identity")], &recorded);
    }
}

/// Restores, verifies and exports the backup that these arguments name.
fn backup_opens(source: &[&str], recorded: &[Exchange]) {
    let run = |before: &[&str], after: &[&str]| {
        let said = copycat(&[before, source, after].concat());
        assert!(said.status.success(), "{}{}", said.out, said.err);
        said.out
    };
    let restored = Cluster::start_some(1, &[], |id, data, members| {
        let (id, data) = (id.to_string(), data.to_str().unwrap());
        run(&["snapshot", "restore"], &["--id", &id, "--data", data, "--bootstrap", members]);
    });
    run(&["snapshot", "verify"], &[]);
    let offline = run(&["export", "--from-backup"], &[]);
    let endpoint = format!("--endpoint={}", restored.servers[0].http);
    let mut live = vec!["export".to_string(), "-".into(), endpoint];
    let token = recorded[0].headers.values().find_map(|it| it.strip_prefix("Bearer "));
    live.extend(token.map(|token| format!("--token={token}")));
    let live = copycat(&live);
    assert!(!live.out.is_empty() && offline == live.out, "{}", live.err);
    assert_whole(restored, recorded);
}

#[test]
fn data_of_version_0_1_0_opens_whole() {
    directories_and_backups_open("2868008", false);
}

#[test]
#[ignore = "tests/smoke opens its directories: make upgrade"]
fn data_of_level_3_opens_whole() {
    directories_and_backups_open("4f97801", false);
}

#[test]
#[ignore = "tests/smoke opens its directories: make upgrade"]
fn data_of_level_4_opens_whole() {
    directories_and_backups_open("6d7125e", false);
}

#[test]
#[ignore = "tests/smoke opens its directories: make upgrade"]
fn data_of_level_5_opens_whole() {
    directories_and_backups_open("3d017a3", false);
}

#[test]
#[ignore = "tests/smoke opens its directories: make upgrade"]
fn data_of_level_6_opens_whole() {
    directories_and_backups_open("a062f6e", false);
}

#[test]
#[ignore = "tests/smoke opens its directories: make upgrade"]
fn data_of_level_7_opens_whole() {
    directories_and_backups_open("c180bbf", false);
}

#[test]
fn data_of_level_8_opens_whole_also_from_encrypted_pieces() {
    directories_and_backups_open("0.6.0", true);
}
