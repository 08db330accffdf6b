//! Large values stay only in the log: beyond the memory, through damage, and through the tools.

use crate::erasure::{SECRET, has_secret};
use crate::full::{SMALL, cluster_of};
use crate::harness::{
    Cluster, Directory, Server, ask, beside, binary, copycat, get, json, peek, turn, wait_for,
};
use crate::retrying_client::{RetryingClient, STEADY, set_election_timeout};
use crate::sessions::Ends;
use copycat_testkit::http::Client;
use serde_json::{Value, json};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

/// Returns a transaction whose long keys take a little over 1 MiB of the memory quota.
pub fn heavy(prefix: usize) -> String {
    let put = |n| json!({"put": {"key": format!("{prefix}/{n:04088}"), "value": ""}});
    json!({"then": Vec::from_iter((0..128).map(put))}).to_string()
}

/// Returns the path of a script that runs the program after these words.
pub fn wrapped(directory: &Directory, words: &str) -> String {
    let script = directory.join("wrapped");
    fs::write(&script, format!("#!/bin/sh\n{words} '{}' \"$@\"\n", binary())).unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    // Another test's new child process may still have the script open for writing.
    wait_for("the script", || Command::new(&script).arg("--version").output().ok());
    script.display().to_string()
}

pub fn value(number: usize, bytes: usize) -> String {
    format!("<value {number:06}>").repeat(bytes / 14)
}

/// Returns the file and the offset of a value.
fn place(server: &Server, number: usize) -> Option<(PathBuf, u64)> {
    let wanted = value(number, 140).into_bytes();
    let files = fs::read_dir(&server.data).unwrap().map(|it| it.unwrap().path());
    files.filter(|it| it.extension().is_some_and(|it| it == "log")).find_map(|path| {
        let at = fs::read(&path).ok()?.windows(wanted.len()).position(|it| it == wanted)?;
        Some((path, at as u64))
    })
}

pub fn damage(server: &Server, number: usize) {
    let (path, at) = place(server, number).expect("it is in the log");
    File::options().write(true).open(path).unwrap().write_all_at(b"!", at + 200).unwrap();
}

/// Starts servers with 30 values of 100 kB, which a snapshot covers.
fn filled(servers: u16) -> (Cluster, RetryingClient) {
    let cluster = Cluster::start_some(servers, &SMALL, |_, _, _| {});
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    (0..30).for_each(|n| _ = c.ok(&format!("PUT /v1/kv/{n}"), &value(n, 100_000)));
    for at in cluster.addresses() {
        assert!(ask(at, "POST", "/v1/snapshots", &[], b"").status < 300);
    }
    (cluster, c)
}

#[test]
fn damaged_values_are_repaired_from_other_members() {
    let _turn = turn();
    let (mut cluster, mut c) = filled(3);
    // No member is whole.
    cluster.servers.iter().enumerate().for_each(|(n, server)| damage(server, n));
    for (n, server) in cluster.servers.iter().enumerate() {
        let read = || get(server.http, &format!("/v1/kv/{n}?consistency=sequential"));
        let answer = wait_for("a value", || Some(read()).filter(|it| it.status < 500));
        assert!(answer.text() == value(n, 100_000));
        server.process().wait_for_output("damage was repaired");
    }
    // All members apply this, and two of them first need a repair.
    cluster.servers[..2].iter().for_each(|server| damage(server, 5));
    let same = json!({"key": "5", "value": value(5, 100_000)});
    let body = json!({"if": same, "then": [{"put": {"key": "same", "value": "yes"}}]});
    assert_eq!(c.ok("POST /v1/transactions", &body.to_string())["succeeded"], true);
    // Nobody reads this one.
    damage(&cluster.servers[2], 7);
    let (path, at) = place(&cluster.servers[2], 7).unwrap();
    let is_whole = || fs::read(&path).unwrap()[usize::try_from(at).unwrap() + 200] != b'!';
    wait_for("the background check", || is_whole().then_some(()));
    cluster.wait_until_caught_up();
    for server in &mut cluster.servers {
        server.assert_running();
        assert_eq!(get(server.http, "/v1/kv/same?consistency=sequential").text(), "yes");
    }
}

#[test]
fn damage_that_a_snapshot_finds_is_repaired_without_a_restart() {
    let _turn = turn();
    let (mut cluster, mut c) = filled(3);
    c.ok("PUT /v1/kv/later", "");
    cluster.wait_until_caught_up();
    let server = &mut cluster.servers[0];
    damage(server, 3);
    wait_for("a snapshot", || {
        (ask(server.http, "POST", "/v1/snapshots", &[], b"").status < 300).then_some(())
    });
    server.process().wait_for_output("damage was repaired");
    server.assert_running();
}

#[test]
fn value_without_a_good_copy_is_the_only_loss() {
    let _turn = turn();
    for servers in [1, 3] {
        let (mut cluster, mut c) = filled(servers);
        let (at, folder) = (cluster.servers[0].http, Directory::new());
        let run = |line: &[&str]| copycat(&[line, &["--endpoint", &at.to_string()]].concat());
        let restart = |cluster: &mut Cluster| {
            cluster.servers.iter_mut().for_each(Server::kill);
            cluster.servers.iter_mut().for_each(Server::start);
            cluster.wait_until_ready();
        };
        cluster.servers.iter().for_each(|server| damage(server, 1));
        for _ in 0..2 {
            restart(&mut cluster);
            for at in cluster.addresses() {
                let read = || json(&get(at, "/v1/kv/1?consistency=sequential"));
                wait_for("the loss", || (read()["code"] == "value_lost").then_some(()));
                assert!(get(at, "/v1/kv/2").text() == value(2, 100_000));
            }
        }
        let doctor =
            wait_for("doctor", || Some(run(&["doctor"])).filter(|it| it.out.contains("lost")));
        assert!(!doctor.status.success() && doctor.out.contains("\"1\""), "{}", doctor.out);
        assert!(run(&["status"]).out.contains("\"1\""));
        assert!(get(at, "/metrics").text().contains("\ncopycat_lost_values 1\n"));
        // The erasure of its remains goes on without it.
        let erased = run(&["compact", &c.index("PUT /v1/kv/later", "").to_string()]);
        assert!(erased.status.success(), "{}", erased.err);
        assert!(cluster.servers.iter().all(|server| place(server, 1).is_none()));
        let [backup, export] = ["backup", "export"].map(|it| folder.join(it).display().to_string());
        let copies = [vec!["snapshot", "save", &backup], vec!["export", &export, "--resume"]];
        for (line, file) in copies.iter().zip([&backup, &export]) {
            let said = run(line);
            assert!(
                said.err.contains("\"1\" is lost") && fs::metadata(file).is_err(),
                "{}",
                said.err
            );
        }
        c.ok("PUT /v1/kv/1", &value(99, 5000));
        for line in &copies {
            let said = run(line);
            assert!(said.status.success(), "{}", said.err);
        }
        wait_for("health", || run(&["doctor"]).out.find("lost").is_none().then_some(()));
    }
}

#[test]
fn value_is_not_given_up_while_a_member_is_down() {
    let _turn = turn();
    let (mut cluster, _) = filled(3);
    cluster.servers.iter_mut().for_each(Server::kill);
    for server in &mut cluster.servers[..2] {
        damage(server, 1);
        server.start();
    }
    let at = cluster.servers[0].http;
    wait_for("its port", || TcpStream::connect(at).ok());
    wait_for("the report", || {
        assert!(get(at, "/v1/kv/1").status >= 500);
        let said = copycat(&["doctor", "--endpoint", &at.to_string()]);
        said.out.find("server 3 may have a good copy").filter(|_| !said.status.success())
    });
    cluster.servers[2].start();
    let answer = wait_for("the value", || Some(get(at, "/v1/kv/1")).filter(|it| it.status == 200));
    assert!(answer.text() == value(1, 100_000));
}

#[test]
fn values_beyond_the_memory_quota_pass_through_an_undo_and_a_backup() {
    let _turn = turn();
    let cluster = Cluster::start_some(1, &["--available-memory", "256MiB"], |_, _, _| {});
    let (at, mut c) = (cluster.servers[0].http, RetryingClient::new(&cluster.addresses(), 0));
    let put = |n| json!({"put": {"key": format!("k/{n:03}"), "value": value(n, 400_000)}});
    for n in 0..100 {
        c.ok("POST /v1/transactions", &json!({"then": [put(2 * n), put(2 * n + 1)]}).to_string());
    }
    let (folder, endpoint) = (Directory::new(), at.to_string());
    let run = |line: &[&str]| {
        let said = copycat(&[line, &["--endpoint", &endpoint]].concat());
        assert!(said.status.success(), "{}", said.err);
        said.err
    };
    run(&["undo", &c.index("DELETE /v1/kv?prefix=k/00", "").to_string()]);
    assert!(json(&get(at, "/v1/quotas"))["memory"]["used"].as_u64().unwrap() < 100_000);
    let [backup, files] = ["backup", "files"].map(|it| folder.join(it).display().to_string());
    assert!(run(&["snapshot", "save", &backup]).contains("saving the backup: "));
    let export = ["export", &files, "--from-backup", &backup, "--format", "dir", "--prefix", "k/"];
    assert!(copycat(&export).status.success());
    for n in 0..200 {
        assert!(fs::read_to_string(format!("{files}/{n:03}")).unwrap() == value(n, 400_000), "{n}");
    }
}

#[test]
fn scans_of_a_slow_disk_cause_no_election_and_lose_no_lock() {
    const TMPFS: rustix::fs::FsWord = 0x0102_1994;
    let (_turn, directory) = (turn(), Directory::new());
    if !Command::new("strace").arg("true").output().is_ok_and(|it| it.status.success())
        || rustix::fs::statfs(directory.join("")).unwrap().f_type == TMPFS
    {
        return copycat_testkit::skip("a slow disk needs strace, and a TMPDIR that is no tmpfs");
    }
    // Nothing is ever cached, and all values together take ten seconds.
    let slow = "exec strace -Df --seccomp-bpf -o /dev/null -e trace=pread64,preadv2 \
                -e inject=preadv2:error=EAGAIN -e inject=pread64:delay_enter=20000";
    let cluster = Cluster::start_as(&wrapped(&directory, slow), 3, &[], |_, _, _| {});
    set_election_timeout(&cluster.addresses(), STEADY);
    let mut c = RetryingClient::new(&cluster.addresses(), 0);
    let put = |n| json!({"put": {"key": format!("k/{n:03}"), "value": value(n, 1400)}});
    for first in (0..500).step_by(100) {
        let puts = Vec::from_iter((first..first + 100).map(put));
        c.ok("POST /v1/transactions", &json!({"then": puts}).to_string());
    }
    let term = |c: &mut RetryingClient| c.ok("GET /v1/cluster", "")["term"].as_u64().unwrap();
    let (at, before) = (cluster.servers[cluster.leader()].http, term(&mut c));
    let session = c.ok("POST /v1/sessions", r#"{"timeout":"8s"}"#)["session"].take();
    c.ok(&format!("PUT /v1/locks/job?session={session}"), "");
    let scan = |at, method, path: &str, body: &str| {
        let mut client = Client::new(at, Duration::from_secs(90));
        json(&client.request(method, path, &[], body.as_bytes()).unwrap())
    };
    let assert_whole = |found: &Value| {
        let found = found.to_string();
        assert!((0..500).all(|n| found.contains(&value(n, 1400))), "{found:.300}");
    };
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let _ends = Ends(&stop);
        scope.spawn(|| {
            while !stop.load(Relaxed) {
                ask(at, "POST", &format!("/v1/sessions/{session}/keep-alive?timeout=1s"), &[], b"");
                thread::sleep(Duration::from_millis(500));
            }
        });
        for member in cluster.addresses() {
            let path = "/v1/kv?prefix=k/&limit=500&consistency=sequential&timeout=60s";
            scope.spawn(move || assert_whole(&scan(member, "GET", path, "")));
        }
        // All members read the values for this.
        let list = json!({"then": [{"list": {"prefix": "k/", "limit": 500}}, put(999)]});
        assert_whole(&scan(at, "POST", "/v1/transactions?timeout=60s", &list.to_string()));
    });
    assert_eq!(c.ok("GET /v1/locks/job", "")["holders"][0]["session"], session);
    assert_eq!(term(&mut c), before);
}

#[test]
fn stalled_reader_keeps_neither_a_secret_nor_deleted_files() {
    let _turn = turn();
    let (cluster, mut c) = filled(1);
    let server = &cluster.servers[0];
    // These are more than the sockets' buffers take.
    (30..230).for_each(|n| _ = c.ok(&format!("PUT /v1/kv/{n}"), &value(n, 100_000)));
    let put = |key, value| json!({"put": {"key": key, "value": value}});
    let both = [put("secret", SECRET.repeat(50)), put("stays", value(999, 100_000))];
    c.ok("POST /v1/transactions", &json!({"then": both}).to_string());
    let mut reader = TcpStream::connect(server.http).unwrap();
    let head = "GET /v1/kv?prefix= HTTP/1.0\r\nAccept: application/x-ndjson\r\n\r\n";
    reader.write_all(head.as_bytes()).unwrap();
    let mut bytes = vec![0; 100_000];
    reader.read_exact(&mut bytes).unwrap();
    let index = c.index("DELETE /v1/kv?prefix=secret", "");
    c.ok("POST /v1/compact", &json!({"index": index}).to_string());
    wait_for("the erasure", || has_secret(server).filter(|is_there| !is_there));
    let open = format!("/proc/{}/fd", server.process().pid().as_raw_nonzero());
    wait_for("deleted files to be closed", || {
        let mut files =
            fs::read_dir(&open).unwrap().filter_map(|it| it.ok()?.path().read_link().ok());
        (!files.any(|it| it.to_string_lossy().ends_with(".log (deleted)"))).then_some(())
    });
    // The list may break off, but it has no wrong value.
    let _ = reader.read_to_end(&mut bytes);
    let lines = bytes.split(|&it| it == b'\n').filter_map(|it| serde_json::from_slice(it).ok());
    let items: Vec<Value> = lines.filter(|it: &Value| it["key"].is_string()).collect();
    assert!(!items.is_empty());
    for item in items {
        let number = item["key"].as_str().unwrap().parse().unwrap_or(999);
        assert!(item["value"] == value(number, 100_000), "{}", item["key"]);
    }
    assert!(get(server.http, "/v1/kv/stays").text() == value(999, 100_000));
}

#[test]
fn disk_quota_warns_and_then_refuses_only_growth() {
    let _turn = beside();
    let Some((cluster, _mounts)) = cluster_of("64m", &["--available-memory", "64MiB"]) else {
        return;
    };
    let at = cluster.servers[cluster.leader()].http;
    let doctor = || copycat(&["doctor", "--endpoint", &at.to_string()]).out;
    wait_for("the quota", || peek(at, "/v1/server/limits")?.to_string().find("data_disk_bytes"));
    let write = |key: usize, bytes| {
        let put = || ask(at, "PUT", &format!("/v1/kv/k{key}"), &[], value(key, bytes).as_bytes());
        wait_for("a put", || Some(put()).filter(|it| it.status < 300 || it.status == 507))
    };
    assert!((0..290).all(|key| write(key, 100_000).status < 300));
    wait_for("a warning", || doctor().find("disk space for keys"));
    let refusal = (290..400).map(|key| write(key, 100_000)).find(|it| it.status == 507).unwrap();
    assert_eq!(json(&refusal)["quota"], "disk", "{}", refusal.text());
    assert!(refusal.text().contains("delete keys, or enlarge the disks"));
    assert!(write(0, 100_000).status < 300 && write(999, 500).status < 300);
    RetryingClient::new(&[at], 0).ok("DELETE /v1/kv?prefix=k1", "");
    assert!(write(500, 100_000).status < 300);
}
