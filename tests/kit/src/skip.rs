//! Tests that cannot run on this machine.

use std::io::{Write, stderr};

/// Reports that the calling test cannot run here. `make test` lists these lines at its end.
///
/// # Panics
///
/// If `CI` is set: there, every test must run.
pub fn skip(reason: &str) {
    let line = format!("skipped: {}: {reason}\n", std::thread::current().name().unwrap_or("?"));
    // The test harness would swallow the output of `eprintln!`, because the test passes.
    stderr().write_all(line.as_bytes()).expect("standard error is open");
    let is_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty());
    assert!(!is_ci, "CI is set, so nothing may be skipped");
}
