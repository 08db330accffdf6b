//! The number of executor threads of the servers that a test starts.
//!
//! A server takes one thread on two cores, and up to four on larger machines. So that every machine
//! tests both, half of the tests get one, and the others four. The choice follows from the name of
//! the test, so it is the same in each run.

use std::{env, thread};

const VARIABLE: &str = "ASYNC_STD_THREAD_COUNT";

/// Returns the variable for a program that the current test starts. There is none if it is set
/// already, or outside of a test's own thread, as in a benchmark.
pub fn executor_threads() -> Option<(&'static str, &'static str)> {
    let current = thread::current();
    let test = current.name().filter(|name| name.contains("::"))?;
    env::var_os(VARIABLE).is_none().then(|| (VARIABLE, count_for(test)))
}

fn count_for(test: &str) -> &'static str {
    let sum: u32 = test.bytes().map(u32::from).sum();
    if sum.is_multiple_of(2) { "1" } else { "4" }
}
