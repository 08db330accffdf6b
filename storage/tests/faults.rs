//! Errors of callers, faults of the disk, and properties that only a real directory has.

use crate::common::{Directory, all, assert_log, entry, fill, flush, open, settle};
use copycat_storage::{
    AppendError, DirectoryError, Disk, FileDisk, Headroom, MemDisk, Meta, check, clear_directory,
};

#[test]
#[should_panic(expected = "appended index 3 after index 1")]
fn appending_after_a_gap_panics() {
    let mut storage = open(&MemDisk::new(), 4096);
    storage.append(&entry(1, 1, b"")).unwrap();
    let _ = storage.append(&entry(3, 1, b""));
}

#[test]
#[should_panic(expected = "appended term 1 after term 2")]
fn appending_a_lower_term_panics() {
    let mut storage = open(&MemDisk::new(), 4096);
    storage.append(&entry(1, 2, b"")).unwrap();
    let _ = storage.append(&entry(2, 1, b""));
}

#[test]
fn full_disk_is_a_recoverable_error() {
    let disk = MemDisk::new();
    let mut storage = open(&disk, 4096);
    let mut log = Vec::new();
    fill(&mut storage, &mut log, 15, 1, 100);
    disk.set_capacity(Some(4096 + 1024));
    assert_eq!(storage.available().unwrap(), 0);
    let failed = storage.prepare().unwrap().run();
    storage.prepared(failed);
    assert!(storage.prepare().is_none(), "not tried again at once");
    let error = loop {
        let index = log.len() as u64 + 1;
        let entry = entry(index, 1, &[1; 100]);
        match storage.append(&entry) {
            Ok(()) => log.push(entry),
            Err(error) => break error,
        }
    };
    assert!(matches!(error, AppendError::Full(_)), "{error}");
    assert!(matches!(storage.truncate(3), Err(AppendError::Full(_))));
    assert_log(&storage, &log);
    settle(&mut storage);
    disk.set_capacity(Some(4096 * 3));
    let last = log.len() as u64 + 1;
    fill(&mut storage, &mut log, last, 1, 100);
    assert_log(&storage, &log);
}

#[test]
fn the_reserve_is_kept_at_every_moment() {
    let disk = MemDisk::new();
    let mut storage = open(&disk, 4096);
    disk.set_capacity(Some(4096 * 12));
    // One segment for the log, one for a compaction, and the space of a first snapshot.
    assert_eq!(storage.reserve(), 4096 * 3);
    let mut log = Vec::new();
    while storage.has_space(0).unwrap() && storage.fits(100, Headroom::Reserve) {
        let next = log.len() as u64 + 1;
        fill(&mut storage, &mut log, next, 1, 100);
        if let Some(job) = storage.prepare() {
            let made = job.run();
            storage.prepared(made);
        }
        assert!(storage.available().unwrap() >= storage.reserve(), "after entry {}", log.len());
    }
    assert!(storage.segments().len() > 5, "it is used, but for the reserve");
    // The log continues into the reserve, and leaves what a compaction and a snapshot need.
    while storage.fits(100, Headroom::Work) {
        let next = log.len() as u64 + 1;
        fill(&mut storage, &mut log, next, 1, 100);
    }
    assert_eq!(storage.available().unwrap() / 4096, 2);
    settle(&mut storage);
    assert_log(&storage, &log);
}

#[test]
fn failed_flush_stops_the_storage() {
    for fault in 0..2 {
        let disk = MemDisk::new();
        let mut storage = open(&disk, 4096);
        let mut log = Vec::new();
        fill(&mut storage, &mut log, 5, 1, 100);
        flush(&mut storage);
        match fault {
            0 => fill(&mut storage, &mut log, 6, 1, 100),
            _ => storage.set_meta(Meta { term: 9, ..storage.meta().clone() }),
        }
        disk.fail_flushes(1);
        assert!(storage.flush().unwrap().run().is_err());
        assert!(storage.has_failed());
        // The disk works again, but it is unknown what was lost.
        assert!(storage.flush().is_none());
        assert!(!storage.mark_idle());
        assert!(storage.prepare().is_none());
        let next = entry(storage.last_index() + 1, 1, b"");
        assert!(matches!(storage.append(&next), Err(AppendError::Failed)));
        assert!(matches!(storage.truncate(1), Err(AppendError::Failed)));
        assert_eq!((storage.durable_index(), storage.durable_sequence()), (5, 5));
        disk.restart();
        let storage = open(&disk, 4096);
        assert_eq!(all(&storage), log[..5]);
        assert_eq!(storage.meta().term, 0);
        assert_eq!(storage.configuration(), b"");
    }
}

#[test]
fn a_directory_belongs_to_one_server() {
    let directory = Directory::new();
    let path = directory.0.join("made").join("with parents");
    let disk = FileDisk::open(&path).unwrap();
    let error = FileDisk::open(&path).unwrap_err();
    assert!(matches!(error, DirectoryError::InUse { .. }));
    assert!(error.to_string().contains("already in use by another server"), "{error}");
    let clone = disk.clone();
    drop(disk);
    assert!(FileDisk::open(&path).is_err());
    drop(clone);
    drop(open(&FileDisk::open(&path).unwrap(), 4096));

    let reader = FileDisk::open_read_only(&path).unwrap();
    assert!(check(&reader).is_sound());
    assert!(reader.create("x", 1).is_err() && reader.sync_dir().is_err());
    assert!(reader.remove("meta-0").is_err() && reader.rename("meta-0", "x").is_err());
    assert!(reader.available().unwrap() > 0);
    assert_eq!(reader.list().unwrap().len(), 3);
    assert!(FileDisk::open_read_only(directory.0.join("none")).is_err());
}

#[test]
fn incomplete_restore_cannot_be_opened() {
    let directory = Directory::new();
    let path = directory.0.join("data");
    let begun = FileDisk::restore(&path).unwrap();
    drop(open(&begun, 4096));
    assert!(matches!(clear_directory(&path), Err(DirectoryError::InUse { .. })));
    assert!(begun.list().unwrap().len() > 1, "nothing of what is in use was deleted");
    drop(begun);
    // The restore was interrupted.
    assert!(matches!(FileDisk::open(&path), Err(DirectoryError::Unfinished { .. })));
    assert!(matches!(FileDisk::open_read_only(&path), Err(DirectoryError::Unfinished { .. })));
    std::fs::write(path.join("notes"), b"").unwrap();
    let again = FileDisk::restore(&path).unwrap();
    assert_eq!(again.list().unwrap(), ["notes"], "only the remains of the restore are deleted");
    std::fs::remove_file(path.join("notes")).unwrap();
    drop(open(&again, 4096));
    again.complete().unwrap();
    drop(again);
    drop(open(&FileDisk::open(&path).unwrap(), 4096));
    let error = FileDisk::restore(&path).unwrap_err().to_string();
    assert!(error.contains("not empty"), "what a server has made is left alone: {error}");
    std::fs::write(path.join("other"), b"").unwrap();
    clear_directory(&path).unwrap();
    let left = std::fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(left.collect::<Vec<_>>(), ["other"]);
}

#[test]
fn segments_have_real_blocks() {
    use std::os::unix::fs::MetadataExt;
    let directory = Directory::new();
    let disk = FileDisk::open(&directory.0).unwrap();
    drop(disk.create("file", 1 << 20).unwrap());
    let meta = std::fs::metadata(directory.0.join("file")).unwrap();
    assert_eq!(meta.len(), 1 << 20);
    assert!(meta.blocks() * 512 >= 1 << 20);
    assert!(disk.create("file", 10).is_err());
}

/// The weaker durability levels promise an immediate answer. They keep nothing of the log on the
/// disk, but always the term and the vote.
#[test]
fn power_cut_loses_unflushed_entries_but_not_the_term() {
    let disk = MemDisk::new();
    let mut storage = open(&disk, 4096);
    let mut log = Vec::new();
    fill(&mut storage, &mut log, 3, 1, 100);
    settle(&mut storage);
    fill(&mut storage, &mut log, 6, 1, 100);
    let job = storage.flush_promises().unwrap();
    assert!(job.is_instant(), "there is nothing to wait for");
    storage.persisted(job.run().unwrap());
    assert_eq!(storage.durable_index(), 6, "it counts as durable");
    assert!(storage.flush_promises().is_none() && !storage.is_flushed());
    storage.set_meta(Meta { term: 9, ..storage.meta().clone() });
    let job = storage.flush_promises().unwrap();
    assert!(!job.is_instant(), "a term is made durable in earnest");
    storage.persisted(job.run().unwrap());

    let image = disk.fork();
    drop(storage);
    // The worst power cut: every page that was not flushed is lost.
    image.crash(&mut || 0);
    let after = open(&image, 4096);
    assert_eq!((after.last_index(), after.meta().term), (3, 9));

    let mut storage = open(&disk, 4096);
    assert_eq!(storage.last_index(), 6, "the process died, the machine did not");
    settle(&mut storage);
    assert!(storage.is_flushed());
    disk.crash(&mut || 0);
    assert_eq!(open(&disk, 4096).last_index(), 6, "a real flush is a real flush");
}

#[test]
fn releasing_memory_loses_no_data() {
    let directory = Directory::new();
    let disk = FileDisk::open(&directory.0).unwrap();
    let mut storage = open(&disk, 4096);
    let mut log = Vec::new();
    for last in 1..=40 {
        // Release memory before the flush as well: what is only in the system's cache must stay
        // there.
        fill(&mut storage, &mut log, last, 1, 300);
        storage.release_memory();
        assert_log(&storage, &log);
        if last % 7 == 0 {
            flush(&mut storage);
        }
    }
    settle(&mut storage);
    storage.release_memory();
    drop((storage, disk));
    let disk = FileDisk::open(&directory.0).unwrap();
    assert_log(&open(&disk, 4096), &log);
}

#[test]
fn configuration_is_never_ahead_of_the_log() {
    let disk = MemDisk::new();
    let mut storage = open(&disk, 4096);
    fill(&mut storage, &mut Vec::new(), 3, 1, 100);
    storage.set_configuration(vec![3]);
    let job = storage.flush_promises().unwrap();
    storage.persisted(job.run().unwrap());
    let image = disk.fork();
    image.crash(&mut || 0);
    assert_eq!(open(&image, 4096).last_index(), 3);
}

#[test]
fn segment_is_denied_until_one_is_prepared() {
    let disk = MemDisk::new();
    let mut storage = open(&disk, 4096);
    fill(&mut storage, &mut Vec::new(), 3, 1, 100);
    disk.fail_small_files(3, u64::MAX);
    assert!(storage.truncate(2).is_err());
    for _ in 0..3 {
        assert!(storage.is_denied() && storage.prepare().is_none());
        storage.prepare_again();
        let job = storage.prepare().unwrap();
        storage.prepared(job.run());
    }
    assert!(!storage.is_denied());
}
