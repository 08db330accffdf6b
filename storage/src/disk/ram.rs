//! A disk in memory, for servers that keep nothing across restarts.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::file::MappedFile;
use crate::disk::{Disk, DiskFile};
use crate::mapping::Mapping;
use crate::platform;

/// Length and handle of each file, by name.
type Names = BTreeMap<String, (u64, Arc<File>)>;

/// A [`Disk`] in this machine's memory. Its contents are lost when the last clone is dropped.
/// Clones refer to the same disk.
///
/// Its files have no names in any file system. They are mapped like those of a directory, so that
/// the same code runs over both. Unlike [`MemDisk`](crate::MemDisk) it simulates nothing: it is for
/// servers.
#[derive(Clone, Debug)]
pub struct RamDisk {
    names: Arc<Mutex<Names>>,
    capacity: u64,
}

impl RamDisk {
    /// Creates an empty disk that holds files of up to `capacity` bytes in total.
    pub fn new(capacity: u64) -> RamDisk {
        RamDisk { names: Arc::default(), capacity }
    }

    fn lock(&self) -> MutexGuard<'_, Names> {
        // Each operation changes the map in one step, so a panic cannot leave it half changed.
        self.names.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn find(&self, name: &str) -> io::Result<Arc<File>> {
        let found = self.lock().get(name).map(|(_, file)| file.clone());
        found.ok_or_else(|| missing(name))
    }
}

fn missing(name: &str) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("no file {name}"))
}

fn used(names: &Names) -> u64 {
    names.values().map(|(len, _)| len).sum()
}

impl Disk for RamDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>> {
        let mut names = self.lock();
        if names.contains_key(name) {
            return Err(io::Error::from(io::ErrorKind::AlreadyExists));
        }
        if used(&names).saturating_add(len) > self.capacity {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        let file = Arc::new(platform::nameless()?);
        if len > 0 {
            // Allocate real pages, so that no later write runs out of memory.
            platform::allocate(&file, len)?;
        }
        let mapping = Mapping::new(&file, true)?;
        names.insert(name.to_owned(), (len, file.clone()));
        Ok(Box::new(MappedFile::new(file, mapping)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.find(name)?;
        let mapping = Mapping::new(&file, true)?;
        Ok(Box::new(MappedFile::new(file, mapping)))
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.find(name)?;
        let mapping = Mapping::new(&file, false)?;
        Ok(Box::new(MappedFile::new(file, mapping)))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.lock().keys().cloned().collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.lock().remove(name).map(drop).ok_or_else(|| missing(name))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut names = self.lock();
        let file = names.remove(from).ok_or_else(|| missing(from))?;
        names.insert(to.to_owned(), file);
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn available(&self) -> io::Result<u64> {
        Ok(self.capacity.saturating_sub(used(&self.lock())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_readable_while_written_and_after_removal() {
        let disk = RamDisk::new(1 << 20);
        let mut file = disk.create("a", 8192).expect("room");
        file.write(5000, b"seen");
        let beside = disk.read("a").expect("there");
        file.write(6000, b"too");
        assert_eq!(
            (&beside.bytes()[5000..5004], &beside.bytes()[6000..6003]),
            (&b"seen"[..], &b"too"[..])
        );
        file.flusher(0..8192).run().expect("nothing to do");
        disk.rename("a", "b").expect("there");
        disk.remove("b").expect("there");
        drop(file);
        assert_eq!(&beside.bytes()[5000..5004], b"seen");
        assert_eq!(disk.open("b").err().map(|e| e.kind()), Some(io::ErrorKind::NotFound));
    }

    #[test]
    fn it_is_full_at_its_capacity() {
        let disk = RamDisk::new(10_000);
        let kept = disk.create("a", 8192).expect("room");
        assert_eq!(
            disk.create("b", 4096).err().map(|e| e.kind()),
            Some(io::ErrorKind::StorageFull)
        );
        assert_eq!(
            (disk.available().ok(), disk.list().ok()),
            (Some(1808), Some(vec!["a".to_owned()]))
        );
        drop(kept);
        disk.remove("a").expect("there");
        assert!(disk.create("b", 8192).is_ok());
    }
}
