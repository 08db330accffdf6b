//! Examination of a data directory before it is opened.

use crate::configuration;
use crate::disk::Disk;
use crate::error::{Corrupt, OpenError};
use crate::file_names;
use crate::log::{self, Floor, Plan};
use crate::meta::{self, Meta, Record};
use crate::snapshot::{self, SnapshotFile};

/// An examined directory, as needed by an open and by the offline check. The examination changes
/// nothing.
pub(crate) struct Examined {
    pub(crate) names: Vec<String>,
    pub(crate) survey: meta::Survey,
    /// The record that both meta files are to hold.
    pub(crate) record: Record,
    /// Set if the directory is new.
    pub(crate) fresh: bool,
    pub(crate) configuration: Vec<u8>,
    /// Reason why there is no configuration although its file exists.
    pub(crate) cache: Option<String>,
    pub(crate) snapshot: Option<SnapshotFile>,
    pub(crate) plan: Plan,
}

/// Examines a directory. `identity` is used if the directory is new.
pub(crate) fn examine(disk: &dyn Disk, identity: u64) -> Result<Examined, OpenError> {
    let names = file_names::list(disk)?;
    let survey = meta::survey(disk, &names)?;
    let (record, fresh) = choose_meta(&survey, &names, identity)?;
    let (configuration, cache) = configuration::read_cache(disk, &names)?;
    let snapshot = read_snapshot(disk, &names)?;
    let plan = log::inspect(disk, &names, floor(snapshot.as_ref()))?;
    Ok(Examined { names, survey, record, fresh, configuration, cache, snapshot, plan })
}

/// Returns the configuration in a directory without opening the directory. It tells a server with a
/// damaged log who the other members are. Returns `None` if there is none that can be read.
pub fn stored_configuration(disk: &dyn Disk) -> Option<Vec<u8>> {
    let names = disk.list().ok()?;
    configuration::read(disk, &names).ok().filter(|data| !data.is_empty())
}

/// Returns an error if a log was started in a directory and is not there, whatever else is. A power
/// cut never removes all of a log: its first segment is durable before the meta record says that
/// there is one, and a later segment is durable before an earlier one is deleted.
pub(crate) fn missing_log(
    record: &Record,
    snapshot: Option<&SnapshotFile>,
    plan: &Plan,
) -> Option<Corrupt> {
    let missing = plan.parts.is_empty() && record.born;
    missing.then(|| Corrupt::log_missing(floor(snapshot).index))
}

/// Reads the snapshot and checks its header and tables.
pub(crate) fn read_snapshot(
    disk: &dyn Disk,
    names: &[String],
) -> Result<Option<SnapshotFile>, OpenError> {
    if !names.iter().any(|name| name == snapshot::NAME) {
        return Ok(None);
    }
    // It got this name after it was flushed.
    let file = disk
        .open_cached(snapshot::NAME)
        .map_err(|source| OpenError::open(snapshot::NAME, source))?;
    SnapshotFile::new(snapshot::NAME, file).map(Some)
}

/// Returns the snapshot's statements about the log.
pub(crate) fn floor(snapshot: Option<&SnapshotFile>) -> Floor {
    snapshot.map_or_else(Floor::default, |snapshot| {
        let info = snapshot.info();
        Floor { index: info.index, term: info.term, base: snapshot.head.base }
    })
}

/// Returns the record that both meta files are to hold, and whether the directory is new.
pub(crate) fn choose_meta(
    survey: &meta::Survey,
    names: &[String],
    identity: u64,
) -> Result<(Record, bool), OpenError> {
    if let Some(record) = &survey.best {
        return Ok((record.clone(), false));
    }
    // The meta files are durable before any other file is created.
    let made = |name: &String| {
        log::parse(name).is_some() || name == configuration::NAME || name == snapshot::NAME
    };
    let others = names.iter().any(made);
    if others || survey.damaged() {
        return Err(OpenError::MetaLost);
    }
    let record =
        Record { counter: 1, meta: Meta { identity, ..Meta::default() }, ..Record::default() };
    Ok((record, true))
}
