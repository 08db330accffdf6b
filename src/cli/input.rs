//! Files and standard input whose contents are sent to a server.

use super::Failure;
use super::output::progress;
use std::fs::File;
use std::io::{Read, Stdin, stdin};
use std::os::fd::AsFd;
use std::path::Path;

/// The maximum size of a JSON request in bytes, which no server can raise.
pub(super) const JSON_BYTES: u64 = 4 * 1024 * 1024;

/// Returns an error that names its file.
pub(super) fn failure(path: &Path, why: impl std::fmt::Display) -> Failure {
    let name = if path == Path::new("-") { Path::new("standard input") } else { path };
    Failure::new(format!("{}: {why}", name.display()))
}

/// Opens a file, or standard input for `-`.
pub(super) fn open(path: &Path, what: &str) -> Result<File, Failure> {
    let file = match path == Path::new("-") {
        true => standard(what)?.as_fd().try_clone_to_owned().map(File::from),
        false => File::open(path),
    };
    file.map_err(|e| failure(path, e))
}

/// Reads a file or standard input of at most `limit` bytes as text.
pub(super) fn read_text(path: &Path, limit: u64, what: &str) -> Result<String, Failure> {
    let bytes = read(open(path, what)?, limit, what).map_err(|e| failure(path, e.text))?;
    copycat_text::decode(&bytes).map(Into::into).map_err(|e| failure(path, e))
}

/// Reads at most `limit` bytes. A server would refuse more and close the connection while they are
/// sent, which would leave the outcome unknown, so more are refused here.
pub(super) fn read(from: impl Read, limit: u64, what: &str) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    from.take(limit + 1).read_to_end(&mut bytes).map_err(Failure::new)?;
    if bytes.len() as u64 > limit {
        return Err(Failure::new(format!("{what} has at most {limit} bytes; nothing was sent")));
    }
    Ok(bytes)
}

/// Returns standard input, unless it is closed.
pub(super) fn standard(what: &str) -> Result<Stdin, Failure> {
    // Somebody may type, here or for the program before this one.
    progress::end();
    let stdin = stdin();
    if is_closed(&stdin) {
        let text = format!("{what} is missing: standard input is closed; name it, or pipe it in");
        return Err(Failure::with_code(text, 2));
    }
    Ok(stdin)
}

/// Reads standard input like [`read`].
pub(super) fn read_standard(limit: u64, what: &str) -> Result<Vec<u8>, Failure> {
    read(standard(what)?.lock(), limit, what)
}

/// Returns a standard input for another process of this program, which takes it for closed.
pub(super) fn closed() -> std::io::Result<File> {
    File::options().read(true).write(true).open("/dev/null")
}

/// Returns whether standard input was closed when this program began. In that case Rust has opened
/// /dev/null in its place for reading and writing, which no redirection does.
fn is_closed(stdin: &Stdin) -> bool {
    let device = |path: &str| rustix::fs::stat(path).map(|stat| stat.st_rdev);
    let opened =
        rustix::fs::fcntl_getfl(stdin).is_ok_and(|flags| flags.contains(rustix::fs::OFlags::RDWR));
    opened && rustix::fs::fstat(stdin).ok().map(|stat| stat.st_rdev) == device("/dev/null").ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_input_is_refused() {
        assert_eq!(read(&b"abc"[..], 3, "a value").expect("it fits"), b"abc");
        let failure = read(std::io::repeat(0), 3, "a value").expect_err("too long");
        assert_eq!(failure.text, "a value has at most 3 bytes; nothing was sent");
        assert_eq!(failure.code, 1);
    }
}
