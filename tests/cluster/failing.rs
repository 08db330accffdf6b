//! Disks that fail under a running server.

use crate::disks::put;
use crate::harness::ChangingCluster;
use crate::harness::{Directory, beside, get, wait_for};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

fn wait_for_line(shape: &ChangingCluster, line: &str) {
    wait_for(line, || shape.running[&1].output().contains(line).then_some(()));
}

#[test]
fn only_voter_outlives_damage_that_it_finds_while_sending() {
    let _turn = beside();
    let mut shape = ChangingCluster::start(1, &[]);
    // Memory has a copy of a value of this size.
    let (at, value) = (shape.http(1), [7; 1000]);
    put(at, "key", &value);
    let path = shape.data(1) + "/0000000001-0001.log";
    let place = std::fs::read(&path).unwrap().windows(1000).position(|it| it == value).unwrap();
    File::options().write(true).open(path).unwrap().write_all_at(b"!", place as u64).unwrap();
    shape.join(2, &[1], "passive");
    wait_for_line(&shape, "no good copy of a damaged entry");
    shape.wait_until_ready(2);
    shape.wait_until_caught_up(2);
    for id in [1, 2] {
        assert!(get(shape.http(id), "/v1/kv/key?consistency=sequential").body == value);
    }
}

/// An ext4 file system in a file.
struct Image(Directory);

impl Image {
    fn run(&self, script: &str) -> bool {
        Command::new("sh")
            .args(["-ec", script])
            .current_dir(self.0.join(""))
            .status()
            .unwrap()
            .success()
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        self.run("umount -l disk");
    }
}

#[test]
fn unflushed_writes_count_as_lost_when_the_disk_was_mounted_anew() {
    let _turn = beside();
    let (image, mount) = (Image(Directory::new()), "mount -o loop image disk");
    if !image.run(&format!("truncate -s 400M image; mkfs.ext4 -q image; mkdir disk; {mount}")) {
        return copycat_testkit::skip("this needs root and a loop device");
    }
    let mut shape = ChangingCluster::start_in(&image.0.join("disk"), 1, &["--durability", "never"]);
    // On a busy machine, the server may come to rest before it is killed.
    wait_for("a warning", || {
        put(shape.http(1), "key", b"v");
        shape.kill(1);
        assert!(image.run(&format!("umount disk; {mount}")));
        shape.run(1, &["--bootstrap", &shape.bootstrap(1)]);
        shape.wait_until_ready(1);
        shape.running[&1].output().contains("may be gone").then_some(())
    });
}
