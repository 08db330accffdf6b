//! Snapshots and compaction: taking, sending, installing and loading them.

pub(super) mod background;
mod backlog;
mod compacting;
mod erasure;
mod first;
pub(super) mod installing;
pub(super) mod laggards;
pub(super) mod loading;
pub(super) mod work;
