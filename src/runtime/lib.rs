//! The facade through which a server uses async-std, so that one crate knows the runtime.
//!
//! Tasks, sockets and timers are those of async-std. This crate adds what its executor lacks: a
//! task that moves many bytes lets the others run, and connections share a [`budget`] of memory.
//! It also reads the system's [`clock`]s and limits of [`memory`].
//!
//! The [`meter`] counts the requests of all ports. This crate knows no engine, store or front end.

pub mod budget;
pub mod clock;
pub mod connection_memory;
pub mod dns;
mod fairness;
pub mod memory;
pub mod meter;
pub mod platform;
pub mod process;
pub mod requests;
pub mod samples;
mod socket;
mod task;
#[cfg(test)]
mod tests;

pub use async_std::future::timeout;
pub use async_std::io::timeout as io_timeout;
pub use async_std::task::{JoinHandle, block_on, sleep, yield_now};
pub use fairness::in_line;
pub use socket::{Listener, Socket};
pub use task::{
    compute, compute_for_stranger, read_disk, scan, small_thread, spawn, spawn_blocking, start,
    wait_for,
};

/// The number of lines of the log and the audit log that this process could not write.
pub static DROPPED_LINES: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(0);
