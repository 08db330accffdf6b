//! The comparison of options with an existing data directory, whose server may be running.

use crate::cli::Failure;
use copycat_engine::{Configuration, Index, NamedSettings, Settings, decode};
use copycat_storage::{FileDisk, OpenError, Report};
use std::fs;
use std::path::Path;

/// The files that name a directory's server and its cluster.
const SMALL: [&str; 3] = ["configuration", "meta-0", "meta-1"];

/// Checks a copy in which all other files are empty, because the directory itself may be locked.
/// Also returns the names of the files.
fn outline(data: &Path) -> Option<(Report, Vec<String>)> {
    let entries = fs::read_dir(data).ok()?;
    let copy = tempfile::tempdir().ok()?;
    let names: Vec<String> =
        entries.flatten().map(|it| it.file_name().to_string_lossy().into()).collect();
    for name in &names {
        let bytes = if SMALL.contains(&&**name) { fs::read(data.join(name)).ok()? } else { vec![] };
        fs::write(copy.path().join(name), bytes).ok()?;
    }
    Some((copycat_storage::check(&FileDisk::open_read_only(copy.path()).ok()?), names))
}

/// Fails if the directory would refuse a server with this id and these cluster settings. One that
/// this user cannot read passes. Returns the settings in force, if they are known.
pub(in crate::cli) fn check(
    data: &Path,
    id: u64,
    given: &NamedSettings,
) -> Result<Option<Settings>, Failure> {
    let Some((report, names)) = outline(data) else { return Ok(None) };
    let wrong = |why| Err(Failure::with_code(format!("--data {}: {why}", data.display()), 2));
    let mut strays = names.into_iter().map(|name| OpenError::Foreign { name }.to_string());
    if let Some(why) = strays.find(|why| report.problems.contains(why)) {
        return wrong(why);
    }
    if let Some(owner) = report.meta.map(|meta| meta.server).filter(|it| ![0, id].contains(it)) {
        return wrong(format!("it belongs to server {owner}, not {id}"));
    }
    let known = report.configuration.and_then(|it| decode::<(Index, Configuration)>(&it).ok());
    // Flags replace the settings of a restored cluster that has not begun.
    let in_force = known.and_then(|(_, known)| known.settings.filter(|_| known.cluster != 0));
    let Some((setting, given, in_force)) = in_force.and_then(|it| given.differs_from(&it)) else {
        return Ok(in_force);
    };
    let flag = setting.flag();
    let given = setting.text(given);
    let in_force = setting.text(in_force);
    wrong(format!(
        "its cluster has {flag} {in_force}: leave the option out, or first run `copycat cluster \
         settings {flag} {given}`"
    ))
}
