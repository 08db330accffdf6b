//! A pod that has lost its volume, beside the backups of its cluster.

use super::kit::{backup, name};
use crate::harness::{
    Directory, Process, ask, beside, free_ports, get, is_ready, json, local, peek, wait_for,
};
use copycat_backup::archive::Name;
use std::fs;

#[test]
fn empty_pod_never_ignores_backups() {
    let (_turn, files, port) = (beside(), Directory::new(), free_ports(2));
    let (http, peer) = (local(port), local(port + 1));
    let start = |restore: Option<&str>| {
        let _ = fs::remove_dir_all(files.join("data"));
        let _ = fs::remove_file(files.join("log"));
        let line = format!(
            "server --replicas=1 --http={http} --peer={peer} --advertise-peer=kv-0.localhost:{} \
             --backup-every=1s --backup-keep=1000",
            peer.port()
        );
        let mut line: Vec<_> = line.split(' ').map(String::from).collect();
        line.extend(["data", "backup-to"].map(|it| format!("--{it}={}", files.join(it).display())));
        line.extend(restore.map(|from| format!("--restore-from={from}")));
        let mut pod = Process::start(files.join("log"), &line);
        wait_for("a decision", || (pod.has_ended().is_some() || is_ready(http)).then_some(()));
        pod
    };
    let refusal = |restore: Option<&str>| {
        let mut pod = start(restore);
        assert!(pod.has_ended().is_some_and(|it| !it.success()), "{}", pod.output());
        pod.output()
    };
    let back_up = |value: &str| {
        let put = || json(&ask(http, "PUT", "/v1/kv/k", &[], value.as_bytes()))["version"].as_u64();
        let index = wait_for("a write", put);
        wait_for("a backup", || {
            let last = peek(http, "/v1/server")?["backup"]["last"].take();
            last["location"]
                .as_str()
                .filter(|_| last["index"].as_u64() >= Some(index))
                .map(String::from)
        })
    };
    let has = |value| wait_for(value, || (get(http, "/v1/kv/k").text() == value).then_some(()));

    fs::write(files.join("backup-to"), "").unwrap();
    assert!(refusal(None).contains("there may be backups"));
    fs::remove_file(files.join("backup-to")).unwrap();
    let pod = start(None);
    let [old, _] = ["old", "mistake"].map(back_up);
    pod.kill();
    assert!(refusal(None).contains("but there are backups"));

    // Neither an empty file nor a cluster that was founded by mistake hides the real backups.
    let path = |name: Name| files.join("backup-to").join(name.to_string());
    let parse = |path: &str| Name::parse(path.rsplit('/').next().unwrap()).unwrap();
    let later = parse(&old).time_ms + 3_600_000;
    let (damaged, empty) = (path(name(1, 1 << 50, later)), path(name(2, 3, later)));
    fs::write(damaged, "").unwrap();
    let real = format!("copycat-{:032x}", parse(&old).cluster);
    assert!(refusal(None).split_once("newest with --restore-from").unwrap().1.contains(&real));
    fs::write(&empty, backup(3, 10)).unwrap();
    let said = refusal(None);
    let listed = format!("{} ({} bytes)", empty.display(), backup(3, 10).len());
    assert!(said.contains(&listed) && said.contains(&real), "{said}");

    let pod = start(Some(&old));
    wait_for("a warning", || pod.output().find("is newer"));
    has("old");
    back_up("new");
    pod.kill();
    fs::remove_file(empty).unwrap();
    let said = refusal(Some(&old));
    let latest = said.split_once("newest with --restore-from ").unwrap().1.split(", or").next();
    let pod = start(latest);
    has("new");

    // A renamed backup belongs to its cluster, even if it is older than all that are retained.
    let [saved, retained] = ["saved", "retained"].map(back_up);
    pod.kill();
    fs::rename(saved, files.join("saved")).unwrap();
    let bytes = fs::read(&retained).unwrap();
    fs::remove_dir_all(files.join("backup-to")).unwrap();
    fs::create_dir(files.join("backup-to")).unwrap();
    fs::write(retained, bytes).unwrap();
    let pod = start(files.join("saved").to_str());
    wait_for("a warning", || pod.output().find("is newer"));
    has("saved");
}
