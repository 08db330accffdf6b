//! The options of automatic backups.

use super::values::{duration, expanded};
use crate::cli::Failure;
use crate::cli::encryption::{Recipient, RecipientParser, Recipients};
use clap::builder::TypedValueParser;
use clap::parser::ValueSource;
use clap::{Arg, Args, Command};
use copycat::Builder;
use copycat_backup::archive::{Location, Retention};
use copycat_store::Store;
use std::ffi::OsStr;
use std::sync::Arc;
use std::time::Duration;

/// The number of days of which one backup stays, unless `--backup-keep` is given.
const DAYS: u64 = 7;

#[derive(Args)]
#[command(next_help_heading = "Automatic backups")]
pub(in crate::cli) struct Backups {
    /// Directory or `s3://BUCKET/PREFIX` for backups, and for the changes between them; the
    /// members that have this option take and verify them in turn
    #[arg(long, value_name = "TARGET", value_parser = location)]
    pub(in crate::cli) backup_to: Option<Location>,
    /// Interval between backups; the shortest among the members applies
    #[arg(long, value_name = "TIME", default_value = "1h", requires = "backup_to",
        value_parser = interval)]
    backup_every: Duration,
    /// Number of this cluster's newest backups that stay at the target; without this option, one of
    /// each of the last seven days stays too
    #[arg(long, value_name = "N", default_value = "24", requires = "backup_to",
        value_parser = Keep)]
    backup_keep: Retention,
    /// Public key of age (`age1…`) for which all files at the target are encrypted; repeat it for
    /// several
    #[arg(long, value_name = "KEY", value_delimiter = ',', requires = "backup_to",
        value_parser = RecipientParser)]
    backup_recipient: Vec<Recipient>,
}

/// The parser of `--backup-keep`, which tells the default from the same number given by a user.
#[derive(Clone)]
struct Keep;

impl TypedValueParser for Keep {
    type Value = Retention;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Retention, clap::Error> {
        let newest = clap::value_parser!(u16).range(1..).parse_ref(command, arg, value)?;
        Ok(Retention { newest: newest.into(), days: 0 })
    }

    fn parse_ref_(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<Retention, clap::Error> {
        let days = if source == ValueSource::DefaultValue { DAYS } else { 0 };
        Ok(Retention { days, ..self.parse_ref(command, arg, value)? })
    }
}

pub(in crate::cli) fn location(text: &str) -> Result<Location, String> {
    Ok(match text.parse()? {
        Location::Directory(path) => Location::Directory(expanded(path)),
        bucket => bucket,
    })
}

fn interval(text: &str) -> Result<Duration, String> {
    let sane = Duration::from_secs(1)..=Duration::from_secs(365 * 24 * 3600);
    Some(duration(text)?).filter(|time| sane.contains(time)).ok_or_else(|| "give 1s to 365d".into())
}

impl Backups {
    pub(in crate::cli) fn recipients(&self) -> Result<Option<Recipients>, Failure> {
        Recipients::of(&self.backup_recipient, "--backup-recipient")
    }

    pub(in crate::cli) fn apply(&self, server: Builder<Store>) -> Result<Builder<Store>, Failure> {
        let Some(to) = self.backup_to.clone() else { return Ok(server) };
        let server = server.backups_retaining(to, self.backup_every, self.backup_keep);
        Ok(match self.recipients()? {
            Some(all) => server.encrypt_backups(Arc::new(all)),
            None => server,
        })
    }
}
