//! The storage through its public interface: on a real directory, in memory, and on a simulated
//! disk with power cuts and damage.
// Tests panic on failure, and their numbers are small enough for these casts.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    clippy::print_stderr,
    clippy::cast_possible_truncation,
    unreachable_pub
)]

mod cache;
mod common;
mod contract;
mod crash;
mod crash_settled;
mod damage;
mod damage_settled;
mod faults;
mod give_up;
mod missing;
mod settled;
