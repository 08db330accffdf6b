//! A server's disk: opening it, and the threads that write to it.
//!
//! The `flusher` waits for fsyncs and the `worker` writes snapshots and compacts, so that the
//! driver does neither. Both return their results through the driver's inbox, and never touch the
//! engine.

pub(super) mod flusher;
pub(super) mod maintenance;
pub(super) mod open;
mod throttle;
pub(super) mod worker;
