//! Bounded logs: disk usage, servers that were away for long, corrupt bytes and full disks.

use crate::harness::{ChangingCluster, put};
use crate::harness::{alone, ask, copycat, get, json, long, peek, turn, wait_for};
use crate::load::Load;
use copycat_testkit::http::Client;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

const SEGMENT: u64 = 2 << 20;
const SMALL: &[&str] =
    &["--segment-size", "2097152", "--largest-entry", "1500000", "--changes", "262144"];

/// Overwrites `keys` keys with values of 256 bytes, `writes` times in total.
fn overwrite(servers: &[SocketAddr], keys: usize, writes: usize) {
    let clients = 32;
    thread::scope(|scope| {
        for c in 0..clients {
            scope.spawn(move || {
                let mut client = Client::new(servers[c % servers.len()], Duration::from_secs(10));
                for n in (c..writes).step_by(clients) {
                    let value = format!("{n:0256}");
                    let answer = client.request(
                        "PUT",
                        &format!("/v1/kv/over/{}", n % keys),
                        &[],
                        value.as_bytes(),
                    );
                    let answer = answer.unwrap();
                    assert!(
                        matches!(answer.status, 200 | 201),
                        "{} {}",
                        answer.status,
                        answer.text()
                    );
                }
            });
        }
    });
}

/// Returns the sizes of the log and of the snapshot.
pub(crate) fn bytes(directory: &Path) -> (u64, u64) {
    let (mut log, mut snapshot) = (0, 0);
    for file in fs::read_dir(directory).unwrap().flatten() {
        let size = file.metadata().map_or(0, |m| m.len());
        if file.file_name().to_string_lossy().starts_with("snapshot") {
            snapshot += size;
        } else {
            log += size;
        }
    }
    (log, snapshot)
}

fn seen(server: SocketAddr, kind: &str) -> usize {
    let events = json(&get(server, "/v1/cluster/events"));
    events["events"].as_array().unwrap().iter().filter(|e| e["type"] == kind).count()
}

#[test]
fn overwrites_use_bounded_disk_space() {
    let _turn = alone();
    let mut shape = ChangingCluster::start(3, SMALL);
    let servers: Vec<SocketAddr> = (1..=3).map(|id| shape.http(id)).collect();
    let writes = if long() { 1_000_000 } else { 60_000 };
    overwrite(&servers, 1000, writes);
    for id in 1..=3 {
        let directory = PathBuf::from(shape.data(id));
        // A segment that is being rewritten exists twice.
        wait_for("the log to be compacted", || (bytes(&directory).0 <= 4 * SEGMENT).then_some(()));
        let (log, snapshot) = bytes(&directory);
        println!(
            "server {id}: {writes} overwrites of 1,000 keys leave {log} bytes of log, {snapshot} \
             of snapshot"
        );
        assert!(seen(shape.http(id), "compaction") > 0);
    }
    // The remaining log holds the whole state, even after all servers were killed.
    let list = shape.bootstrap(3);
    (1..=3).for_each(|id| shape.kill(id));
    (1..=3).for_each(|id| shape.run(id, &["--bootstrap", &list]));
    (1..=3).for_each(|id| shape.wait_until_ready(id));
    for n in 0..1000 {
        let value = get(servers[n % 3], &format!("/v1/kv/over/{n}")).text();
        let last = value.trim_start_matches('0').parse::<usize>().unwrap_or(0);
        assert!(last % 1000 == n && last + 40 * 1000 > writes, "{n}: {value}");
    }
    for id in 1..=3 {
        shape.stop(id);
        let said = copycat(&["check", &shape.data(id)]);
        assert!(said.status.success(), "{}{}", said.out, said.err);
    }
}

#[test]
fn pages_of_the_log_skip_compacted_entries() {
    let _turn = turn();
    let shape = ChangingCluster::start(1, SMALL);
    let http = shape.http(1);
    // Each value needs a log file of its own.
    for _ in 0..5 {
        put(http, "same", &"x".repeat(1 << 20));
    }
    let last = wait_for("a compaction", || {
        ask(http, "POST", "/v1/snapshots", &[], b"");
        ask(http, "POST", "/v1/log/compactions", &[], br#"{"kind":"major"}"#);
        let log = json(&get(http, "/v1/log"));
        (log["segments"][0]["holes"].as_u64() > Some(0)).then(|| log["last_index"].as_u64())
    });
    let (mut next, mut found) = (Some(1), Vec::new());
    while let Some(from) = next {
        let page = json(&get(http, &format!("/v1/log/entries?from={from}&limit=1")));
        found.extend(page["entries"].as_array().unwrap().iter().map(|e| e["index"].as_u64()));
        next = page["next"].as_u64();
    }
    assert!(found.is_sorted() && found.last() >= Some(&last), "{found:?} of {last:?}");
}

#[test]
#[ignore = "slow, and a quicker test covers the same: make long-cluster"]
fn old_and_new_servers_catch_up_by_snapshot_under_load() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, SMALL);
    let servers: Vec<SocketAddr> = (1..=3).map(|id| shape.http(id)).collect();
    let away = shape.leader() % 3 + 1;
    shape.kill(away);
    let others: Vec<SocketAddr> =
        servers.iter().copied().filter(|&s| s != shape.http(away)).collect();
    overwrite(&others, 500, 40_000);
    let leader = shape.leader();
    let term = json(&get(shape.http(leader), "/v1/server"))["term"].clone();
    let load = Load::start("away", 4, &others);
    let list = shape.bootstrap(3);
    shape.run(away, &["--bootstrap", &list]);
    shape.join(4, &[leader], "active");
    for id in [away, 4] {
        shape.wait_until_ready(id);
        shape.wait_until_caught_up(id);
        assert!(seen(shape.http(id), "install") > 0, "server {id} was fed by entries");
    }
    shape.wait_for_member(leader, 4, Some("active available"));
    assert_eq!(
        json(&get(shape.http(leader), "/v1/server"))["term"],
        term,
        "no election was needed"
    );
    let acknowledged = load.finish();
    assert!(acknowledged.len() > 100);
    for id in [away, 4] {
        shape.wait_until_caught_up(id);
        crate::load::assert_kept(shape.http(id), "away/", &acknowledged);
    }
}

/// Changes one byte in the middle of a file. Avoids the bytes between entries, which have no
/// meaning.
fn flip(file: &Path) {
    let mut bytes = fs::read(file).unwrap();
    let end = bytes.iter().rposition(|&b| b != 0).unwrap();
    let filled = |at: &usize| bytes[*at..].iter().take(16).all(|&b| b != 0);
    let at = (end / 2..end).find(filled).unwrap_or(end / 2);
    bytes[at] ^= 0x55;
    fs::write(file, bytes).unwrap();
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        fs::read_dir(directory).unwrap().flatten().map(|f| f.path()).collect();
    files.retain(|f| f.extension().is_some_and(|e| e == "log") || f.ends_with("snapshot"));
    files.sort();
    files
}

#[test]
#[ignore = "slow, and a quicker test covers the same: make long-cluster"]
fn corruption_is_repaired_in_a_minority_and_in_a_majority() {
    let _turn = turn();
    let mut shape = ChangingCluster::start(3, SMALL);
    let servers: Vec<SocketAddr> = (1..=3).map(|id| shape.http(id)).collect();
    overwrite(&servers, 500, 20_000);
    wait_for("snapshots", || (1..=3).all(|id| seen(shape.http(id), "snapshot") > 0).then_some(()));
    let list = shape.bootstrap(3);
    let directory = PathBuf::from(shape.data(3));
    for turn in 0..files(&directory).len() {
        let Some(file) = files(&directory).get(turn).cloned() else { break };
        shape.stop(3);
        flip(&file);
        let said = copycat(&["check", &shape.data(3)]);
        assert!(
            !said.status.success() && said.out.contains("PROBLEM"),
            "{}: {}",
            file.display(),
            said.out
        );
        shape.run(3, &["--bootstrap", &list]);
        shape.wait_until_ready(3);
        let index = put(shape.http(1), "after", &format!("{turn}"));
        let found =
            get(shape.http(3), &format!("/v1/kv/after?consistency=sequential&index={index}"));
        assert_eq!(found.text(), format!("{turn}"));
        for n in 0..500 {
            let mine = get(
                shape.http(3),
                &format!("/v1/kv/over/{n}?consistency=sequential&index={index}"),
            );
            assert_eq!(mine.text(), get(shape.http(1), &format!("/v1/kv/over/{n}")).text());
        }
    }
    let before = get(shape.http(1), "/v1/kv/over/7").text();
    (1..=3).for_each(|id| shape.stop(id));
    for id in [1, 2] {
        flip(&PathBuf::from(shape.data(id)).join("snapshot"));
    }
    (1..=3).for_each(|id| shape.run(id, &["--bootstrap", &list]));
    for id in 1..=3 {
        shape.wait_until_ready(id);
        assert_eq!(get(shape.http(id), "/v1/kv/over/7?consistency=sequential").text(), before);
    }
}

/// A small in-memory disk, unmounted when dropped.
struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts the disk, or returns `None` if this machine does not permit it.
    fn new(path: PathBuf, megabytes: u32) -> Option<Self> {
        fs::create_dir_all(&path).unwrap();
        let size = format!("size={megabytes}m");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "copycat-test"])
            .arg(&path)
            .output();
        mounted.is_ok_and(|m| m.status.success()).then_some(Self(path))
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).output();
    }
}

#[test]
fn full_disk_refuses_writes_until_space_is_freed() {
    let _turn = turn();
    let path = std::env::temp_dir().join(format!("copycat-small-{}", std::process::id()));
    let Some(disk) = SmallDisk::new(path.clone(), 48) else {
        copycat_testkit::skip("a disk that can be filled needs root");
        return;
    };
    let mut shape = ChangingCluster::start_in(&disk.0, 1, SMALL);
    let http = shape.http(1);
    put(http, "before", "v");
    let ballast = disk.0.join("ballast");
    let available = || {
        rustix::fs::statvfs(&disk.0).unwrap().f_bavail
            * rustix::fs::statvfs(&disk.0).unwrap().f_frsize
    };
    fs::write(&ballast, vec![1; usize::try_from(available()).unwrap() - 1_000_000]).unwrap();
    let refused = wait_for("writes to be refused", || {
        let answer = crate::harness::ask(http, "PUT", "/v1/kv/more", &[], b"v");
        (answer.status == 507).then(|| json(&answer))
    });
    assert_eq!(
        (refused["code"].as_str(), refused["outcome"].as_str()),
        (Some("storage_full"), Some("not_applied"))
    );
    assert_eq!(get(http, "/v1/kv/before").text(), "v", "reads go on");
    fs::remove_file(&ballast).unwrap();
    wait_for("writes to go on", || {
        let answer = crate::harness::ask(http, "PUT", "/v1/kv/more", &[], b"v");
        matches!(answer.status, 200 | 201).then_some(())
    });
    assert!(peek(http, "/v1/server").is_some());
    shape.stop(1);
    drop(disk);
    let _ = fs::remove_dir(path);
}
