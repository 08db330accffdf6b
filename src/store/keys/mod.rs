//! Keys: their records, the tree that orders them, and their reads and writes.

pub(crate) mod batches;
pub(crate) mod folders;
pub(crate) mod list;
mod media_types;
mod queues;
pub(crate) mod range_budget;
pub(crate) mod record;
pub(crate) mod sizes;
pub(crate) mod tree;
