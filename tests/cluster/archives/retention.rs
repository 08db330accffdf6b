//! The backups that real servers keep, and those that they call good.

use super::kit::{backup, name};
use crate::harness::{Cluster, Directory, Server, beside, peek, turn, wait_for};
use copycat_backup::archive::{Archive, Early, Location, Name, Retention};
use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};

const WEEK: Retention = Retention { newest: 24, days: 7 };

/// Returns a target with a backup for each of these hours, which is also its index.
fn hourly(files: &Directory, hours: impl Iterator<Item = u64>) -> Archive {
    for hour in hours {
        let file = name(1, hour, hour * 3_600_000).to_string();
        fs::write(files.join(&file), backup(hour, 10)).unwrap();
    }
    Location::Directory(files.join("")).open().unwrap()
}

/// Waits until a server reports a last good backup other than this one, and returns its path.
fn other_than(server: &Server, old: &str) -> String {
    wait_for("another backup", || {
        let view = peek(server.http, "/v1/server")?;
        view["backup"]["last"]["location"].as_str().filter(|&it| it != old).map(String::from)
    })
}

#[test]
fn damaged_backup_is_replaced_although_other_members_remember_it() {
    let (_turn, files) = (turn(), Directory::new());
    let to = format!("--backup-to={}", files.join("to").display());
    let mut cluster = Cluster::start_with(&[&to], |_, _, _| {});
    let first = other_than(&cluster.servers[0], "");
    let mut bytes = fs::read(&first).unwrap();
    cluster.servers.iter_mut().for_each(Server::kill);
    bytes[100] ^= 1;
    fs::write(&first, bytes).unwrap();
    cluster.servers.iter_mut().for_each(Server::start);
    let second = other_than(&cluster.servers[0], "");
    assert_ne!(second, first);

    fs::write(&second, "").unwrap();
    for server in &cluster.servers {
        assert_ne!(other_than(server, &second), first);
    }
}

#[test]
fn unshared_directories_get_backups_in_turn() {
    let (_turn, files) = (turn(), Directory::new());
    let to = format!("--backup-to={}", files.join("{id}").display());
    let cluster = Cluster::start_with(&[&to, "--backup-every=1s"], |_, _, _| {});
    let mut holders = BTreeSet::new();
    wait_for("a second server with a backup", || {
        let view = peek(cluster.servers[0].http, "/v1/server")?;
        holders.extend(view["backup"]["last"]["server"].as_u64());
        (holders.len() > 1).then_some(())
    });
}

#[test]
fn good_daily_backups_stay_unless_a_number_is_given() {
    let _turn = beside();
    for keep in [None, Some("--backup-keep=24")] {
        let files = Directory::new();
        let to = format!("--backup-to={}", files.join("").display());
        let flags: Vec<_> = [&to, "--backup-every=1s"].into_iter().chain(keep).collect();
        let mut cluster = Cluster::start_some(1, &flags, |_, _, _| {});
        let first = other_than(&cluster.servers[0], "");
        let first = Name::parse(first.rsplit('/').next().unwrap()).unwrap();
        cluster.servers[0].kill();
        let plant = |days_ago: u64, ms: u64, bytes: &[u8]| {
            let time_ms = (first.time_ms / 86_400_000 - days_ago) * 86_400_000 + ms;
            let path = files.join(&Name { index: 0, time_ms, ..first }.to_string());
            fs::write(&path, bytes).unwrap();
            path
        };
        let good = backup(0, 10);
        let [too_old, earlier, daily] =
            [(99, 0), (6, 0), (6, 1)].map(|it| plant(it.0, it.1, &good));
        (10..15).for_each(|days_ago| drop(plant(days_ago, 0, &good)));
        plant(6, 2, &good[..100]);
        let recent: Vec<_> = (0..30).map(|ms| plant(1, ms, &good)).collect();
        cluster.servers[0].start();
        wait_for("pruning", || (!recent[0].exists()).then_some(()));
        assert_eq!([too_old, earlier, daily].map(|it| it.exists()), [false, false, keep.is_none()]);
    }
}

#[test]
fn full_target_loses_its_oldest_hourly_backups_down_to_a_floor() {
    let files = Directory::new();
    let archive = hourly(&files, 46..70);
    let free = |keep| match archive.free_space(1, keep, &|_| ()).unwrap()? {
        Early::Backup(name) => Some(name.index),
        Early::Pieces => panic!("there are no pieces"),
    };
    assert_eq!(free(Retention { days: 0, ..WEEK }), None);
    // Hour 47 is the last of its day.
    for hour in (46..58).filter(|&hour| hour != 47) {
        assert_eq!(free(WEEK), Some(hour));
    }
    assert_eq!(free(WEEK), None);
    assert_eq!(archive.list().unwrap().len(), 13);
}

#[test]
fn pruning_pauses_for_every_byte_that_it_verifies() {
    static PAUSED: AtomicU64 = AtomicU64::new(0);
    let files = Directory::new();
    let archive = hourly(&files, 0..5).paced(|bytes| {
        PAUSED.fetch_add(bytes, Ordering::Relaxed);
    });
    assert_eq!(archive.prune(name(1, 4, 4 * 3_600_000), 3).unwrap(), 2);
    assert_eq!(PAUSED.load(Ordering::Relaxed), 2 * backup(0, 10).len() as u64);
}

#[test]
fn verification_of_old_backups_delays_no_new_one() {
    let (_turn, files) = (beside(), Directory::new());
    let to = format!("--backup-to={}", files.join("").display());
    let mut cluster = Cluster::start_some(1, &[&to, "--backup-every=1s"], |_, _, _| {});
    let first = other_than(&cluster.servers[0], "");
    let first = Name::parse(first.rsplit('/').next().unwrap()).unwrap();
    cluster.servers[0].kill();
    // The pruning reads the 23 that stay at 32 MiB a second, and only then deletes the oldest.
    let path = |ms| {
        files.join(&Name { index: 0, time_ms: first.time_ms - 1000 + ms, ..first }.to_string())
    };
    fs::write(path(0), backup(0, 32 << 20)).unwrap();
    (1..30).for_each(|ms| fs::hard_link(path(0), path(ms)).unwrap());
    cluster.servers[0].clear_output();
    cluster.servers[0].start();
    wait_for("two backups", || {
        let saved = cluster.servers[0].process().output().matches("saved and verified").count();
        (saved >= 2).then_some(())
    });
    assert!(path(0).exists());
}
