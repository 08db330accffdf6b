//! The library as programs use it: servers inside another program, the native client and the
//! examples.
//!
//! There is a single binary, because each one has to build whole servers of several state machines.

#![allow(clippy::unwrap_used, clippy::print_stdout, clippy::print_stderr, missing_docs)]

mod client;
mod embedded;
mod examples;
mod futures;

use copycat_testkit::cpu_share::{Turn, turn};
