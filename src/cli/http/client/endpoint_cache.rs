//! The working server of a list of endpoints, cached so that a frozen one delays only one command.
//! It is a hint: it can only select among the given endpoints, and errors are ignored.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

/// The time after which the given order of the endpoints applies again.
const LIFETIME: Duration = Duration::from_secs(600);

fn file(endpoints: &[String]) -> Option<PathBuf> {
    let directory = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let cache = directory("XDG_CACHE_HOME").or_else(|| Some(directory("HOME")?.join(".cache")))?;
    let mut hasher = DefaultHasher::new();
    endpoints.hash(&mut hasher);
    (endpoints.len() > 1).then(|| cache.join(format!("copycat/endpoints/{:x}", hasher.finish())))
}

fn is_fresh(file: &Path) -> bool {
    let written = file.metadata().and_then(|it| it.modified());
    written.is_ok_and(|at| at.elapsed().is_ok_and(|age| age < LIFETIME))
}

/// Returns the position of the server to which a recent command failed over.
pub(super) fn recall(endpoints: &[String]) -> Option<usize> {
    let working = fs::read_to_string(file(endpoints).filter(|it| is_fresh(it))?).ok()?;
    endpoints.iter().position(|endpoint| *endpoint == working)
}

/// Saves the working server, and deletes expired entries.
pub(super) fn remember(endpoints: &[String], at: usize) -> Option<()> {
    let file = file(endpoints)?;
    fs::create_dir_all(file.parent()?).ok()?;
    for old in fs::read_dir(file.parent()?).ok()?.flatten().filter(|it| !is_fresh(&it.path())) {
        let _ = fs::remove_file(old.path());
    }
    fs::write(file, &endpoints[at]).ok()
}
