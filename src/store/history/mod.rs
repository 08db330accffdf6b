//! The recent past of keys: their latest changes and removals.

pub(super) mod changes;
pub(super) mod removed;
