//! The choice among the automatic backups and pieces at a target.
//!
//! Every server of a restore must read the same files. So there is no fallback from a damaged one
//! to an older one, and no guess between clusters: the newest may be an empty one that was started
//! by mistake.

use crate::cli::Failure;
use crate::cli::age::Identities;
use crate::cli::http::moment::Moment;
use crate::cli::output::out;
use copycat_server::backup::Files;
use copycat_server::backup::archive::{Archive, Chain, Link, Location, Name, Route};
use std::time::{Duration, UNIX_EPOCH};

/// Returns a Unix time in milliseconds as `--at` takes it.
pub(in crate::cli) fn time_text(ms: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(ms)).to_string()
}

/// A backup at a target, and the pieces that lead from it to the chosen state.
pub(super) struct Automatic {
    archive: Archive,
    chain: Chain,
    pub(super) route: Route,
}

fn only_cluster(archive: &Archive) -> Result<u128, Failure> {
    let (at, mut names) = (archive.location(), archive.list().map_err(Failure::new)?);
    names.dedup_by_key(|it| it.cluster);
    match names[..] {
        [] => Err(Failure::new(format!("{at} is no .backup file, and has no automatic backup"))),
        [one] => Ok(one.cluster),
        _ => Err(Failure::new(format!(
            "{at} has backups of {} clusters: name one file, the same for all servers; the newest \
             good one of each, latest first: {}",
            names.len(),
            at.describe(&archive.newest_of_each().map_err(Failure::new)?)
        ))),
    }
}

impl Automatic {
    /// Chooses the last state up to a moment, or else that of the named file, or else the newest.
    pub(super) fn choose(
        location: &Location,
        named: Option<Link>,
        at: Option<&Moment>,
        identities: &Identities,
    ) -> Result<Self, Failure> {
        let (index, time_ms) = at.map_or(Ok((u64::MAX, u64::MAX)), Moment::bounds)?;
        let archive = location.open().map_err(Failure::new)?;
        let cluster = named.map_or_else(|| only_cluster(&archive), |it| Ok(it.end().cluster))?;
        let chain = archive.chain(cluster).map_err(Failure::new)?;
        let first = *chain.backups.first().ok_or_else(|| {
            Failure::new(format!("{location} has no backup that this piece could continue"))
        })?;
        let is_wanted =
            |it: Name| (first.index..=index).contains(&it.index) && it.time_ms <= time_ms;
        let to = named.filter(|_| at.is_none()).or_else(|| chain.newest(is_wanted));
        let (to, route) = to.and_then(|to| Some((to, chain.route(to)?))).ok_or_else(|| {
            let (index, time) = (first.index, time_text(first.time_ms));
            Failure::new(format!(
                "{location} has no state that old: its first is of {time}, index {index}"
            ))
        })?;
        let chosen = Self { archive, chain, route };
        let (files, reached) = (chosen.files(identities), chosen.route.last());
        let missing = files.missing_after(reached.end().index);
        if reached.end().index < to.end().index {
            let missing = missing.unwrap_or_else(|| format!("{} is missing", location.of(to)));
            return Err(chosen.broken(&missing, reached));
        }
        // Between two daily backups, no pieces are kept.
        if let (Some(missing), Some(_), Link::Piece(_)) = (missing, at, reached) {
            out::note(format_args!(
                "warning: {missing}; it may have a later state before that time"
            ));
        }
        Ok(chosen)
    }

    pub(super) fn files<'a>(&'a self, cipher: &'a Identities) -> Files<'a> {
        Files { archive: &self.archive, chain: &self.chain, cipher }
    }

    /// Returns the path or the URL of a file.
    pub(super) fn place(&self, file: Link) -> String {
        self.archive.location().of(file)
    }

    /// Returns the failure of a route that ends early, with the file `last`.
    pub(super) fn broken(&self, why: &str, last: Link) -> Failure {
        let (place, time) = (self.place(last), time_text(last.end().time_ms));
        Failure::new(format!(
            "{why}; to give up all changes after {time}, name the last file before it: {place}"
        ))
    }

    /// Returns the advice for damage in its backup.
    pub(super) fn advice(&self) -> Option<String> {
        let previous = self.chain.backups.iter().rfind(|&&it| it < self.route.base)?;
        let last = self.chain.follow(*previous, self.route.last().end().index).last();
        let pieces = match last {
            Link::Piece(_) => format!(
                "; without the damaged file, its pieces lead to {}",
                time_text(last.end().time_ms)
            ),
            Link::Backup(_) => String::new(),
        };
        Some(format!("the backup before it is {}{pieces}", self.place(Link::Backup(*previous))))
    }
}
