//! A simulated disk in memory, with power cuts, torn pages, failed flushes and limited space.
//!
//! It is deterministic: it draws no randomness of its own and iterates over ordered maps only.

mod inode;
mod reading;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::disk::{Disk, DiskFile, FileReader, Flush};
use inode::{Inode, PAGE};
use view::{Flips, View};

/// A change of the directory that is not durable yet.
#[derive(Clone, Debug)]
enum Change {
    Create(String, u64),
    Remove(String),
    Rename(String, String),
}

impl Change {
    fn apply(&self, names: &mut BTreeMap<String, u64>) {
        match self {
            Change::Create(name, id) => {
                names.insert(name.clone(), *id);
            }
            Change::Remove(name) => {
                names.remove(name);
            }
            Change::Rename(from, to) => {
                if let Some(id) = names.remove(from) {
                    names.insert(to.clone(), id);
                }
            }
        }
    }
}

#[derive(Debug, Default)]
struct Inner {
    nodes: BTreeMap<u64, Inode>,
    names: BTreeMap<String, u64>,
    durable_names: BTreeMap<String, u64>,
    changes: Vec<Change>,
    /// The number of readers of each file that has any. They keep it after its last name.
    readers: BTreeMap<u64, usize>,
    next_node: u64,
    writes: u64,
    /// Incremented by every crash and restart. Handles of an earlier life do nothing.
    life: u64,
    capacity: Option<u64>,
    buffer_size: usize,
    /// Number of upcoming flushes that fail; `u64::MAX` = all.
    failing: u64,
    /// Number of upcoming creations of small files that fail (`u64::MAX` = all), and the size from
    /// which on a file is not small.
    small_failing: (u64, u64),
    /// Number of changing operations that still succeed.
    cut: Option<u64>,
    torn_pages: u64,
    lost_writes: u64,
    undone_changes: u64,
}

fn power_cut() -> io::Error {
    io::Error::other("simulated power cut")
}

impl Inner {
    /// Counts a changing operation. Fails once the power is cut.
    fn change(&mut self) -> io::Result<()> {
        match &mut self.cut {
            Some(0) => Err(power_cut()),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn alive(&self) -> io::Result<()> {
        if self.cut == Some(0) {
            return Err(power_cut());
        }
        Ok(())
    }

    fn id(&self, name: &str) -> io::Result<u64> {
        let id = self.names.get(name).copied();
        id.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("no file {name}")))
    }

    fn used(&self) -> u64 {
        self.names
            .values()
            .filter_map(|id| self.nodes.get(id))
            .map(|node| node.current.len() as u64)
            .sum()
    }

    fn drop_unnamed(&mut self) {
        let named: BTreeSet<u64> = self.names.values().copied().collect();
        self.nodes.retain(|id, _| named.contains(id) || self.readers.contains_key(id));
    }
}

/// A simulated disk. Clones refer to the same disk.
///
/// Each file has the bytes that a process sees and the bytes that are durable. Writes lie between
/// the two until a flush. [`MemDisk::crash`] simulates a power cut, [`MemDisk::restart`] a killed
/// process.
///
/// A mapped file holds its own copy of the bytes. So a file may have only one mapping at a
/// time for writing.
#[derive(Clone, Debug, Default)]
pub struct MemDisk {
    inner: Arc<Mutex<Inner>>,
    flips: Arc<Flips>,
}

impl MemDisk {
    /// Creates an empty disk without limits or faults.
    pub fn new() -> MemDisk {
        MemDisk::default()
    }

    /// Creates an empty disk whose files have this [`DiskFile::buffer_size`], instead of 0.
    pub fn buffered(buffer_size: usize) -> MemDisk {
        let inner = Arc::new(Mutex::new(Inner { buffer_size, ..Inner::default() }));
        MemDisk { inner, flips: Arc::default() }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // A test that panicked elsewhere leaves nothing half done that matters here.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Simulates a power cut. Each page keeps its undurable writes up to a random point, and a torn
    /// page has a separate point for each sector of 512 bytes. Of the unsynced directory changes a
    /// random number is kept in order, and of the later creations and removals a random selection
    /// (more than a journaling file system may do). Old handles do nothing from now on. The fault
    /// of [`MemDisk::cut_after`] and failing flushes end.
    pub fn crash(&self, rng: &mut impl FnMut() -> u64) {
        let mut inner = self.lock();
        let inner = &mut *inner;
        let mut names = std::mem::take(&mut inner.durable_names);
        let changes = std::mem::take(&mut inner.changes);
        let keep = usize::try_from(rng() % (changes.len() as u64 + 1)).expect("a list's length");
        for (i, change) in changes.iter().enumerate() {
            let free = match change {
                Change::Create(name, _) => !names.contains_key(name),
                Change::Remove(_) => true,
                Change::Rename(..) => false,
            };
            if i < keep || free && rng().is_multiple_of(2) {
                change.apply(&mut names);
            } else {
                inner.undone_changes += 1;
            }
        }
        inner.names = names.clone();
        inner.durable_names = names;
        inner.readers.clear();
        inner.drop_unnamed();
        for node in inner.nodes.values_mut() {
            let (torn, lost) = node.crash(rng);
            inner.torn_pages += torn;
            inner.lost_writes += lost;
        }
        inner.life += 1;
        inner.cut = None;
        inner.failing = 0;
    }

    /// Simulates a killed process. Everything written is still there, and is as undurable as it
    /// was. Old handles do nothing from now on.
    pub fn restart(&self) {
        let mut inner = self.lock();
        inner.life += 1;
        inner.cut = None;
        inner.readers.clear();
        inner.drop_unnamed_after_restart();
    }

    /// Cuts the power after `n` more changing operations (create, write, flush, rename, remove,
    /// directory sync). From then on every operation fails and nothing changes, until
    /// [`MemDisk::crash`] or [`MemDisk::restart`].
    pub fn cut_after(&self, n: u64) {
        self.lock().cut = Some(n);
    }

    /// Returns whether the power cut has happened.
    pub fn is_cut(&self) -> bool {
        self.lock().cut == Some(0)
    }

    /// Makes the next `n` flushes of files fail; `u64::MAX` for all, 0 for none. Later flushes do
    /// *not* write what a failed flush covered, as on Linux.
    pub fn fail_flushes(&self, n: u64) {
        self.lock().failing = n;
    }

    /// Makes the next `n` creations of files smaller than `below` bytes fail as on a full disk;
    /// `u64::MAX` for all, 0 for none. Larger files (created ahead, or with space left for them) do
    /// not fail. With `below` 4,096, the size of the smallest segment, only the caches fail: see
    /// [`Storage::unsaved`](crate::Storage::unsaved).
    pub fn fail_small_files(&self, n: u64, below: u64) {
        self.lock().small_failing = (n, below);
    }

    /// Limits the total size of all files, in bytes; `None` for no limit.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.lock().capacity = bytes;
    }

    /// Flips the bits of `mask` in one byte, on the medium and in memory.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`], or [`io::ErrorKind::InvalidInput`] if the file is shorter.
    pub fn corrupt(&self, name: &str, offset: u64, mask: u8) -> io::Result<()> {
        let mut inner = self.lock();
        let id = inner.id(name)?;
        let node = inner.nodes.get_mut(&id).ok_or_else(power_cut)?;
        let at = usize::try_from(offset).unwrap_or(usize::MAX);
        if at >= node.current.len() {
            return Err(io::Error::from(io::ErrorKind::InvalidInput));
        }
        node.current[at] ^= mask;
        node.durable[at] ^= mask;
        self.flips.add(id, at, mask);
        Ok(())
    }

    /// Makes the disk unable to read a file: [`Disk::open`] of it fails from now on.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`].
    pub fn fail_reads(&self, name: &str) -> io::Result<()> {
        let mut inner = self.lock();
        let id = inner.id(name)?;
        inner.nodes.get_mut(&id).ok_or_else(power_cut)?.unreadable = true;
        Ok(())
    }

    /// Returns the bytes of a file as a process sees them.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`].
    pub fn get(&self, name: &str) -> io::Result<Vec<u8>> {
        let inner = self.lock();
        let id = inner.id(name)?;
        Ok(inner.nodes[&id].current.clone())
    }

    /// Creates a file with these bytes, durably, replacing any file of that name.
    pub fn put(&self, name: &str, bytes: &[u8]) {
        let mut inner = self.lock();
        let id = inner.next_node;
        inner.next_node += 1;
        let mut node = Inode::new(bytes.len());
        node.current.copy_from_slice(bytes);
        node.durable.copy_from_slice(bytes);
        inner.nodes.insert(id, node);
        inner.names.insert(name.to_owned(), id);
        inner.durable_names.insert(name.to_owned(), id);
    }

    /// Returns an independent copy of the whole disk, including faults. Handles stay with the
    /// original.
    pub fn fork(&self) -> MemDisk {
        let inner = self.lock();
        let copy = Inner {
            nodes: inner.nodes.clone(),
            names: inner.names.clone(),
            durable_names: inner.durable_names.clone(),
            changes: inner.changes.clone(),
            readers: BTreeMap::new(),
            ..*inner
        };
        MemDisk { inner: Arc::new(Mutex::new(copy)), flips: Arc::default() }
    }

    /// Returns the damage done by all crashes so far: torn pages, lost writes (by sector), and
    /// undone directory changes. Tests use it to verify that they tested something.
    pub fn damage_done(&self) -> (u64, u64, u64) {
        let inner = self.lock();
        (inner.torn_pages, inner.lost_writes, inner.undone_changes)
    }
}

impl Inner {
    /// Drops files without a name in either view, since no process maps them any more.
    fn drop_unnamed_after_restart(&mut self) {
        let mut named: BTreeSet<u64> = self.names.values().copied().collect();
        named.extend(self.durable_names.values());
        for change in &self.changes {
            if let Change::Create(_, id) = change {
                named.insert(*id);
            }
        }
        self.nodes.retain(|id, _| named.contains(id));
    }
}

impl Disk for MemDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Box<dyn DiskFile>> {
        let mut inner = self.lock();
        inner.alive()?;
        if inner.names.contains_key(name) {
            return Err(io::Error::from(io::ErrorKind::AlreadyExists));
        }
        if inner.capacity.is_some_and(|most| inner.used() + len > most) {
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        if inner.small_failing.0 > 0 && len < inner.small_failing.1 {
            if inner.small_failing.0 != u64::MAX {
                inner.small_failing.0 -= 1;
            }
            return Err(io::Error::from(io::ErrorKind::StorageFull));
        }
        inner.change()?;
        let size = usize::try_from(len).map_err(|_| io::Error::from(io::ErrorKind::StorageFull))?;
        let id = inner.next_node;
        inner.next_node += 1;
        inner.nodes.insert(id, Inode::new(size));
        inner.names.insert(name.to_owned(), id);
        inner.changes.push(Change::Create(name.to_owned(), id));
        Ok(Box::new(MemFile {
            disk: self.clone(),
            id,
            life: inner.life,
            view: View::new(id, &self.flips, vec![0; size]),
        }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut inner = self.lock();
        inner.alive()?;
        let id = inner.id(name)?;
        let life = inner.life;
        let node = inner.nodes.get_mut(&id).ok_or_else(power_cut)?;
        if node.unreadable {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "simulated read error"));
        }
        // Bytes that a failed flush left only in memory are not shown as if they were on the disk.
        for page in std::mem::take(&mut node.forgotten) {
            let range = page * PAGE..((page + 1) * PAGE).min(node.durable.len());
            node.current[range.clone()].copy_from_slice(&node.durable[range]);
            node.journal.remove(&page);
        }
        Ok(Box::new(MemFile {
            disk: self.clone(),
            id,
            life,
            view: View::new(id, &self.flips, node.current.clone()),
        }))
    }

    fn open_cached(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let file = self.read(name)?;
        let is_unreadable = {
            let inner = self.lock();
            inner.nodes.get(&inner.id(name)?).is_some_and(|node| node.unreadable)
        };
        if is_unreadable { self.open(name) } else { Ok(file) }
    }

    fn read(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let inner = self.lock();
        inner.alive()?;
        let id = inner.id(name)?;
        let life = inner.life;
        let node = inner.nodes.get(&id).ok_or_else(power_cut)?;
        Ok(Box::new(MemFile {
            disk: self.clone(),
            id,
            life,
            view: View::new(id, &self.flips, node.current.clone()),
        }))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let inner = self.lock();
        inner.alive()?;
        Ok(inner.names.keys().cloned().collect())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut inner = self.lock();
        inner.id(name)?;
        inner.change()?;
        inner.names.remove(name);
        inner.changes.push(Change::Remove(name.to_owned()));
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut inner = self.lock();
        let id = inner.id(from)?;
        inner.change()?;
        inner.names.remove(from);
        inner.names.insert(to.to_owned(), id);
        inner.changes.push(Change::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut inner = self.lock();
        inner.change()?;
        inner.durable_names = inner.names.clone();
        inner.changes.clear();
        inner.drop_unnamed();
        Ok(())
    }

    fn available(&self) -> io::Result<u64> {
        let inner = self.lock();
        inner.alive()?;
        let free = |most: u64| most.saturating_sub(inner.used());
        Ok(inner.capacity.map_or(u64::MAX, free))
    }
}

/// A file of a [`MemDisk`].
#[derive(Debug)]
struct MemFile {
    disk: MemDisk,
    id: u64,
    life: u64,
    view: View,
}

impl DiskFile for MemFile {
    fn len(&self) -> u64 {
        self.bytes().len() as u64
    }

    fn bytes(&self) -> &[u8] {
        self.view.bytes()
    }

    fn reader(&self) -> Option<Box<dyn FileReader>> {
        Some(Box::new(reading::Reader::new(self.disk.clone(), self.id, self.life)))
    }

    fn write(&mut self, offset: u64, data: &[u8]) {
        let start = usize::try_from(offset).expect("an offset inside a file in memory");
        self.view.bytes_mut()[start..start + data.len()].copy_from_slice(data);
        let mut inner = self.disk.lock();
        if inner.life != self.life || inner.change().is_err() {
            return;
        }
        inner.writes += 1;
        let number = inner.writes;
        if let Some(node) = inner.nodes.get_mut(&self.id) {
            node.write(number, start, data);
        }
    }

    fn buffer_size(&self) -> usize {
        self.disk.lock().buffer_size
    }

    fn zero_ahead(&mut self, range: Range<u64>) {
        let start = usize::try_from(range.start).expect("an offset inside a file in memory");
        let lost = crate::bytes::not_zero(&self.bytes()[start..]);
        assert!(lost.is_empty(), "a real disk might lose bytes behind offset {start}");
    }

    fn flusher(&self, range: Range<u64>) -> Box<dyn Flush> {
        let page = |at: u64| usize::try_from(at).unwrap_or(usize::MAX) / PAGE;
        Box::new(MemFlush {
            disk: self.disk.clone(),
            id: self.id,
            life: self.life,
            pages: page(range.start)..page(range.end.saturating_sub(1)).saturating_add(1),
            number: self.disk.lock().writes,
        })
    }
}

/// A job that makes pages of a [`MemFile`] durable, as they were when the job was created.
#[derive(Debug)]
struct MemFlush {
    disk: MemDisk,
    id: u64,
    life: u64,
    pages: Range<usize>,
    number: u64,
}

impl Flush for MemFlush {
    fn run(&self) -> io::Result<()> {
        let mut inner = self.disk.lock();
        inner.change()?;
        if inner.life != self.life {
            return Err(power_cut());
        }
        let fails = inner.failing > 0;
        if fails && inner.failing != u64::MAX {
            inner.failing -= 1;
        }
        // A file whose last name has been removed needs no flush.
        let Some(node) = inner.nodes.get_mut(&self.id) else {
            return Ok(());
        };
        let dirty = node.journal.range(self.pages.clone());
        let dirty: Vec<usize> = dirty.map(|(page, _)| *page).collect();
        for page in dirty {
            if fails {
                node.forgotten.insert(page);
            } else {
                node.settle(page, self.number);
            }
        }
        if fails {
            return Err(io::Error::other("simulated flush error"));
        }
        Ok(())
    }
}
