//! The seam between a server and its runtime.
//!
//! Clients, name lookups and blocking work run on async-std. A server's own tasks run on the event
//! loops of this crate. The reactor of async-std needs six system calls for each turn and one more
//! for each request, and its thread wakes ten times after each event. A loop here needs one call
//! for each turn, and sleeps until there is something to do.
//!
//! All futures of this crate work on any executor, and those of async-std work on a loop.

mod event_loop;
mod line;
pub mod queue;
mod socket;
mod task;
#[cfg(test)]
mod tests;
mod time;

pub use async_std::task::{block_on, spawn_blocking};
pub use event_loop::{is_on_loop, start};
pub use futures_lite::future::yield_now;
pub use socket::{Listener, Socket};
pub use task::{JoinHandle, compute, in_line, spawn, spread};
pub use time::{TimedOut, io_timeout, sleep, timeout};
