//! Standard output and standard error. Everything that the command line writes goes through this
//! module, and nothing here panics if the other end is gone or full. Control characters are escaped
//! in all lines, and in any bytes for a terminal.

use super::progress;
use super::spool::Spool;
use crate::cli::Failure;
use copycat_text::escape;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// True if output goes through the two spools.
static IS_SPOOLED: AtomicBool = AtomicBool::new(false);
static STDOUT: Spool = Spool::new(write_stdout);
static STDERR: Spool = Spool::new(write_stderr);

/// Exit code: the output cannot be written, for example because a disk is full (`EX_IOERR` of
/// `sysexits.h`).
pub(in crate::cli) const UNWRITABLE: u8 = 74;
/// Exit code: nobody reads the output any more. It is 128 plus the number of SIGPIPE, as in a
/// shell.
pub(in crate::cli) const UNREAD: u8 = 141;

/// Returns the failure for an error of standard output. A reader that has read enough is no error,
/// so its failure has no text.
pub(in crate::cli) fn failed(e: &io::Error) -> Failure {
    match e.kind() {
        ErrorKind::BrokenPipe => Failure::with_code("", UNREAD),
        _ => Failure::with_code(format!("standard output: {e}"), UNWRITABLE),
    }
}

/// Writes bytes unchanged, unless they go to a terminal.
pub(in crate::cli) fn raw(bytes: &[u8]) -> Result<(), Failure> {
    if io::stdout().is_terminal() { emit(escape::lines(bytes).as_bytes()) } else { emit(bytes) }
}

fn escaped_line(text: impl Display) -> String {
    escape::lines(text.to_string().as_bytes()) + "\n"
}

fn emit(bytes: &[u8]) -> Result<(), Failure> {
    if IS_SPOOLED.load(Relaxed) {
        STDOUT.push(bytes);
        return Ok(());
    }
    // A reader such as a pager may use the terminal from now on.
    if !io::stdout().is_terminal() || !bytes.ends_with(b"\n") {
        progress::end();
    }
    progress::aside(|| write_stdout(bytes)).map_err(|e| failed(&e))
}

/// Returns standard output for the bytes of a file. Fails on a terminal, where nobody wants them.
pub(in crate::cli) fn file() -> Result<File, Failure> {
    let out = io::stdout();
    if out.is_terminal() {
        return Err(Failure::with_code(
            "the file's bytes would go to the terminal: redirect them, or name a file",
            2,
        ));
    }
    out.as_fd().try_clone_to_owned().map(File::from).map_err(|e| failed(&e))
}

/// Works like [`raw`], and ends the line on a terminal.
pub(in crate::cli) fn value(bytes: &[u8]) -> Result<(), Failure> {
    raw(bytes)?;
    if io::stdout().is_terminal() && !bytes.ends_with(b"\n") { raw(b"\n") } else { Ok(()) }
}

/// Writes one or more lines.
pub(in crate::cli) fn line(text: impl Display) -> Result<(), Failure> {
    emit(escaped_line(text).as_bytes())
}

/// Writes one or more lines. On a terminal, they replace what was there.
pub(in crate::cli) fn screen(text: impl Display) -> Result<(), Failure> {
    // Cursor to the top left, and erase from there.
    let clear = if io::stdout().is_terminal() { "\x1b[H\x1b[J" } else { "" };
    emit(format!("{clear}{}", escaped_line(text)).as_bytes())
}

/// Handles the result of printing what a change has done. If that cannot be written, the failure
/// says that the command was carried out.
pub(in crate::cli) fn of_change(written: Result<(), Failure>) -> Result<(), Failure> {
    written.map_err(|failure| match failure.code {
        UNWRITABLE => {
            Failure::with_code(format!("{}; the command was carried out", failure.text), UNWRITABLE)
        }
        _ => failure,
    })
}

/// Writes a line to standard error, if possible.
pub(in crate::cli) fn note(text: impl Display) {
    let line = escaped_line(text);
    if IS_SPOOLED.load(Relaxed) {
        STDERR.push(line.as_bytes());
        // The note of a server may be its last act.
        STDERR.drain();
    } else {
        let _ = progress::aside(|| write_stderr(line.as_bytes()));
    }
}

/// Writes to standard output, however long that takes.
pub(in crate::cli) fn write_stdout(bytes: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush())
}

/// Writes to standard error, however long that takes.
pub(super) fn write_stderr(bytes: &[u8]) -> io::Result<()> {
    io::stderr().lock().write_all(bytes)
}

/// Keeps [`raw`] and [`note`] from blocking for the rest of the process, which is a server.
pub(super) fn spool() {
    IS_SPOOLED.store(true, Relaxed);
}

/// Waits briefly for the last lines of a server's standard output.
pub(super) fn drain() {
    STDOUT.drain();
}

/// Returns the height of standard output, if that is a terminal.
pub(in crate::cli) fn terminal_rows() -> Option<u64> {
    let rows = rustix::termios::tcgetwinsize(io::stdout()).ok()?.ws_row;
    Some(if rows == 0 { 24 } else { rows.into() })
}

/// Returns whether somebody types commands and reads what they print.
pub(in crate::cli) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

/// Returns whether standard error is a terminal. It is not any more when the terminal was closed.
pub(in crate::cli) fn is_on_terminal() -> bool {
    io::stderr().is_terminal()
}

/// Returns whether standard error is a terminal in whose foreground this process runs.
pub(in crate::cli) fn is_in_foreground() -> bool {
    rustix::termios::tcgetpgrp(io::stderr()).is_ok_and(|group| group == rustix::process::getpgrp())
}

/// Returns whether standard error is a terminal that shows colours (<https://no-color.org>).
pub(in crate::cli) fn has_colours() -> bool {
    io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::path::{Path, PathBuf};

    fn sources(directory: &Path, to: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(directory).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() { sources(&path, to) } else { to.push(path) }
        }
    }

    /// The lints `print_stdout` and `print_stderr` forbid the macros. This test forbids the
    /// streams.
    #[test]
    fn nothing_else_writes_to_the_standard_streams() {
        let mut files = Vec::new();
        sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/cli"), &mut files);
        assert!(files.len() > 20, "{files:?}");
        for file in files.iter().filter(|file| !file.ends_with("out.rs")) {
            let text = fs::read_to_string(file).expect("a source");
            for word in ["io::stdout", "io::stderr", "println!", "print!", "clippy::print"] {
                assert!(!text.contains(word), "{}: {word}", file.display());
            }
        }
    }

    #[test]
    fn broken_pipe_is_silent_and_write_error_mentions_completed_change() {
        let gone = of_change(Err(failed(&ErrorKind::BrokenPipe.into()))).expect_err("an error");
        assert_eq!((gone.text.as_str(), gone.code), ("", 141));
        let full = failed(&ErrorKind::StorageFull.into());
        assert!(full.text.starts_with("standard output: ") && full.code == 74, "{}", full.text);
        let full = of_change(Err(full)).expect_err("an error");
        assert!(full.text.ends_with("; the command was carried out"), "{}", full.text);
    }
}
