//! Segments that were deleted while the log had them open.

use std::io;

use crate::log::compaction::remove_leftover;
use crate::log::{Log, Restart, header};

/// The number of bytes that are copied at once.
const CHUNK: usize = 1 << 20;

impl Log {
    /// Writes the first segment again whose name is not among these. Returns that name.
    pub(crate) fn rewrite_missing(&mut self, names: &[String]) -> io::Result<Option<String>> {
        let missing = self.segments.iter().position(|it| names.binary_search(&it.name()).is_err());
        let Some(position) = missing.filter(|_| self.restart == Restart::No) else {
            return Ok(None);
        };
        let segment = &mut self.segments[position];
        segment.write_buffer();
        if !segment.file.is_readable(0..segment.file.len()) {
            return Err(io::Error::other(format!("the disk cannot read {}", segment.name())));
        }
        let temporary = header::temporary(segment.header.id, segment.header.version);
        remove_leftover(&*self.disk, &temporary)?;
        let mut file = self.disk.create(&temporary, segment.file.len())?;
        for (offset, chunk) in (0..).step_by(CHUNK).zip(segment.file.bytes().chunks(CHUNK)) {
            file.append(offset, chunk, &[]);
        }
        file.flusher(0..file.len()).run()?;
        let name = segment.name();
        self.disk.rename(&temporary, &name)?;
        // The name leads to the copy now, so appends must go there.
        segment.file = file;
        self.reopen_exposed(position);
        self.unsynced = true;
        Ok(Some(name))
    }
}
