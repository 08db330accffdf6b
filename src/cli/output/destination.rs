//! Files that a command writes under a temporary name, and renames when they are complete.

use crate::cli::Failure;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Returns the temporary name for a file.
///
/// # Errors
/// Fails if the file exists, unless `force` is set. Always fails for a device, a pipe or a
/// directory, since the rename would replace it.
pub(in crate::cli) fn part_of(file: &Path, force: bool) -> Result<PathBuf, Failure> {
    let shown_path = file.display();
    match file.metadata() {
        Ok(found) if !found.is_file() => {
            let text =
                format!("{shown_path} is not a regular file: name one, or - for standard output");
            Err(Failure::with_code(text, 2))
        }
        Ok(_) if !force => Err(Failure::new(format!(
            "{shown_path} is there already: choose another name, or pass --force"
        ))),
        _ if matches!(access(parent(file), Access::WRITE_OK), Err(Errno::ROFS)) => {
            Err(Failure::new(format!(
                "the directory of {shown_path} is read-only: name another, or - for standard output"
            )))
        }
        _ => Ok(file.with_added_extension("part")),
    }
}

fn parent(file: &Path) -> &Path {
    file.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Gives a complete, flushed file its final name. An error never loses its contents.
pub(in crate::cli) fn publish(part: &Path, file: &Path, replace: bool) -> io::Result<()> {
    // Unlike a rename, a link never replaces a file that was created in the meantime. FAT and many
    // network shares have no links.
    if !replace && fs::hard_link(part, file).is_ok() {
        fs::remove_file(part)?;
    } else if !replace && file.symlink_metadata().is_ok() {
        let why = format!("it is complete, but {} exists: rename it yourself", file.display());
        return Err(io::Error::new(ErrorKind::AlreadyExists, why));
    } else {
        match fs::rename(part, file) {
            Err(e) if e.kind() == ErrorKind::ResourceBusy => overwrite(part, file)?,
            renamed => renamed?,
        }
    }
    sync_name(file)
}

/// Replaces the contents of a file that is a mount point, and so cannot be replaced itself.
fn overwrite(part: &Path, file: &Path) -> io::Result<()> {
    let mut from = File::open(part)?;
    let mut to = File::create(file)?;
    io::copy(&mut from, &mut to)?;
    to.sync_all()?;
    fs::remove_file(part)
}

/// Makes the name of a file durable, unless its directory cannot be read or has no fsync.
pub(in crate::cli) fn sync_name(file: &Path) -> io::Result<()> {
    File::open(parent(file)).and_then(|it| it.sync_all()).or_else(|e| match e.kind() {
        ErrorKind::InvalidInput | ErrorKind::Unsupported | ErrorKind::PermissionDenied => Ok(()),
        _ => Err(e),
    })
}
