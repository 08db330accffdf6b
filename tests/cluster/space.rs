//! Small data stays small: in backups, on a small disk, and with less memory than before.

use crate::disks::put;
use crate::full::{Mounts, SMALL, cluster_of};
use crate::harness::{
    Cluster, Directory, Process, ask, beside, copycat, get, is_ready, json, peek, wait_for,
};
use crate::retrying_client::RetryingClient;
use crate::values::heavy;
use std::fs;
use std::net::SocketAddr;

fn output(at: SocketAddr, command: &str) -> String {
    let line = format!("{command} --endpoint {at}");
    let said = copycat(&Vec::from_iter(line.split(' ')));
    said.out + &said.err
}

#[test]
fn backup_has_no_replaced_values() {
    let _turn = beside();
    let directory = Directory::new();
    let target = directory.join("automatic").display().to_string();
    let flags = ["--backup-to", &target, "--backup-every", "1s"];
    let cluster = Cluster::start_some(1, &flags, |_, _, _| {});
    let (at, file) = (cluster.servers[0].http, directory.join("backup").display().to_string());
    for (key, length) in [("small", 1), ("large", 10_000)] {
        put(at, key, "hunter2".repeat(length).as_bytes());
        put(at, key, &[b'x'; 100]);
    }
    // The last two outlive the first, and come with an idempotency key.
    let mut survivors = Vec::new();
    for round in 0..50 {
        let (dead, kept) = ("hunter2".repeat(10_000), format!("{round:02}"));
        let puts = [("replaced".into(), dead), (format!("small/{kept}"), kept.repeat(99))];
        let large = (format!("large/{kept}"), kept.repeat(999));
        survivors.extend([puts[1].1.clone(), large.1.clone()]);
        let then = puts.into_iter().chain([large]);
        let then =
            then.map(|(key, value)| serde_json::json!({"put": {"key": key, "value": value}}));
        let body = serde_json::json!({"then": Vec::from_iter(then)}).to_string();
        let headers = [("Idempotency-Key", kept.as_str())];
        assert_eq!(ask(at, "POST", "/v1/transactions", &headers, body.as_bytes()).status, 200);
    }
    put(at, "replaced", b"");
    output(at, &format!("snapshot save {file}"));
    let index = json(&ask(at, "PUT", "/v1/kv/end", &[], b""))["version"].as_u64().unwrap();
    let automatic = wait_for("an automatic backup", || {
        let last = peek(at, "/v1/server")?["backup"]["last"].clone();
        last["location"]
            .as_str()
            .filter(|_| last["index"].as_u64() >= Some(index))
            .map(String::from)
    });
    for file in [file, automatic] {
        assert!(!fs::read(&file).unwrap().windows(7).any(|it| it == b"hunter2"));
        let keys = copycat(&["export", "--from-backup", &file]).out;
        assert_eq!(keys.matches(&"x".repeat(100)).count(), 2, "{keys}");
        assert!(survivors.iter().all(|it| keys.contains(&format!("\"{it}\""))), "{keys}");
        assert!(fs::metadata(&file).unwrap().len() < 200_000);
    }
}

#[test]
fn server_with_less_memory_starts_or_says_what_it_needs() {
    let _turn = beside();
    for fits in [true, false] {
        let mut cluster = Cluster::start_some(1, &["--available-memory", "8GiB"], |_, _, _| {});
        let (server, directory) = (&mut cluster.servers[0], Directory::new());
        let mut c = RetryingClient::new(&[server.http], 0);
        if fits {
            (0..300).for_each(|it| put(server.http, &format!("k{}", it % 200), &vec![1; 1 << 20]));
        } else {
            (0..160).for_each(|it| _ = c.ok("POST /v1/transactions", &heavy(it)));
        }
        server.kill();
        let arguments = server.arguments().iter().map(|it| it.replace("8GiB", "256MiB"));
        // A server of this size takes one thread on any machine.
        let limited = ["env", "ASYNC_STD_THREAD_COUNT=1", "prlimit", "--data=268435456"];
        let mut small =
            Process::start_within(&limited, directory.join("log"), &Vec::from_iter(arguments));
        if fits {
            wait_for("the start", || is_ready(server.http).then_some(()));
            assert_eq!(get(server.http, "/v1/kv/k0").body.len(), 1 << 20);
            let history = || peek(server.http, "/v1/history")?["bytes"].as_u64();
            wait_for("a short history", || history().filter(|&bytes| bytes <= 32 << 20));
        } else {
            assert_eq!(wait_for("the end", || small.has_ended()).code(), Some(1));
            small.wait_for_output("has 256 MiB of memory, too little for the");
        }
    }
}

#[test]
fn history_and_backups_leave_a_small_disk_to_the_log() {
    let _turn = beside();
    let directory = Directory::new();
    let Some(mut mounts) = Mounts::new() else {
        return copycat_testkit::skip("to mount small file systems needs root");
    };
    mounts.mount(&directory.join("disk"), "64m");
    let [data, backups] = ["disk/data", "disk/backups"].map(|it| directory.join(it));
    fs::create_dir(&data).unwrap();
    let flags = ["--backup-to", backups.to_str().unwrap(), "--backup-every", "1s"];
    let link = |_, at: &std::path::Path, _: &str| std::os::unix::fs::symlink(&data, at).unwrap();
    let cluster = Cluster::start_some(1, &[&SMALL[..], &flags].concat(), link);
    let (server, mut writes) = (&cluster.servers[0], 0);
    wait_for("backups that make way", || {
        for _ in 0..10 {
            let path = format!("/v1/kv/k{}", writes % 60);
            let answer = ask(server.http, "PUT", &path, &[], &vec![1; 100_000]);
            assert!(answer.status < 300, "write {writes}: {}", answer.text());
            writes += 1;
        }
        (writes > 1300 && server.process().output().contains("the log needs the space"))
            .then_some(())
    });
    let told = || json(&get(server.http, "/v1/server"))["disks"][0]["backup_bytes"].as_u64();
    wait_for("the size of the backups", || told().filter(|&bytes| bytes > 6_000_000));
}

#[test]
fn full_disk_is_explained_with_a_remedy_that_works() {
    let _turn = beside();
    let Some((cluster, _mounts)) = cluster_of("32m", &[]) else { return };
    let at = cluster.servers[0].http;
    let write = |key: u32| ask(at, "PUT", &format!("/v1/kv/k{key}"), &[], &vec![1; 100_000]);
    let refusal = (0..1000).map(write).find(|it| it.status == 507).unwrap().text();
    let explains = |it: &str| {
        ["(keys 2", "history 0", "uncompacted log", "delete keys"].map(|word| it.contains(word))
    };
    assert_eq!(explains(&refusal), [true; 4], "{refusal}");
    for command in ["status", "doctor"] {
        wait_for(command, || (explains(&output(at, command)) == [true; 4]).then_some(()));
    }
    let index = wait_for("the delete", || {
        json(&ask(at, "DELETE", "/v1/kv?prefix=k", &[], b""))["index"].as_u64()
    });
    output(at, &format!("compact {index}"));
    wait_for("a write", || (write(0).status < 300).then_some(()));
}
