//! Commands that write to mount points, and to file systems with fewer features.

use crate::disks::{put, recover};
use crate::harness::{Cluster, Directory, beside, binary, copycat, wait_for};
use crate::program::Program;
use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;

#[test]
fn recovery_writes_only_inside_its_target() {
    let _turn = beside();
    let mut cluster = Cluster::start_some(1, &[], |_, _, _| {});
    put(cluster.servers[0].http, "a", b"1");
    cluster.servers[0].kill();
    let old = cluster.servers[0].data.display().to_string();
    for (list, volume) in [("1=127.0.0.1:1", "to"), ("1=127.0.0.1:1,2=127.0.0.1:2", "to/server-2")]
    {
        let parent = Directory::new();
        let (to, found) =
            (parent.join("to").display().to_string(), parent.join(volume).join("lost+found"));
        fs::create_dir_all(&found).unwrap();
        // Permissions would not stop root, but the time shows any change.
        let opened = File::open(parent.join("")).unwrap();
        opened.set_modified(UNIX_EPOCH).unwrap();
        let words = [&old, "--to", &to, "--bootstrap", list];
        let failed = copycat(&[&["recover", "--skip", &u64::MAX.to_string()], &words[..]].concat());
        assert!(!failed.status.success());
        assert_eq!(fs::read_dir(&to).unwrap().count(), 1, "a failure leaves nothing");
        recover(&words);
        assert_eq!(opened.metadata().unwrap().modified().unwrap(), UNIX_EPOCH);
        assert!(found.exists() && !parent.join("to/recover.part").exists());
        recover(&[&to]);
    }
}

#[test]
fn files_are_written_without_links_renames_or_directory_flushes() {
    let _turn = beside();
    if !Command::new("strace").arg("true").output().is_ok_and(|it| it.status.success()) {
        copycat_testkit::skip("failing system calls need strace");
        return;
    }
    let (cluster, directory) = (Cluster::start_some(1, &[], |_, _, _| {}), Directory::new());
    put(cluster.servers[0].http, "a", b"1");
    let endpoint = cluster.servers[0].http.to_string();
    let place = directory.join("").canonicalize().unwrap().display().to_string();
    let run = |fault: &str, command: &str| {
        let line =
            format!("-f -o /dev/null -e inject={fault} {binary} {command}", binary = binary());
        let words: Vec<_> = line.split_whitespace().collect();
        let said = Program::start("strace", &words, &[("COPYCAT_ENDPOINT", &endpoint)]).said();
        print!("{}", said.err);
        said.status.success()
    };
    let no_flush = format!("fsync:error=EINVAL -P {place}");
    let file = format!("{place}/file");
    for command in ["snapshot save", "export"] {
        for (fault, flag) in
            [("linkat:error=EPERM", ""), (&no_flush, ""), ("/^rename:error=EBUSY", "--force")]
        {
            wait_for(fault, || run(fault, &format!("{command} {file} {flag}")).then_some(()));
            assert!(fs::metadata(&file).unwrap().len() > 0);
            assert!(!Path::new(&format!("{file}.part")).exists());
            fs::remove_file(&file).unwrap();
        }
    }
    assert!(!run(&no_flush.replace("EINVAL", "EIO"), &format!("export {file}")));
    assert!(run(&no_flush, &format!("cert init {place} --host localhost")));
}
