//! The rule that a data directory holds no other files, since a start refuses those.

use super::settings::{Settings, Storage};
use crate::{ServerError, ServerErrorKind};
use std::path::{Component, Path, PathBuf};

/// The number of symbolic links after which a path counts as a loop.
const LINKS: u32 = 40;

/// Follows a path as the system will once it exists, and notes each name on the way.
fn walk(mut at: PathBuf, path: &Path, links: &mut u32, way: &mut Vec<PathBuf>) -> PathBuf {
    for part in path.components() {
        if part == Component::ParentDir {
            at.pop();
        } else if part != Component::CurDir {
            at.push(part);
            way.push(at.clone());
            if let Some(target) = at.read_link().ok().filter(|_| *links < LINKS) {
                at.pop();
                *links += 1;
                at = walk(at, &target, links, way);
            }
        }
    }
    at
}

/// Returns true if a path is a data directory, or needs a name in it. Neither has to exist.
#[must_use]
pub fn is_in_data(path: &Path, data: &Path) -> bool {
    let here = std::env::current_dir().unwrap_or_default();
    let mut way = Vec::new();
    let data = walk(here.clone(), data, &mut 0, &mut Vec::new());
    walk(here, path, &mut 0, &mut way) == data
        || way.iter().any(|it| it.parent() == Some(&data) && !it.ends_with("lost+found"))
}

/// Fails if the server would write other files into its data directory.
pub(super) fn check(settings: &Settings) -> Result<(), ServerError> {
    let Some(Storage::Mapped(data)) = &settings.storage else { return Ok(()) };
    let outside = |what: &str, path: &Path| {
        let shown = path.display();
        let directory = data.display();
        let text = format!("{what} {shown}: give a place outside the data directory {directory}");
        let error = ServerError::of_kind(ServerErrorKind::Parameters, text);
        if is_in_data(path, data) { Err(error) } else { Ok(()) }
    };
    if let Some(plan) = &settings.backups
        && let copycat_backup::archive::Location::Directory(path) = &plan.to
    {
        outside("the backup target", path)?;
    }
    settings.audit.iter().try_for_each(|path| outside("the audit log", path))
}
