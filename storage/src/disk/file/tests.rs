//! Appends and reads on a real file system.

use super::*;
use std::os::unix::fs::MetadataExt;

/// Returns the number of bytes that this thread has made the disk write, if the system counts.
fn dirtied() -> Option<u64> {
    let counts = fs::read_to_string("/proc/thread-self/io").ok()?;
    counts.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok())
}

#[test]
fn flush_of_a_small_append_writes_few_pages() {
    let path = std::env::temp_dir().join(format!("copycat-appends-{}", std::process::id()));
    let disk = FileDisk::open(&path).expect("a directory");
    let (mut file, mut all) = (disk.create("log", 8 << 20).expect("a file"), Vec::new());
    let mut append = |file: &mut dyn DiskFile, bytes| {
        if bytes < BUFFER {
            file.zero_ahead(all.len() as u64..(all.len() + 4 + bytes) as u64);
        }
        file.append(all.len() as u64, b"head", &vec![7; bytes]);
        all.extend([b"head".to_vec(), vec![7; bytes]].concat());
    };
    append(&mut *file, BUFFER);
    // Read-ahead takes a while to reach its full size.
    (0..1500).for_each(|_| append(&mut *file, 4000));
    let before = dirtied();
    for _ in 0..20 {
        file.flusher(0..0).run().expect("a flush");
        append(&mut *file, 100);
    }
    let each = dirtied().zip(before).map_or(0, |(after, before)| (after - before) / 20);
    let found = disk.open("log").expect("the file");
    fs::remove_dir_all(path).expect("it is ours");
    assert!(found.bytes().starts_with(&all) && file.bytes() == found.bytes());
    assert!(each <= 80 << 10, "{each} bytes for each flush");
}

#[test]
fn small_append_between_large_ones_writes_nothing_ahead() {
    let path = std::env::temp_dir().join(format!("copycat-between-{}", std::process::id()));
    let disk = FileDisk::open(&path).expect("a directory");
    let (mut file, mut end) = (disk.create("log", 8 << 20).expect("a file"), 0);
    let before = dirtied();
    for bytes in [BUFFER / 4, 100].repeat(50) {
        if bytes == 100 {
            file.zero_ahead(end..end + 100);
        }
        file.append(end, &[], &vec![7; bytes]);
        file.flusher(0..0).run().expect("a flush");
        end += bytes as u64;
    }
    let written = dirtied().zip(before).map_or(0, |(after, before)| after - before);
    fs::remove_dir_all(path).expect("it is ours");
    assert!(written <= 2 * end, "{written} bytes for {end}");
}

#[test]
fn unreadable_bytes_are_an_error_of_their_own() {
    // Nothing is mapped at address 0, so the system answers a read there like a bad sector.
    let file = File::open("/proc/self/mem").expect("the memory of this process");
    let error = read_all(&file).expect_err("nothing is there");
    assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{error}");
}

#[test]
fn failed_append_fails_the_flush_and_leaves_the_mapping_alone() {
    let path = std::env::temp_dir().join(format!("copycat-fallback-{}", std::process::id()));
    let disk = FileDisk::open(&path).expect("a directory");
    drop(disk.create("log", 4096).expect("a file"));
    let writable = disk.open_file("log", true).expect("the file");
    let mapping = Mapping::new(&writable, true).expect("a mapping");
    // No write succeeds on a descriptor for reading.
    let read_only = File::open(path.join("log")).expect("the file");
    let mut file = MappedFile::new(Arc::new(read_only), mapping);
    file.append(2, b"head", b"data");
    let found = fs::read(path.join("log")).expect("the file");
    fs::remove_dir_all(path).expect("it is ours");
    assert_eq!(found[..11], [0; 11]);
    assert!(file.has_failed() && file.flusher(0..4096).run().is_err());
}

#[test]
fn holes_of_a_sparse_copy_are_allocated_before_it_is_mapped() {
    let path = std::env::temp_dir().join(format!("copycat-sparse-{}", std::process::id()));
    let disk = FileDisk::open(&path).expect("a directory");
    let file = File::create(path.join("log")).expect("a file");
    file.set_len(1 << 20).expect("a hole");
    disk.open("log").expect("the file");
    let blocks = file.metadata().expect("it is open").blocks();
    fs::remove_dir_all(path).expect("it is ours");
    assert!(blocks >= 2048, "{blocks}");
}

/// A child process has copies of all descriptors between its `fork` and its `exec`.
#[test]
fn directory_is_free_although_a_copy_of_its_lock_is_open() {
    let path = std::env::temp_dir().join(format!("copycat-forked-{}", std::process::id()));
    let mut copies = Vec::new();
    for open in [FileDisk::open, FileDisk::open_read_only, FileDisk::open] {
        let disk = open(&path).expect("nobody uses it");
        assert!(FileDisk::open(&path).is_err());
        copies.push(disk.shared.lock.as_ref().expect("a lock").try_clone().expect("a copy"));
    }
    fs::remove_dir_all(&path).expect("it is ours");
}
