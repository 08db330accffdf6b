//! Tests of how the deleted files of a disk are freed.

use super::*;
use crate::closer::{LARGE, STEP, free, keep, pause};
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

/// Returns a directory with a large file, `old`, and a handle to that for [`free`].
fn directory(name: &str) -> (PathBuf, FileDisk, Arc<File>) {
    let path = std::env::temp_dir().join(format!("copycat-{name}-{}", std::process::id()));
    let disk = FileDisk::open(&path).expect("a directory");
    disk.create("old", LARGE).expect("a file").write(0, b"precious");
    let file = File::options().write(true).open(path.join("old")).expect("the file");
    (path, disk, Arc::new(file))
}

fn steps(file: Arc<File>) -> u64 {
    let mut steps = 0;
    let rest = || {
        steps += 1;
        true
    };
    free(file, rest).expect("holes");
    steps
}

#[test]
fn deleted_file_is_freed_in_steps_and_cannot_be_kept_any_more() {
    let (path, _disk, file) = directory("freed");
    let late = File::open(path.join("old")).expect("the file");
    fs::remove_dir_all(path).expect("it is ours");
    assert_eq!(steps(file), LARGE / STEP);
    assert!(late.metadata().expect("its size").blocks() * 512 < STEP);
    assert_eq!(keep(&late).map_err(|error| error.kind()), Err(io::ErrorKind::NotFound));
}

#[test]
fn file_that_somebody_can_read_keeps_its_contents() {
    for reader in ["open", "open_cached", "read", "create", "handle", "link"] {
        let (path, disk, mut file) = directory(reader);
        let mapped = match reader {
            "open" => Some(disk.open("old")),
            "open_cached" => Some(disk.open_cached("old")),
            "read" => Some(disk.read("old")),
            "create" => {
                let created = disk.create("new", LARGE);
                fs::rename(path.join("new"), path.join("old")).expect("a rename");
                let again = File::options().write(true).open(path.join("old"));
                file = Arc::new(again.expect("the file"));
                Some(created)
            }
            _ => None,
        };
        let _mapped = mapped.transpose().expect("the file");
        let _handle = (reader == "handle").then(|| file.clone());
        if reader == "link" {
            fs::hard_link(path.join("old"), path.join("copy")).expect("a link");
        }
        fs::remove_file(path.join("old")).expect("it is ours");
        assert_eq!(steps(file), 0, "{reader}");
        fs::remove_dir_all(path).expect("it is ours");
    }
}

#[test]
fn steps_keep_up_with_200_mebibytes_a_second() {
    // A compaction deletes six segments each second. A step takes a millisecond.
    let (mut now, mut steps) = (Duration::ZERO, 0);
    while now < Duration::from_secs(60) {
        let deleted = 6 * (now.as_secs() + 1);
        let waiting = deleted.saturating_sub(steps / 32);
        let pause = pause(usize::try_from(waiting).expect("a few"));
        now += Duration::from_millis(1) + pause.expect("no file is freed at once");
        steps += u64::from(waiting > 0);
    }
    assert_eq!(pause(1), Some(Duration::from_millis(10)), "a single file has time");
    assert_eq!(pause(32), None, "the owners of further files would have to close them");
}
