//! The latest changes of keys.

pub(super) mod chunks;
pub(crate) mod log;
pub(crate) mod stubs;
pub(super) mod touches;
