//! Writes that are verified by a checksum of the stored bytes, since those may be encrypted.

use super::name::encryption_mark;
use super::{Archive, Overview};
use std::cell::Cell;
use std::fmt::Debug;
use std::io::{self, Read};

/// The beginning of an encrypted file.
const ENCRYPTED: &[u8] = b"age-encryption.org/";

/// The encryption of a stream, or its decryption.
pub trait Cipher: Debug + Send + Sync {
    /// Returns a reader of the result.
    fn apply<'a>(&self, from: Box<dyn Read + 'a>) -> io::Result<Box<dyn Read + 'a>>;
}

/// Returns whether a stream is encrypted, and the whole stream.
pub fn is_encrypted<'a>(mut from: impl Read + 'a) -> io::Result<(bool, Box<dyn Read + 'a>)> {
    let mut first = Vec::new();
    from.by_ref().take(ENCRYPTED.len() as u64).read_to_end(&mut first)?;
    Ok((first == ENCRYPTED, Box::new(io::Cursor::new(first).chain(from))))
}

/// A reader that keeps the CRC32C of all that it has read.
struct Summing<'a>(Box<dyn Read + 'a>, &'a Cell<u32>);

impl Read for Summing<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        self.1.set(crc32c::crc32c_append(self.1.get(), &buffer[..length]));
        Ok(length)
    }
}

pub(super) fn checksum(from: impl Read) -> io::Result<u32> {
    let sum = Cell::new(0);
    let mut from = io::BufReader::with_capacity(1 << 18, Summing(Box::new(from), &sum));
    io::copy(&mut from, &mut io::sink())?;
    Ok(sum.get())
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the target is encrypted, so nothing is written there in clear text: give this server \
     --backup-recipient, or another target"
)]
struct Leak;

/// Returns whether an error is the refusal to write clear text to an encrypted target.
#[must_use]
pub fn is_leak(error: &io::Error) -> bool {
    matches!(error.get_ref(), Some(cause) if cause.is::<Leak>())
}

impl Archive {
    /// Marks the target as encrypted, if this member encrypts. Otherwise it fails at such a target,
    /// since its flag was probably forgotten.
    pub(super) fn agree_on_encryption(
        &self,
        overview: &Overview,
        cluster: u128,
        now_ms: u64,
    ) -> io::Result<()> {
        match (&self.cipher, overview.is_encrypted) {
            (None, true) => Err(io::Error::new(io::ErrorKind::InvalidInput, Leak)),
            // A target that refuses this takes no pieces either, and their failure is reported.
            (Some(_), false) => self.write_empty(&encryption_mark(cluster, now_ms)).or(Ok(())),
            _ => Ok(()),
        }
    }

    /// Fails if it would write clear text beside encrypted files. A target that refuses to be
    /// listed still takes backups.
    pub fn require_no_leak(&self) -> io::Result<()> {
        match self.cipher.is_none().then(|| self.overview()) {
            Some(Ok(overview)) => self.agree_on_encryption(&overview, 0, 0),
            Some(Err(e)) if super::is_outage(&e) => Err(e),
            _ => Ok(()),
        }
    }

    /// Stores a file whose name says it all.
    pub(super) fn write_empty(&self, file: &str) -> io::Result<()> {
        self.write_checked(file, &mut io::empty(), &|_| Ok(())).map(drop)
    }

    /// Stores a file, encrypted if all are, and keeps it only if it reads back the same and
    /// `verified` accepts its checksum. Returns its size in bytes.
    pub(super) fn write_checked(
        &self,
        file: &str,
        from: &mut dyn Read,
        verified: &dyn Fn(u32) -> io::Result<()>,
    ) -> io::Result<u64> {
        let sum = Cell::new(0);
        let from = match &self.cipher {
            Some(cipher) => cipher.apply(Box::new(from))?,
            None => Box::new(from),
        };
        let verify = |stored: &mut dyn Read| match checksum(stored)? == sum.get() {
            true => verified(sum.get()),
            false => Err(io::Error::other("verification failed: it reads back differently")),
        };
        self.medium.write(file, &mut Summing(from, &sum), self.at_most, &verify)
    }
}
