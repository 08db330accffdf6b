//! Writers, while disks fill up in the middle of snapshots, compactions, installs and restores. No
//! server ends, deletes bring the cluster back, and nothing that was acknowledged is lost.

use crate::backup::restore;
use crate::disks::put;
use crate::full::{Mounts, assert_alive, cluster_of};
use crate::harness::{
    Cluster, Directory, PATIENCE, ask, binary, copycat, json, long, peek, turn, wait_for,
};
use crate::load::{Load, assert_kept};
use copycat_testkit::http::Client;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// The disks that are full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Full {
    Leader,
    Follower,
    BothFollowers,
    All,
    /// All, with keys. The others are full of another program's files.
    Keys,
}

/// The work that is under way meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Work {
    Snapshot,
    Compaction,
    Install,
    Restore,
}

const FULL: [Full; 5] = [Full::Leader, Full::Follower, Full::BothFollowers, Full::All, Full::Keys];
const WORK: [Work; 4] = [Work::Snapshot, Work::Compaction, Work::Install, Work::Restore];

/// Sends a request, and returns its status if there is an answer.
fn attempt(server: SocketAddr, method: &str, path: &str, body: &[u8]) -> Option<u16> {
    let answer = Client::new(server, PATIENCE).request(method, path, &[], body).ok()?;
    Some(answer.status)
}

fn snapshot(server: SocketAddr) -> Option<u16> {
    attempt(server, "POST", "/v1/snapshots", b"")
}

fn compact(server: SocketAddr) -> Option<u16> {
    attempt(server, "POST", "/v1/log/compactions", br#"{"kind":"major"}"#)
}

/// Restores a backup onto a disk. Either all of it is there afterwards, or no trace.
fn restore_onto(disk: &Path, backup: &str) {
    // A restore that fails also removes the directories that it made, and others use this one.
    std::fs::create_dir_all(disk.join("lost+found")).unwrap();
    let to = disk.join("lost+found/restored");
    let said = restore(backup, &to, 9, "9=127.0.0.1:9");
    assert_eq!(said.status.success(), to.exists(), "{}", said.err);
    let _ = std::fs::remove_dir_all(to);
}

/// Restarts a follower without entries that the others have compacted, so that it needs a snapshot.
pub fn leave_behind(cluster: &mut Cluster, at: usize) {
    cluster.servers[at].kill();
    let others = [(at + 1) % 3, (at + 2) % 3].map(|other| cluster.servers[other].http);
    // The history may hold all values, but no delete.
    wait_for("a delete", || {
        attempt(others[0], "DELETE", "/v1/kv/junk", b"").filter(|it| *it < 500)
    });
    for _ in 0..4 {
        wait_for("a large write", || {
            attempt(others[0], "PUT", "/v1/kv/junk", &[7; 900_000]).filter(|status| *status < 300)
        });
    }
    // The log is kept for a member that is available.
    wait_for("the member to be missed", || {
        (peek(others[0], "/v1/cluster")?["members"][at]["status"] == "unavailable").then_some(())
    });
    for server in others {
        wait_for("a snapshot", || snapshot(server).filter(|status| *status < 300));
        // In 0.4.0, snapshots can keep a requested compaction from ever running.
        let is_old = cluster.servers.iter().any(|it| it.http == server && it.program != binary());
        wait_for("a compaction", || compact(server).filter(|status| *status < 300 || is_old));
    }
    cluster.servers[at].start();
}

/// Deletes all keys with this prefix.
fn delete_all(server: SocketAddr, prefix: &str) {
    wait_for("the keys to be deleted", || {
        let answer = ask(server, "DELETE", &format!("/v1/kv?prefix={prefix}"), &[], b"");
        (answer.status == 200 && json(&answer)["more"] == false).then_some(())
    });
}

fn fill(cluster: &Cluster, mounts: &Mounts, full: Full) -> Vec<usize> {
    let leader = cluster.leader();
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    let disks = match full {
        Full::Leader => vec![leader],
        Full::Follower => vec![first],
        Full::BothFollowers => vec![first, second],
        Full::All => vec![0, 1, 2],
        Full::Keys => {
            let http = cluster.servers[leader].http;
            let put = |n| ask(http, "PUT", &format!("/v1/kv/big/{n}"), &[], &[7; 100_000]).status;
            let full = (0..1000).find(|&n| put(n) == 507);
            assert!(full.is_some(), "keys never fill the disks");
            Vec::new()
        }
    };
    disks.iter().for_each(|&at| mounts.fill_one(at, 0));
    disks
}

/// Fills the disks while the servers work, and makes room again. Returns the number of writes that
/// were acknowledged.
fn round(cluster: &mut Cluster, mounts: &Mounts, backup: &str, full: Full, work: Work) -> usize {
    let (addresses, prefix) = (cluster.addresses(), format!("{full:?}-{work:?}"));
    let load = Load::start(&prefix, 2, &addresses);
    if work == Work::Install {
        let follower = (cluster.leader() + 1) % 3;
        leave_behind(cluster, follower);
    }
    let done = AtomicBool::new(false);
    let disks = thread::scope(|scope| {
        scope.spawn(|| {
            let begin = Instant::now();
            // It also ends after a panic below, or the test would hang.
            while !done.load(Ordering::SeqCst) && begin.elapsed() < PATIENCE {
                for (&server, disk) in addresses.iter().zip(mounts.paths()) {
                    match work {
                        Work::Snapshot => drop(snapshot(server)),
                        Work::Compaction => drop(compact(server)),
                        Work::Restore => restore_onto(disk, backup),
                        Work::Install => thread::sleep(Duration::from_millis(20)),
                    }
                }
            }
        });
        let disks = fill(cluster, mounts, full);
        thread::sleep(Duration::from_secs(1));
        done.store(true, Ordering::SeqCst);
        disks
    });
    assert_alive(cluster);
    let before = Instant::now();
    if full == Full::Keys {
        delete_all(addresses[0], "big/");
    }
    disks.into_iter().for_each(|at| mounts.make_room_on(at));
    wait_for("writes to go on", || load.first_since(before));
    cluster.wait_until_ready();
    let acknowledged = load.finish();
    cluster.wait_until_caught_up();
    addresses.iter().for_each(|&server| assert_kept(server, &prefix, &acknowledged));
    delete_all(addresses[0], &prefix);
    acknowledged.len()
}

#[test]
fn no_write_is_lost_on_full_disks() {
    let _turn = turn();
    let Some((mut cluster, mounts)) = cluster_of("24m", &[]) else { return };
    let directory = Directory::new();
    let backup = directory.join("backup").display().to_string();
    let http = cluster.servers[0].http;
    put(http, "key", b"1");
    wait_for("a snapshot", || snapshot(http).filter(|status| *status < 300));
    let saved = copycat(&["snapshot", "save", &backup, "--endpoint", &format!("http://{http}")]);
    assert!(saved.status.success(), "{}", saved.err);
    let all = WORK.into_iter().flat_map(|work| FULL.map(|full| (full, work)));
    let rounds = if long() { all.collect() } else { vec![(Full::Keys, Work::Compaction)] };
    for (full, work) in rounds {
        let begin = Instant::now();
        let kept = round(&mut cluster, &mounts, &backup, full, work);
        println!("{full:?} during {work:?}: {kept} writes kept, {:?}", begin.elapsed());
    }
    // Stop the servers before their disks are unmounted.
    drop(cluster);
    drop(mounts);
}
