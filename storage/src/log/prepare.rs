//! Creating the next segment before it is needed.

use std::io;
use std::sync::Arc;

use crate::disk::{Disk, DiskFile};
use crate::log::{SegmentHeader, create_segment};

/// A job that creates the next segment before it is needed.
pub struct PrepareJob {
    disk: Arc<dyn Disk>,
    name: String,
    header: SegmentHeader,
    /// Number of bytes that must stay free.
    keep: u64,
}

/// A segment created ahead of need; pass it to [`Storage::prepared`](crate::Storage::prepared).
pub struct Prepared {
    pub(crate) file: Box<dyn DiskFile>,
    pub(crate) header: SegmentHeader,
}

impl std::fmt::Debug for PrepareJob {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PrepareJob").field("name", &self.name).finish_non_exhaustive()
    }
}

impl std::fmt::Debug for Prepared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Prepared").field("header", &self.header).finish_non_exhaustive()
    }
}

impl PrepareJob {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        name: String,
        header: SegmentHeader,
        keep: u64,
    ) -> PrepareJob {
        PrepareJob { disk, name, header, keep }
    }

    /// Allocates the file, writes its header, and makes both durable. Blocks, and may run on any
    /// thread.
    ///
    /// # Errors
    /// Any I/O error, or [`io::ErrorKind::StorageFull`] if too little space would stay free. Pass
    /// the error to [`Storage::prepared`](crate::Storage::prepared) too. It is not fatal by itself;
    /// the file is simply not used.
    pub fn run(self) -> io::Result<Prepared> {
        if self.disk.available()? < self.keep.saturating_add(u64::from(self.header.size)) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let made = create_segment(&*self.disk, &self.name, &self.header).and_then(|file| {
            file.flusher(0..file.len()).run()?;
            self.disk.sync_dir()?;
            Ok(file)
        });
        match made {
            Ok(file) => Ok(Prepared { file, header: self.header }),
            Err(error) => {
                // Free the space. If this fails too, the next open deletes the file.
                let _ = self.disk.remove(&self.name);
                Err(error)
            }
        }
    }
}
