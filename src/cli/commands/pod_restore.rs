//! `server --restore-from`. The flag tends to outlive the restore that it was given for, so its
//! backup is compared with those at `--backup-to`.

use super::backup_source::Source;
use crate::cli::Failure;
use copycat::backup::archive::{Location, Name};
use copycat::backup::{Reader, Restore};
use std::io::{Cursor, Read};
use std::path::Path;

/// A number of bytes that covers a backup's header.
const HEAD: u64 = 4096;

/// The newest of the backups that a restore would pass over.
#[derive(Debug, PartialEq, Eq)]
enum Newer {
    /// The user may be going back to before a mistake.
    OfSameCluster(Name),
    /// Another cluster has run since, most likely restored by the same flag.
    OfLaterCluster(Name),
}

/// Compares a backup with the sorted ones at the target. One that was saved by hand has no name, so
/// it is taken to belong to a cluster that has backups from before and after its index.
fn newer(all: &[Name], name: Option<Name>, index: u64) -> Option<Newer> {
    let clusters = all.chunk_by(|a, b| a.cluster == b.cluster).filter_map(|of_one| {
        let (first, &last) = of_one.first().zip(of_one.last())?;
        let is_other = name.map_or(first.index > index, |name| name.cluster != last.cluster);
        let is_newer = match name {
            Some(name) if is_other => last.time_ms > name.time_ms,
            _ => last.index > index,
        };
        is_newer.then_some((is_other, last.time_ms, last))
    });
    let (is_other, _, last) = clusters.max()?;
    Some(if is_other { Newer::OfLaterCluster(last) } else { Newer::OfSameCluster(last) })
}

fn check(source: &str, is_chosen: bool, index: u64, target: &Location) -> Result<(), Failure> {
    let all = target.open().and_then(|archive| archive.list());
    let all = all.map_err(|e| Failure::new(format!("there may be newer backups: {e}")))?;
    match newer(&all, source.rsplit('/').next().and_then(Name::parse), index) {
        None => {}
        Some(Newer::OfSameCluster(last)) if is_chosen => tracing::warn!(
            "--restore-from names {source}, although the backup {} is newer; restore that one if \
             you did not mean to go back",
            target.of(last)
        ),
        Some(Newer::OfSameCluster(last) | Newer::OfLaterCluster(last)) => {
            return Err(Failure::new(format!(
                "there are newer backups than {source}: restore the newest with --restore-from \
                 {}, or give --backup-to an empty place to go back",
                target.of(last)
            )));
        }
    }
    Ok(())
}

/// Restores a backup as a cluster of one member, which the other pods then join.
pub(super) fn restore(
    from: &Path,
    target: Option<&Location>,
    data: &Path,
    id: u64,
    peer: &str,
) -> Result<(), Failure> {
    let source = Source::open(from)?;
    let (name, bootstrap) = (source.name.clone(), vec![(id, peer.into())]);
    let job =
        Restore { backup: (&name).into(), data: data.into(), id, bootstrap, skip: Restore::SKIP };
    source.read(|mut bytes| {
        let mut head = Vec::new();
        let read = bytes.by_ref().take(HEAD).read_to_end(&mut head);
        read.map_err(|e| Failure::new(format!("{name}: {e}")))?;
        // The restore reports a damaged header.
        if let Some((target, reader)) = target.zip(Reader::new(&*head).ok()) {
            let is_chosen = from.file_name() == job.backup.file_name();
            check(&name, is_chosen, reader.header().index, target)?;
        }
        tracing::info!("server {id}: restoring {name}");
        Ok(job.stream(Box::new(Cursor::new(head).chain(bytes))).map(drop)?)
    })
}

#[cfg(test)]
mod tests {
    use super::Newer::{OfLaterCluster, OfSameCluster};
    use super::*;

    #[test]
    fn going_back_differs_from_a_flag_that_is_left_over() {
        let all @ [later, first, second] = [(1, 900, 3), (2, 10, 1), (2, 20, 2)]
            .map(|(cluster, index, time_ms)| Name { cluster, index, time_ms });
        for is_automatic in [true, false] {
            let newer = |all, it: Name| newer(all, is_automatic.then_some(it), it.index);
            assert_eq!(newer(&all[1..], second), None);
            assert_eq!(newer(&all[1..], first), Some(OfSameCluster(second)));
            assert_eq!(newer(&all, first), Some(OfLaterCluster(later)));
            assert_eq!(newer(&all, second), Some(OfLaterCluster(later)));
            assert_eq!(newer(&all, later), None);
        }
    }
}
