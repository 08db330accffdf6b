//! An input that is read again after it has been validated.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use tempfile::SpooledTempFile;

/// The size in bytes from which the copy of a pipe moves from memory into a file without a name.
const IN_MEMORY: usize = 1 << 20;
/// The same without a writable temporary directory, as in a read-only container. More is an error.
const WITHOUT_DIRECTORY: usize = 1 << 30;

pub(super) trait Rewindable: Read + Seek {}

impl<T: Read + Seek> Rewindable for T {}

pub(super) enum Source {
    File { file: File, start: u64 },
    Pipe { pipe: File, copy: SpooledTempFile },
}

impl Source {
    pub(super) fn new(mut file: File) -> io::Result<Self> {
        if file.metadata()?.is_file() {
            return Ok(Self::File { start: file.stream_position()?, file });
        }
        let bytes = if tempfile::tempfile().is_ok() { IN_MEMORY } else { WITHOUT_DIRECTORY };
        Ok(Self::Pipe { pipe: file, copy: SpooledTempFile::new(bytes) })
    }

    /// Returns the bytes that have been read, and their number.
    pub(super) fn again(self) -> io::Result<(Box<dyn Rewindable>, u64)> {
        match self {
            Self::File { file, start } => rewound(file, start),
            Self::Pipe { copy, .. } => rewound(copy, 0),
        }
    }
}

fn rewound(
    mut from: impl Rewindable + 'static,
    start: u64,
) -> io::Result<(Box<dyn Rewindable>, u64)> {
    let size = from.stream_position()?.saturating_sub(start);
    from.seek(SeekFrom::Start(start))?;
    Ok((Box::new(from.take(size)), size))
}

impl Read for Source {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::File { file, .. } => file.read(to),
            Self::Pipe { pipe, copy } => {
                let length = pipe.read(to)?;
                copy.write_all(&to[..length]).map_err(|e| {
                    let shown_path = std::env::temp_dir().display().to_string();
                    io::Error::other(format!("cannot keep a copy in {shown_path} (TMPDIR): {e}"))
                })?;
                Ok(length)
            }
        }
    }
}
