//! The checks of a request that need no state, in the order in which etcd reports their errors.

use super::{Error, Keys, Operation, Put, Range};
use crate::store::limits::KEY_BYTES;
use std::collections::BTreeSet;

/// The maximum length of a list in a transaction. A nested one gets what its parent leaves.
const OPERATIONS: usize = 128;
/// The maximum number of transactions within each other, which the log's decoder can follow.
const DEPTH: usize = 64;
/// The maximum number of operations and comparisons at all levels together.
const PARTS: usize = 8192;

fn require(holds: bool, error: Error) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(error) }
}

/// The keys that a branch may put and delete.
#[derive(Default)]
struct Writes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Vec<&'a Keys>,
}

impl<'a> Writes<'a> {
    /// Collects the writes, unless they overlap. Like etcd, this overlooks a delete without an
    /// upper bound, and a nested delete that follows a nested put.
    fn of(branch: &'a [Operation]) -> Result<Self, Error> {
        let mut all = Self::default();
        let mut own = BTreeSet::new();
        for operation in branch {
            match operation {
                Operation::Put(put) => require(own.insert(&put.key[..]), Error::DuplicateKey)?,
                Operation::Delete { keys, .. } => all.deletes.push(keys),
                Operation::Range(_) | Operation::Txn { .. } => {}
            }
        }
        for operation in branch {
            if let Operation::Txn { success, failure, .. } = operation {
                let mut either = Self::of(success)?;
                let other = Self::of(failure)?;
                either.puts.extend(other.puts);
                all.add_puts(either.puts)?;
                all.deletes.extend(either.deletes.into_iter().chain(other.deletes));
            }
        }
        all.add_puts(own).map(|()| all)
    }

    fn add_puts(&mut self, puts: BTreeSet<&'a [u8]>) -> Result<(), Error> {
        let is_deleted = self.deletes.iter().any(|Keys { key, range_end }| match &range_end[..] {
            [] => puts.contains(&key[..]),
            end => puts.range(&key[..]..).next().is_some_and(|&put| put < end),
        });
        let is_new = !is_deleted && puts.into_iter().all(|key| self.puts.insert(key));
        require(is_new, Error::DuplicateKey)
    }
}

impl Operation {
    /// Checks the operation's form and size.
    ///
    /// # Errors
    /// Returns the error that etcd gives for it, or the limit that it exceeds.
    pub fn validate(&self) -> Result<(), Error> {
        self.check_form(OPERATIONS, DEPTH, &mut 0)?;
        if let Self::Txn { success, failure, .. } = self {
            Writes::of(success)?;
            Writes::of(failure)?;
        }
        Ok(())
    }

    fn check_form(&self, most: usize, depth: usize, parts: &mut usize) -> Result<(), Error> {
        match self {
            Self::Range(Range { keys, .. }) | Self::Delete { keys, .. } => {
                require(!keys.key.is_empty(), Error::EmptyKey)
            }
            Self::Put(Put { key, value, lease, ignore_value, ignore_lease, .. }) => {
                require(!key.is_empty(), Error::EmptyKey)?;
                require(!ignore_value || value.is_empty(), Error::ValueProvided)?;
                require(!ignore_lease || *lease == 0, Error::LeaseProvided)?;
                require(key.len() <= KEY_BYTES, Error::KeyTooLong)
            }
            Self::Txn { compare, success, failure } => {
                let longest = compare.len().max(success.len()).max(failure.len());
                *parts += compare.len() + success.len() + failure.len();
                require(longest <= most && depth > 0 && *parts <= PARTS, Error::TooManyOperations)?;
                require(compare.iter().all(|it| !it.keys.key.is_empty()), Error::EmptyKey)?;
                let mut nested = success.iter().chain(failure);
                nested.try_for_each(|it| it.check_form(most - longest, depth - 1, parts))
            }
        }
    }

    /// Visits this operation and those in all of its branches, in the order in which they stand.
    pub fn visit<'a>(&'a self, visit: &mut impl FnMut(&'a Self)) {
        visit(self);
        if let Self::Txn { success, failure, .. } = self {
            success.iter().chain(failure).for_each(|it| it.visit(visit));
        }
    }

    /// Returns whether no branch has a put or a delete.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        let mut writes = false;
        self.visit(&mut |it| writes |= matches!(it, Self::Put(_) | Self::Delete { .. }));
        !writes
    }
}
