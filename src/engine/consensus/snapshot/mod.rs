//! Snapshots and compaction: taking, sending, installing and loading them.

pub(super) mod background;
mod backlog;
mod compacting;
pub(super) mod damage;
mod erasure;
pub(super) mod installing;
pub(super) mod laggards;
pub(super) mod loading;
pub(super) mod work;
