//! Shares of the machine, for tests of real servers that run side by side: elections and sessions
//! need some of its time.

use std::sync::{Condvar, Mutex, PoisonError};

/// Number of shares of the machine that tests take, so that they do not starve each other.
const SHARES: usize = 8;
static FREE: Mutex<usize> = Mutex::new(SHARES);
static RETURNED: Condvar = Condvar::new();

/// A test's share of the machine. It is returned when this is dropped.
pub struct Turn(usize);

impl Turn {
    fn take(shares: usize) -> Self {
        let free = FREE.lock().unwrap_or_else(PoisonError::into_inner);
        let mut free = RETURNED
            .wait_while(free, |free| *free < shares)
            .unwrap_or_else(PoisonError::into_inner);
        *free -= shares;
        Self(shares)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        *FREE.lock().unwrap_or_else(PoisonError::into_inner) += self.0;
        RETURNED.notify_all();
    }
}

/// Waits for a quarter of the machine: for a cluster under some load.
pub fn turn() -> Turn {
    Turn::take(SHARES / 4)
}

/// Waits for the whole machine: for tests that measure, or that depend on elections being quick.
pub fn alone() -> Turn {
    Turn::take(SHARES)
}

/// Waits for an eighth of the machine: for tests that mostly wait.
pub fn beside() -> Turn {
    Turn::take(1)
}
