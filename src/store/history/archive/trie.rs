//! A binary trie of old versions that knows the size of each part of the key space.
//!
//! Eviction takes the larger side at each fork. So a flood of keys displaces only itself, until it
//! is as small as its neighbours.
//!
//! Invariant: only the root can be empty.

use super::OldVersion;
use std::ops::Range;
use std::sync::Arc;

/// The number of bytes at the beginning of a key that decide where it belongs. A checksum of the
/// whole key follows, which bounds the depth. RecordTree that agree in both share a leaf.
const PREFIX_BYTES: usize = 60;
const BITS: usize = (PREFIX_BYTES + 4) * 8;

struct Path([u8; BITS / 8]);

impl Path {
    fn of(key: &[u8]) -> Self {
        let mut bytes = [0; BITS / 8];
        let length = key.len().min(PREFIX_BYTES);
        bytes[..length].copy_from_slice(&key[..length]);
        bytes[PREFIX_BYTES..].copy_from_slice(&crc32c::crc32c(key).to_be_bytes());
        Self(bytes)
    }

    fn side(&self, bit: usize) -> usize {
        usize::from((self.0[bit / 8] >> (7 - bit % 8)) & 1)
    }

    /// Returns the number of bits with which both begin.
    fn shared(&self, other: &Self) -> usize {
        let mut differences = self.0.iter().zip(other.0).map(|(a, b)| a ^ b).enumerate();
        let first = differences.find(|&(_, bits)| bits != 0);
        first.map_or(BITS, |(at, bits)| at * 8 + bits.leading_zeros() as usize)
    }
}

#[derive(Clone, Debug)]
enum Node {
    /// The versions with one path, the oldest first.
    Leaf(Vec<OldVersion>),
    /// The first bit in which the paths below differ, and those with a 0 and with a 1 there.
    Fork(usize, [Trie; 2]),
}

#[derive(Clone, Debug)]
pub(super) struct Trie {
    node: Arc<Node>,
    pub(super) bytes: u64,
    pub(super) len: u64,
    /// The earliest log time at which one of its versions has ended.
    pub(super) oldest: Option<u64>,
}

impl Default for Trie {
    fn default() -> Self {
        Self::of(Node::Leaf(Vec::new()))
    }
}

impl Trie {
    fn of(node: Node) -> Self {
        let mut trie = Self { node: Arc::new(node), bytes: 0, len: 0, oldest: None };
        trie.settle();
        trie
    }

    /// Updates the sums after a change below, and removes a fork that has an empty side.
    fn settle(&mut self) {
        match &*self.node {
            Node::Leaf(all) => {
                self.bytes = all.iter().map(OldVersion::bytes).sum();
                self.len = all.len() as u64;
                self.oldest = all.first().map(|old| old.time);
            }
            Node::Fork(_, [Self { len: 0, .. }, other] | [other, Self { len: 0, .. }]) => {
                *self = other.clone();
            }
            Node::Fork(_, [a, b]) => {
                self.bytes = a.bytes + b.bytes;
                self.len = a.len + b.len;
                self.oldest = a.oldest.min(b.oldest);
            }
        }
    }

    /// Returns the leaf that has the versions of a key, if there are any.
    pub(super) fn near(&self, key: &[u8]) -> &[OldVersion] {
        let path = Path::of(key);
        let mut trie = self;
        loop {
            match &*trie.node {
                Node::Leaf(all) => return all,
                Node::Fork(bit, sides) => trie = &sides[path.side(*bit)],
            }
        }
    }

    pub(super) fn leaves(&self) -> impl Iterator<Item = &[OldVersion]> {
        let mut rest = vec![self];
        std::iter::from_fn(move || {
            loop {
                match &*rest.pop()?.node {
                    Node::Leaf(all) => return Some(&all[..]),
                    Node::Fork(_, [a, b]) => rest.extend([b, a]),
                }
            }
        })
    }

    /// Adds the newest version of a key, and keeps at `most` so many. Here and below, `gone` gets
    /// the versions that leave.
    pub(super) fn insert(
        &mut self,
        old: OldVersion,
        most: usize,
        gone: &mut impl FnMut(OldVersion),
    ) {
        let path = Path::of(old.record.key());
        let near = self.near(old.record.key()).first();
        let shared = near.map_or(BITS, |near| path.shared(&Path::of(near.record.key())));
        self.insert_at(&path, shared, old, most, gone);
    }

    fn insert_at(
        &mut self,
        path: &Path,
        shared: usize,
        old: OldVersion,
        most: usize,
        gone: &mut impl FnMut(OldVersion),
    ) {
        match Arc::make_mut(&mut self.node) {
            Node::Fork(bit, sides) if *bit < shared => {
                sides[path.side(*bit)].insert_at(path, shared, old, most, gone);
            }
            Node::Leaf(all) if shared == BITS => {
                all.drain(..(all.len() + 1).saturating_sub(most)).for_each(gone);
                all.push(old);
            }
            _ => {
                let mut sides = [Self::of(Node::Leaf(vec![old])), self.clone()];
                sides.rotate_left(path.side(shared));
                self.node = Arc::new(Node::Fork(shared, sides));
            }
        }
        self.settle();
    }

    /// Removes the oldest version of a key in the largest part.
    pub(super) fn evict(&mut self, gone: &mut impl FnMut(OldVersion)) {
        match Arc::make_mut(&mut self.node) {
            Node::Leaf(all) => {
                gone(all.remove(0));
                all.shrink_to(2 * all.len());
            }
            Node::Fork(_, sides) => sides[usize::from(sides[1].bytes > sides[0].bytes)].evict(gone),
        }
        self.settle();
    }

    /// Copies the leaves that begin at some positions, and the forks above them.
    pub(super) fn copy_versions(&mut self, Range { start, end }: Range<u64>) {
        if start >= end.min(self.len) {
            return;
        }
        let mut node = Node::clone(&self.node);
        match &mut node {
            Node::Leaf(_) if start > 0 => return,
            Node::Leaf(all) => {
                all.iter_mut().for_each(|old| old.record = old.record.with(old.record.meta()));
            }
            Node::Fork(_, [a, b]) => {
                a.copy_versions(start..end);
                b.copy_versions(start.saturating_sub(a.len)..end.saturating_sub(a.len));
            }
        }
        self.node = Arc::new(node);
    }

    pub(super) fn retain(
        &mut self,
        stays: &impl Fn(&OldVersion) -> bool,
        gone: &mut impl FnMut(OldVersion),
    ) {
        match Arc::make_mut(&mut self.node) {
            Node::Leaf(all) => all.extract_if(.., |old| !stays(old)).for_each(gone),
            Node::Fork(_, sides) => sides.iter_mut().for_each(|side| side.retain(stays, gone)),
        }
        self.settle();
    }
}
