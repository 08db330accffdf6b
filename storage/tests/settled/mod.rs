//! Snapshots, holes, compaction, installs and repair, on a real directory and on the simulated
//! disk.

mod compaction;
mod erasure;
mod helpers;
mod installs;
mod memory;
mod reading;
mod snapshots;
mod streamed;

/// Runs each test on both kinds of disk.
macro_rules! on_both {
    ($($name:ident)*) => {
        mod memory {
            $(#[test]
            fn $name() {
                super::$name(&copycat_storage::MemDisk::new(), &copycat_storage::MemDisk::new());
            })*
        }
        mod directory {
            $(#[test]
            fn $name() {
                let (a, b) = (super::Directory::new(), super::Directory::new());
                let open = |directory: &super::Directory| {
                    copycat_storage::FileDisk::open(&directory.0).unwrap()
                };
                super::$name(&open(&a), &open(&b));
            })*
        }
    };
}

use on_both;
