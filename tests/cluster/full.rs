//! Disks that are full, of other files or of keys.

use crate::disks::{assert_many, put, put_many};
use crate::harness::{Cluster, Server, ask, copycat, get, json, peek, turn, wait_for};
use copycat_testkit::http::Answer;
use std::cell::RefCell;
use std::fs::{self, File};
use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// Small file systems in memory. They are unmounted when this is dropped, even after a panic.
pub(crate) struct Mounts(Vec<PathBuf>);

impl Mounts {
    /// Returns `None` without root privileges.
    pub(crate) fn new() -> Option<Self> {
        rustix::process::geteuid().is_root().then(|| Self(Vec::new()))
    }

    pub(crate) fn mount(&mut self, at: &Path, size: &str) {
        fs::create_dir_all(at).unwrap();
        let mut command = Command::new("mount");
        let size = format!("size={size}");
        let status =
            command.args(["-t", "tmpfs", "-o", &size, "copycat-test"]).arg(at).status().unwrap();
        assert!(status.success(), "mount: {status}");
        self.0.push(at.to_owned());
    }

    /// Fills all disks, as another program might.
    fn fill(&self) {
        (0..self.0.len()).for_each(|at| self.fill_one(at, 0));
    }

    /// Fills one disk until at most `left` bytes are free.
    pub(crate) fn fill_one(&self, at: usize, left: u64) {
        // A data directory may contain this name besides its own files.
        let directory = self.0[at].join("lost+found");
        fs::create_dir_all(&directory).unwrap();
        let mut file = File::create(directory.join("other")).unwrap();
        while free(&self.0[at]) > left && file.write_all(&[1; 4096]).is_ok() {}
    }

    pub(crate) fn paths(&self) -> &[PathBuf] {
        &self.0
    }

    fn make_room(&self) {
        (0..self.0.len()).for_each(|at| self.make_room_on(at));
    }

    pub(crate) fn make_room_on(&self, at: usize) {
        fs::remove_file(self.0[at].join("lost+found/other")).unwrap();
    }
}

impl Drop for Mounts {
    fn drop(&mut self) {
        for at in &self.0 {
            let _ = Command::new("umount").arg("-l").arg(at).status();
            let _ = fs::remove_dir(at);
            // If the test failed, this directory still contains the logs and is kept.
            let _ = at.parent().map(fs::remove_dir);
        }
    }
}

/// Returns the free bytes of a file system.
fn free(at: &Path) -> u64 {
    let found = rustix::fs::statvfs(at).unwrap();
    found.f_bavail * found.f_frsize
}

/// Starts a cluster of three servers, each on its own small disk.
pub(crate) fn cluster_of(size: &str, more: &[&str]) -> Option<(Cluster, Mounts)> {
    let Some(mounts) = Mounts::new() else {
        copycat_testkit::skip("to mount small file systems needs root");
        return None;
    };
    let mounts = RefCell::new(mounts);
    let small: Vec<&str> = SMALL.iter().chain(more).copied().collect();
    let cluster = Cluster::start_with(&small, |_, data, _| mounts.borrow_mut().mount(data, size));
    Some((cluster, mounts.into_inner()))
}

/// Segments of 2 MiB, and entries of at most 1 MiB.
pub(crate) const SMALL: [&str; 4] = ["--segment-size", "2097152", "--largest-entry", "1048576"];

fn write_status(server: SocketAddr) -> u16 {
    ask(server, "PUT", "/v1/kv/full", &[], b"1").status
}

pub(crate) fn assert_alive(cluster: &mut Cluster) {
    for server in &mut cluster.servers {
        server.assert_running();
    }
}

#[test]
fn three_servers_on_full_disks_serve_reads() {
    let _turn = turn();
    let Some((mut cluster, mounts)) = cluster_of("16m", &[]) else { return };
    put_many(cluster.servers[0].http, 0..50);
    cluster.wait_until_caught_up();
    mounts.fill();
    let http = cluster.servers[0].http;
    wait_for("writes to be refused", || (write_status(http) == 507).then_some(()));
    // A member that goes and returns changes the configuration, and there is no room to write its
    // file.
    let at = (cluster.leader() + 1) % 3;
    let status = |cluster: &Cluster, wanted: &str| {
        wait_for("the member's status", || {
            let view = peek(cluster.servers[cluster.some_leader()?].http, "/v1/cluster")?;
            let member =
                view["members"].as_array()?.iter().find(|m| m["id"] == at as u64 + 1)?.clone();
            (member["status"] == wanted).then_some(())
        });
    };
    cluster.servers[at].kill();
    status(&cluster, "unavailable");
    let leader = cluster.leader();
    wait_for("it to be said", || {
        cluster.servers[leader]
            .process()
            .output()
            .contains("configuration cannot be written")
            .then_some(())
    });
    // A server also starts without room.
    cluster.servers[at].start();
    cluster.wait_until_ready();
    status(&cluster, "available");
    assert_many(cluster.servers[at].http, 0..50);
    // The leader dies, another one is elected, and the old one returns.
    let leader = cluster.leader();
    cluster.servers[leader].kill();
    let other = (leader + 1) % 3;
    wait_for("another leader", || {
        cluster.some_leader().filter(|&l| l != leader && cluster.servers[l].is_running())
    });
    assert_many(cluster.servers[other].http, 0..50);
    assert_eq!(write_status(cluster.servers[other].http), 507);
    cluster.servers[leader].start();
    cluster.wait_until_ready();
    assert_many(cluster.servers[leader].http, 0..50);
    assert_alive(&mut cluster);
    mounts.make_room();
    wait_for("writes to go on", || matches!(write_status(http), 200 | 201).then_some(()));
    assert_many(http, 0..50);
    for server in &cluster.servers {
        let said = || server.process().output();
        if said().contains("configuration cannot be written") {
            wait_for("the configuration to be written", || {
                said().contains("configuration is written").then_some(())
            });
        }
    }
    assert_alive(&mut cluster);
    // All servers restart at once, on full disks.
    mounts.fill();
    cluster.servers.iter_mut().for_each(|server| assert!(server.stop().success()));
    cluster.servers.iter_mut().for_each(Server::start);
    cluster.wait_until_ready();
    assert_many(http, 0..50);
    wait_for("writes to be refused", || (write_status(http) == 507).then_some(()));
    let room = json(&ask(http, "PUT", "/v1/kv/full", &[], b"1"));
    assert_eq!(room["code"], "storage_full", "{room}");
    mounts.make_room();
    wait_for("writes to go on", || matches!(write_status(http), 200 | 201).then_some(()));
    // Stop the servers before their disks are unmounted.
    drop(cluster);
    drop(mounts);
}

/// Returns the members whose disks are full, as seen by this server.
fn full(server: SocketAddr) -> Vec<u64> {
    let view = peek(server, "/v1/cluster").unwrap_or_default();
    let members = view["members"].as_array().into_iter().flatten();
    members.filter(|m| m["disk_full"] == true).filter_map(|m| m["id"].as_u64()).collect()
}

#[test]
fn deletes_free_space_in_a_full_cluster() {
    let _turn = turn();
    let Some((mut cluster, mounts)) = cluster_of("24m", &[]) else { return };
    let http = cluster.servers[cluster.leader()].http;
    let session =
        json(&ask(http, "POST", "/v1/sessions", &[], br#"{"timeout":"5m"}"#))["session"].clone();
    let lock = format!("/v1/locks/job?session={session}");
    assert_eq!(ask(http, "PUT", &lock, &[], b"").status, 200);
    let (value, mut keys) = (vec![7; 100_000], 0);
    // A snapshot and a compaction may make room again, so writes must be refused for a while.
    let mut refused: Option<(Instant, Answer)> = None;
    while refused.as_ref().is_none_or(|(since, _)| since.elapsed() < Duration::from_secs(2)) {
        let answer = ask(http, "PUT", &format!("/v1/kv/big/{keys}"), &[], &value);
        if answer.status != 201 {
            refused.get_or_insert((Instant::now(), answer));
            std::thread::sleep(Duration::from_millis(50));
            continue;
        }
        refused = None;
        keys += 1;
        // A follower may give the reserve's segment for the log to a put that the leader had room
        // for. A compaction that is under way uses the other one until it ends.
        let is_kept = || mounts.0.iter().all(|at| free(at) >= 2_097_152);
        wait_for("room for a compaction", || is_kept().then_some(()));
    }
    let (_, refused) = refused.expect("a refusal");
    assert!(
        refused.status == 507 && keys > 20,
        "{} after {keys} keys: {}",
        refused.status,
        refused.text()
    );
    let http = cluster.servers[cluster.leader()].http;
    // `/readyz`, `cluster status` and the log report the full disks.
    // The leader need not be among them: it leads on if it is the last one with room.
    let majority = wait_for("the leader to know that a majority is full", || {
        Some(full(http)).filter(|ids| ids.len() >= 2)
    });
    let ready = get(http, "/readyz?verbose");
    assert!(
        ready.status == 200 && ready.text().contains("is full: enlarge the disk, or delete keys"),
        "{}",
        ready.text()
    );
    let status = copycat(&["cluster", "status", "--endpoint", &format!("http://{http}")]);
    assert!(status.out.contains("the disks of servers"), "{}", status.out);
    assert!(status.out.contains("): enlarge the disk, or delete keys"), "{}", status.out);
    assert!(status.out.contains("writes are refused"), "{}", status.out);
    for server in cluster.servers.iter().filter(|server| majority.contains(&server.id)) {
        let said = server.process().wait_for_output("its disk is full");
        let times = |text| said.matches(text).count();
        let occasions = times("its disk has free space again") + 1;
        assert!((1..=occasions).contains(&times("its disk is full")), "{said}");
    }
    // Commands that free space or end ownership still work; all others are refused.
    assert_eq!(ask(http, "POST", "/v1/sessions", &[], b"").status, 507);
    assert_eq!(
        ask(http, "PUT", &format!("/v1/locks/other?session={session}"), &[], b"").status,
        507
    );
    assert_eq!(ask(http, "DELETE", &lock, &[], b"").status, 200);
    assert_eq!(ask(http, "DELETE", &format!("/v1/sessions/{session}"), &[], b"").status / 100, 2);
    assert_eq!(write_status(http), 507);
    assert_eq!(ask(http, "DELETE", "/v1/kv/big/0", &[], b"").status, 200);
    let deleted = ask(http, "DELETE", "/v1/kv?prefix=big/", &[], b"");
    assert_eq!(deleted.status, 200, "{}", deleted.text());
    // Snapshots and compaction run in the reserved space, without a request.
    wait_for("writes to go on", || matches!(write_status(http), 200 | 201).then_some(()));
    wait_for("nobody to be full", || full(http).is_empty().then_some(()));
    assert_alive(&mut cluster);
    drop(cluster);
    drop(mounts);
}

#[test]
fn leader_with_a_full_disk_transfers_leadership() {
    let _turn = turn();
    let Some((mut cluster, mounts)) = cluster_of("24m", &[]) else { return };
    let leader = cluster.leader();
    let http = cluster.servers[(leader + 1) % 3].http;
    mounts.fill_one(leader, 0);
    let filled = Instant::now();
    let other = wait_for("another leader", || {
        put(http, "key", b"never refused while a majority has room");
        cluster.some_leader().filter(|&at| at != leader)
    });
    put(http, "key", b"written by the new leader");
    println!("full leader: another one takes writes after {:?}", filled.elapsed());
    let id = leader as u64 + 1;
    wait_for("it to be known", || (full(cluster.servers[other].http) == [id]).then_some(()));
    put_many(http, 0..50);
    // With a second full disk, no majority has room.
    let second = 3 - leader - other;
    mounts.fill_one(second, 0);
    wait_for("writes to be refused", || (write_status(http) == 507).then_some(()));
    assert_eq!(ask(http, "DELETE", "/v1/kv/key", &[], b"").status, 200);
    mounts.make_room_on(second);
    wait_for("writes to go on", || matches!(write_status(http), 200 | 201).then_some(()));
    assert_many(http, 0..50);
    assert_alive(&mut cluster);
    drop(cluster);
    drop(mounts);
}

#[test]
fn snapshot_on_a_full_disk_is_refused() {
    let _turn = turn();
    let Some((cluster, mounts)) = cluster_of("24m", &[]) else { return };
    let http = cluster.servers[0].http;
    put_many(http, 0..10);
    cluster.wait_until_caught_up();
    mounts.fill_one(0, 0);
    put(cluster.servers[1].http, "late", b"1");
    wait_for("a snapshot to be refused", || {
        let answer = ask(http, "POST", "/v1/snapshots", &[], b"");
        (answer.status == 507 && answer.text().contains("this server's disk is full")).then_some(())
    });
    mounts.make_room_on(0);
    wait_for("a snapshot", || {
        matches!(ask(http, "POST", "/v1/snapshots", &[], b"").status, 200 | 201).then_some(())
    });
    drop(cluster);
    drop(mounts);
}

#[test]
fn disk_without_inodes_counts_as_full() {
    let _turn = turn();
    let Some((cluster, mounts)) = cluster_of("64m,nr_inodes=100", &[]) else { return };
    let leader = cluster.leader();
    let (http, others) = (cluster.servers[leader].http, mounts.0[leader].join("lost+found"));
    fs::create_dir(&others).unwrap();
    wait_for("a warning", || {
        (0..100).for_each(|name| drop(File::create(others.join(name.to_string()))));
        ask(http, "PUT", "/v1/kv/key", &[], &vec![7; 200_000]);
        cluster.servers[leader].process().output().contains("check the inodes").then_some(())
    });
    wait_for("another leader", || cluster.some_leader().filter(|&at| at != leader));
    put(http, "key", b"written by the new leader");
    fs::remove_dir_all(others).unwrap();
    wait_for("room", || full(http).is_empty().then_some(()));
    drop(cluster);
    drop(mounts);
}
