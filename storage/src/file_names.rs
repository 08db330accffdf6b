//! The names of a data directory's files and their meaning.

use crate::disk::Disk;
use crate::error::OpenError;
use crate::{configuration, log, meta, snapshot};

/// Suffix of a damaged file that is kept for inspection.
pub(crate) const DAMAGED: &str = ".damaged";
/// Suffix of a file that a repair has taken out of use, and that is kept until the repair is
/// complete.
pub(crate) const KEPT: &str = ".kept";

/// Lists the files in the directory. Fails if one of them does not belong there.
pub(crate) fn list(disk: &dyn Disk) -> Result<Vec<String>, OpenError> {
    let names = disk.list().map_err(|source| OpenError::directory("list", source))?;
    match names.iter().find(|name| !is_own(name)) {
        Some(foreign) => Err(OpenError::Foreign { name: foreign.clone() }),
        None => Ok(names),
    }
}

/// Returns whether a file belongs to a data directory.
pub(crate) fn is_own(name: &str) -> bool {
    log::parse(name).is_some()
        || meta::NAMES.contains(&name)
        || name == configuration::NAME
        || name == configuration::TEMPORARY
        || is_leftover(name)
        || is_set_aside(name)
        || name == snapshot::NAME
}

/// Returns whether a file is unfinished work, which has no meaning and is deleted at open.
pub(crate) fn is_leftover(name: &str) -> bool {
    log::is_temporary(name) || name == snapshot::WRITING || name == snapshot::RECEIVING
}

/// Returns the original name of a file that a repair has set aside, or `None` for any other file.
pub(crate) fn stem_of_set_aside(name: &str) -> Option<&str> {
    let stem = name.strip_suffix(DAMAGED).or_else(|| name.strip_suffix(KEPT))?;
    let known = log::parse(stem).is_some() || stem == snapshot::NAME || stem == configuration::NAME;
    known.then_some(stem)
}

/// Returns whether a repair has set this file aside.
pub(crate) fn is_set_aside(name: &str) -> bool {
    stem_of_set_aside(name).is_some()
}

/// Returns whether a repair has set this file aside until the repair is complete.
pub(crate) fn is_kept(name: &str) -> bool {
    name.ends_with(KEPT) && is_set_aside(name)
}
