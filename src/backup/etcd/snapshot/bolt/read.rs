//! Reads a database without trusting any of its bytes.
//!
//! Invariant: no page is visited twice, and the items of a node do not overlap. So the work is in
//! proportion to the size of the file, whatever its pointers say.

use super::{BRANCH, BUCKET, HEAD, LEAF, MAGIC, META_FIELDS, VERSION, checksum};
use crate::etcd::snapshot::error::{Result, damaged};
use std::io::{BufReader, Read, Seek};
use std::ops::RangeInclusive;

const PAGE_SIZES: RangeInclusive<u64> = 512..=1 << 20;
/// The depth that no tree reaches, since each branch has at least two children.
const DEPTH: u32 = 32;
/// The maximum size of a key in bbolt, in bytes.
const KEY_BYTES: u64 = 32 * 1024;

/// A part of the file.
#[derive(Clone, Copy, Debug)]
pub(in crate::etcd::snapshot) struct Extent {
    at: u64,
    pub(in crate::etcd::snapshot) length: u64,
}

impl Extent {
    /// Returns the part of this length at an offset, if it lies inside.
    pub(in crate::etcd::snapshot) fn part(self, offset: u64, length: u64) -> Result<Self> {
        if offset.checked_add(length).is_none_or(|end| end > self.length) {
            return damaged(format!("the data at byte {} points beyond its end", self.at));
        }
        Ok(Self { at: self.at + offset, length })
    }
}

/// An element of a leaf.
pub(in crate::etcd::snapshot) struct Item<'a> {
    pub(in crate::etcd::snapshot) key: &'a [u8],
    pub(in crate::etcd::snapshot) value: Extent,
    is_bucket: bool,
}

type Visit<'a, R> = &'a mut dyn FnMut(&mut Database<R>, Item<'_>) -> Result<()>;

pub(in crate::etcd::snapshot) struct Database<R> {
    file: BufReader<R>,
    position: u64,
    page_size: u64,
    root: u64,
    /// One flag for each page.
    visited: Vec<bool>,
    /// The size of the visited pages in bytes.
    pub(in crate::etcd::snapshot) walked: u64,
}

fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |sum, &byte| sum << 8 | u64::from(byte))
}

fn size(number: u64) -> usize {
    usize::try_from(number).expect("a 64-bit machine")
}

impl<R: Read + Seek> Database<R> {
    /// Opens the database in the first `length` bytes of a file.
    pub(in crate::etcd::snapshot) fn open(mut file: R, length: u64) -> Result<Self> {
        file.rewind()?;
        let file = BufReader::with_capacity(4096, file);
        let whole = Extent { at: 0, length };
        let mut it =
            Self { file, position: 0, page_size: 0, root: 0, visited: Vec::new(), walked: 0 };
        let mut meta = |at: u64| it.read(whole.part(at + HEAD as u64, META_FIELDS as u64 + 8)?);
        let first = meta(0)?;
        let page_size = number(&first[8..12]);
        if !PAGE_SIZES.contains(&page_size) {
            return damaged(format!("its pages would have {page_size} bytes"));
        }
        let valid = [first, meta(page_size)?].into_iter().filter(|meta| {
            [0..4, 4..8, 8..12].map(|at| number(&meta[at]))
                == [MAGIC.into(), VERSION.into(), page_size]
                && number(&meta[META_FIELDS..]) == checksum(&meta[..META_FIELDS])
        });
        let Some(meta) = valid.max_by_key(|meta| number(&meta[48..56])) else {
            return damaged("neither of its headers is valid");
        };
        let pages = number(&meta[40..48]);
        if pages > length / page_size {
            return damaged(format!("it ends before the last of its {pages} pages"));
        }
        Ok(Self { page_size, root: number(&meta[16..24]), visited: vec![false; size(pages)], ..it })
    }

    /// Reads a part whose length the caller has bounded.
    pub(in crate::etcd::snapshot) fn read(
        &mut self,
        Extent { at, length }: Extent,
    ) -> Result<Vec<u8>> {
        self.file.seek_relative(at.wrapping_sub(self.position).cast_signed())?;
        let mut bytes = vec![0; size(length)];
        self.file.read_exact(&mut bytes)?;
        self.position = at + length;
        Ok(bytes)
    }

    /// Visits the buckets in order.
    pub(in crate::etcd::snapshot) fn buckets(&mut self, visit: Visit<'_, R>) -> Result<()> {
        let root = self.claim(self.root)?;
        self.walk(root, DEPTH, &mut Vec::new(), visit)
    }

    /// Visits the items of a bucket in order.
    pub(in crate::etcd::snapshot) fn items(
        &mut self,
        bucket: &Item<'_>,
        visit: Visit<'_, R>,
    ) -> Result<()> {
        if !bucket.is_bucket {
            return damaged(format!("\"{}\" is no bucket", bucket.key.escape_ascii()));
        }
        let value = bucket.value;
        let head = HEAD as u64;
        let root = match number(&self.read(value.part(0, head)?)?[..8]) {
            0 => value.part(head, value.length - head)?,
            id => self.claim(id)?,
        };
        self.walk(root, DEPTH, &mut Vec::new(), visit)
    }

    /// Marks the pages of a node as visited, and returns them.
    fn claim(&mut self, id: u64) -> Result<Extent> {
        if !(2..self.visited.len() as u64).contains(&id) {
            return damaged(format!("it refers to page {id}, which it does not have"));
        }
        let at = id * self.page_size;
        let head = self.read(Extent { at, length: HEAD as u64 })?;
        let pages = 1 + number(&head[12..]);
        match self.visited.get_mut(size(id)..size(id + pages)) {
            Some(flags) if flags.contains(&true) => {
                return damaged(format!("page {id} is used twice, or is part of a cycle"));
            }
            Some(flags) if number(&head[..8]) == id => flags.fill(true),
            _ => return damaged(format!("the header of page {id} is invalid")),
        }
        self.walked += pages * self.page_size;
        Ok(Extent { at, length: pages * self.page_size })
    }

    /// Visits the items below a node. `last` is the key that was visited before.
    fn walk(
        &mut self,
        node: Extent,
        depth: u32,
        last: &mut Vec<u8>,
        visit: Visit<'_, R>,
    ) -> Result<()> {
        let wrong = |what| damaged(format!("the node at byte {} {what}", node.at));
        let head = self.read(node.part(0, HEAD as u64)?)?;
        let kind = number(&head[8..10]);
        let table = number(&head[10..12]) * HEAD as u64;
        let elements = self.read(node.part(HEAD as u64, table)?)?;
        if kind == u64::from(BRANCH) && table > 0 {
            let Some(depth) = depth.checked_sub(1) else { return wrong("lies too deep") };
            return elements.chunks(HEAD).try_for_each(|element| {
                let child = self.claim(number(&element[8..]))?;
                self.walk(child, depth, last, visit)
            });
        }
        if kind != u64::from(LEAF) {
            return wrong("is neither a leaf nor a branch");
        }
        let mut free = HEAD as u64 + table;
        for (element, at) in elements.chunks(HEAD).zip((HEAD as u64..).step_by(HEAD)) {
            let [flags, offset, key, value] = [0, 4, 8, 12].map(|at| number(&element[at..at + 4]));
            let start = at + offset;
            if start < free || key > KEY_BYTES {
                return wrong("has an invalid element");
            }
            free = start + key + value;
            let value = node.part(start + key, value)?;
            let key = self.read(node.part(start, key)?)?;
            if key <= *last {
                return wrong("has keys out of order");
            }
            *last = key;
            visit(self, Item { key: last, value, is_bucket: flags == u64::from(BUCKET) })?;
        }
        Ok(())
    }
}
