//! Writes a database from front to back. Its first pages name the root and the size, so all nodes
//! are laid out first, from the sizes of the items alone.

use super::{BRANCH, BUCKET, FREELIST, HEAD, LEAF, MAGIC, META, VERSION, checksum};
use std::collections::VecDeque;
use std::ops::Range;

const PAGE: usize = 4096;
/// The size in bytes up to which a leaf is filled. Less of several pages stays empty than of one.
const LEAF_BYTES: usize = 4 * PAGE;
/// The maximum number of children of a branch. So many revisions fit into a page.
const CHILDREN: usize = 120;
/// The page of the empty freelist, after which the nodes begin.
const FREELIST_PAGE: u64 = 2;

/// The items of a bucket, in the order of their keys.
pub(in crate::etcd::snapshot) trait Items: Send {
    fn count(&self) -> usize;

    fn key(&self, at: usize) -> Vec<u8>;

    fn value_length(&self, at: usize) -> usize;

    fn write_value(&self, at: usize, to: &mut Vec<u8>);
}

pub(in crate::etcd::snapshot) type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

impl Items for Pairs {
    fn count(&self) -> usize {
        self.len()
    }

    fn key(&self, at: usize) -> Vec<u8> {
        self[at].0.clone()
    }

    fn value_length(&self, at: usize) -> usize {
        self[at].1.len()
    }

    fn write_value(&self, at: usize, to: &mut Vec<u8>) {
        to.extend(&self[at].1);
    }
}

enum Elements {
    Leaf(Range<usize>),
    /// The first item and the page of each child.
    Branch(Vec<(usize, u64)>),
}

struct Node {
    tree: usize,
    page: u64,
    pages: usize,
    elements: Elements,
}

/// The bytes of a database, node by node.
pub(in crate::etcd::snapshot) struct Writer {
    /// The buckets, and last the tree that lists them.
    trees: Vec<Box<dyn Items>>,
    front: Option<Vec<u8>>,
    nodes: VecDeque<Node>,
    pages: u64,
}

fn narrow(number: usize) -> [u8; 4] {
    u32::try_from(number).expect("no value has 4 GiB").to_le_bytes()
}

fn head(page: u64, kind: u16, count: usize, pages: usize) -> Vec<u8> {
    [&page.to_le_bytes()[..], &kind.to_le_bytes(), &narrow(count)[..2], &narrow(pages - 1)].concat()
}

impl Writer {
    /// Lays out buckets, which are in the order of their names.
    pub(in crate::etcd::snapshot) fn new(buckets: Vec<(&str, Box<dyn Items>)>) -> Self {
        let mut it = Self {
            trees: Default::default(),
            front: None,
            nodes: Default::default(),
            pages: FREELIST_PAGE + 1,
        };
        let list = buckets.into_iter().map(|(name, items)| {
            (name.into(), [it.add_tree(items), 0].map(u64::to_le_bytes).concat())
        });
        let list: Pairs = list.collect();
        let root = it.add_tree(Box::new(list));
        let mut front = Vec::new();
        for page in 0..FREELIST_PAGE {
            let mut fields =
                [MAGIC.to_le_bytes(), VERSION.to_le_bytes(), narrow(PAGE), [0; 4]].concat();
            fields.extend([root, 0, FREELIST_PAGE, it.pages, page].map(u64::to_le_bytes).concat());
            fields.extend(checksum(&fields).to_le_bytes());
            front.extend([head(page, META, 0, 1), fields].concat());
            front.resize(front.len().next_multiple_of(PAGE), 0);
        }
        front.extend(head(FREELIST_PAGE, FREELIST, 0, 1));
        front.resize(front.len().next_multiple_of(PAGE), 0);
        Self { front: Some(front), ..it }
    }

    /// Returns the size of the database in bytes.
    pub(in crate::etcd::snapshot) fn bytes(&self) -> u64 {
        self.pages * PAGE as u64
    }

    /// Lays out a tree, and returns the page of its root.
    fn add_tree(&mut self, items: Box<dyn Items>) -> u64 {
        let mut level = Vec::new();
        let mut first = 0;
        let mut bytes = 0;
        for at in 0..items.count() {
            let size = HEAD + items.key(at).len() + items.value_length(at);
            if at > first && HEAD + bytes + size > LEAF_BYTES {
                level.push((first, self.add_node(Elements::Leaf(first..at), bytes)));
                first = at;
                bytes = 0;
            }
            bytes += size;
        }
        level.push((first, self.add_node(Elements::Leaf(first..items.count()), bytes)));
        while level.len() > 1 {
            // bbolt panics on a branch with one child, so they are divided evenly.
            let all = level.len();
            let count = level.len().div_ceil(CHILDREN);
            let branches = (0..count).map(|at| {
                let children = &level[all * at / count..all * (at + 1) / count];
                let bytes = children.iter().map(|&(first, _)| HEAD + items.key(first).len()).sum();
                (children[0].0, self.add_node(Elements::Branch(children.into()), bytes))
            });
            level = branches.collect();
        }
        self.trees.push(items);
        level[0].1
    }

    fn add_node(&mut self, elements: Elements, bytes: usize) -> u64 {
        let page = self.pages;
        let pages = (HEAD + bytes).div_ceil(PAGE);
        self.nodes.push_back(Node { tree: self.trees.len(), page, pages, elements });
        self.pages += pages as u64;
        page
    }

    fn encode(&self, Node { tree, page, pages, elements }: Node) -> Vec<u8> {
        let items = &self.trees[tree];
        let flags = if tree + 1 == self.trees.len() { BUCKET } else { 0 };
        let (kind, count) = match &elements {
            Elements::Leaf(range) => (LEAF, range.len()),
            Elements::Branch(children) => (BRANCH, children.len()),
        };
        let mut bytes = Vec::with_capacity(pages * PAGE);
        bytes.extend(head(page, kind, count, pages));
        bytes.resize(HEAD * (1 + count), 0);
        for at in 0..count {
            let position = HEAD * (1 + at);
            let offset = narrow(bytes.len() - position);
            let element = match &elements {
                Elements::Leaf(range) => {
                    let item = range.start + at;
                    let key = items.key(range.start + at);
                    bytes.extend(&key);
                    items.write_value(item, &mut bytes);
                    [
                        flags.to_le_bytes(),
                        offset,
                        narrow(key.len()),
                        narrow(items.value_length(item)),
                    ]
                    .concat()
                }
                Elements::Branch(children) => {
                    let key = items.key(children[at].0);
                    let child = children[at].1;
                    bytes.extend(&key);
                    [&offset[..], &narrow(key.len()), &child.to_le_bytes()].concat()
                }
            };
            bytes[position..position + HEAD].copy_from_slice(&element);
        }
        assert_eq!(bytes.len().div_ceil(PAGE), pages, "an item has another size than it said");
        bytes.resize(pages * PAGE, 0);
        bytes
    }
}

impl Iterator for Writer {
    type Item = Vec<u8>;

    fn next(&mut self) -> Option<Vec<u8>> {
        self.front.take().or_else(|| self.nodes.pop_front().map(|node| self.encode(node)))
    }
}
