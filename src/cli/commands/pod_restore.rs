//! `server --restore-from`. The flag tends to outlive the restore that it was given for, so its
//! backup is compared with those at `--backup-to`.

use super::backup_source::{Source, Tokens, time_text};
use super::from_etcd::{self, EtcdLimits};
use crate::cli::Failure;
use crate::cli::encryption::Identities;
use crate::cli::http::moment::Moment;
use copycat_backup::archive::{Location, Name};
use copycat_backup::{BackupError, Reader, Restore};
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};

/// The options of a pod's restore.
#[derive(clap::Args)]
pub(in crate::cli) struct Options {
    /// With --restore-from, restore the last state up to this time, such as 2026-05-01T12:00:00Z
    #[arg(long, value_name = "WHEN", requires = "restore_from")]
    restore_at: Option<Moment>,
    /// With --restore-from, the file with the secret key of encrypted backups; it is read only for
    /// that restore
    #[arg(long, value_name = "FILE", requires = "restore_from")]
    restore_identity: Option<PathBuf>,
}

/// A reader that keeps a copy of what it has read, since a pipe cannot be read twice.
struct Recorded<'a>(&'a mut dyn Read, &'a mut Vec<u8>);

impl Read for Recorded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        self.1.extend_from_slice(&buffer[..length]);
        Ok(length)
    }
}

/// The backup to restore.
struct Given {
    cluster: Option<u128>,
    index: u64,
    /// The time in its name, unless it was saved by hand or renamed.
    time_ms: Option<u64>,
}

impl Given {
    fn of(Name { cluster, index, time_ms }: Name) -> Self {
        Self { cluster: Some(cluster), index, time_ms: Some(time_ms) }
    }

    fn read(bytes: impl Read) -> Result<Self, BackupError> {
        let reader = Reader::new(bytes)?;
        let index = reader.header().index;
        Ok(Self { cluster: reader.cluster()?, index, time_ms: None })
    }

    fn is_older_than(&self, other: Name) -> bool {
        match self.time_ms {
            Some(time_ms) if self.cluster != Some(other.cluster) => other.time_ms > time_ms,
            _ => other.index > self.index,
        }
    }

    /// Returns whether the same flag may have founded the cluster of another backup. A restore
    /// skips far ahead, whereas a cluster that was founded empty counts from 1.
    fn may_have_founded(&self, other: Name) -> bool {
        self.cluster != Some(other.cluster) && other.index > self.index.max(Restore::SKIP)
    }
}

fn check(source: &str, is_chosen: bool, given: &Given, target: &Location) -> Result<(), Failure> {
    let all = target.open().and_then(|it| it.newest_of_each());
    let mut newer = all.map_err(|e| Failure::new(format!("there may be newer backups: {e}")))?;
    newer.retain(|it| given.is_older_than(it.last.end()));
    let Some(latest) = newer.first().map(|it| it.last) else { return Ok(()) };
    if is_chosen && !newer.iter().any(|it| given.may_have_founded(it.last.end())) {
        for one in newer {
            tracing::warn!(
                "--restore-from names {source}, although the backup {} is newer; restore that one \
                 if you did not mean to go back",
                target.describe(&[one])
            );
        }
        return Ok(());
    }
    let advice = if newer.len() == 1 {
        format!("restore the newest with --restore-from {}", target.of(latest))
    } else {
        let all = target.describe(&newer);
        format!("the newest of each line, latest first, are {all}; name one with --restore-from")
    };
    Err(Failure::new(format!(
        "there are newer backups than {source}: {advice}, or give --backup-to an empty place to \
         restore this one anyway"
    )))
}

/// Restores a backup as a cluster of one member, which the other pods then join.
pub(super) fn restore(
    from: &Path,
    options: &Options,
    target: Option<&Location>,
    data: &Path,
    id: u64,
    peer: &str,
    etcd_limits: EtcdLimits,
) -> Result<(), Failure> {
    let identities = Identities::read(options.restore_identity.as_slice(), "--restore-identity")?;
    let mut source = Source::open(from, options.restore_at.as_ref(), identities)?.beside(data);
    let name = source.name.clone();
    let bootstrap = vec![(id, peer.into())];
    let job = Restore {
        backup: (&name).into(),
        data: data.into(),
        id,
        bootstrap,
        skip: Restore::SKIP,
        admin: None,
    };
    if let Some(file) = source.of_etcd()? {
        let (converted, report) = from_etcd::convert(&name, file, etcd_limits)?;
        let given =
            Given { cluster: None, index: report.summary.revision.cast_unsigned(), time_ms: None };
        target.map_or(Ok(()), |target| check(&name, true, &given, target))?;
        tracing::info!("server {id}: restoring {name}");
        return from_etcd::restore(converted, &report, &job).map(drop);
    }
    let is_chosen = options.restore_at.is_some() || from.file_name() == job.backup.file_name();
    let state = source.state();
    if let Some((state, target)) = state.zip(target) {
        check(&name, is_chosen, &Given::of(state), target)?;
    }
    let descent = source.descent(Tokens::Newest);
    let restored = source.read(Tokens::Newest, |mut bytes| {
        let mut head = Vec::new();
        if let Some(target) = target.filter(|_| state.is_none()) {
            let given = Given::read(Recorded(&mut bytes, &mut head));
            let given = given.map_err(|e| Failure::new(format!("{name}: {e}")))?;
            check(&name, is_chosen, &given, target)?;
        }
        tracing::info!("server {id}: restoring {name}");
        Ok(job.stream(Box::new(Cursor::new(head).chain(bytes)), descent)?)
    })?;
    let time = state.map(|it| format!(" of {}", time_text(it.time_ms))).unwrap_or_default();
    let tokens = super::snapshot::valid_tokens(&restored);
    tracing::info!("server {id}: restored the state{time}; {tokens}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn going_back_differs_from_a_flag_that_is_left_over() {
        for (index, time_ms) in [(10, Some(1)), (10, None), (1 << 40, Some(1)), (1 << 40, None)] {
            let given = Given { cluster: Some(1), index, time_ms };
            let same = Name { cluster: 1, index: index + 1, time_ms: 2 };
            assert!(given.is_older_than(same) && !given.may_have_founded(same));
            assert!(!given.is_older_than(Name { index, ..same }));
            let restored = Name { cluster: 2, index: 1 << 41, ..same };
            assert!(given.is_older_than(restored) && given.may_have_founded(restored));
            assert!(!given.may_have_founded(Name { index: 20, ..restored }));
        }
    }
}
