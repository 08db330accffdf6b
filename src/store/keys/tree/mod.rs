//! The records in the order of their keys: a B+ tree whose clones share their nodes.
//!
//! A general persistent map has a second copy of each key, and has to be built key by key. Here a
//! leaf is a list of records, which have their keys in them. Neighbours are merged when they fill
//! no more than three quarters of a node.
//!
//! A branch knows the number of items below each child, and their highest stamps. So counting a
//! range, or finding its recent items, skips the rest. The history indexes its keys in such a tree.

mod sorted;
#[cfg(test)]
mod tests;

pub(crate) use sorted::Keyed;

use super::record::Record;
use copycat_engine::machine::SnapshotReader;
use copycat_protocol::ranges::Span;
use sorted::Sorted;
use triomphe::Arc;

// Unlike that of the standard library, its `make_mut` needs no atomic write.

/// Maximum number of items in a node. Tests have few keys, and must fill nodes, too.
const WIDTH: usize = if cfg!(any(test, feature = "planted-bugs")) { 4 } else { 32 };
/// The number of records that one thread puts into leaves at a time.
const RUN: usize = WIDTH * WIDTH * 4;

/// Two numbers of an item, by either of which it can be found.
pub(crate) type Stamps = [u64; 2];

fn highest(a: Stamps, b: Stamps) -> Stamps {
    [a[0].max(b[0]), a[1].max(b[1])]
}

/// An item of a tree.
pub(crate) trait Stamped: Keyed + Clone {
    fn stamps(&self) -> Stamps;

    /// Takes over from the item that it replaces, at most that one's stamps.
    fn inherit(&mut self, _: &Self) {}
}

impl Stamped for Record {
    fn stamps(&self) -> Stamps {
        [self.version(), 0]
    }
}

/// A node with a bound: its keys are not below it, and those of the nodes before it are. The bound
/// of a first child is never compared.
#[derive(Clone, Debug)]
struct Child<T> {
    bound: Arc<[u8]>,
    node: Arc<Node<T>>,
    /// The number of items below it.
    len: usize,
    /// No item below it has higher stamps.
    stamps: Stamps,
}

impl<T> Keyed for Child<T> {
    const UNORDERED: usize = 1;

    fn key(&self) -> &[u8] {
        &self.bound
    }
}

impl Keyed for Record {
    const UNORDERED: usize = 0;

    fn key(&self) -> &[u8] {
        Self::key(self)
    }
}

/// Invariants: keys rise. No node has more than [`WIDTH`] items, and only the root may be empty.
#[derive(Clone, Debug)]
enum Node<T> {
    Leaf(Sorted<T>),
    Branch(Sorted<Child<T>>),
}

impl<T: Keyed> Default for Node<T> {
    fn default() -> Self {
        Self::Leaf(Sorted::new([]))
    }
}

/// Records in the order of their keys.
pub(crate) type Records<'a, T = Record> = Box<dyn DoubleEndedIterator<Item = &'a T> + 'a>;

/// Returns the position of the child in which a key would be.
fn child_for<T>(children: &Sorted<Child<T>>, key: &[u8]) -> usize {
    children.find(key).unwrap_or_else(|after| after - 1)
}

/// Puts items into full nodes.
fn packed<I: Keyed, T: Stamped>(items: Vec<I>, node: fn(Sorted<I>) -> Node<T>) -> Vec<Child<T>> {
    let count = items.len().div_ceil(WIDTH);
    let mut rest = items.into_iter();
    (0..count).map(|_| node(Sorted::new(rest.by_ref().take(WIDTH))).into_child()).collect()
}

/// Joins a child with a neighbour, if they leave room for more items.
fn merge<T: Stamped>(children: &mut Sorted<Child<T>>, at: usize) {
    let len = |at: usize| children.at(at).node.len();
    let mut uppers = at.max(1)..children.len().min(at + 2);
    let Some(at) = uppers.find(|&at| len(at - 1) + len(at) <= WIDTH / 4 * 3) else { return };
    let Child { bound, node, len, stamps } = children.remove(at);
    let lower = children.at_mut(at - 1);
    lower.len += len;
    lower.stamps = highest(lower.stamps, stamps);
    let lower = Arc::make_mut(&mut lower.node);
    *lower = match (std::mem::take(lower), Arc::unwrap_or_clone(node)) {
        (Node::Leaf(lower), Node::Leaf(upper)) => {
            Node::Leaf(Sorted::new(lower.into_items().chain(upper.into_items())))
        }
        (Node::Branch(lower), Node::Branch(mut upper)) => {
            // It was a first child, whose own bound may be anything.
            upper.at_mut(0).bound = bound;
            Node::Branch(Sorted::new(lower.into_items().chain(upper.into_items())))
        }
        _ => unreachable!("all leaves have the same depth"),
    };
}

/// The result of inserting some items below a node.
struct Inserted<T> {
    /// The number of those that have replaced none, and the highest stamps of all.
    added: usize,
    stamps: Stamps,
    /// A new node that must follow this one.
    split: Option<Node<T>>,
    /// The next item, which needs a search of its own.
    left_over: Option<T>,
}

/// Works like [`Node::insert`].
fn insert_into_leaf<T: Stamped>(
    items: &mut Sorted<T>,
    mut item: T,
    end: Option<&[u8]>,
    next: &mut impl FnMut(Option<T>) -> Option<T>,
) -> Inserted<T> {
    let mut added = 0;
    let mut stamps = [0; 2];
    loop {
        stamps = highest(stamps, item.stamps());
        let (at, replaced) = match items.find(item.key()) {
            Ok(at) => {
                item.inherit(items.at(at));
                (at, Some(std::mem::replace(items.at_mut(at), item)))
            }
            Err(at) => {
                items.insert(at, item);
                added += 1;
                (at, None)
            }
        };
        let belongs = |key: &[u8]| key > items.at(at).key() && end.is_none_or(|end| key < end);
        match next(replaced) {
            Some(following) if items.len() <= WIDTH && belongs(following.key()) => item = following,
            left_over => {
                let split = items.excess(WIDTH).map(Node::Leaf);
                return Inserted { added, stamps, split, left_over };
            }
        }
    }
}

impl<T: Stamped> Node<T> {
    fn into_child(self) -> Child<T> {
        let bound = match &self {
            Self::Leaf(records) => records.at(0).key().into(),
            Self::Branch(children) => children.at(0).bound.clone(),
        };
        let (len, stamps) = self.summary();
        Child { bound, node: Arc::new(self), len, stamps }
    }

    /// Returns the number of items below this node, and their highest stamps.
    fn summary(&self) -> (usize, Stamps) {
        let add = |(sum, all), (len, stamps)| (sum + len, highest(all, stamps));
        match self {
            Self::Leaf(all) => {
                all.range(0, all.len()).map(|item| (1, item.stamps())).fold((0, [0; 2]), add)
            }
            Self::Branch(all) => all
                .range(0, all.len())
                .map(|child| (child.len, child.stamps))
                .fold((0, [0; 2]), add),
        }
    }

    /// Returns the number of items below a key.
    fn rank(&self, key: &[u8]) -> usize {
        match self {
            Self::Leaf(records) => records.find(key).unwrap_or_else(|at| at),
            Self::Branch(children) => {
                let at = child_for(children, key);
                children.range(0, at).map(|child| child.len).sum::<usize>()
                    + children.at(at).node.rank(key)
            }
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Leaf(records) => records.len(),
            Self::Branch(children) => children.len(),
        }
    }

    fn get(&self, key: &[u8]) -> Option<&T> {
        match self {
            Self::Leaf(records) => records.find(key).ok().map(|at| records.at(at)),
            Self::Branch(children) => children.at(child_for(children, key)).node.get(key),
        }
    }

    /// Inserts an item, and those from `next` that follow it in the same leaf. The keys of this
    /// node are below `end`.
    fn insert(
        &mut self,
        item: T,
        end: Option<&[u8]>,
        next: &mut impl FnMut(Option<T>) -> Option<T>,
    ) -> Inserted<T> {
        let children = match self {
            Self::Leaf(items) => return insert_into_leaf(items, item, end, next),
            Self::Branch(children) => children,
        };
        let at = child_for(children, item.key());
        let (child, next_bound) = children.at_mut_before(at);
        let mut inserted = Arc::make_mut(&mut child.node).insert(item, next_bound.or(end), next);
        child.stamps = highest(child.stamps, inserted.stamps);
        child.len += inserted.added;
        if let Some(split) = inserted.split.take() {
            (child.len, child.stamps) = child.node.summary();
            children.insert(at + 1, split.into_child());
            inserted.split = children.excess(WIDTH).map(Self::Branch);
        }
        inserted
    }

    /// Lets `take` remove records from the leaf that has a key. It gets the key's position, and
    /// returns their number with its result.
    fn remove<R>(
        &mut self,
        key: &[u8],
        take: impl FnOnce(&mut Sorted<T>, usize) -> (usize, R),
    ) -> Option<(usize, R)> {
        match self {
            Self::Leaf(records) => records.find(key).ok().map(|at| take(records, at)),
            Self::Branch(children) => {
                let at = child_for(children, key);
                let removed = Arc::make_mut(&mut children.at_mut(at).node).remove(key, take);
                children.at_mut(at).len -= removed.as_ref().map_or(0, |&(count, _)| count);
                if children.at(at).node.len() == 0 {
                    children.remove(at);
                } else if children.at(at).node.len() < WIDTH / 2 {
                    merge(children, at);
                }
                removed
            }
        }
    }

    /// Visits the records in order, and lets go of each node as early as possible.
    fn consume(node: Arc<Self>, visit: &mut impl FnMut(&T)) {
        let children: Vec<_> = match &*node {
            Self::Leaf(records) => {
                return records.range(0, records.len()).for_each(visit);
            }
            Self::Branch(all) => all.range(0, all.len()).map(|one| one.node.clone()).collect(),
        };
        drop(node);
        children.into_iter().for_each(|child| Self::consume(child, visit));
    }

    /// `behind` must not be below `first`. It may skip items with a stamp below that of `least`.
    fn between(
        &self,
        first: Option<&[u8]>,
        behind: Option<&[u8]>,
        least: Stamps,
    ) -> Records<'_, T> {
        match self {
            Self::Leaf(records) => {
                let at = |key| records.find(key).unwrap_or_else(|at| at);
                Box::new(records.range(first.map_or(0, at), behind.map_or(records.len(), at)))
            }
            Self::Branch(children) => {
                let at = |key| child_for(children, key);
                let low = first.map_or(0, at);
                let high = behind.map_or(children.len() - 1, at);
                if low == high {
                    return children.at(low).node.between(first, behind, least);
                }
                let inner = children.range(low + 1, high);
                let inner = inner.filter(move |one| highest(one.stamps, least) == one.stamps);
                let inner = inner.flat_map(move |one| one.node.between(None, None, least));
                let front = children.at(low).node.between(first, None, least);
                Box::new(
                    front.chain(inner).chain(children.at(high).node.between(None, behind, least)),
                )
            }
        }
    }
}

/// Items by their keys. Cloning is cheap.
#[derive(Clone, Debug)]
pub(crate) struct Tree<T> {
    root: Arc<Node<T>>,
    len: usize,
}

/// Records by their keys.
pub(crate) type RecordTree = Tree<Record>;

impl<T: Keyed> Default for Tree<T> {
    fn default() -> Self {
        Self { root: Arc::default(), len: 0 }
    }
}

/// The shape of the tree depends on the order of changes, and is not part of the state.
impl<T: Stamped + PartialEq> PartialEq for Tree<T> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<T: Stamped + Eq> Eq for Tree<T> {}

impl<T: Stamped + Send + Sync> Tree<T> {
    /// Builds a tree of items whose keys rise, on the threads of a snapshot's reader.
    pub(crate) fn of_sorted(items: Vec<T>, reader: &SnapshotReader<'_>) -> Self {
        let len = items.len();
        let mut rest = items.into_iter();
        let runs = (0..len.div_ceil(RUN)).map(|_| rest.by_ref().take(RUN).collect());
        let leaves = reader.in_parallel(runs, |run: Vec<_>| packed(run, Node::Leaf));
        let mut level: Vec<_> = leaves.into_iter().flatten().collect();
        while level.len() > 1 {
            level = packed(level, Node::Branch);
        }
        Self { root: level.pop().map(|root| root.node).unwrap_or_default(), len }
    }
}

impl RecordTree {
    /// Returns a number that no version of its keys exceeds.
    pub(crate) fn highest_version(&self) -> u64 {
        let (_, [version, _]) = self.root.summary();
        version
    }

    /// Removes the keys of these records. Neighbours in a leaf take one search together.
    pub(crate) fn remove_all(&mut self, mut records: &[Record]) {
        while let [first, rest @ ..] = records {
            let removed = Arc::make_mut(&mut self.root).remove(first.key(), |leaf, at| {
                let pairs = leaf.range(at + 1, leaf.len()).zip(rest);
                let count = 1 + pairs.take_while(|(own, other)| own.is(other)).count();
                leaf.remove_range(at, at + count);
                (count, ())
            });
            let removed = removed.map(|(count, ())| count);
            self.shrink(removed.unwrap_or(0));
            records = &records[removed.unwrap_or(1)..];
        }
    }
}

impl<T: Stamped> Tree<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&T> {
        self.root.get(key)
    }

    pub(crate) fn contains_key(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    /// Adds a record. Returns the one that it replaces.
    pub(crate) fn insert(&mut self, record: T) -> Option<T> {
        let mut before = None;
        self.insert_all(Some(record), |replaced| {
            before = replaced;
            None
        });
        before
    }

    /// Adds items from the `first` on. `next` gets what each has replaced, and returns the one
    /// after it. Rising keys in one leaf take one search together.
    pub(crate) fn insert_all(
        &mut self,
        first: Option<T>,
        mut next: impl FnMut(Option<T>) -> Option<T>,
    ) {
        let mut left_over = first;
        while let Some(item) = left_over {
            let inserted = Arc::make_mut(&mut self.root).insert(item, None, &mut next);
            if let Some(split) = inserted.split {
                let (len, stamps) = self.root.summary();
                let bound = [].as_slice().into();
                let lower = Child { bound, node: self.root.clone(), len, stamps };
                self.root = Arc::new(Node::Branch(Sorted::new([lower, split.into_child()])));
            }
            self.len += inserted.added;
            left_over = inserted.left_over;
        }
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<T> {
        let (_, removed) =
            Arc::make_mut(&mut self.root).remove(key, |leaf, at| (1, leaf.remove(at)))?;
        self.shrink(1);
        Some(removed)
    }

    /// Accounts for records that one leaf has lost.
    fn shrink(&mut self, removed: usize) {
        // So a branch at the root never becomes empty.
        while let Node::Branch(children) = &*self.root
            && children.len() == 1
        {
            self.root = children.at(0).node.clone();
        }
        self.len -= removed;
    }

    pub(crate) fn iter(&self) -> Records<'_, T> {
        self.root.between(None, None, [0; 2])
    }

    /// Visits the records in order. Those that no clone has are freed on the way, while they are
    /// in the processor's cache.
    pub(crate) fn consume(self, mut visit: impl FnMut(&T)) {
        Node::consume(self.root, &mut visit);
    }

    /// Returns the records from the key `first` on, and before the key `behind`.
    pub(crate) fn between(&self, first: &[u8], behind: Option<&[u8]>) -> Records<'_, T> {
        self.root.between(Some(first), behind.map(|behind| behind.max(first)), [0; 2])
    }

    /// Returns the items within a span whose stamp at the position `which` is at least `least`.
    pub(crate) fn stamped(
        &self,
        Span { first, behind }: &Span,
        which: usize,
        least: u64,
    ) -> impl DoubleEndedIterator<Item = &T> + use<'_, T> {
        let behind = behind.as_deref().map(|behind| behind.max(first));
        let mut stamps = [0; 2];
        stamps[which] = least;
        self.root
            .between(Some(first), behind, stamps)
            .filter(move |item| item.stamps()[which] >= least)
    }

    /// Returns the number of items within a span.
    pub(crate) fn count(&self, span: &Span) -> usize {
        let end = span.behind.as_ref().map_or(self.len, |behind| self.root.rank(behind));
        end.saturating_sub(self.root.rank(&span.first))
    }
}
