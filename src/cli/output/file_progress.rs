//! The progress through a large file.

use bytesize::ByteSize;
use std::io::{self, Read};
use std::time::{Duration, Instant};

/// The size in bytes from which the progress through a file is reported.
pub(in crate::cli) const LARGE: u64 = 64 << 20;
/// The least time between two such reports.
const PAUSE: Duration = Duration::from_secs(2);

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
