//! Recovered directories: from a cluster without a majority, from older copies, and from incomplete
//! restores.

use crate::disks::{assert_many, files, put, put_many, recover};
use crate::harness::{
    Cluster, Directory, Process, Server, ask, binary, copycat, free_ports, get, is_ready, json,
    local, peek, server_arguments, turn, wait_for,
};
use serde_json::json as value;
use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::Command;
use std::thread;

pub(crate) fn copy(from: &Path, to: &Path) {
    let _ = fs::remove_dir_all(to);
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

fn wait_until_ready(process: &mut Process, http: SocketAddr) {
    wait_for("the server to be ready", || {
        assert!(process.has_ended().is_none(), "{}", process.output());
        is_ready(http).then_some(())
    });
}

#[test]
fn cluster_without_a_majority_is_recovered_from_the_best_directory() {
    let _turn = turn();
    let mut old = Cluster::start();
    let http = old.servers[0].http;
    put_many(http, 0..30);
    let session =
        json(&ask(http, "POST", "/v1/sessions", &[], br#"{"timeout":"5m"}"#))["session"].clone();
    let lock = json(&ask(http, "PUT", &format!("/v1/locks/job?session={session}"), &[], b""));
    assert_eq!(ask(http, "POST", "/v1/snapshots", &[], b"").status / 100, 2);
    put_many(http, 30..50);
    let set = ["cluster", "settings", "--session-events", "20000"];
    assert!(copycat(&[&set[..], &["--endpoint", &http.to_string()]].concat()).status.success());
    assert_eq!(json(&ask(http, "POST", "/v1/kv/counter?add=1", &[], b""))["value"], 1);
    put(http, "large", &[7; 100_000]);
    old.wait_until_caught_up();
    let data: Vec<String> =
        old.servers.iter().map(|server| server.data.display().to_string()).collect();
    let running = copycat(&["recover", &data[0]]);
    assert!(
        !running.status.success() && running.err.contains("a server uses it"),
        "{}",
        running.err
    );
    // One server is behind, and the other voters are lost.
    old.servers[2].kill();
    put(http, "late", b"1");
    old.servers.iter_mut().filter(|server| server.is_running()).for_each(Server::kill);
    let before: Vec<_> = old.servers.iter().map(|server| files(&server.data)).collect();
    let one = recover(&[&data[2]]);
    assert_eq!(
        (&one["may_lack"], &one["missing_servers"]),
        (&value!(true), &value!([1, 2])),
        "{one}"
    );
    let two = recover(&[&data[2], &data[0]]);
    assert_eq!((&two["may_lack"], &two["best"]), (&value!(false), &value!(data[0])), "{two}");
    let found = &two["directories"][1];
    for field in ["term", "last_index", "last_term", "durable_index", "commit_index"] {
        assert!(found[field].as_u64().unwrap() > 0, "{field}: {found}");
    }
    let text = copycat(&["recover", &data[2]]);
    assert!(text.out.contains("alone is missing, if there was any"), "{}", text.out);
    let directory = Directory::new();
    // Without its own file, the configuration is that of the snapshot.
    let partial = directory.join("partial");
    copy(Path::new(&data[0]), &partial);
    fs::remove_file(partial.join("configuration")).unwrap();
    let one = recover(&[&partial.display().to_string()]);
    assert_eq!(
        (&one["may_lack"], &one["missing_servers"]),
        (&value!(true), &value!([2, 3])),
        "{one}"
    );
    let (first, to) = (free_ports(2), directory.join("new"));
    let (http, peer) = (local(first), local(first + 1));
    let list = format!("1={peer}");
    // With a slash, as a shell completes it.
    let name = format!("{}/", to.display());
    let made = recover(&[&data[2], &data[0], "--to", &name, "--bootstrap", &list]);
    let none = directory.join("none").display().to_string();
    let refused = copycat(&["recover", &data[0], &none, "--to", &none, "--bootstrap", &list]);
    assert!(
        !refused.status.success() && refused.err.contains("nothing was made"),
        "{}",
        refused.err
    );
    let again = copycat(&["recover", &data[0], "--to", &name, "--bootstrap", &list]);
    assert!(!again.status.success() && again.err.contains("not empty"), "{}", again.err);
    assert!(
        old.servers.iter().map(|server| files(&server.data)).eq(before),
        "the old directories are not changed"
    );
    assert!(!directory.join("new.part").exists());
    let mut process =
        Process::start(directory.join("log"), &server_arguments(1, &to, http, peer, &list));
    wait_until_ready(&mut process, http);
    assert_many(http, 0..50);
    assert_eq!(get(http, "/v1/kv/late").text(), "1");
    assert_eq!(get(http, "/v1/kv/large").body, vec![7; 100_000]);
    let lowered = ask(http, "PUT", "/v1/cluster/level", &[], br#"{"level":2}"#);
    assert_eq!(lowered.status, 409, "the counter has used level 3");
    assert!(lock["token"].is_u64() && get(http, "/v1/locks/job").status == 404);
    assert_eq!(json(&get(http, "/v1/cluster/settings"))["session_events"], 20000);
    let index = made["made"][0]["index"].as_u64().unwrap();
    let put = json(&ask(http, "PUT", "/v1/kv/new", &[], b"1"));
    assert!(
        index >= found["last_index"].as_u64().unwrap() && put["version"].as_u64().unwrap() > index,
        "{put}"
    );
    drop(process);
    // One directory for each of several servers.
    let three = directory.join("three");
    let new = Cluster::start_on(|id, data, list| {
        if id == 1 {
            recover(&[
                found["directory"].as_str().unwrap(),
                "--to",
                &three.display().to_string(),
                "--bootstrap",
                list,
            ]);
        }
        fs::rename(three.join(format!("server-{id}")), data).unwrap();
    });
    new.addresses().into_iter().for_each(|http| assert_many(http, 0..50));
}

#[test]
fn member_restored_from_an_older_copy_does_not_count_until_it_caught_up() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let (http, at) = (cluster.servers[leader].http, (leader + 1) % 3);
    put_many(http, 0..20);
    cluster.wait_until_caught_up();
    let data = cluster.servers[at].data.clone();
    let older = data.with_extension("older");
    for whole in [true, false] {
        assert!(cluster.servers[at].stop().success());
        copy(&data, &older);
        cluster.servers[at].start();
        cluster.wait_until_ready();
        put_many(http, 20..50);
        cluster.wait_until_caught_up();
        assert!(cluster.servers[at].stop().success());
        if whole {
            copy(&older, &data);
        } else {
            // Only the log is replaced. The server detects this by the record that it wrote when it
            // was stopped.
            for name in fs::read_dir(&older).unwrap().map(|entry| entry.unwrap().file_name()) {
                if name.to_str().unwrap().ends_with(".log") {
                    fs::copy(older.join(&name), data.join(&name)).unwrap();
                }
            }
        }
        cluster.servers[at].start();
        let said = |cluster: &Cluster, at: usize, what: &str| {
            wait_for(what, || cluster.servers[at].process().output().contains(what).then_some(()));
        };
        if whole {
            said(&cluster, leader, "has less than it had acknowledged");
            said(&cluster, at, "had acknowledged more than its log has");
        } else {
            said(&cluster, at, "it is an older copy");
        }
        cluster.wait_until_ready();
        cluster.wait_until_caught_up();
        wait_for("it to count again", || {
            (peek(cluster.servers[at].http, "/v1/server")?["log_lost"] == false).then_some(())
        });
    }
    assert_many(cluster.servers[at].http, 0..50);
}

#[test]
fn a_restore_is_all_or_nothing() {
    let _turn = turn();
    let directory = Directory::new();
    let backup = directory.join("backup").display().to_string();
    let cluster = Cluster::start();
    let endpoint = format!("http://{}", cluster.servers[0].http);
    put_many(cluster.servers[0].http, 0..10);
    cluster.wait_until_caught_up();
    assert!(copycat(&["snapshot", "take", "--endpoint", &endpoint]).status.success());
    assert!(copycat(&["snapshot", "save", &backup, "--endpoint", &endpoint]).status.success());
    let first = free_ports(4);
    let (http, peer) = ([local(first), local(first + 1)], [local(first + 2), local(first + 3)]);
    let list = format!("1={},2={}", peer[0], peer[1]);
    let data = [directory.join("one"), directory.join("two")];
    let [one, two] =
        [0, 1].map(|at| server_arguments(at as u64 + 1, &data[at], http[at], peer[at], &list));
    // After an interrupted restore, no server starts in the directory, and the restore can be
    // repeated.
    fs::create_dir(&data[0]).unwrap();
    for name in ["restore.part", "meta-0"] {
        fs::write(data[0].join(name), b"").unwrap();
    }
    let refused = copycat(&one);
    assert!(
        !refused.status.success() && refused.err.contains("was not completed"),
        "{}",
        refused.err
    );
    // Save and restore through a pipe.
    let program = binary();
    let restore = format!(
        "{program} snapshot save - --endpoint {endpoint} | {program} snapshot restore - --data {} \
         --id 1 --bootstrap {list}",
        data[0].display()
    );
    let said = Command::new("sh").args(["-c", &restore]).output().unwrap();
    assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
    // The other member is empty, so the two do not form a cluster.
    let processes = [(&one, "one.log"), (&two, "two.log")]
        .map(|(arguments, log)| Process::start(directory.join(log), arguments));
    wait_for("the difference to be told", || {
        processes
            .iter()
            .any(|one| one.output().contains("not restored from the same state"))
            .then_some(())
    });
    assert!(
        http.iter()
            .all(|&http| peek(http, "/v1/cluster").is_none_or(|view| view["leader"].is_null()))
    );
    drop(processes);
    fs::remove_dir_all(&data[1]).unwrap();
    // Restore from a socket, which some remote shells provide as standard input.
    let (mut from, stdin) = UnixStream::pair().unwrap();
    let feeding = thread::spawn(move || from.write_all(&fs::read(backup).unwrap()));
    let mut restore = Command::new(binary());
    restore
        .args(["snapshot", "restore", "-", "--id", "2", "--bootstrap", &list, "--data"])
        .arg(&data[1]);
    let said = restore.stdin(OwnedFd::from(stdin)).output().unwrap();
    assert!(said.status.success(), "{}", String::from_utf8_lossy(&said.stderr));
    feeding.join().unwrap().unwrap();
    let mut processes = [(&one, "one.log"), (&two, "two.log")]
        .map(|(arguments, log)| Process::start(directory.join(log), arguments));
    for (process, http) in processes.iter_mut().zip(http) {
        wait_until_ready(process, http);
        assert_many(http, 0..10);
    }
}

#[test]
fn a_start_that_fails_leaves_no_directory_behind() {
    let _turn = turn();
    let (cluster, directory) = (Cluster::start(), Directory::new());
    let through = cluster.servers[0].arguments().windows(2).find(|two| two[0] == "--peer").unwrap()
        [1]
    .clone();
    let first = free_ports(2);
    let data = directory.join("some/where");
    let mut arguments = server_arguments(9, &data, local(first), local(first + 1), "");
    arguments.truncate(arguments.len() - 2);
    arguments.extend(["--join", &through, "--election-timeout", "9s"].map(String::from));
    let refused = copycat(&arguments);
    assert!(
        !refused.status.success() && refused.err.contains("--election-timeout"),
        "{}",
        refused.err
    );
    assert!(!directory.join("some").exists(), "it is left behind");
}

/// A member that forgot a write and one that never had it elect a leader. Only the third knows
/// better, and it was not stopped in order.
#[test]
fn killed_server_keeps_a_write_that_an_older_copy_forgot() {
    let _turn = turn();
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let (http, older, behind) = (cluster.servers[leader].http, (leader + 1) % 3, (leader + 2) % 3);
    put(http, "before", b"1");
    cluster.wait_until_caught_up();
    let (whole, data) = (cluster.servers[leader].data.clone(), cluster.servers[older].data.clone());
    let kept = data.with_extension("older");
    cluster.servers[older].kill();
    copy(&data, &kept);
    cluster.servers[older].start();
    cluster.wait_until_ready();
    cluster.servers[behind].kill();
    let index = wait_for("a write", || {
        json(&ask(http, "PUT", "/v1/kv/forgotten", &[], b"1"))["index"].as_u64()
    });
    // See docs/file-format.md.
    wait_for("the commit to be recorded", || {
        let meta = fs::read(whole.join("meta-1")).ok()?;
        (u64::from_le_bytes(*meta[120..].first_chunk()?) >= index).then_some(())
    });
    cluster.servers[leader].kill();
    cluster.servers[older].kill();
    copy(&kept, &data);
    // Without its stamp, the copy goes undetected like a disk image.
    fs::remove_file(data.join("LOCK")).unwrap();
    cluster.servers[older].start();
    cluster.servers[behind].start();
    put_many(cluster.servers[cluster.leader()].http, 0..10);
    let server = &mut cluster.servers[leader];
    server.start();
    wait_for("the server to end", || server.has_ended().then_some(()));
    assert!(server.process().output().contains("was committed, and the leader has another one"));
    let found = recover(&[whole.to_str().unwrap()]);
    assert!(found["directories"][0]["commit_index"].as_u64() >= Some(index), "{found}");
}
