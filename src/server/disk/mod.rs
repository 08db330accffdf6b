//! A server's disk: opening it, and the threads that write to it.

pub(super) mod cache;
pub(super) mod durability;
pub(super) mod flusher;
pub(super) mod maintenance;
pub(super) mod open;
pub(super) mod stamp;
pub(super) mod worker;
