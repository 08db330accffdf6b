//! Files that a command writes under a temporary name, and renames when they are complete.

use crate::cli::Failure;
use std::path::{Path, PathBuf};

/// Returns the temporary name for a file.
///
/// # Errors
/// Fails if the file exists, unless `force` is set. Always fails for a device, a pipe or a
/// directory, since the rename would replace it.
pub(in crate::cli) fn part_of(file: &Path, force: bool) -> Result<PathBuf, Failure> {
    let place = file.display();
    match file.metadata() {
        Ok(found) if !found.is_file() => {
            let text = format!("{place} is not a regular file: name one, or - for standard output");
            Err(Failure::with_code(text, 2))
        }
        Ok(_) if !force => Err(Failure::new(format!(
            "{place} is there already: choose another name, or pass --force"
        ))),
        _ => Ok(file.with_added_extension("part")),
    }
}

/// Makes the name of a file durable.
pub(in crate::cli) fn sync_name(file: &Path) -> std::io::Result<()> {
    let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    std::fs::File::open(parent.unwrap_or(Path::new(".")))?.sync_all()
}
