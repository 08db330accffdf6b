//! The main promises, on real processes. These tests need no tool and no privilege, so `cargo test`
//! runs them. `tests/cluster` has the thorough ones.
#![cfg(unix)]
// Clippy's exceptions for tests do not cover the helpers beside them.
#![allow(clippy::unwrap_used)]

mod coordination;
mod failures;
mod first_steps;
mod formats;
mod restore;
