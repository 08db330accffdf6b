//! Reads of a simulated disk without a mapping, and the cache that decides whether they wait.

use std::io;

use super::inode::PAGE;
use super::{MemDisk, power_cut};
use crate::disk::FileReader;

impl MemDisk {
    /// Empties the cache of a [`FileReader`]. Pages return to it when they are read or written.
    pub fn evict(&self) {
        for node in self.lock().nodes.values_mut() {
            node.cold = (0..node.current.len().div_ceil(PAGE)).collect();
        }
    }

    /// Returns the number of deleted files that a [`FileReader`] still has open.
    pub fn pinned_files(&self) -> usize {
        let inner = self.lock();
        inner.readers.keys().filter(|id| !inner.names.values().any(|named| named == *id)).count()
    }
}

pub(super) struct Reader {
    disk: MemDisk,
    id: u64,
    life: u64,
}

impl Reader {
    pub(super) fn new(disk: MemDisk, id: u64, life: u64) -> Self {
        let mut inner = disk.lock();
        if inner.life == life {
            *inner.readers.entry(id).or_default() += 1;
        }
        drop(inner);
        Self { disk, id, life }
    }

    fn copy(&self, offset: u64, bytes: &mut [u8], waits: bool) -> io::Result<()> {
        let mut inner = self.disk.lock();
        let is_alive = inner.life == self.life;
        let node = inner.nodes.get_mut(&self.id).filter(|_| is_alive).ok_or_else(power_cut)?;
        if node.unreadable {
            return Err(io::Error::other("simulated read error"));
        }
        let start = usize::try_from(offset).map_err(io::Error::other)?;
        let found = node.current.get(start..start + bytes.len());
        bytes.copy_from_slice(found.ok_or(io::ErrorKind::UnexpectedEof)?);
        for page in start / PAGE..(start + bytes.len()).div_ceil(PAGE) {
            if waits {
                node.cold.remove(&page);
            } else if node.cold.contains(&page) {
                return Err(io::ErrorKind::WouldBlock.into());
            }
        }
        Ok(())
    }
}

impl FileReader for Reader {
    fn read(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.copy(offset, bytes, true)
    }

    fn read_cached(&self, offset: u64, bytes: &mut [u8]) -> bool {
        self.copy(offset, bytes, false).is_ok()
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let mut inner = self.disk.lock();
        if inner.life == self.life
            && let Some(count) = inner.readers.remove(&self.id).filter(|&count| count > 1)
        {
            inner.readers.insert(self.id, count - 1);
        }
    }
}
