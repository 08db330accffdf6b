//! Missing logs, damaged files and power failures.

use crate::harness::{
    Cluster, Directory, Process, Server, ask, copycat, free_ports, get, is_ready, local, peek,
    server_arguments, turn, wait_for,
};
use copycat_storage::{FileDisk, Meta, Options, Seed, Storage};
use copycat_testkit::http::Client;
use rustix::process::Signal;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The contents of a directory, by file name.
pub(crate) type Files = BTreeMap<String, Vec<u8>>;

pub(crate) fn files(directory: &Path) -> Files {
    let names = fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.map(|name| (name.clone(), fs::read(directory.join(&name)).unwrap())).collect()
}

/// Moves the log's files elsewhere, as if the wrong file system were mounted.
fn move_away(data: &Path) -> PathBuf {
    let away = data.with_extension("away");
    fs::create_dir_all(&away).unwrap();
    for name in files(data).keys().filter(|name| name.ends_with(".log")) {
        fs::rename(data.join(name), away.join(name)).unwrap();
    }
    assert!(!files(&away).is_empty());
    away
}

fn move_back(data: &Path, away: &Path) {
    for name in files(away).keys() {
        assert!(!data.join(name).exists(), "{name} would be overwritten");
        fs::rename(away.join(name), data.join(name)).unwrap();
    }
}

/// Checks that a snapshot is still there, under any name.
fn assert_kept(data: &Path, before: &Files) {
    let now = files(data);
    assert!(before.get("snapshot").is_none_or(|old| now.values().any(|it| it == old)));
    assert_eq!(now["configuration"], before["configuration"]);
}

/// A single server that is its whole cluster.
struct One {
    directory: Directory,
    http: SocketAddr,
    arguments: Vec<String>,
}

impl One {
    fn new(more: &[&str]) -> Self {
        let directory = Directory::new();
        let first = free_ports(2);
        let (http, peer) = (local(first), local(first + 1));
        let mut arguments =
            server_arguments(1, &directory.join("data"), http, peer, &format!("1={peer}"));
        arguments.extend(more.iter().map(ToString::to_string));
        Self { directory, http, arguments }
    }

    fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    fn start(&self) -> Process {
        let mut process = Process::start(self.directory.join("log"), &self.arguments);
        wait_for("the server to be ready", || {
            if let Some(status) = process.has_ended() {
                panic!("it ended, {status}: {}", process.output());
            }
            is_ready(self.http).then_some(())
        });
        process
    }

    /// Runs the server, which must refuse to start. Returns its error.
    fn refused(&self) -> String {
        let said = copycat(&self.arguments);
        assert_eq!(said.status.code(), Some(1), "{}", said.err);
        let errors: Vec<&str> =
            said.err.lines().filter(|line| line.starts_with("error: ")).collect();
        assert_eq!(errors.len(), 1, "{}", said.err);
        errors[0].to_owned()
    }
}

/// Puts a value, again if the outcome is unknown: the leader may have just been killed.
pub(crate) fn put(server: SocketAddr, key: &str, value: &[u8]) {
    let put = || ask(server, "PUT", &format!("/v1/kv/{key}"), &[], value);
    let answer = Some(put()).filter(|answer| answer.status != 504).unwrap_or_else(put);
    assert!(matches!(answer.status, 200 | 201), "{} {}", answer.status, answer.text());
}

pub(crate) fn put_many(server: SocketAddr, keys: std::ops::Range<u32>) {
    keys.for_each(|key| put(server, &format!("many/{key}"), format!("value {key}").as_bytes()));
}

pub(crate) fn assert_many(server: SocketAddr, keys: std::ops::Range<u32>) {
    for key in keys {
        assert_eq!(get(server, &format!("/v1/kv/many/{key}")).text(), format!("value {key}"));
    }
}

/// Runs `copycat recover`. Returns what it says about the directories.
pub(crate) fn recover(arguments: &[&str]) -> Value {
    let said = copycat(&[&["recover"], arguments, &["--output", "json"]].concat());
    assert!(said.status.success(), "{arguments:?}: {}", said.err);
    serde_json::from_str(&said.out).unwrap()
}

fn take_snapshot(server: SocketAddr) {
    let answer = ask(server, "POST", "/v1/snapshots", &[], b"");
    assert!(matches!(answer.status, 200 | 201), "{} {}", answer.status, answer.text());
}

#[test]
fn lone_server_refuses_to_start_without_its_log() {
    let _turn = turn();
    let one = One::new(&[]);
    let process = one.start();
    put_many(one.http, 0..50);
    take_snapshot(one.http);
    put_many(one.http, 50..100);
    assert!(process.stop(Signal::TERM).success());
    let data = one.data();
    let directory = data.display().to_string();
    let away = move_away(&data);
    let before = files(&data);
    let error = one.refused();
    for part in
        ["the log is missing", "nothing was changed", "bring back", "mounted", "restore a backup"]
    {
        assert!(error.contains(part), "no {part:?} in {error}");
    }
    let check = copycat(&["check", &directory]);
    assert_eq!(check.status.code(), Some(1));
    let told = format!("{}{}", check.out, check.err);
    assert!(
        told.contains("the log is missing")
            && told.contains("NOT sound")
            && told.contains("no other server"),
        "{told}"
    );
    assert!(!told.contains("empty"), "the only copy is not to be emptied: {told}");
    assert!(files(&data) == before, "something was changed");
    move_back(&data, &away);
    let process = one.start();
    assert_many(one.http, 0..100);
    assert!(process.stop(Signal::TERM).success());
    assert!(copycat(&["check", &directory]).status.success());
    // Only `meta` remains.
    for name in files(&data).keys().filter(|name| !name.starts_with("meta")) {
        fs::remove_file(data.join(name)).unwrap();
    }
    let check = copycat(&["check", &directory]);
    assert!(!check.status.success() && check.out.contains("the log is missing"), "{}", check.out);
    assert!(one.refused().contains("the log is missing"));
}

#[test]
fn member_recovers_a_missing_log_from_its_peers() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    put_many(cluster.servers[0].http, 0..50);
    cluster.wait_until_caught_up();
    let at = (cluster.leader() + 1) % 3;
    take_snapshot(cluster.servers[at].http);
    put_many(cluster.servers[0].http, 50..100);
    let data = cluster.servers[at].data.clone();
    assert!(cluster.servers[at].stop().success());
    let away = move_away(&data);
    put_many(cluster.servers[(at + 1) % 3].http, 100..120);
    cluster.servers[at].start();
    cluster.wait_until_ready();
    cluster.wait_until_caught_up();
    cluster.servers[at].process().wait_for_output("the log is missing");
    cluster.servers[at].process().wait_for_output("set aside");
    wait_for("the repair to be complete", || {
        let server = peek(cluster.servers[at].http, "/v1/server")?;
        (server["log_lost"] == false).then_some(())
    });
    assert!(cluster.servers[at].stop().success());
    move_back(&data, &away);
    cluster.servers[at].start();
    cluster.wait_until_ready();
    cluster.wait_until_caught_up();
    for key in 0..120 {
        let path = format!("/v1/kv/many/{key}?consistency=sequential");
        assert_eq!(get(cluster.servers[at].http, &path).text(), format!("value {key}"));
    }
    assert!(
        files(&data).keys().all(|name| !name.ends_with(".kept")),
        "what was set aside is deleted when all is back"
    );
    assert!(cluster.servers[at].stop().success());
    let check = copycat(&["check", &data.display().to_string()]);
    assert!(check.status.success(), "{}{}", check.out, check.err);
}

#[test]
fn leader_of_another_cluster_does_not_cause_a_repair() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    put_many(cluster.servers[0].http, 0..20);
    cluster.wait_until_caught_up();
    cluster.servers.iter_mut().for_each(|server| assert!(server.stop().success()));
    let data = cluster.servers[2].data.clone();
    let away = move_away(&data);
    let before = files(&data);
    // The others begin a new cluster at the same addresses.
    for server in &mut cluster.servers[..2] {
        fs::remove_dir_all(&server.data).unwrap();
        server.start();
    }
    wait_for("the new cluster", || {
        cluster.servers[..2].iter_mut().all(Server::is_ready).then_some(())
    });
    cluster.servers[2].start();
    cluster.servers[2].process().wait_for_output("it belongs to another cluster");
    cluster.servers[2].kill();
    assert_kept(&data, &before);
    move_back(&data, &away);
    let found = recover(&[&data.display().to_string(), "--salvage"]);
    assert!(found["directories"][0]["last_index"].as_u64() > Some(20), "{found}");
    assert_eq!(found["dropped"], serde_json::json!([]));
}

#[test]
fn older_copy_of_a_log_is_recognised_offline() {
    let _turn = turn();
    put_back_a_log_after(Signal::TERM);
    put_back_a_log_after(Signal::KILL);
}

fn put_back_a_log_after(signal: Signal) {
    let one = One::new(&[]);
    let (data, directory) = (one.data(), one.data().display().to_string());
    let run = |keys| {
        let process = one.start();
        put_many(one.http, keys);
        // The commit index is recorded once a second, and the flush of a later put contains that.
        std::thread::sleep(Duration::from_millis(1100));
        put_many(one.http, 0..2);
        process.stop(signal);
    };
    run(0..10);
    let older = files(&data);
    run(10..30);
    assert_eq!(recover(&[&directory])["may_lack"], false);
    for (name, bytes) in older.iter().filter(|(name, _)| name.ends_with(".log")) {
        fs::write(data.join(name), bytes).unwrap();
    }
    assert!(one.refused().contains("it is an older copy"));
    let check = copycat(&["check", &directory]);
    assert_eq!(check.status.code(), Some(1), "{}", check.out);
    for part in ["PROBLEM: the log ends at entry", "A start: refused"] {
        assert!(check.out.contains(part), "no {part:?} in {}", check.out);
    }
    assert_eq!(recover(&[&directory])["may_lack"], true);
}

#[test]
fn three_servers_without_logs_lose_nothing() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    put_many(cluster.servers[0].http, 0..50);
    cluster.wait_until_caught_up();
    take_snapshot(cluster.servers[1].http);
    cluster.servers.iter_mut().for_each(|server| assert!(server.stop().success()));
    let moved: Vec<(PathBuf, PathBuf, Files)> = cluster
        .servers
        .iter()
        .map(|server| {
            let away = move_away(&server.data);
            (server.data.clone(), away, files(&server.data))
        })
        .collect();
    cluster.servers.iter_mut().for_each(Server::start);
    for server in &cluster.servers {
        server.process().wait_for_output("is set aside");
    }
    // One has a snapshot, but nothing proves that no entry followed it.
    std::thread::sleep(Duration::from_secs(3));
    assert!(cluster.some_leader().is_none());
    cluster.servers.iter_mut().for_each(Server::kill);
    for (data, away, before) in &moved {
        assert_kept(data, before);
        move_back(data, away);
    }
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    assert_many(cluster.servers[2].http, 0..50);
}

#[test]
fn check_refuses_a_directory_in_use() {
    let _turn = turn();
    let one = One::new(&[]);
    let process = one.start();
    put_many(one.http, 0..10);
    let directory = one.data().display().to_string();
    let check = copycat(&["check", &directory]);
    assert_eq!(check.status.code(), Some(6), "{}{}", check.out, check.err);
    for part in ["in use by a server", "stop the server", "check a copy"] {
        assert!(check.err.contains(part), "no {part:?} in {}", check.err);
    }
    assert!(check.out.is_empty(), "{}", check.out);
    assert!(process.stop(Signal::TERM).success());
    assert!(copycat(&["check", &directory]).status.success());
}

#[test]
fn damaged_configuration_file_is_recreated() {
    let _turn = turn();
    let one = One::new(&[]);
    let process = one.start();
    put_many(one.http, 0..10);
    assert!(process.stop(Signal::TERM).success());
    let path = one.data().join("configuration");
    for damage in 0..2 {
        let mut bytes = fs::read(&path).unwrap();
        if damage == 0 {
            bytes[30] ^= 1;
        } else {
            bytes.truncate(3);
        }
        fs::write(&path, &bytes).unwrap();
        let check = copycat(&["check", &one.data().display().to_string()]);
        assert!(
            check.status.success() && check.out.contains("note: configuration"),
            "{}",
            check.out
        );
        let process = one.start();
        process.wait_for_output("is rebuilt from");
        assert_many(one.http, 0..10);
        assert!(process.stop(Signal::TERM).success());
        let check = copycat(&["check", &one.data().display().to_string()]);
        assert!(
            check.status.success() && !check.out.contains("note: configuration"),
            "{}",
            check.out
        );
    }
    // A reserve member, which has no log.
    let process = one.start();
    let first = free_ports(2);
    let (http, peer) = (local(first), local(first + 1));
    let data = one.directory.join("reserve");
    let own = one.arguments.iter().position(|word| word == "--peer").unwrap();
    let mut arguments = server_arguments(2, &data, http, peer, "");
    arguments.truncate(arguments.len() - 2);
    let bootstrap = format!("1={},2={peer}", one.arguments[own + 1]);
    let told = |more: &[&str]| -> Vec<String> {
        arguments.iter().map(String::as_str).chain(more.iter().copied()).map(String::from).collect()
    };
    let joining = told(&["--join", &one.arguments[own + 1], "--type", "reserve"]);
    let ready = |process: &mut Process| {
        wait_for("the reserve member to be ready", || {
            assert!(process.has_ended().is_none(), "{}", process.output());
            is_ready(http).then_some(())
        });
    };
    let mut reserve = Process::start(one.directory.join("reserve.log"), &joining);
    ready(&mut reserve);
    assert!(reserve.stop(Signal::TERM).success());
    let path = data.join("configuration");
    let mut bytes = fs::read(&path).unwrap();
    bytes[30] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let refused = copycat(&told(&["--bootstrap", &bootstrap]));
    assert!(
        !refused.status.success() && refused.err.contains("start the server with --join"),
        "{}",
        refused.err
    );
    let mut reserve = Process::start(one.directory.join("reserve.log"), &joining);
    ready(&mut reserve);
    reserve.wait_for_output("are asked for it");
    assert_many(http, 0..10);
    assert!(reserve.stop(Signal::TERM).success());
    assert!(process.stop(Signal::TERM).success());
}

/// Changes the recorded boot, as if the machine had been restarted since. Returns the previous
/// record.
fn another_boot(data: &Path) -> Meta {
    let disk = FileDisk::open(data).unwrap();
    let seed = Seed { identity: 1, salt: 1, now_ms: 1 };
    let mut storage = Storage::open(Arc::new(disk), Options::default(), seed).unwrap();
    let meta = storage.meta().clone();
    assert!(meta.boot != 0, "it ran below always");
    storage.set_meta(Meta { boot: !meta.boot, ..meta.clone() });
    storage.flush_now().unwrap();
    meta
}

/// Returns true if the meta record says that everything is flushed.
fn is_clean(data: &Path) -> bool {
    fs::read(data.join("meta-1")).unwrap()[10] & 2 != 0
}

#[test]
fn killed_server_with_weak_durability_loses_nothing() {
    let _turn = turn();
    for level in ["never", "interval=10s"] {
        let one = One::new(&["--durability", level]);
        let process = one.start();
        put_many(one.http, 0..20);
        process.kill();
        let _process = one.start();
        assert_many(one.http, 0..20);
    }
}

#[test]
fn lone_server_with_weak_durability_restarts_after_power_failure() {
    let _turn = turn();
    for level in ["never", "interval=10s"] {
        let one = One::new(&["--durability", level]);
        let data = one.data();
        let process = one.start();
        put_many(one.http, 0..20);
        // An idle log is flushed, and the meta record says so.
        wait_for("the log to be at rest", || is_clean(&data).then_some(()));
        process.kill();
        assert!(another_boot(&data).clean);
        let directory = data.display().to_string();
        assert_eq!(recover(&[&directory])["may_lack"], false);
        let process = one.start();
        assert_many(one.http, 0..20);
        assert!(!process.output().contains("may be gone"), "{}", process.output());
        // The log is no longer idle: the next write is in memory only.
        wait_for("the log to be at rest", || is_clean(&data).then_some(()));
        let flushed = files(&data);
        let version = || peek(one.http, "/v1/kv/late?meta").unwrap()["version"].as_u64().unwrap();
        (0..9).for_each(|_| put(one.http, "late", b"in memory"));
        let lost = version();
        assert!(!is_clean(&data), "it is taken back before anything is acknowledged");
        process.kill();
        for (name, bytes) in flushed.iter().filter(|(name, _)| name.ends_with(".log")) {
            fs::write(data.join(name), bytes).unwrap();
        }
        assert!(!another_boot(&data).clean);
        assert_eq!(recover(&[&directory])["may_lack"], true);
        let process = one.start();
        assert_many(one.http, 0..20);
        assert_eq!(get(one.http, "/v1/kv/late").status, 404, "the power took it");
        let said = process.wait_for_output("goes on with what it has");
        let warnings = said
            .lines()
            .filter(|line| line.contains("WARN") && line.contains("may be gone"))
            .count();
        assert_eq!(warnings, 1, "{said}");
        put(one.http, "late", b"again");
        assert!(version() > lost, "no index is used twice");
        assert!(process.stop(Signal::TERM).success());
        assert!(copycat(&["check", &data.display().to_string()]).status.success());
    }
}

#[test]
fn member_reports_a_log_lost_by_power_failure() {
    let _turn = turn();
    let mut cluster = Cluster::start_with(&["--durability", "never"], |_, _, _| {});
    put_many(cluster.servers[0].http, 0..20);
    cluster.servers.iter_mut().for_each(Server::kill);
    assert!(!another_boot(&cluster.servers[1].data).clean);
    cluster.servers[1].start();
    let http = cluster.servers[1].http;
    let verbose = wait_for("an answer", || {
        Client::new(http, Duration::from_millis(500))
            .request("GET", "/readyz?verbose", &[], b"")
            .ok()
    });
    assert!(
        verbose.status == 503 && verbose.text().contains("power failure"),
        "{}",
        verbose.text()
    );
    let said = cluster.servers[1].process().wait_for_output("counts as one that lost its log");
    assert!(said.contains("WARN"), "{said}");
    for at in [0, 2] {
        cluster.servers[at].start();
    }
    cluster.wait_until_ready();
    assert_many(http, 0..20);
}
