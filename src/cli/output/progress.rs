//! A spinner for commands that turn out to take long, and have no progress bar of their own.

use indicatif::{ProgressBar, ProgressStyle};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// The time after which the spinner appears, and that between two of its pictures.
const DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(100);

static SPINNER: Mutex<Option<ProgressBar>> = Mutex::new(None);

fn spinner() -> MutexGuard<'static, Option<ProgressBar>> {
    SPINNER.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Shows a spinner on standard error after a second, if that is a terminal, until [`end`].
pub(in crate::cli) fn begin(text: &'static str) {
    let Ok(style) = ProgressStyle::with_template("{spinner} {msg}, {elapsed}") else { return };
    *spinner() = Some(ProgressBar::new_spinner().with_style(style).with_message(text));
    thread::spawn(|| {
        thread::sleep(DELAY);
        while spinner().as_ref().map(|bar| bar.inc(1)).is_some() {
            thread::sleep(TICK);
        }
    });
}

/// Removes the spinner while something else is written.
pub(in crate::cli) fn aside<T>(write: impl FnOnce() -> T) -> T {
    match spinner().as_ref().filter(|bar| bar.position() > 0) {
        Some(shown) => shown.suspend(write),
        None => write(),
    }
}

/// Removes the spinner for good.
pub(in crate::cli) fn end() {
    if let Some(bar) = spinner().take() {
        bar.finish_and_clear();
    }
}
