//! Backups in a directory. A file gets its name only after it is flushed and verified.

use super::medium::{Files, Medium, Stamp, Verify, Window};
use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// The suffix of a file that is not verified yet.
const PARTIAL: &str = ".part";
/// The bytes between two flushes. One large flush would stall a log on the same disk.
const FLUSHED: u64 = 4 << 20;

pub(super) struct Directory(pub(super) PathBuf);

fn fill(file: File, from: &mut dyn Read) -> io::Result<u64> {
    let mut to = BufWriter::with_capacity(1 << 18, file);
    let mut bytes = 0;
    loop {
        let copied = io::copy(&mut (&mut *from).take(FLUSHED), &mut to)?;
        to.flush()?;
        to.get_ref().sync_data()?;
        bytes += copied;
        if copied < FLUSHED {
            return Ok(bytes);
        }
    }
}

/// Makes the names in a directory durable, unless it cannot be read or has no fsync.
fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory).and_then(|it| it.sync_all()).or_else(|e| match e.kind() {
        ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied => Ok(()),
        _ => Err(e),
    })
}

impl Directory {
    fn create(&self) -> io::Result<()> {
        let path = std::path::absolute(&self.0)?;
        let missing = path.ancestors().take_while(|it| !it.exists()).count();
        if missing > 0 {
            DirBuilder::new().recursive(true).mode(0o700).create(&path)?;
        }
        path.ancestors().skip(1).take(missing).try_for_each(sync)
    }
}

impl Medium for Directory {
    fn write(
        &self,
        name: &str,
        from: &mut dyn Read,
        _: u64,
        verify: Verify<'_>,
    ) -> io::Result<u64> {
        self.create()?;
        let part = self.0.join(format!("{name}{PARTIAL}"));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&part)?;
        let saved = fill(file, from).and_then(|bytes| {
            verify(&mut File::open(&part)?)?;
            fs::rename(&part, self.0.join(name))?;
            sync(&self.0).map(|()| bytes)
        });
        if saved.is_err() {
            let _ = fs::remove_file(&part);
        }
        saved
    }

    fn read(&self, file: &str) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(File::open(self.0.join(file))?))
    }

    fn list(&self, window: Window<'_>) -> io::Result<Files> {
        let entries = match fs::read_dir(&self.0) {
            Err(e) if e.kind() == ErrorKind::NotFound => return Ok(Files::new()),
            entries => entries?,
        };
        let name = |entry: fs::DirEntry| {
            let name = entry.file_name().into_string().ok();
            let name = name.filter(|name| window.has(name))?;
            let file = entry.path().metadata().ok().filter(fs::Metadata::is_file)?;
            let version = format!("{}.{}", file.ctime(), file.ctime_nsec());
            Some((name, Stamp { bytes: file.len(), version }))
        };
        entries.filter_map(|entry| entry.map(name).transpose()).collect()
    }

    fn delete(&self, file: &str) -> io::Result<()> {
        fs::remove_file(self.0.join(file))
    }

    fn sweep(&self, stem: &str, is_stale: &dyn Fn(&str) -> bool) -> io::Result<()> {
        let all = self.list(Window::of(stem))?.into_keys();
        let mut stale = all.filter(|file| file.strip_suffix(PARTIAL).is_some_and(is_stale));
        stale.try_for_each(|file| match self.delete(&file) {
            Err(e) if e.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
    }
}
