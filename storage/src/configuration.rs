//! The configuration file: bytes from the engine, checked and replaced as a whole.
//!
//! | at | size | field |
//! |---|---|---|
//! | 0 | 8 | magic `CCATCONF` |
//! | 8 | 2 | format version |
//! | 10 | 2 | 0 |
//! | 12 | 4 | CRC32C of the whole file, with this field 0 |
//! | 16 | 8 | bytes of data |
//! | 24 | n | data |

use std::io;

use crate::bytes::{put, u16_at, u32_at, u64_at};
use crate::disk::Disk;
use crate::error::{Corrupt, OpenError};
use crate::log::compaction::remove_leftover;

/// Name of the configuration file.
pub(crate) const NAME: &str = "configuration";
/// Name of the new file while it is being written; meaningless after a crash.
pub(crate) const TEMPORARY: &str = "configuration.tmp";

const HEADER: usize = 24;
const MAGIC: &[u8; 8] = b"CCATCONF";
const FORMAT: u16 = 1;

/// Durably replaces the file: writes a temporary file, flushes it, renames it, and syncs the
/// directory. The inner result says whether the file was replaced. If not, the old file is still
/// there and the caller may retry, since each attempt writes a new file from the beginning.
///
/// # Errors
/// Fails if the directory could not be synced, which may affect the names of other files too.
pub(crate) fn save(disk: &dyn Disk, data: &[u8]) -> io::Result<io::Result<()>> {
    match replace(disk, data) {
        Ok(()) => disk.sync_dir().map(Ok),
        Err(error) => Ok(Err(error)),
    }
}

fn replace(disk: &dyn Disk, data: &[u8]) -> io::Result<()> {
    remove_leftover(disk, TEMPORARY)?;
    let mut bytes = vec![0; HEADER + data.len()];
    put(&mut bytes, 0, MAGIC);
    put(&mut bytes, 8, &FORMAT.to_le_bytes());
    put(&mut bytes, 16, &(data.len() as u64).to_le_bytes());
    put(&mut bytes, HEADER, data);
    let crc = crc32c::crc32c(&bytes);
    put(&mut bytes, 12, &crc.to_le_bytes());
    let mut file = disk.create(TEMPORARY, bytes.len() as u64)?;
    file.write(0, &bytes);
    file.flusher(0..bytes.len() as u64).run()?;
    disk.rename(TEMPORARY, NAME)
}

/// Returns the data of the file, and the reason if the file exists but has no usable data. That is
/// not an error, because the file only caches what the log and the snapshot say.
///
/// # Errors
/// Fails if the file has a later format version.
pub(crate) fn read_cache(
    disk: &dyn Disk,
    names: &[String],
) -> Result<(Vec<u8>, Option<String>), OpenError> {
    match read(disk, names) {
        Ok(data) => Ok((data, None)),
        Err(OpenError::Corrupt(damage)) => Ok((Vec::new(), Some(damage.to_string()))),
        Err(OpenError::Io { source, .. }) => {
            Ok((Vec::new(), Some(format!("{NAME} cannot be read: {source}"))))
        }
        Err(error) => Err(error),
    }
}

/// Returns the data of the file, empty if there is none.
pub(crate) fn read(disk: &dyn Disk, names: &[String]) -> Result<Vec<u8>, OpenError> {
    if !names.iter().any(|name| name == NAME) {
        return Ok(Vec::new());
    }
    let file = disk.open(NAME).map_err(|source| OpenError::open(NAME, source))?;
    decode(file.bytes())
}

fn decode(bytes: &[u8]) -> Result<Vec<u8>, OpenError> {
    let corrupt =
        |reason| OpenError::Corrupt(Corrupt { file: NAME.to_owned(), offset: 0, index: 0, reason });
    if bytes.len() < HEADER || bytes[..8] != MAGIC[..] {
        return Err(corrupt("not a configuration"));
    }
    let mut copy = bytes.to_vec();
    put(&mut copy, 12, &[0; 4]);
    if u32_at(bytes, 12) != crc32c::crc32c(&copy) {
        return Err(corrupt("wrong checksum"));
    }
    let format = u16_at(bytes, 8);
    if format > FORMAT {
        return Err(OpenError::FutureFormat {
            file: NAME.to_owned(),
            found: format,
            known: FORMAT,
        });
    }
    if u64_at(bytes, 16) != (bytes.len() - HEADER) as u64 {
        return Err(corrupt("wrong length"));
    }
    Ok(bytes[HEADER..].to_vec())
}
