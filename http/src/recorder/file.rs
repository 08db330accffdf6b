//! The file that keeps the tape over a restart: one line of JSON for each record.
//!
//! Lines are appended and never flushed. The file is replaced when it has grown by [`GROWTH`], so
//! it is at most that much larger than the tape. No error here affects the server.

use super::tape::{BYTES, Line, Record, Tape};
use copycat_runtime as runtime;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Number of appended bytes after which the file is replaced.
const GROWTH: usize = 1024 * 1024;
/// Number of records that may wait for a slow disk.
const WAITING: usize = 16;

/// Returns the records of a file up to the first damaged one.
pub(super) fn read(path: &Path) -> impl Iterator<Item = Record> + use<> {
    let lines = |file: File| BufReader::new(file.take((BYTES + 2 * GROWTH) as u64)).lines();
    let lines = File::open(path).into_iter().flat_map(lines);
    lines.map_while(|line| serde_json::from_str(&line.ok()?).ok())
}

enum Job {
    Append(Line),
    Replace(Vec<Line>),
}

impl Job {
    /// Writes, and returns the file for the next line.
    fn run(self, file: Option<File>, [path, next]: &[PathBuf; 2]) -> io::Result<File> {
        match self {
            Self::Append(line) => {
                let mut file = file.ok_or(io::ErrorKind::NotFound)?;
                file.write_all(&line.text).map(|()| file)
            }
            Self::Replace(lines) => {
                // A new file is no link that somebody else has placed there.
                let _ = fs::remove_file(next);
                let mut file =
                    OpenOptions::new().write(true).create_new(true).mode(0o600).open(next)?;
                lines.iter().try_for_each(|line| file.write_all(&line.text))?;
                fs::rename(next, path).map(|()| file)
            }
        }
    }
}

/// A writer that never waits for the disk: a hung disk is worth recording.
pub(super) struct Writer {
    jobs: async_channel::Sender<Job>,
    /// Number of bytes that may still be appended; 0 if the file lacks a record.
    bytes_left: usize,
}

impl Writer {
    pub(super) fn new(paths: [PathBuf; 2]) -> Self {
        let (jobs, waiting) = async_channel::bounded::<Job>(WAITING);
        runtime::spawn_blocking(move || {
            let mut file = None;
            // The directory may belong to another server once this one has stopped.
            while let Ok(job) = waiting.recv_blocking()
                && !waiting.is_closed()
            {
                file = job.run(file, &paths).inspect_err(|e| tracing::debug!("history: {e}")).ok();
            }
        });
        Self { jobs, bytes_left: 0 }
    }

    /// Writes the last line of the tape, unless the disk is full: its reserve is for the log.
    pub(super) fn write(&mut self, line: Line, tape: &Tape, is_full: bool) {
        let (job, bytes_left) = match self.bytes_left.checked_sub(line.text.len()) {
            Some(bytes_left) => (Job::Append(line), bytes_left),
            None => (Job::Replace(tape.lines()), GROWTH),
        };
        self.bytes_left = if !is_full && self.jobs.try_send(job).is_ok() { bytes_left } else { 0 };
    }
}
