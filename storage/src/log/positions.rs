//! The positions of a segment's entries.

use crate::bytes::{at, narrow};
use crate::log::sparse::Sparse;
use crate::log::table::Table;

/// Positions of a segment's entries. Clones share a table.
#[derive(Clone, Debug)]
pub(crate) enum Positions {
    /// In memory, one offset per entry.
    Offsets(Vec<u32>),
    /// In the table at the end of the file.
    Table(Table),
    /// In the table of a segment with holes.
    Sparse(Sparse),
}

impl Positions {
    /// Returns the runs of equal terms from the segment's table, or none while it has no table.
    pub(super) fn runs(&self) -> &[(u64, u64)] {
        match self {
            Positions::Offsets(_) => &[],
            Positions::Table(table) => &table.runs,
            Positions::Sparse(table) => &table.runs,
        }
    }

    /// Returns the position of the entry at an index of a segment that begins with `first`.
    pub(super) fn position(&self, first: u64, index: u64) -> Option<usize> {
        match self {
            Positions::Sparse(table) => table.position(index).map(at),
            _ => usize::try_from(index.checked_sub(first)?).ok(),
        }
    }

    /// Returns the offset of the entry at a position.
    pub(super) fn offset(&self, position: usize) -> Option<u32> {
        match self {
            Positions::Offsets(offsets) => offsets.get(position).copied(),
            Positions::Table(table) => {
                (position < at(table.count)).then(|| table.offset(narrow(position)))
            }
            Positions::Sparse(table) => {
                (position < at(table.count)).then(|| table.offset(narrow(position)))
            }
        }
    }
}
