//! Bytes that are not in the log, but still in its directory.

use super::helpers::{everything, major, present, snapshot};
use crate::common::{entry, fill, flush, open, settle};
use copycat_storage::{Disk, MemDisk, Meta};

const SECRET: &[u8] = b"correct-horse";

fn has_secret(disk: &MemDisk) -> bool {
    let mut files = disk.list().unwrap().into_iter().map(|name| disk.get(&name).unwrap());
    files.any(|file| file.windows(SECRET.len()).any(|part| part == SECRET))
}

#[test]
fn major_compaction_erases_a_truncated_entry_behind_live_ones() {
    for reopens in [false, true] {
        let disk = MemDisk::new();
        let (mut storage, mut log) = (open(&disk, 4096), Vec::new());
        fill(&mut storage, &mut log, 3, 1, 1000);
        storage.append(&entry(4, 1, SECRET)).unwrap();
        flush(&mut storage);
        storage.truncate(3).unwrap();
        fill(&mut storage, &mut log, 9, 2, 1000);
        settle(&mut storage);
        snapshot(&mut storage, 9, &(1..=9).collect::<Vec<_>>(), b"");
        if reopens {
            drop(storage);
            storage = open(&disk, 4096);
        }
        assert!(has_secret(&disk));
        let rewritten = [(); 2].map(|()| major(&mut storage, everything()));
        flush(&mut storage);
        assert_eq!((has_secret(&disk), rewritten), (false, [1, 0]));
        drop(storage);
        assert_eq!(present(&open(&disk, 4096), &log).len(), 9);
    }
}

#[test]
fn damaged_file_is_erased_only_after_the_repair() {
    let disk = MemDisk::new();
    let mut storage = open(&disk, 4096);
    disk.create("snapshot.damaged", 99).unwrap().write(0, SECRET);
    storage.erase_damaged().unwrap();
    for lost in [true, false] {
        storage.set_meta(Meta { lost, ..storage.meta().clone() });
        flush(&mut storage);
        assert_eq!(has_secret(&disk), lost);
    }
}
