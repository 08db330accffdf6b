//! A target in memory, which a test can fill, damage and count the listings of.

use super::medium::{Files, Medium, Stamp, Verify, Window};
use super::{Archive, Location};
use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind, Read};
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(Default)]
pub struct Stored {
    pub files: BTreeMap<String, Vec<u8>>,
    /// The size in bytes beyond which it is full.
    pub capacity: Option<usize>,
    pub listings: u64,
}

impl Stored {
    pub fn bytes(&self) -> usize {
        self.files.values().map(Vec::len).sum()
    }
}

/// Clones share the files.
#[derive(Clone, Default)]
pub struct MemoryTarget(Arc<Mutex<Stored>>);

impl MemoryTarget {
    /// Returns the files, and the bounds of the target.
    pub fn lock(&self) -> MutexGuard<'_, Stored> {
        self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    /// Stores a file as it is.
    pub fn put(&self, file: &str, bytes: Vec<u8>) {
        self.lock().files.insert(file.into(), bytes);
    }

    /// Returns the archive at this target.
    ///
    /// # Panics
    /// Never: opening a directory does not touch it.
    pub fn archive(&self) -> Archive {
        let unused = Location::Directory("memory".into()).open().expect("it is not read");
        Archive { medium: Box::new(self.clone()), ..unused }
    }
}

impl Medium for MemoryTarget {
    fn write(
        &self,
        file: &str,
        from: &mut dyn Read,
        _: u64,
        verify: Verify<'_>,
    ) -> io::Result<u64> {
        let mut bytes = Vec::new();
        let length = from.read_to_end(&mut bytes)?;
        verify(&mut &bytes[..])?;
        let mut stored = self.lock();
        if stored.capacity.is_some_and(|capacity| stored.bytes() + length > capacity) {
            return Err(ErrorKind::StorageFull.into());
        }
        stored.files.insert(file.into(), bytes);
        Ok(length as u64)
    }

    fn read(&self, file: &str) -> io::Result<Box<dyn Read>> {
        let bytes = self.lock().files.get(file).cloned().ok_or(ErrorKind::NotFound)?;
        Ok(Box::new(Cursor::new(bytes)))
    }

    fn list(&self, window: Window<'_>) -> io::Result<Files> {
        let mut stored = self.lock();
        stored.listings += 1;
        let stamped = |(name, bytes): (&String, &Vec<u8>)| {
            let version = crc32c::crc32c(bytes).to_string();
            (name.clone(), Stamp { bytes: bytes.len() as u64, version })
        };
        Ok(stored.files.iter().filter(|(name, _)| window.has(name)).map(stamped).collect())
    }

    fn delete(&self, file: &str) -> io::Result<()> {
        self.lock().files.remove(file).map(drop).ok_or(ErrorKind::NotFound.into())
    }

    fn sweep(&self, _: &str, _: &dyn Fn(&str) -> bool) -> io::Result<()> {
        Ok(())
    }
}
