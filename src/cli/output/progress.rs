//! The progress of commands that turn out to take long, and have no progress bar of their own.

use bytesize::ByteSize;
use indicatif::{ProgressBar, ProgressStyle};
use std::io::{self, Read};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The time after which the spinner appears, and that between two of its pictures.
const DELAY: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(100);

/// The size in bytes from which the progress through a file is reported.
pub(in crate::cli) const LARGE: u64 = 64 << 20;
/// The least time between two such reports.
const PAUSE: Duration = Duration::from_secs(2);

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

/// A reader that reports its progress through many bytes, also if standard error is a log.
pub(in crate::cli) struct Counted<R> {
    from: R,
    work: String,
    /// The bytes that were read, and all of them.
    done: u64,
    all: Option<u64>,
    /// The bytes and the time from which the next report is due.
    due: (u64, Instant),
}

impl<R> Counted<R> {
    pub(in crate::cli) fn new(from: R, work: String, all: Option<u64>) -> Self {
        Self { from, work, done: 0, all, due: (LARGE, Instant::now()) }
    }
}

impl<R: Read> Read for Counted<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.from.read(buffer)?;
        self.done += read as u64;
        if self.done >= self.due.0 && Instant::now() >= self.due.1 {
            self.due = (self.done + LARGE, Instant::now() + PAUSE);
            let all = self.all.map(|all| format!(" of {}", ByteSize(all))).unwrap_or_default();
            super::out::note(format_args!("{}: {}{all}", self.work, ByteSize(self.done)));
        }
        Ok(read)
    }
}
