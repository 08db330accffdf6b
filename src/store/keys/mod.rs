//! Keys: their records, the tree that orders them, and their reads and writes.

pub(super) mod batches;
pub(crate) mod conditions;
pub(super) mod defrag;
pub(super) mod folders;
mod import;
pub(super) mod list;
pub(super) mod puts;
mod queues;
pub(super) mod record;
mod rehearsal;
mod removals;
pub(super) mod returning;
pub(super) mod sizes;
pub(super) mod transaction;
pub(super) mod tree;
mod types;
pub(super) mod updates;
pub(crate) mod whole;
pub(super) mod writes;
