//! The records in the order of their keys: a B+ tree whose clones share their nodes.
//!
//! A general persistent map has a second copy of each key, and has to be built key by key. Here a
//! leaf is a list of records, which have their keys in them. Neighbours are merged when they fill
//! no more than three quarters of a node.

mod sorted;

use super::record::Record;
use copycat_engine::machine::SnapshotReader;
use sorted::{Keyed, Sorted};
// Unlike that of the standard library, its `make_mut` needs no atomic write.
use triomphe::Arc;

/// Maximum number of items in a node. Tests have few keys, and must fill nodes, too.
const WIDTH: usize = if cfg!(any(test, feature = "planted-bugs")) { 4 } else { 32 };
/// The number of records that one thread puts into leaves at a time.
const RUN: usize = WIDTH * WIDTH * 4;

/// A node with a bound: its keys are not below it, and those of the nodes before it are. The bound
/// of a first child is never compared.
#[derive(Clone, Debug)]
struct Child {
    bound: Arc<[u8]>,
    node: Arc<Node>,
}

impl Keyed for Child {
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
enum Node {
    Leaf(Sorted<Record>),
    Branch(Sorted<Child>),
}

impl Default for Node {
    fn default() -> Self {
        Self::Leaf(Sorted::new([]))
    }
}

/// Records in the order of their keys.
pub(crate) type Records<'a> = Box<dyn DoubleEndedIterator<Item = &'a Record> + 'a>;

/// Returns the position of the child in which a key would be.
fn child_for(children: &Sorted<Child>, key: &[u8]) -> usize {
    children.find(key).unwrap_or_else(|after| after - 1)
}

/// Puts items into full nodes.
fn packed<T: Keyed>(items: Vec<T>, node: fn(Sorted<T>) -> Node) -> Vec<Child> {
    let (count, mut rest) = (items.len().div_ceil(WIDTH), items.into_iter());
    (0..count).map(|_| node(Sorted::new(rest.by_ref().take(WIDTH))).into_child()).collect()
}

/// Joins a child with a neighbour, if they leave room for more items.
fn merge(children: &mut Sorted<Child>, at: usize) {
    let len = |at: usize| children.at(at).node.len();
    let mut uppers = at.max(1)..children.len().min(at + 2);
    let Some(at) = uppers.find(|&at| len(at - 1) + len(at) <= WIDTH / 4 * 3) else { return };
    let Child { bound, node } = children.remove(at);
    let lower = Arc::make_mut(&mut children.at_mut(at - 1).node);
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

impl Node {
    fn into_child(self) -> Child {
        let bound = match &self {
            Self::Leaf(records) => records.at(0).key().into(),
            Self::Branch(children) => children.at(0).bound.clone(),
        };
        Child { bound, node: Arc::new(self) }
    }

    fn len(&self) -> usize {
        match self {
            Self::Leaf(records) => records.len(),
            Self::Branch(children) => children.len(),
        }
    }

    fn get(&self, key: &[u8]) -> Option<&Record> {
        match self {
            Self::Leaf(records) => records.find(key).ok().map(|at| records.at(at)),
            Self::Branch(children) => children.at(child_for(children, key)).node.get(key),
        }
    }

    /// Returns the record that is replaced, and a new node that must follow this one.
    fn insert(&mut self, record: Record) -> (Option<Record>, Option<Self>) {
        match self {
            Self::Leaf(records) => match records.find(record.key()) {
                Ok(at) => (Some(std::mem::replace(records.at_mut(at), record)), None),
                Err(at) => {
                    records.insert(at, record);
                    (None, records.excess(WIDTH).map(Self::Leaf))
                }
            },
            Self::Branch(children) => {
                let at = child_for(children, record.key());
                let (before, next) = Arc::make_mut(&mut children.at_mut(at).node).insert(record);
                if let Some(next) = next {
                    children.insert(at + 1, next.into_child());
                }
                (before, children.excess(WIDTH).map(Self::Branch))
            }
        }
    }

    /// Lets `take` remove records from the leaf that has a key. It gets the key's position.
    fn remove<T>(
        &mut self,
        key: &[u8],
        take: impl FnOnce(&mut Sorted<Record>, usize) -> T,
    ) -> Option<T> {
        match self {
            Self::Leaf(records) => records.find(key).ok().map(|at| take(records, at)),
            Self::Branch(children) => {
                let at = child_for(children, key);
                let removed = Arc::make_mut(&mut children.at_mut(at).node).remove(key, take);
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
    fn consume(node: Arc<Self>, visit: &mut impl FnMut(&Record)) {
        let children: Vec<_> = match &*node {
            Self::Leaf(records) => {
                return records.range(0, records.len()).for_each(visit);
            }
            Self::Branch(all) => all.range(0, all.len()).map(|one| one.node.clone()).collect(),
        };
        drop(node);
        children.into_iter().for_each(|child| Self::consume(child, visit));
    }

    /// `behind` must not be below `first`.
    fn between(&self, first: Option<&[u8]>, behind: Option<&[u8]>) -> Records<'_> {
        match self {
            Self::Leaf(records) => {
                let at = |key| records.find(key).unwrap_or_else(|at| at);
                Box::new(records.range(first.map_or(0, at), behind.map_or(records.len(), at)))
            }
            Self::Branch(children) => {
                let at = |key| child_for(children, key);
                let (low, high) = (first.map_or(0, at), behind.map_or(children.len() - 1, at));
                if low == high {
                    return children.at(low).node.between(first, behind);
                }
                let inner =
                    children.range(low + 1, high).flat_map(|one| one.node.between(None, None));
                let front = children.at(low).node.between(first, None);
                Box::new(front.chain(inner).chain(children.at(high).node.between(None, behind)))
            }
        }
    }
}

/// The keys and their records. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    root: Arc<Node>,
    len: usize,
}

/// The shape of the tree depends on the order of changes, and is not part of the state.
impl PartialEq for Keys {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Keys {}

impl Keys {
    /// Creates a tree of records whose keys rise, on the threads of a reader. Each key costs a
    /// cache miss.
    pub(crate) fn of_sorted(records: Vec<Record>, reader: &SnapshotReader<'_>) -> Self {
        let (len, mut rest) = (records.len(), records.into_iter());
        let runs = (0..len.div_ceil(RUN)).map(|_| rest.by_ref().take(RUN).collect());
        let leaves = reader.in_parallel(runs, |run: Vec<_>| packed(run, Node::Leaf));
        let mut level: Vec<Child> = leaves.into_iter().flatten().collect();
        while level.len() > 1 {
            level = packed(level, Node::Branch);
        }
        Self { root: level.pop().map(|root| root.node).unwrap_or_default(), len }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&Record> {
        self.root.get(key)
    }

    pub(crate) fn contains_key(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    /// Adds a record. Returns the one that it replaces.
    pub(crate) fn insert(&mut self, record: Record) -> Option<Record> {
        let (before, next) = Arc::make_mut(&mut self.root).insert(record);
        if let Some(next) = next {
            let first = Child { bound: [].as_slice().into(), node: self.root.clone() };
            self.root = Arc::new(Node::Branch(Sorted::new([first, next.into_child()])));
        }
        self.len += usize::from(before.is_none());
        before
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Record> {
        let removed = Arc::make_mut(&mut self.root).remove(key, Sorted::remove)?;
        self.shrink(1);
        Some(removed)
    }

    /// Removes the keys of these records. Neighbours in a leaf take one search together.
    pub(crate) fn remove_all(&mut self, mut records: &[Record]) {
        while let [first, rest @ ..] = records {
            let removed = Arc::make_mut(&mut self.root).remove(first.key(), |leaf, at| {
                let pairs = leaf.range(at + 1, leaf.len()).zip(rest);
                let count = 1 + pairs.take_while(|(own, other)| own == other).count();
                leaf.remove_range(at, at + count);
                count
            });
            self.shrink(removed.unwrap_or(0));
            records = &records[removed.unwrap_or(1)..];
        }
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

    pub(crate) fn iter(&self) -> Records<'_> {
        self.root.between(None, None)
    }

    /// Visits the records in order. Those that no clone has are freed on the way, while they are
    /// in the processor's cache.
    pub(crate) fn consume(self, mut visit: impl FnMut(&Record)) {
        Node::consume(self.root, &mut visit);
    }

    /// Returns the records from the key `first` on, and before the key `behind`.
    pub(crate) fn between(&self, first: &[u8], behind: Option<&[u8]>) -> Records<'_> {
        self.root.between(Some(first), behind.map(|behind| behind.max(first)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn of_sorted(records: impl Iterator<Item = Record>) -> Keys {
        Keys::of_sorted(records.collect(), &SnapshotReader::new(&[], &|_| None))
    }

    /// Returns keys that differ before, within and behind the bytes that a node keeps of them.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let run = (0u8..3, prop::sample::select(vec![1, 1, 1, 7, 46]));
        prop::collection::vec(run, 0..4)
            .prop_map(|runs| runs.into_iter().flat_map(|(byte, count)| vec![byte; count]).collect())
    }

    #[test]
    fn consumed_records_are_let_go_on_the_way() {
        let records: Vec<_> = (0..200).map(|key| Record::bare(&[key], &[])).collect();
        of_sorted(records.iter().cloned()).consume(|record| {
            let alive = records.iter().filter(|record| !record.is_unshared()).count();
            assert!(alive < 200 - usize::from(record.key()[0]) + WIDTH, "{alive} at {record:?}");
        });
    }

    #[test]
    fn nodes_follow_their_records_in_either_order() {
        fn count(node: &Node) -> usize {
            let Node::Branch(all) = node else { return 1 };
            1 + all.range(0, all.len()).map(|child| count(&child.node)).sum::<usize>()
        }
        for order in [0, 4095] {
            let mut keys = of_sorted((0..4096u16).map(|n| Record::bare(&n.to_be_bytes(), &[])));
            for n in (0..4096u16).filter(|n| n % 16 > 0) {
                assert!(keys.remove(&(n ^ order).to_be_bytes()).is_some());
            }
            assert!(count(&keys.root) < 400, "{}", count(&keys.root));
        }
    }

    #[test]
    fn key_below_the_bound_of_a_first_child_survives_a_merge() {
        let mut keys = of_sorted((0..32).map(|key| Record::bare(&[key], &[])));
        // The first leaf of the second branch goes, and the next one takes its range.
        (16..20).for_each(|key| drop(keys.remove(&[key])));
        keys.insert(Record::bare(&[16], &[]));
        for key in (4..16).chain(20..32) {
            assert!(keys.remove(&[key]).is_some() && keys.contains_key(&[16]), "{key}");
        }
    }

    proptest! {
        #[test]
        fn keys_match_btreemap_model(
            steps in prop::collection::vec((any::<u8>(), key(), prop::option::of(key())), 1..300),
        ) {
            let (mut keys, mut plain) = (Keys::default(), BTreeMap::<_, Record>::new());
            let mut frozen = (keys.clone(), plain.clone());
            for (step, key, behind) in steps {
                prop_assert_eq!(keys.get(&key), plain.get(&key));
                let within = plain.range(key.clone()..).map(|(_, record)| record);
                let within = within.filter(|r| behind.as_deref().is_none_or(|end| r.key() < end));
                prop_assert!(keys.between(&key, behind.as_deref()).eq(within.clone()));
                prop_assert!(keys.between(&key, behind.as_deref()).rev().eq(within.rev()));
                let record = Record::bare(&key, &[step]);
                match step {
                    0 => keys = of_sorted(plain.values().cloned()),
                    1..8 => frozen = (keys.clone(), plain.clone()),
                    8..14 => {
                        let some = keys.between(&key, None).filter(|it| it.value()[0] % 8 > 0);
                        let some: Vec<_> = some.cloned().collect();
                        keys.remove_all(&some);
                        plain.retain(|_, record| !some.contains(record));
                    }
                    14..90 => prop_assert_eq!(keys.remove(&key), plain.remove(&key)),
                    _ => prop_assert_eq!(keys.insert(record.clone()), plain.insert(key, record)),
                }
                prop_assert_eq!(keys.len(), plain.len());
                prop_assert!(frozen.0.iter().eq(frozen.1.values()));
            }
            let mut visited = Vec::new();
            frozen.0.consume(|record| visited.push(record.clone()));
            prop_assert!(visited.iter().eq(frozen.1.values()));
            for (key, record) in plain {
                prop_assert_eq!(keys.remove(&key), Some(record));
            }
            prop_assert!(keys.root.len() == 0 && keys.get(b"").is_none());
        }
    }
}
