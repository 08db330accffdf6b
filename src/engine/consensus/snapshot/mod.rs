//! Snapshots and compaction: taking, sending, installing and loading them.

pub(super) mod background;
mod backlog;
mod compacting;
pub(super) mod damage;
mod erasure;
mod first;
pub(super) mod installing;
pub(super) mod laggards;
pub(super) mod loading;
pub(super) mod work;
