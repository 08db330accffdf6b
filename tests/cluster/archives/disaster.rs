//! The whole path: `init`, load, automatic backups, the loss of all directories, and a restore.

use super::bucket::Bucket;
use super::kit::output;
use crate::harness::{Directory, Process, beside, binary, wait_for};
use crate::program::Program;
use copycat_testkit::ports::free_ports;
use serde_json::{Value, json};
use std::fs;

#[test]
fn secure_cluster_returns_from_its_last_automatic_backup() {
    let _turn = beside();
    let (files, bucket) = (Directory::new(), Bucket::start());
    let path = |file: &str| files.join(file).display().to_string();
    let target = if bucket.is_some() { "s3://vault/nightly".into() } else { path("backups") };
    let aws = bucket.as_ref().map(Bucket::variables).unwrap_or_default();
    let port = free_ports(6);
    let three =
        |before: &str, first: u16| [0, 1, 2].map(|n| format!("{before}{}", first + n)).join(",");
    let (endpoints, ca, token) =
        (three("127.0.0.1:", port), path("c/ca.crt"), path("c/admin.token"));
    let admin =
        [("COPYCAT_ENDPOINT", &*endpoints), ("COPYCAT_CA", &ca), ("COPYCAT_TOKEN_FILE", &token)];
    let run = |line: &[&str]| Program::start(binary(), line, &[&aws[..], &admin].concat()).said();
    let insist =
        |line: &[&str]| wait_for(line[0], || Some(run(line)).filter(|it| it.status.success())).out;

    output(run(&[
        "init",
        &path("c"),
        &format!("--http-port={}", three("", port)),
        &format!("--peer-port={}", three("", port + 3)),
        &format!("--backup-to={target}"),
        "--backup-every=1s",
        "--backup-keep=5",
    ]));
    let config = |id: u8| format!("--config={}", path(&format!("c/servers/{id}/copycat.toml")));
    let variables: Vec<_> = aws.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let wrapper: Vec<_> = ["env"].into_iter().chain(variables.iter().map(String::as_str)).collect();
    let start = |id: u8| {
        let log = files.join(&format!("{id}.log"));
        Process::start_within(&wrapper, log, &["server".into(), config(id)])
    };
    let servers = [1, 2, 3].map(start);

    // Two rounds, so that the newest backup differs from older ones.
    let (mut puts, mut loaded) = (Vec::new(), String::new());
    for round in 0..2 {
        for n in 0..200 {
            let (key, value) = (format!("{round}/{n:03}"), n.to_string().repeat(n));
            puts.push(json!({ "key": key, "value": value, "content_type": "text/x" }));
        }
        let mut lines = puts.clone();
        lines[puts.len() - 1]["end"] = json!({ "keys": puts.len(), "prefix": "" });
        loaded = lines.iter().map(|line| format!("{line}\n")).collect();
        fs::write(path("keys"), &loaded).unwrap();
        insist(&["import", &path("keys")]);
        let is_saved = || run(&["export", "--from-backup", &target]).out == loaded;
        wait_for("a backup with all keys", || is_saved().then_some(()));
    }

    servers.into_iter().for_each(Process::kill);
    for id in 1..=3 {
        fs::remove_dir_all(path(&format!("c/servers/{id}/data"))).unwrap();
    }
    // An upload may still be landing, so the others get the name that the first has chosen.
    let first = insist(&["snapshot", "restore", &config(1), "--output=json"]);
    let first: Value = serde_json::from_str(&first).unwrap();
    for id in [2, 3] {
        output(run(&["snapshot", "restore", &config(id), first["file"].as_str().unwrap()]));
    }
    let _servers = [1, 2, 3].map(start);
    assert!(insist(&["export", "-"]) == loaded);
    insist(&["put", "after", "restore"]);
    wait_for("the new cluster's backups after the old one's", || {
        run(&["export", "--from-backup", &target]).out.contains("restore").then_some(())
    });
}
