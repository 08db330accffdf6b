//! A state among the automatic backups and pieces at a target, and the ways around its faults.

use crate::cli::Failure;
use crate::cli::encryption::{self, Identities};
use crate::cli::http::moment::Moment;
use crate::cli::output::out;
use copycat_backup::Files;
use copycat_backup::archive::{Among, Archive, Chain, Choice, Link, Location, NoChoice};
use copycat_backup::{BackupError, Reader};
use std::io::BufReader;
use std::time::{Duration, UNIX_EPOCH};

/// Returns a Unix time in milliseconds as `--at` takes it.
pub(in crate::cli) fn time_text(ms: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(ms)).to_string()
}

/// A chosen state, and its target.
pub(super) struct Automatic {
    archive: Archive,
    pub(super) choice: Choice,
}

fn explain(archive: &Archive, among: Among, why: NoChoice) -> Failure {
    let at = archive.location();
    Failure::new(match (why, among) {
        (NoChoice::Unlisted(e), _) => e.to_string(),
        (NoChoice::NoBackup, Among::File(_)) => {
            format!("{at} has no backup of this file's cluster")
        }
        (NoChoice::NoBackup, _) => format!("{at} is no .backup file, and has no automatic backup"),
        (NoChoice::SeveralLines(count), _) => match archive.newest_of_each() {
            Ok(newest) => format!(
                "{at} has backups of {count} clusters, of which none continues another: name one \
                 file, the same for all servers; the newest good one of each, latest first: {}",
                at.describe(&newest)
            ),
            Err(e) => e.to_string(),
        },
        (NoChoice::OtherLine, _) => format!(
            "{at} has the backups of another line of clusters; to take their keys anyway, use \
             `copycat export --from-backup` and `copycat import`"
        ),
        (NoChoice::TooEarly(first), _) => {
            let index = first.index;
            let time = time_text(first.time_ms);
            format!("{at} has no state that old: its first is of {time}, index {index}")
        }
    })
}

impl Automatic {
    /// Chooses the last state up to a moment, or else that of the named file, or else the newest.
    pub(super) fn choose(
        location: &Location,
        among: Among,
        at: Option<&Moment>,
        identities: &Identities,
    ) -> Result<Self, Failure> {
        let until = at.map(Moment::until).transpose()?;
        let archive = location.open().map_err(Failure::new)?;
        let choice = archive.choose(among, until).map_err(|why| explain(&archive, among, why))?;
        let chosen = Self { archive, choice };
        let to = chosen.choice.file;
        let reached = chosen.choice.route.last();
        let missing = chosen.files(identities).missing_after(reached.end().index);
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
        if chosen.choice.is_ambiguous {
            out::note(
                "warning: a clock has gone back, so later states are dated before that time too; \
                 for one of those, give its index",
            );
        }
        Ok(chosen)
    }

    pub(super) fn files<'a>(&'a self, cipher: &'a Identities) -> Files<'a> {
        Files { archive: &self.archive, chain: &self.choice.chain, cipher }
    }

    /// Returns whether its line has a later state.
    pub(super) fn has_later(&self) -> bool {
        let Choice { file, onward, timeline, .. } = &self.choice;
        let tail = timeline.tails.get(&file.end().cluster);
        onward.len() > 1
            || tail.and_then(|chain| chain.newest(|end| end.index > file.end().index)).is_some()
    }

    /// Warns if the target has clusters whose tokens do not count for this state.
    pub(super) fn warn_of_other_lines(&self) {
        if self.choice.timeline.heads().len() > 1 {
            out::note(format_args!(
                "warning: {} also has clusters that do not continue this one; a token that only \
                 they have revoked is valid",
                self.archive.location()
            ));
        }
    }

    /// Returns the path or the URL of a file.
    pub(super) fn location(&self, file: Link) -> String {
        self.archive.location().of(file)
    }

    /// Returns the failure of a route that ends early, with the file `last`.
    pub(super) fn broken(&self, why: &str, last: Link) -> Failure {
        let location = self.location(last);
        let time = time_text(last.end().time_ms);
        Failure::new(format!(
            "{why}; to give up all changes after {time}, name the last file before it: {location}"
        ))
    }

    /// Reads its backup up to the first fault, and returns whether that is damage.
    pub(super) fn is_damaged(&self, identities: &Identities) -> bool {
        let bytes = self.archive.read(&self.choice.route.base.to_string());
        let plain = bytes.and_then(|bytes| identities.open(bytes)).map_err(BackupError::Io);
        match plain.and_then(|(_, bytes)| Reader::new(BufReader::new(bytes))?.count()) {
            Err(BackupError::Damaged { .. }) => true,
            Err(BackupError::Io(error)) => encryption::is_damage(&error),
            Ok(_) | Err(BackupError::FutureFormat { .. }) => false,
        }
    }

    /// Returns the advice for damage in its backup.
    pub(super) fn advice(&self) -> Option<String> {
        let Choice { chain, route, .. } = &self.choice;
        let previous = chain.backups.iter().rfind(|&&it| it < route.base)?;
        let index = route.last().end().index;
        let pieces = self.archive.pieces(previous.cluster, previous.index..index + 1);
        let chain = Chain { pieces: pieces.unwrap_or_default(), ..Chain::default() };
        let last = chain.follow(*previous, index).last();
        let pieces = match last {
            Link::Piece(_) => format!(
                "; without the damaged file, its pieces lead to {}",
                time_text(last.end().time_ms)
            ),
            Link::Backup(_) => String::new(),
        };
        Some(format!("the backup before it is {}{pieces}", self.location(Link::Backup(*previous))))
    }
}
