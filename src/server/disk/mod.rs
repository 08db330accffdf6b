//! A server's disk: opening it, and the threads that write to it.

pub(super) mod flusher;
pub(super) mod maintenance;
pub(super) mod open;
mod pace;
pub(super) mod worker;
