//! A backup, and a new cluster from it.

use copycat_testkit::cpu_share::turn;
use copycat_testkit::servers::retrying_client::RetryingClient;
use copycat_testkit::servers::{Cluster, Directory, copycat, wait_for};
use serde_json::Value;
use std::cell::RefCell;

/// Runs a command that must succeed, and returns its output.
fn run(words: &[&str]) -> Value {
    let said = copycat(&[words, &["--output=json"]].concat());
    assert!(said.status.success(), "{}", said.err);
    serde_json::from_str(&said.out).unwrap()
}

fn secret_in(output: &Value) -> String {
    output["token"].as_str().unwrap().to_owned()
}

/// Reads the key `k` with a token, and returns the status.
fn status_with(cluster: &Cluster, secret: &str) -> u16 {
    let headers = [("Authorization", &*format!("Bearer {secret}"))];
    RetryingClient::new(&cluster.addresses(), 0).send("GET /v1/kv/k", &headers, "").status
}

#[test]
fn restored_cluster_has_the_keys_of_its_backup_and_higher_indexes() {
    let _turn = turn();
    let directory = Directory::new();
    let backup = directory.join("backup").display().to_string();
    let large = "x".repeat(100_000);

    let original = Cluster::start_some(1, &[], |_, _, _| {});
    let mut client = RetryingClient::new(&original.addresses(), 0);
    client.ok("PUT /v1/kv/small", "1");
    client.ok("PUT /v1/kv/large", &large);
    let endpoint = format!("--endpoint={}", original.servers[0].http);
    let saved = copycat(&["snapshot", "save", &backup, &endpoint]);
    assert!(saved.status.success(), "{}", saved.err);
    let last_index = client.index("PUT /v1/kv/later", "2");
    drop(original);

    let restored = Cluster::start_on(|id, data, members| {
        let id = format!("--id={id}");
        let data = format!("--data={}", data.display());
        let said = copycat(&["snapshot", "restore", &backup, &id, &data, "--bootstrap", members]);
        assert!(said.status.success(), "{}", said.err);
    });
    let mut client = RetryingClient::new(&restored.addresses(), 0);
    assert_eq!(client.ask("GET /v1/kv/small", "").text(), "1");
    assert_eq!(client.ask("GET /v1/kv/large", "").text(), large);
    assert_eq!(client.ask("GET /v1/kv/later", "").status, 404);
    assert!(client.index("PUT /v1/kv/new", "3") > last_index);
}

#[test]
fn copy_with_new_tokens_accepts_only_those_that_its_restores_have_printed() {
    let _turn = turn();
    let directory = Directory::new();
    let backup = directory.join("backup").display().to_string();

    let original = Cluster::start_some(1, &[], |_, _, _| {});
    RetryingClient::new(&original.addresses(), 0).ok("PUT /v1/kv/k", "1");
    let endpoint = format!("--endpoint={}", original.servers[0].http);
    let old_secret = secret_in(&run(&["auth", "enable", &endpoint]));
    run(&["snapshot", "save", &backup, &endpoint, "--token", &old_secret]);
    drop(original);

    for servers in [1, 3] {
        let new_secrets = RefCell::new(Vec::new());
        let copy = Cluster::start_some(servers, &[], |id, data, members| {
            let id = format!("--id={id}");
            let data = format!("--data={}", data.display());
            let members = format!("--bootstrap={members}");
            let output =
                run(&["snapshot", "restore", &backup, "--new-tokens", &id, &data, &members]);
            new_secrets.borrow_mut().push(secret_in(&output));
        });
        for secret in new_secrets.take() {
            assert_eq!(status_with(&copy, &secret), 200);
        }
        assert_eq!(status_with(&copy, &old_secret), 401);
    }
}

#[test]
fn each_moment_of_a_target_has_its_own_keys_and_the_newest_tokens() {
    let _turn = turn();
    let directory = Directory::new();
    let target = directory.join("target").display().to_string();
    let saved_index = || {
        let said = copycat(&["snapshot", "verify", &target, "--output=json"]);
        serde_json::from_str::<Value>(&said.out).ok()?["index"].as_u64()
    };
    let original = Cluster::start_some(1, &["--backup-to", &target], |_, _, _| {});
    let backup = wait_for("a backup", saved_index);

    let endpoint = format!("--endpoint={}", original.servers[0].http);
    let admin = secret_in(&run(&["auth", "enable", &endpoint]));
    let as_admin = |words: &[&str]| run(&[words, &[&endpoint, "--token", &admin]].concat());
    let save = |key: &str| {
        let version = as_admin(&["put", key, "1"])["version"].as_u64();
        wait_for("a piece", || saved_index().filter(|&index| Some(index) >= version))
    };
    let leaked = as_admin(&["auth", "token", "create", "leaked", "--role=admin"]);
    let before_revocation = save("k");
    as_admin(&["auth", "token", "revoke", &leaked["id"].to_string()]);
    let newest = save("later");
    drop(original);

    for (index, status) in [(backup, 404), (before_revocation, 200), (newest, 200)] {
        let restored = Cluster::start_some(1, &[], |id, data, members| {
            let (id, at) = (format!("--id={id}"), format!("--at={index}"));
            let data = format!("--data={}", data.display());
            run(&["snapshot", "restore", &target, &at, &id, &data, "--bootstrap", members]);
        });
        assert_eq!(status_with(&restored, &admin), status, "at {index}");
        assert_eq!(status_with(&restored, &secret_in(&leaked)), 401, "at {index}");
    }
}
